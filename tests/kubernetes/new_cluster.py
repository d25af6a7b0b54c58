"""Another Kubernetes cluster takes the place of that of `recovery.py`. Then its installation gets wrong values, and further ones."""

import http.client
import json
import socket
import ssl
import time
from contextlib import closing

from cluster import (
    CHART,
    NODE,
    admin,
    error_of,
    follow_manual,
    get,
    helm,
    pod_finds,
    pods,
    prepare,
    run,
    run_steps,
    secret,
    selector,
    start_service,
    until,
    upgrade,
)
from recovery import RESTORE_SECONDS
from traffic import Traffic

traffic = Traffic()


def scrape(connection):
    with closing(connection):
        headers = {"Authorization": f"Bearer {secret('lictor-metrics')['token']}"}
        connection.request("GET", "/v1/agent/metrics?format=prometheus", headers=headers)
        return connection.getresponse().read().decode()


def connect_to_server():
    """As the PodMonitor tells Prometheus: at the pod's address, with the name of the Service."""
    tls = ssl.create_default_context(cadata=secret("lictor-metrics")["ca.pem"])
    address = get("pod lictor-server-0")["status"]["podIP"]
    connection = http.client.HTTPConnection(address)
    connection.sock = tls.wrap_socket(socket.create_connection((address, 8501), timeout=5), server_hostname="lictor")
    return connection


def restore_the_lost_cluster():
    prepare(volumes=6)
    # Here, `web` has another address than in the backup.
    start_service("first")
    web = start_service("web")
    follow_manual("A lost Kubernetes cluster")

    restored = time.monotonic()
    lookup = "dig +short @10.96.0.53 {}-default.service.consul"
    until("the backup's pods are gone", lambda: not run(lookup.format("upgraded")), RESTORE_SECONDS)
    pod_finds("later-default", start_service("later"), RESTORE_SECONDS)
    assert run(lookup.format("web")) == web
    run(f"lictor ready -synced -wait={RESTORE_SECONDS}s")
    assert time.monotonic() - restored < RESTORE_SECONDS

    assert admin("kv get saved") == "yes"
    traffic.services["web-default"] = web
    traffic.register("new-on-node", NODE)
    run("helm test lictor --logs")


def a_wrong_rule_fails_the_release():
    rule = 'service "vault" {{ policy = "{}" }}'
    before = pods("sync")
    with traffic.running():
        flags = f"--reuse-values --set-literal 'sync.furtherRules={rule.format('readonly')}'"
        error_of(f"helm upgrade {CHART} {flags} --wait --timeout=40s")
        assert "sync.furtherRules" in run(f"kubectl logs {selector('setup')}")
        assert before.items() <= pods("sync").items()
        upgrade(f"--set-literal 'sync.furtherRules={rule.format('read')}'")
    assert rule.format("read") in admin("acl policy read -name=lictor-sync")


def the_sync_gets_another_name():
    with traffic.running():
        upgrade("--set sync.cluster=prod")
    assert [name for name in admin("catalog nodes").split() if name.startswith("k8s-sync")] == ["k8s-sync-prod"]
    assert "main" not in admin("acl policy read -name=lictor-sync")


def a_pod_finds_a_load_balancer_by_its_host_name():
    run("kubectl -n default create service loadbalancer shop --tcp=80")
    run("kubectl -n default label pod web app=shop")
    status = {"status": {"loadBalancer": {"ingress": [{"hostname": "kubernetes.default.svc.cluster.local"}]}}}
    run(f"kubectl -n default patch service shop --subresource=status -p '{json.dumps(status)}'")
    pod_finds("shop-default", "10.96.0.1")


def metrics_show_a_silent_sync():
    run("kubectl label secret lictor-server backup=yes")
    upgrade("--set metrics.enabled=true,sync.replicas=0")
    assert get("secret lictor-server")["metadata"]["labels"] == {"backup": "yes"}
    assert "lictor_view_index" in scrape(http.client.HTTPConnection(NODE, 8500, timeout=5))
    until("the sync is silent", lambda: "lictor_kubernetes_silent_syncs 1" in scrape(connect_to_server()))


def a_wrong_first_installation_is_corrected():
    """With the IDs and the level of Pod Security that OpenShift would assign."""
    run("helm uninstall lictor --wait")
    run("kubectl create namespace second")
    run("kubectl label namespace second pod-security.kubernetes.io/enforce=restricted")
    run("kubectl config set-context --current --namespace=second")

    values = f"{CHART} -f test/config/further-values.yaml"
    error_of(f"helm install {values} --set server.config.log_levle=debug --wait --timeout=30s")
    assert "log_levle" in run(f"kubectl logs {selector('setup')}")
    helm(f"upgrade {values}")
    run("helm test lictor --logs")

    script = "id -u; id -g; echo $GREETING; ls -d /extra"
    assert run(f"kubectl exec lictor-server-0 -- sh -c '{script}'").split() == ["4242", "0", "hello", "/extra"]
    assert len(get("pods -l team=platform,tier=registry")["items"]) == 3
    assert get("pod lictor-server-0")["spec"]["serviceAccountName"] == "lictor-server"


STEPS = [
    restore_the_lost_cluster,
    a_wrong_rule_fails_the_release,
    the_sync_gets_another_name,
    a_pod_finds_a_load_balancer_by_its_host_name,
    metrics_show_a_silent_sync,
    a_wrong_first_installation_is_corrected,
]

if __name__ == "__main__":
    run_steps(STEPS)
