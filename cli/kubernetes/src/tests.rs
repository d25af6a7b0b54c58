//! The way from objects to changes, without I/O.

use std::collections::BTreeSet;

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{
    arguments::{NodePortSyncType, Selection},
    catalog::stored::Stored,
    mapping::instances::{Instance, Scope},
    source::{
        inventory::{Inventory, Object},
        objects::{ANNOTATION_PREFIX, EndpointSlice, Node, Service},
    },
};

fn set<T: Object>(inventory: &mut Inventory, object: Value, exists: bool) {
    let object: T = serde_json::from_value(object).unwrap();
    T::set(inventory, object.metadata().object_name(), exists.then_some(object));
}

fn service(namespace: &str, kind: &str, annotations: &[(&str, &str)]) -> Value {
    let annotations: Value =
        annotations.iter().map(|(key, value)| (format!("{ANNOTATION_PREFIX}{key}"), *value)).collect();
    let ports = json!([{"name": "http", "port": 80, "targetPort": 8080, "nodePort": 30080}, {"name": "admin", "port": 90, "nodePort": 30090}]);
    json!({
        "metadata": {"name": "web", "namespace": namespace, "annotations": annotations},
        "spec": {"type": kind, "selector": {"app": "web"}, "ports": ports},
        "status": {"loadBalancer": {"ingress": [{"hostname": "balancer.example.com"}]}},
    })
}

fn slice(namespace: &str, name: &str, endpoints: Vec<Value>) -> Value {
    json!({
        "metadata": {"name": name, "namespace": namespace, "labels": {"kubernetes.io/service-name": "web"}},
        "ports": [{"name": "admin", "port": 9090}, {"name": "http", "port": 8080}],
        "endpoints": endpoints,
    })
}

fn endpoint(number: u8, conditions: &Value) -> Value {
    let pod = json!({"kind": "Pod", "name": format!("web-{number}")});
    json!({"addresses": [format!("10.1.0.{number}")], "conditions": conditions, "targetRef": pod, "nodeName": "worker", "zone": "a"})
}

fn node(address: &str) -> Value {
    let addresses = json!([{"type": "InternalIP", "address": "10.0.0.1"}, {"type": "ExternalIP", "address": address}]);
    json!({"metadata": {"name": "worker"}, "status": {"addresses": addresses}})
}

fn trusting(namespace: &str) -> Selection {
    Selection { trusted_namespace: vec![namespace.into()], ..Selection::default() }
}

/// An inventory with this Service and one pod.
fn inventory(selection: Selection, service: Value) -> Inventory {
    let mut inventory = Inventory::new(selection);
    let namespace = service["metadata"]["namespace"].as_str().unwrap();
    set::<EndpointSlice>(&mut inventory, slice(namespace, "a", vec![endpoint(1, &json!({}))]), true);
    set::<Node>(&mut inventory, node("192.0.2.1"), true);
    set::<Service>(&mut inventory, service, true);
    inventory
}

fn instances(inventory: &Inventory) -> Vec<Instance> {
    inventory.service_names().flat_map(|name| inventory.instances(name, &Scope::All).into_values()).collect()
}

fn summary(inventory: &Inventory) -> String {
    let line =
        |Instance { row, status, .. }| format!("{} {}:{} {}", row.service, row.address, row.port, status.as_str());
    instances(inventory).into_iter().map(line).collect::<Vec<_>>().join(", ")
}

#[test]
fn an_instance_has_the_names_and_metadata_of_consul_k8s() {
    let annotations =
        [("tags", r" v1,,a\,b\,c,"), ("weight", "5"), ("meta-team", "red"), ("meta-external-source", "other")];
    let found = instances(&inventory(Selection::default(), service("shop", "ClusterIP", &annotations))).remove(0);
    let expected = json!({
        "ID": "web-shop-48dcd507ca02",
        "Service": "web-shop",
        "Tags": ["k8s", "v1", "a,b,c"],
        "Address": "10.1.0.1",
        "Port": 8080,
        "Ports": [{"Name": "admin", "Port": 9090, "Default": false}, {"Name": "http", "Port": 8080, "Default": true}],
        "Weights": {"Passing": 5, "Warning": 1},
        "Meta": {
            "external-source": "kubernetes",
            "external-k8s-ns": "shop",
            "external-k8s-ref-kind": "Pod",
            "external-k8s-ref-name": "web-1",
            "external-k8s-node-name": "worker",
            "external-k8s-topology-zone": "a",
            "port-admin": "90",
            "port-http": "80",
            "team": "red",
        },
    });
    assert_eq!(json!(found.row), expected);
    assert_eq!(found.check_id, "shop/web-shop-48dcd507ca02");
}

#[test]
fn types_and_annotations_select_the_address() {
    let usual = "web-shop 10.1.0.1:8080 passing";
    let long = "a".repeat(70_000);
    for (kind, annotation, expected, problem) in [
        ("ClusterIP", ("name", " store "), "store 10.1.0.1:8080 passing", None),
        ("ClusterIP", ("port", "admin"), "web-shop 10.1.0.1:9090 passing", None),
        ("ClusterIP", ("port", "7"), "web-shop 10.1.0.1:7 passing", None),
        ("ClusterIP", ("sync", "False"), "", None),
        ("ClusterIP", ("weight", ""), usual, None),
        ("NodePort", ("port", "admin"), "web-shop 192.0.2.1:30090 passing", None),
        ("LoadBalancer", ("sync", "true"), "web-shop balancer.example.com:80 passing", None),
        ("ExternalName", ("sync", "true"), "", None),
        ("ClusterIP", ("name", "Consul"), "", Some("the servers have this name")),
        ("ClusterIP", ("name", " "), "", Some("keeps it out of the catalog")),
        ("ClusterIP", ("port", "65536"), "", Some("keeps it out of the catalog")),
        ("ClusterIP", ("sync", "no"), usual, Some(r#"service-sync = "no" is ignored"#)),
        ("ClusterIP", ("weight", "0"), usual, Some("from 1 to 65535")),
        ("ClusterIP", ("tags", &long), usual, Some("is ignored")),
        ("ClusterIP", ("meta-a", &long), usual, Some("512 for the value")),
    ] {
        let inventory = inventory(trusting("shop"), service("shop", kind, &[annotation]));
        assert_eq!(summary(&inventory), expected, "{kind} {annotation:?}");
        let reported = inventory.problems.values().next();
        assert_eq!(reported.is_some(), problem.is_some(), "{annotation:?}: {reported:?}");
        assert!(reported.zip(problem).is_none_or(|(reported, problem)| reported.contains(problem)), "{reported:?}");
    }
}

#[test]
fn flags_select_and_name_services() {
    let pods = || Selection { load_balancer_pods: true, no_namespace_suffix: true, ..Selection::default() };
    let only = |name: &str| Selection { allow_namespace: vec![name.into()], ..pods() };
    for (selection, namespace, expected) in [
        (pods(), "kube-system", ""),
        (only("kube-system"), "kube-system", "web 10.1.0.1:8080 passing"),
        (only("other"), "shop", ""),
        (Selection { deny_namespace: vec!["shop".into()], ..only("shop") }, "shop", ""),
        (Selection { annotated_only: true, ..pods() }, "shop", ""),
        (Selection { service_prefix: Some("eu-".into()), ..pods() }, "shop", "eu-web 10.1.0.1:8080 passing"),
    ] {
        assert_eq!(
            summary(&inventory(selection.clone(), service(namespace, "LoadBalancer", &[]))),
            expected,
            "{selection:?}"
        );
    }
}

#[test]
fn only_a_trusted_namespace_chooses_a_name() {
    for (trusted, name, is_synced) in
        [("other", "vault", false), ("other", "web-shop", true), ("shop", "vault", true), ("*", "vault", true)]
    {
        let inventory = inventory(trusting(trusted), service("shop", "ClusterIP", &[("name", name)]));
        assert_eq!(!instances(&inventory).is_empty(), is_synced, "{trusted} {name}");
        assert_eq!(inventory.problems.values().any(|problem| problem.contains("-trusted-namespace")), !is_synced);
    }
}

#[test]
fn a_name_belongs_to_the_namespace_of_its_oldest_service() {
    let plain = |selection| Selection { no_namespace_suffix: true, ..selection };
    // Each Service is NAMESPACE/NAME, and may have =ANNOTATION. The first is older.
    for (selection, services, expected) in [
        (Selection::default(), ["eu-shop/api", "shop/api-eu"], "eu-shop"),
        (Selection::default(), ["shop/api-eu", "eu-shop/api"], "shop"),
        (plain(Selection::default()), ["b/web", "a/web"], "b"),
        (plain(trusting("b")), ["b/web", "a/web"], "b"),
        (plain(trusting("a")), ["b/web", "a/web"], "a b"),
        (trusting("infra"), ["infra/web=Vault-Prod", "prod/vault"], "infra"),
    ] {
        let mut inventory = Inventory::new(selection);
        let mut objects = Vec::new();
        for (age, text) in (0..2).zip(services).rev() {
            let parts = Vec::from_iter(text.split(['/', '=']));
            let annotation = parts.get(2).map(|name| ("name", *name));
            let mut service = service(parts[0], "ClusterIP", annotation.as_slice());
            service["metadata"]["name"] = parts[1].into();
            service["metadata"]["creationTimestamp"] = format!("2027-01-01T00:00:0{age}Z").into();
            let mut slice = slice(parts[0], "a", vec![endpoint(age, &json!({}))]);
            slice["metadata"]["labels"]["kubernetes.io/service-name"] = parts[1].into();

            inventory.take_changes();
            set::<EndpointSlice>(&mut inventory, slice, true);
            set::<Service>(&mut inventory, service.clone(), true);
            objects.push(service);
        }
        let namespaces = |inventory: &Inventory| {
            let found = instances(inventory).into_iter().map(|instance| instance.row.meta["external-k8s-ns"].clone());
            Vec::from_iter(BTreeSet::from_iter(found)).join(" ")
        };
        assert_eq!(namespaces(&inventory), expected, "{services:?}");

        inventory.take_changes();
        let is_reported = inventory.conflicts().iter().any(|message| message.contains("belongs to the older Service"));
        assert_eq!(is_reported, !expected.contains(' '), "{services:?}");

        set::<Service>(&mut inventory, objects.remove(1), false);
        assert_eq!(namespaces(&inventory), objects[0]["metadata"]["namespace"]);
        let changes = inventory.take_changes();
        assert!(inventory.service_names().all(|name| changes.contains_key(name)) && inventory.conflicts().is_empty());
    }
}

#[test]
fn conditions_are_health() {
    let [ready, unready, ending] = [json!({}), json!({"ready": false}), json!({"ready": true, "terminating": true})];
    for (kind, conditions, expected) in [
        ("ClusterIP", [&unready, &ready], "web-shop 10.1.0.1:8080 passing"),
        ("ClusterIP", [&ending, &unready], "web-shop 10.1.0.1:8080 critical"),
        ("ClusterIP", [&ending, &ending], ""),
        ("NodePort", [&unready, &unready], "web-shop 192.0.2.1:30080 critical"),
        ("LoadBalancer", [&ending, &unready], "web-shop balancer.example.com:80 critical"),
    ] {
        let mut inventory = inventory(Selection::default(), service("shop", kind, &[]));
        for (name, conditions) in ["a", "b"].into_iter().zip(conditions) {
            set::<EndpointSlice>(&mut inventory, slice("shop", name, vec![endpoint(1, conditions)]), true);
        }
        assert_eq!(summary(&inventory), expected, "{kind} {conditions:?}");
    }
}

#[test]
fn an_instance_needs_the_default_port_under_any_name() {
    let usual = "web-shop 10.1.0.1:8080 passing";
    for (ports, expected) in [
        (json!(null), ""),
        (json!([{"name": "http"}]), ""),
        (json!([{"name": "http", "port": 70_000}]), ""),
        (json!([{"name": "admin", "port": 9090}]), ""),
        (json!([{"port": 8080}]), usual),
        (json!([{"name": "a", "port": 9090}, {"name": "b", "port": 8080}]), usual),
    ] {
        let mut inventory = inventory(Selection::default(), service("shop", "ClusterIP", &[]));
        let mut slice = slice("shop", "a", vec![endpoint(1, &json!({}))]);
        slice["ports"] = ports;
        set::<EndpointSlice>(&mut inventory, slice, true);
        assert_eq!(summary(&inventory), expected);
    }
}

#[test]
fn a_changed_pod_is_the_only_instance_that_is_computed() {
    let mut inventory = inventory(Selection::default(), service("shop", "ClusterIP", &[]));
    for unready in [None, Some(7)] {
        inventory.take_changes();
        let endpoints = (0..100).map(|number| endpoint(number, &json!({"ready": Some(number) != unready})));
        set::<EndpointSlice>(&mut inventory, slice("shop", "a", endpoints.collect()), true);
    }
    let changes = inventory.take_changes();
    assert_eq!(inventory.instances("web-shop", &changes["web-shop"]).len(), 1);
}

#[test]
fn flags_of_consul_k8s_select_types_and_the_tag() {
    let selection = Selection { sync_clusterip_services: false, ..Selection::default() };
    for (kind, count) in [("ClusterIP", 0), ("NodePort", 1), ("LoadBalancer", 1)] {
        let inventory = inventory(selection.clone(), service("shop", kind, &[("sync", "true")]));
        assert_eq!(instances(&inventory).len(), count, "{kind}");
    }

    for (tag, expected) in [("eu", &["eu", "v1"][..]), ("", &["v1"])] {
        let selection = Selection { consul_k8s_tag: tag.into(), ..Selection::default() };
        let inventory = inventory(selection, service("shop", "ClusterIP", &[("tags", "v1")]));
        assert_eq!(instances(&inventory)[0].row.tags, expected);
    }
}

fn ipv6_endpoint(number: u8, conditions: &Value) -> Value {
    let mut endpoint = endpoint(number, conditions);
    endpoint["addresses"] = json!([format!("fd01::{number}")]);
    endpoint
}

#[test]
fn a_node_port_has_an_address_of_its_family_and_type() {
    use NodePortSyncType::{ExternalFirst, ExternalOnly, InternalOnly};

    for (sync_type, families, external, internal, expected) in [
        (ExternalFirst, "4", "192.0.2.1", "10.0.0.1", "192.0.2.1"),
        (ExternalFirst, "4", "", "10.0.0.1", "10.0.0.1"),
        (ExternalOnly, "4", "192.0.2.1", "10.0.0.1", "192.0.2.1"),
        (ExternalOnly, "4", "", "10.0.0.1", ""),
        (InternalOnly, "4", "192.0.2.1", "10.0.0.1", "10.0.0.1"),
        (InternalOnly, "4", "192.0.2.1", "", ""),
        (ExternalFirst, "4", "2001:db8::1", "10.0.0.1", "10.0.0.1"),
        (ExternalFirst, "4", "2001:db8::1 192.0.2.1", "10.0.0.1", "192.0.2.1"),
        (ExternalOnly, "4", "2001:db8::1", "10.0.0.1", "2001:db8::1"),
        (ExternalFirst, "6", "2001:db8::1", "10.0.0.1", "2001:db8::1"),
        (ExternalFirst, "6", "", "10.0.0.1 fd00::1", "fd00::1"),
        (ExternalFirst, "46", "", "10.0.0.1", "10.0.0.1"),
        (ExternalFirst, "46", "", "fd00::1", "fd00::1"),
        (ExternalFirst, "46", "192.0.2.1", "10.0.0.1 fd00::1", "192.0.2.1"),
        (ExternalFirst, "46", "2001:db8::1", "10.0.0.1", "10.0.0.1 2001:db8::1"),
    ] {
        let mut inventory = Inventory::new(Selection { node_port_sync_type: sync_type, ..Selection::default() });
        set::<Service>(&mut inventory, service("shop", "NodePort", &[]), true);
        for (family, pod) in [("4", endpoint(1, &json!({}))), ("6", ipv6_endpoint(1, &json!({})))] {
            set::<EndpointSlice>(&mut inventory, slice("shop", family, vec![pod]), families.contains(family));
        }
        let mut addresses = Vec::new();
        for (kind, list) in [("InternalIP", internal), ("ExternalIP", external)] {
            addresses.extend(list.split_whitespace().map(|address| json!({"type": kind, "address": address})));
        }
        set::<Node>(&mut inventory, json!({"metadata": {"name": "worker"}, "status": {"addresses": addresses}}), true);

        let mut found: Vec<_> = instances(&inventory).into_iter().map(|instance| instance.row.address).collect();
        found.sort();
        assert_eq!(found.join(" "), expected, "{sync_type:?} {families} {external:?} {internal:?}");
    }
}

/// The Services `a/web` and `b/web` with the name `db`, the tags `a` and `b`, and the same pod.
fn merged(annotations: [&[(&str, &str)]; 2], second_kind: &str, readiness: [bool; 2]) -> Inventory {
    let mut inventory = Inventory::new(trusting("*"));
    set::<Node>(&mut inventory, node("192.0.2.1"), true);
    for (position, (namespace, kind)) in [("a", "ClusterIP"), ("b", second_kind)].into_iter().enumerate() {
        let annotations = [&[("name", "db"), ("tags", namespace)], annotations[position]].concat();
        set::<Service>(&mut inventory, service(namespace, kind, &annotations), true);
        let pod = endpoint(1, &json!({"ready": readiness[position]}));
        set::<EndpointSlice>(&mut inventory, slice(namespace, "a", vec![pod]), true);
    }
    inventory
}

#[test]
fn a_shared_pod_has_the_tags_for_which_it_is_ready() {
    let id = crate::mapping::instances::id("db", "10.1.0.1");
    for (kind, port, readiness, expected) in [
        ("ClusterIP", "http", [true, true], "ID 8080 k8s,a,b passing"),
        ("ClusterIP", "http", [true, false], "ID 8080 k8s,a passing"),
        ("ClusterIP", "http", [false, true], "ID 8080 k8s,b passing"),
        ("ClusterIP", "http", [false, false], "ID 8080 k8s,a,b critical"),
        ("ClusterIP", "admin", [true, true], "ID 8080 k8s,a passing; ID-9090 9090 k8s,b passing"),
        ("ClusterIP", "admin", [false, true], "ID 8080 k8s,a critical; ID-9090 9090 k8s,b passing"),
        ("NodePort", "8080", [true, true], "ID 8080 k8s,a passing; ID-node-8080 8080 k8s,b passing"),
    ] {
        let line = |Instance { row, status, check_id }| {
            assert!(check_id.ends_with(&row.id), "{check_id}");
            format!("{} {} {} {}", row.id.replace(&id, "ID"), row.port, row.tags.join(","), status.as_str())
        };
        let found = instances(&merged([&[], &[("port", port)]], kind, readiness));
        assert_eq!(found.into_iter().map(line).collect::<Vec<_>>().join("; "), expected, "{kind} {readiness:?}");
    }
}

#[test]
fn a_shared_pod_loses_no_value_without_a_message() {
    let [red, blue] = [("meta-team", "red"), ("meta-team", "blue")];
    let [light, heavy] = [("weight", "1"), ("weight", "5")];
    for (first, second, team, weight, lost) in [
        (red, heavy, Some("red"), 5, None),
        (heavy, red, Some("red"), 5, None),
        (red, red, Some("red"), 1, None),
        (red, blue, Some("red"), 1, Some(r#"the metadata "team""#)),
        (light, heavy, None, 1, Some("the weight")),
    ] {
        let mut inventory = merged([&[first], &[second]], "ClusterIP", [true, true]);
        let row = instances(&inventory).remove(0).row;
        assert_eq!((row.meta.get("team").map(String::as_str), row.weights.passing), (team, weight));

        inventory.take_changes();
        let conflicts = inventory.conflicts();
        let expected = lost.map(|lost| format!("Service b/web: instances that it shares with a/web do not get {lost}"));
        assert_eq!(conflicts.first().and_then(|message| message.split(" (").next()), expected.as_deref());

        // Services without a common pod may differ.
        set::<EndpointSlice>(&mut inventory, slice("b", "a", vec![endpoint(2, &json!({}))]), true);
        inventory.take_changes();
        assert!(inventory.conflicts().is_empty());
    }
}

#[test]
fn a_shared_pod_has_the_named_ports_of_all_services() {
    let mut inventory = merged([&[], &[("port", "8080")]], "ClusterIP", [true, true]);
    let mut slice = slice("b", "a", vec![endpoint(1, &json!({}))]);
    slice["ports"] = json!([{"name": "admin", "port": 9091}, {"name": "sql", "port": 8080}]);
    set::<EndpointSlice>(&mut inventory, slice, true);

    let ports = instances(&inventory).remove(0).row.ports;
    let ports: Vec<_> = ports.iter().map(|port| (port.name.as_str(), port.port, port.default)).collect();
    assert_eq!(ports, [("admin", 9090, false), ("http", 8080, true), ("sql", 8080, false)]);
    inventory.take_changes();
    assert!(inventory.conflicts()[0].contains(r#"the port "admin""#));
}

#[derive(Clone, Debug)]
enum Step {
    Service(Value),
    Slice(Value),
    Node(Value),
}

fn step() -> impl Strategy<Value = Step> {
    let one_of = |texts: &'static [&'static str]| proptest::sample::select(texts);
    let namespace = || one_of(&["shop", "test"]);
    let services = (
        namespace(),
        one_of(&["ClusterIP", "NodePort", "LoadBalancer"]),
        one_of(&["a", "b", "", "web-test", "Web-Test"]),
    );
    let pods = proptest::collection::vec((0..4_u8, any::<[bool; 2]>()), 0..4);
    let slices = (namespace(), one_of(&["a", "b", "ipv6"]), pods, 1..3_u16);
    prop_oneof![
        services.prop_map(|(namespace, kind, name)| Step::Service(service(namespace, kind, &[("name", name)]))),
        one_of(&["192.0.2.1", "192.0.2.2", "2001:db8::1"]).prop_map(|address| Step::Node(node(address))),
        slices.prop_map(|(namespace, name, pods, port)| {
            let endpoint = if name == "ipv6" { ipv6_endpoint } else { endpoint };
            let pod = |(number, [ready, ends]): (u8, [bool; 2])| {
                endpoint(number, &json!({"ready": ready, "terminating": ends}))
            };
            let mut slice = slice(namespace, name, pods.into_iter().map(pod).collect());
            slice["ports"][0]["port"] = port.into();
            Step::Slice(slice)
        }),
    ]
}

fn write(stored: &mut Stored, inventory: &Inventory, service: &str, scope: &Scope) {
    stored.changes(service, scope, inventory.instances(service, scope)).iter().for_each(|change| stored.apply(change));
}

proptest! {
    #[test]
    fn writing_only_changes_equals_writing_everything(
        steps in proptest::collection::vec((step(), proptest::bool::weighted(0.8), any::<bool>()), 1..30),
        trusted in proptest::sample::select(&["*", "shop"][..]),
    ) {
        let mut inventory = Inventory::new(trusting(trusted));
        let mut stored = Stored::default();
        for (step, exists, is_written) in steps {
            match step {
                Step::Service(object) => set::<Service>(&mut inventory, object, exists),
                Step::Slice(object) => set::<EndpointSlice>(&mut inventory, object, exists),
                Step::Node(object) => set::<Node>(&mut inventory, object, exists),
            }
            if is_written {
                inventory.take_changes().iter().for_each(|(name, scope)| write(&mut stored, &inventory, name, scope));
                let mut expected = Stored::default();
                inventory.service_names().for_each(|name| write(&mut expected, &inventory, name, &Scope::All));
                prop_assert_eq!(&stored, &expected);
            }
        }
    }
}
