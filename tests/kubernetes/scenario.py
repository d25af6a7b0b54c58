"""The life of one installation of the chart. Each step continues with the cluster of the previous one."""

import json

from cluster import (
    CHART,
    NODE,
    ON_OUTSIDE,
    OUTSIDE,
    admin,
    create_volume,
    credentials,
    error_of,
    helm,
    outside_finds,
    pod_finds,
    pods,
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

traffic = Traffic()


def replace_pods(component):
    former = set(pods(component).values())
    # kubectl can miss the end of a pod whose successor has the same name, and then waits for ever.
    run(f"kubectl delete pods {selector(component)} --wait=false")
    until("the former pods are gone", lambda: former.isdisjoint(pods(component).values()))
    wait_for_pods(component, len(former))


def wait_for_removal():
    until("the pods are gone", lambda: not (pods("server") or pods("sidecar") or pods("sync")))


def install_at_the_level_restricted():
    prepare(volumes=5)
    run("kubectl create namespace lictor")
    run("kubectl label namespace lictor pod-security.kubernetes.io/enforce=restricted")

    run(f"helm install {CHART} --wait")
    run("helm test lictor --logs")
    wait_for_voters(3)
    assert "403" in error_of("kubectl exec lictor-server-0 -- env -u CONSUL_HTTP_TOKEN_FILE lictor kv put a b")
    assert secret("lictor-admin")["token"] not in run("helm get all lictor") + run(f"kubectl logs {selector('setup')}")


def pods_and_an_invited_host_find_each_other():
    web = start_service("web")
    start_outside("outside", f"-invitation={admin('invite')}")
    traffic.register("db", OUTSIDE, ON_OUTSIDE)

    outside_finds("web-default", web)
    assert run(f"{ON_OUTSIDE} busybox wget -qO- http://{web}/hostname") == "web"
    traffic.services["web-default"] = web


def upgrade_the_servers():
    before = pods("server")
    with traffic.running():
        upgrade("--set image.tag=test")
    assert before.items().isdisjoint(pods("server").items())


def a_wrong_rollout_stops_at_the_first_server():
    before = pods("server")
    with traffic.running() as writes:
        # This agent runs, but no other reaches it.
        error_of(f"helm upgrade {CHART} --reuse-values --set server.config.advertise_addr=10.10.0.99 --wait --timeout=1m")
        assert "Not ready" in error_of("kubectl exec lictor-server-2 -- lictor ready")
        helm("rollback lictor")
        wait_for_voters(3)
    assert [name for name, uid in pods("server").items() if uid != before[name]] == ["lictor-server-2"]
    assert writes.longest_outage < 5


def roll_back():
    before = pods("server")
    with traffic.running():
        helm("rollback lictor 1")
    assert before.items().isdisjoint(pods("server").items())


def one_server_answers_without_a_quorum():
    with traffic.running():
        run("kubectl scale statefulset lictor-server --replicas=1")
        run("kubectl wait pod lictor-server-0 --for=condition=Ready=false --timeout=2m")
        until("only the fallback is left", lambda: error_of("dig +tries=1 @10.96.0.53 consul.service.consul"))
        pod_finds("db", OUTSIDE)
        run("kubectl scale statefulset lictor-server --replicas=3")
        wait_for_pods("server", 3)


def add_sidecars():
    run("kubectl label namespace lictor --overwrite pod-security.kubernetes.io/enforce=privileged")
    with traffic.running():
        upgrade("--set sidecar.enabled=true")
    traffic.register("on-node", NODE)


def replace_sidecars():
    before = pods("sidecar")
    with traffic.running():
        upgrade("--set sidecar.config.node_meta.rack=a")
        assert pods("sidecar") != before
        replace_pods("sidecar")


def renew_credentials():
    certificate = secret("lictor-server")["server.pem"]
    invitation = secret("lictor-sidecar")["id"]
    token = secret("lictor-sync")["token"]
    accessor = json.loads(run(f"lictor acl token read -self -token={token} -format=json"))["AccessorID"]

    with traffic.running():
        admin(f"acl token delete -accessor-id={accessor}")
        run("""kubectl patch secret lictor-sidecar -p '{"stringData": {"renew-after": "1"}}'""")
        run("kubectl create job renewal --from=cronjob/lictor-setup")
        run("kubectl wait job renewal --for=condition=Complete --timeout=2m")
        replace_pods("sidecar")
        pod_finds("renewed-default", start_service("renewed"))
    assert secret("lictor-server")["server.pem"] != certificate
    assert secret("lictor-sidecar")["id"] != invitation


def delete_all_server_pods():
    with traffic.running():
        replace_pods("server")
        outside_finds("later-default", start_service("later"))


def change_the_number_of_servers():
    before = pods("server")
    with traffic.running():
        # The fourth server returns with the volume that it had before its removal.
        for count in (5, 3, 4, 3):
            # An earlier `kubectl scale` has taken this field from Helm.
            upgrade(f"--set server.replicas={count} --force-conflicts")
            wait_for_voters(count)
    assert pods("server") == before
    assert "no quorum" in error_of(f"helm upgrade {CHART} --reuse-values --set server.replicas=1")


def install_again_on_the_same_volumes():
    before = credentials()
    run("helm uninstall lictor --wait")
    wait_for_removal()

    helm(f"install {CHART} --set sidecar.enabled=true")
    assert credentials() == before
    traffic.check_writes()
    for service, address in traffic.services.items():
        pod_finds(service, address)
    outside_finds("again-default", start_service("again"))


def a_new_node_joins_with_an_invitation_of_former_servers():
    upgrade("--set sidecar.hostPath=/var/lib/new-disk")
    run("helm test lictor --logs")


def a_lost_secret_gives_no_new_ca():
    before = secret("lictor-server")
    run("kubectl delete secret lictor-admin")
    run("kubectl create job lost --from=cronjob/lictor-setup")
    until("the Job refuses", lambda: "restore it" in run("kubectl logs job/lost -c init"))
    run("kubectl delete job lost")
    assert secret("lictor-server") == before


def use_external_servers():
    run(f"{ON_OUTSIDE} lictor leave -token={secret('lictor-server')['token']}")
    run("helm uninstall lictor --wait")
    run("kubectl delete secret lictor-server lictor-sync lictor-sidecar")
    wait_for_removal()

    run(f"lictor init -servers={OUTSIDE} -out=cluster")
    start_outside("external", f"-config-dir=cluster/{OUTSIDE}")
    run("sh -e test/external-secrets.sh")
    address = f"https://{OUTSIDE}:8501"
    helm(f"install {CHART} --set externalServers.address={address},sync.cluster=east,sidecar.enabled=true")
    run("helm test lictor --logs")
    outside_finds("web-default", traffic.services["web-default"])
    pod_finds("consul", OUTSIDE)


def apply_rendered_manifests():
    create_volume("rendered")
    for cluster in ("first", "second"):
        manifests = run(f"helm template plain chart --skip-tests --set server.replicas=1,sync.cluster={cluster}")
        run("kubectl apply -f -", manifests)
        nodes = "kubectl exec plain-lictor-server-0 -- lictor catalog nodes"
        until("the sync writes", lambda cluster=cluster, nodes=nodes: f"k8s-sync-{cluster}" in run(nodes))


STEPS = [
    install_at_the_level_restricted,
    pods_and_an_invited_host_find_each_other,
    upgrade_the_servers,
    a_wrong_rollout_stops_at_the_first_server,
    roll_back,
    one_server_answers_without_a_quorum,
    add_sidecars,
    replace_sidecars,
    renew_credentials,
    delete_all_server_pods,
    change_the_number_of_servers,
    install_again_on_the_same_volumes,
    a_new_node_joins_with_an_invitation_of_former_servers,
    a_lost_secret_gives_no_new_ca,
    use_external_servers,
    apply_rendered_manifests,
]


if __name__ == "__main__":
    run_steps(STEPS)
    print(f"None of {len(traffic.acknowledged)} acknowledged writes was lost")
