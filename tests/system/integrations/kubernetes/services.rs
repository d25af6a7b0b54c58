//! What the sync writes, and what it leaves alone.

use std::time::Duration;

use lictor_tests::{
    command::{attempt, succeeded},
    doctor,
    kubernetes::SERVICES,
    process::Process,
    tier, wait,
};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{LIMIT, NODE, Setup, chart, wait_for_log};

const PODS: &str = "/api/v1/namespaces/shop/pods";
/// More than one page.
const BULK_SERVICES: usize = 110;

#[tier(programs)]
#[test]
fn the_catalog_follows_kubernetes() {
    let Some(mut setup) = Setup::start() else { return };
    setup.kubernetes.start_controller_manager();
    (0..BULK_SERVICES).for_each(|number| setup.add_service(&format!("bulk{number}"), &format!("10.2.0.{number}")));
    let replica = setup.sync(&format!("in sync: {BULK_SERVICES} instances"));

    readiness_is_health(&setup);
    a_problem_costs_only_its_service(&setup);
    a_namespace_adds_nothing_to_services_of_others(&setup);
    let replica = nothing_is_written_without_a_change(&setup, replica);
    let replica = a_rebuilt_cluster_takes_over(&setup, replica);
    let replica = instances_prove_the_owner(&setup, replica);
    clusters_keep_apart(&setup, replica);

    chart::other_values_are_accepted(&setup);
    chart::a_secret_is_replaced_only_on_request(&setup);
    chart::a_service_account_logs_in(&setup);
}

fn readiness_is_health(setup: &Setup) {
    let api = &setup.kubernetes;
    let addresses = json!([{"type": "InternalIP", "address": "10.0.0.9"}]);
    api.send("POST", "/api/v1/nodes", &json!({"metadata": {"name": "worker"}, "status": {"addresses": addresses}}));
    for (name, kind) in [("web", "ClusterIP"), ("front", "NodePort")] {
        let spec = json!({"type": kind, "selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": 8080}]});
        api.send("POST", SERVICES, &json!({"metadata": {"name": name}, "spec": spec}));
    }
    let set_ready = |number: u8, status: &str| {
        let status = json!({"phase": "Running", "podIP": format!("10.1.0.{number}"), "conditions": [{"type": "Ready", "status": status}]});
        api.send("PATCH", &format!("{PODS}/web-{number}/status"), &json!({"status": status}));
    };
    for number in [1, 2] {
        let spec = json!({"nodeName": "worker", "containers": [{"name": "web", "image": "web"}]});
        api.send(
            "POST",
            PODS,
            &json!({"metadata": {"name": format!("web-{number}"), "labels": {"app": "web"}}, "spec": spec}),
        );
        set_ready(number, "True");
    }
    setup.wait_for_addresses("k8s.web-shop", &["10.1.0.1", "10.1.0.2"]);
    assert_eq!(setup.host().dns().ports("web-shop.service.consul").unwrap(), [8080, 8080]);

    set_ready(2, "False");
    setup.wait_for_addresses("web-shop", &["10.1.0.1"]);
    setup.wait_for_addresses("front-shop", &["10.0.0.9"]);
    assert!(setup.why("web-shop").contains("Kubernetes reports it as not ready"));

    // No kubelet ends the pod, so it stays terminating.
    api.send("DELETE", &format!("{PODS}/web-1"), &json!({}));
    setup.wait_for_addresses("web-shop", &[]);
    setup.wait_for_addresses("front-shop", &[]);
    let rows = setup.host().http().json("/v1/catalog/service/web-shop").unwrap();
    assert_eq!(lictor_tests::agent::texts(&rows, "/ServiceMeta/external-k8s-ref-name"), ["web-2"]);
}

fn a_problem_costs_only_its_service(setup: &Setup) {
    let annotate = |port| {
        let annotations = json!({"consul.hashicorp.com/service-port": port});
        setup.kubernetes.send(
            "PATCH",
            &format!("{SERVICES}/bulk1"),
            &json!({"metadata": {"annotations": annotations}}),
        );
    };
    setup.kubernetes.grant(setup.server(), "prod", r#"service "denied-shop" { policy = "read" }"#);
    setup.add_service("denied", "10.3.0.1");
    annotate("htpp");
    setup.move_service("bulk2", "10.3.0.2");

    setup.wait_for_addresses("bulk1-shop", &[]);
    setup.wait_for_addresses("bulk2-shop", &["10.3.0.2"]);
    let problems = [r#"shop/bulk1: consul.hashicorp.com/service-port = "htpp""#, r#""denied-shop": Permission denied"#];
    doctor::wait_for(setup.host(), &problems.map(|problem| ("warning kubernetes", problem)));

    setup.kubernetes.grant(setup.server(), "prod", "");
    annotate("9000");
    setup.wait_for_addresses("denied-shop", &["10.3.0.1"]);
    setup.wait_for_addresses("bulk1-shop", &["10.2.0.1"]);
    doctor::wait_for_none(setup.host(), "kubernetes");
}

fn a_namespace_adds_nothing_to_services_of_others(setup: &Setup) {
    let Setup { kubernetes, .. } = setup;
    let register = |service: &str, meta: Value| {
        let service = json!({"Service": service, "Meta": meta});
        let registration = json!({"Node": "outside", "Address": "10.4.0.1", "Service": service});
        setup.server().http().put("/v1/catalog/register", &registration).unwrap();
    };
    let from_cluster = |namespace| json!({"external-source": "kubernetes", "external-k8s-ns": namespace});
    register("Vault-Shop", json!({}));
    register("api-eu-shop", from_cluster("eu-shop"));
    register("cart-shop", from_cluster("shop"));
    register("bulk4-shop", json!({}));

    for name in ["vault", "api-eu", "cart", "renamed"] {
        setup.add_service(name, "10.4.0.2");
    }
    let annotations = json!({"consul.hashicorp.com/service-name": "cart-shop"});
    kubernetes.send("PATCH", &format!("{SERVICES}/renamed"), &json!({"metadata": {"annotations": annotations}}));
    setup.move_service("renamed", "10.4.0.3");
    setup.move_service("bulk4", "10.4.0.4");

    let problems = [
        r#""vault-shop": its instance on the node "outside" is not from the namespace shop"#,
        r#""api-eu-shop": its instance on the node "outside""#,
        r#"shop/renamed: consul.hashicorp.com/service-name = "cart-shop" keeps it out"#,
    ];
    doctor::wait_for(setup.host(), &problems.map(|problem| ("warning kubernetes", problem)));
    setup.wait_for_addresses("vault-shop", &["10.4.0.1"]);
    setup.wait_for_addresses("api-eu-shop", &["10.4.0.1"]);
    setup.wait_for_addresses("cart-shop", &["10.4.0.1", "10.4.0.2"]);
    setup.wait_for_addresses("bulk4-shop", &["10.4.0.1", "10.4.0.4"]);

    kubernetes.grant(setup.server(), "prod", r#"node "outside" { policy = "deny" }"#);
    doctor::wait_for(
        setup.host(),
        &[("warning kubernetes", r#""vault-shop": it has instances that the token may not read"#)],
    );
    kubernetes.grant(setup.server(), "prod", "");

    kubernetes.send("DELETE", &format!("{SERVICES}/renamed"), &json!({}));
    setup.server().http().put("/v1/catalog/deregister", &json!({"Node": "outside"})).unwrap();
    setup.wait_for_addresses("vault-shop", &["10.4.0.2"]);
    doctor::wait_for_none(setup.host(), "kubernetes");
}

fn nothing_is_written_without_a_change(setup: &Setup, mut first: Process) -> Process {
    succeeded(&mut setup.lictor.files().admin(&["drain", "-service=bulk3-shop", "-weight=7", "-reason=canary"]));
    // The registry ignores equal rows, so its indexes would not show every write.
    let transactions = || {
        let metrics = setup.server().http().get("/v1/agent/metrics?format=prometheus").unwrap().text();
        metrics.lines().filter(|line| line.contains("/v1/txn")).collect::<Vec<_>>().join("\n")
    };
    let before = transactions();
    assert_ne!(before, "");

    let second = setup.sync("standing by");
    first.signal(Signal::TERM);
    assert!(first.wait(LIMIT).success());
    wait_for_log(&second, "in sync");
    wait::hold("no write until after an audit", Duration::from_secs(7), || {
        wait::ensure(transactions() == before, transactions)
    });
    second
}

/// The first replica stands for the sync of the former cluster, and for its session in a restored backup.
fn a_rebuilt_cluster_takes_over(setup: &Setup, mut former: Process) -> Process {
    let own = setup.node_meta(NODE);
    let mut foreign = own.clone();
    foreign["external-k8s-cluster-id"] = "former".into();
    setup.register_node(NODE, &foreign);

    let successor = setup.kubernetes.sync(&setup.lictor, "prod", &["-take-over"]);
    wait_for_log(&successor, "standing by");
    assert_eq!(setup.node_meta(NODE), foreign);

    former.signal(Signal::TERM);
    former.wait(LIMIT);
    wait_for_log(&successor, "in sync");
    assert_eq!(setup.node_meta(NODE), own);
    successor
}

fn instances_prove_the_owner(setup: &Setup, mut replica: Process) -> Process {
    let own = setup.node_meta(NODE);
    replica.signal(Signal::TERM);
    replica.wait(LIMIT);
    setup.register_node(NODE, &json!({}));

    let mistaken = attempt(&mut setup.lictor.files().admin(&["kubernetes", "purge", "-cluster=test", "-node", NODE]));
    assert!(mistaken.unwrap_err().contains("lacks the metadata"));

    let replica = setup.sync("in sync");
    assert_eq!(setup.node_meta(NODE), own);
    replica
}

fn clusters_keep_apart(setup: &Setup, mut replica: Process) {
    let Setup { kubernetes, lictor } = setup;
    let purge = |flags: &[&str]| attempt(lictor.files().admin(&["kubernetes", "purge"]).args(flags));
    let refusal = |cluster, flags: &[&str]| {
        let mut refused = kubernetes.sync(lictor, cluster, flags);
        assert_eq!(refused.wait(LIMIT).code(), Some(1));
        refused.log()
    };
    let index = setup.node_index();

    kubernetes.grant(setup.server(), "test", r#"node_prefix "" { policy = "write" }"#);
    assert!(refusal("test", &["-take-over", "-node", NODE]).contains(r#"belongs to the Kubernetes cluster "prod""#));
    assert!(refusal("test", &["-take-over", "-node=server-1"]).contains("lacks the metadata"));
    assert!(purge(&["-cluster=test", "-node", NODE]).unwrap_err().contains("belongs to"));

    let meta =
        json!({"external-source": "kubernetes", "external-k8s-cluster": "test", "external-k8s-cluster-id": "other"});
    setup.register_node("k8s-sync-test", &meta);
    assert!(refusal("test", &[]).contains(r#"Another Kubernetes cluster has the name "test""#));
    purge(&["-cluster=test"]).unwrap();

    // Only ClusterIP and NodePort exist, and the one node has no external address.
    let flags = ["-sync-clusterip-services=false", "-node-port-sync-type=ExternalOnly", "-consul-k8s-tag=test"];
    let empty = kubernetes.sync(lictor, "test", &flags);
    wait_for_log(&empty, "in sync: 0 instances");
    assert!(purge(&["-cluster=prod"]).unwrap_err().contains("stop all replicas first"));
    replica.signal(Signal::TERM);
    replica.wait(LIMIT);
    assert_eq!(setup.node_index(), index);

    kubernetes.grant(setup.server(), "prod", r#"node "new" { policy = "write" } session "new" { policy = "write" }"#);
    let moved = kubernetes.sync(lictor, "prod", &["-annotated-only", "-node=new"]);
    wait_for_log(&moved, "in sync");
    setup.register_node(NODE, &json!({}));
    assert_eq!(purge(&["-cluster=prod"]).unwrap(), format!("Removed the node {NODE:?} with its instances"));
    setup.wait_for_addresses("bulk2-shop", &[]);
    doctor::wait_for_none(setup.host(), "kubernetes");
}
