"""An installation of the previous release is upgraded, and then goes through the manual's procedures for a recovery.

`files/former` has that release's program and chart. `new_cluster.py` continues with what the manual saves in `files`.
"""

import time
from pathlib import Path

from cluster import (
    NODE,
    ON_OUTSIDE,
    OUTSIDE,
    admin,
    credentials,
    error_of,
    follow_manual,
    get,
    helm,
    outside_finds,
    pod_finds,
    prepare,
    run,
    run_steps,
    secret,
    selector,
    start_outside,
    start_service,
    until,
    upgrade,
    wait_for_pods,
    wait_for_voters,
)
from traffic import Traffic

# Within this time after a restore, the credentials of the sync and the sidecars must work.
RESTORE_SECONDS = 60

traffic = Traffic()


def lose_volumes(*numbers):
    names = [f"lictor-server-{number}" for number in numbers]
    run("kubectl delete pvc --wait=false " + " ".join(f"data-{name}" for name in names))
    run("kubectl delete pod " + " ".join(names))


def servers_run(namespace="lictor"):
    found = get(f"-n {namespace} pods {selector('server')}")["items"]
    return [pod["status"]["phase"] for pod in found] == ["Running"] * 3


def has_own_servers(namespace):
    addresses = {pod["status"].get("podIP") for pod in get(f"-n {namespace} pods {selector('server')}")["items"]}
    peers = admin("operator raft list-peers", namespace).splitlines()[1:]
    return {line.split()[2].removesuffix(":8300") for line in peers} == addresses


def install_the_previous_release():
    prepare(volumes=20)
    helm("install lictor files/former/chart --create-namespace -f test/config/values.yaml --set sidecar.enabled=true")
    web = start_service("web")
    pod_finds("web-default", web)
    traffic.services["web-default"] = web
    start_outside("outside", f"-invitation={admin('invite')}")
    traffic.register("db", OUTSIDE, ON_OUTSIDE)
    traffic.register("on-node", NODE)


def upgrade_with_the_former_values():
    before = credentials()
    with traffic.running():
        upgrade("")
    assert credentials() == before
    assert "retry_join" not in secret("lictor-server")["secrets-lictor.hcl"]
    run("helm test lictor --logs")
    outside_finds("upgraded-default", start_service("upgraded"))


def rehearse_beside_production():
    admin("kv put saved yes")
    follow_manual("Keep three files")
    admin("kv put newer yes")
    Path("files/drill.yaml").write_text("server: {separateNodes: false}")

    with traffic.running():
        assert "db" in follow_manual("Rehearse a restore").split()
        assert admin("kv get saved", "drill") == "yes"
        for namespace in ("lictor", "drill"):
            run(f"kubectl -n {namespace} rollout restart statefulset/lictor-server")
        for namespace in ("lictor", "drill"):
            run(f"kubectl -n {namespace} rollout status statefulset/lictor-server --timeout=5m")
            until(f"{namespace} has its own servers", lambda namespace=namespace: has_own_servers(namespace))
        follow_manual("Remove the rehearsal")
    assert admin("kv get newer") == "yes"


def a_copy_of_the_secret_gets_another_gossip_key():
    run("kubectl create namespace copy")
    run("kubectl -n copy create -f files/lictor-admin.yaml")
    helm("-n copy install lictor chart --set server.replicas=1,sync.enabled=false")
    assert has_own_servers("copy")

    address = get("pod lictor-server-0")["status"]["podIP"]
    assert "key" in error_of(f"kubectl -n copy exec lictor-server-0 -- lictor join {address}")
    run("helm -n copy uninstall lictor")


def replace_a_lost_volume():
    with traffic.running():
        follow_manual("A lost volume")
        wait_for_voters(3)


def recover_a_lost_quorum():
    with traffic.looking_up():
        lose_volumes(1, 2)
        until("the empty servers run", servers_run)
        assert error_of("kubectl exec lictor-server-0 -- lictor kv put lost yes")
        follow_manual("A lost quorum")
        wait_for_voters(3)
    traffic.check_writes()
    pod_finds("recovered-default", start_service("recovered"), RESTORE_SECONDS)


def restore_after_the_loss_of_all_volumes():
    before = credentials()
    with traffic.looking_up():
        lose_volumes(0, 1, 2)
        ready = "kubectl exec lictor-server-0 -- lictor ready"
        until("a new cluster waits for a restore", lambda: "restore a snapshot" in error_of(ready))
        assert "SERVFAIL" in run("dig @10.96.0.54 db.service.consul")
        # Not even the monthly Job lets the sidecars change to the empty cluster.
        run("kubectl create job monthly --from=cronjob/lictor-setup")
        until("the Job waits", lambda: "No server is ready" in run("kubectl logs job/monthly"))

        follow_manual("All volumes are lost")
        restored = time.monotonic()
        server = get("pod lictor-server-0")["status"]["podIP"]
        run(f"{ON_OUTSIDE} lictor join -token={secret('lictor-admin')['token']} {server}")
        address = start_service("restored")
        pod_finds("restored-default", address, RESTORE_SECONDS)
        run(f"lictor ready -synced -wait={RESTORE_SECONDS}s")
        outside_finds("restored-default", address)
    assert time.monotonic() - restored < RESTORE_SECONDS

    run("kubectl wait job monthly --for=condition=Complete --timeout=2m")
    assert credentials() == before
    assert admin("kv get saved") == "yes"


def continue_without_a_backup():
    lose_volumes(0, 1, 2)
    until("the empty servers run", servers_run)
    follow_manual("Without a backup")
    wait_for_pods("server", 3)
    pod_finds("empty-default", start_service("empty"), seconds=180)
    until("the sidecar has joined", lambda: "node-1" in admin("members -status=alive"))


STEPS = [
    install_the_previous_release,
    upgrade_with_the_former_values,
    rehearse_beside_production,
    a_copy_of_the_secret_gets_another_gossip_key,
    replace_a_lost_volume,
    recover_a_lost_quorum,
    restore_after_the_loss_of_all_volumes,
    continue_without_a_backup,
]

if __name__ == "__main__":
    run_steps(STEPS)
