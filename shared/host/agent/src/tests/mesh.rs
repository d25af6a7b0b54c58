//! The service mesh fields of definitions.

use serde_json::{Value, json};

use crate::definition::ServiceDefinition;

fn refused(service: Value) -> String {
    ServiceDefinition::from_json(&service).unwrap_err().explain()
}

#[test]
fn settings_are_kept_without_empty_members() {
    let proxy = json!({
        "DestinationServiceName": "web", "local_service_port": 80, "Mode": "", "MeshGateway": {"Mode": ""},
        "Config": {"a_b": 1, "C": {"d": [null, 2.5]}}, "Expose": {"Checks": true, "Paths": null},
        "Upstreams": [{"destination_name": "db", "LocalBindPort": 1, "Config": {}}, {
            "DestinationType": "prepared_query", "DestinationName": "q", "LocalBindSocketPath": "/s"}],
    });
    let kept = json!({
        "LocalServicePort": 80, "Config": {"a_b": 1, "C": {"d": [null, 2.5]}}, "Expose": {"Checks": true},
        "Upstreams": [{"DestinationType": "service", "DestinationName": "db", "LocalBindPort": 1}, {
            "DestinationType": "prepared_query", "DestinationName": "q", "LocalBindSocketPath": "/s"}],
    });
    let body = json!({"Name": "p", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy});
    for read in [ServiceDefinition::from_json(&body), ServiceDefinition::from_file(&body)] {
        let mesh = read.unwrap().service.mesh;
        assert_eq!((&*mesh.kind, &*mesh.destination), ("connect-proxy", "web"));
        assert_eq!(serde_json::from_str::<Value>(&mesh.proxy).unwrap(), kept);
    }
}

#[test]
fn zero_values_are_omitted() {
    for fields in [
        json!({"Name": "a", "Kind": "", "Proxy": null, "Connect": null, "SocketPath": ""}),
        json!({"Name": "a", "Proxy": {"MeshGateway": {}, "Expose": {}}, "Connect": {"Native": false}}),
        json!({"Name": "a", "Proxy": {"Config": {}, "Upstreams": [], "LocalServicePort": 0}, "Connect": {}}),
    ] {
        let read = ServiceDefinition::from_json(&fields).unwrap();
        assert_eq!((read.service.mesh.get(), read.sidecar), (None, None), "{fields}");
    }
}

#[test]
fn problems_have_consuls_wording() {
    let proxy = |proxy: Value| json!({"Name": "p", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy});
    let upstream = |upstream: Value| proxy(json!({"DestinationServiceName": "web", "Upstreams": [upstream]}));
    for (service, problems) in [
        (
            json!({"Name": "p", "Kind": "connect-proxy"}),
            &[
                "Proxy.DestinationServiceName must be non-empty for Connect proxy services",
                "Port or SocketPath must be set for a connect-proxy",
            ][..],
        ),
        (upstream(json!({})), &["upstream destination name cannot be empty"]),
        (
            upstream(json!({"DestinationName": "a"})),
            &["upstream local bind port or local socket path must be defined and nonzero"],
        ),
        (
            upstream(json!({"DestinationName": "a", "DestinationType": "x", "LocalBindPort": 1})),
            &["unknown upstream destination type: \"x\""],
        ),
        (
            proxy(json!({"DestinationServiceName": "web", "Upstreams": [
                    {"DestinationName": "a", "LocalBindPort": 1}, {"DestinationName": "a", "LocalBindPort": 2}]})),
            &["upstreams cannot contain duplicates of [type=\"service\", name=\"a\", namespace=\"\", datacenter=\"\"]"],
        ),
        (
            proxy(json!({"DestinationServiceName": "web", "Expose": {"Paths": [{"Path": "/x", "Protocol": "y"}]}})),
            &[
                "expose.paths: invalid listener port: 0",
                "protocol 'y' not supported for path: /x, must be in: [http http2]",
            ],
        ),
        (
            json!({"Name": "g", "Kind": "mesh-gateway", "Proxy": {"DestinationServiceName": "web"}}),
            &[
                "Port must be non-zero for a mesh-gateway",
                "The Proxy.DestinationServiceName configuration is invalid for a mesh-gateway",
            ],
        ),
        (
            json!({"Name": "a", "Connect": {"SidecarService": {"ID": "x", "Connect": {"SidecarService": {}}}}}),
            &[
                "A SidecarService cannot specify an ID as this is managed by the agent",
                "A SidecarService cannot have a nested SidecarService",
            ],
        ),
    ] {
        let refused = refused(service.clone());
        let (first, list) = refused.split_once(" occurred:\n").unwrap();
        let noun = if problems.len() == 1 { "error" } else { "errors" };
        assert!(first.ends_with(&format!("{} {noun}", problems.len())), "{service}: {refused}");
        let listed: Vec<_> = list.lines().filter_map(|line| line.strip_prefix("\t* ")).collect();
        assert_eq!(listed, problems, "{service}");
    }
}

#[test]
fn unknown_members_are_refused_by_name() {
    for (proxy, sentence) in [
        (json!({"Upstream": []}), "Proxy: unknown field \"Upstream\" (did you mean \"upstreams\"?)"),
        (json!({"Upstreams": [{}, {"Name": "x"}]}), "Proxy: Upstreams[1]: unknown field \"Name\""),
        (json!({"Upstreams": 7}), "Proxy: Upstreams[0]: the definition: expected an object, found 7"),
        (json!({"LocalServicePort": "x"}), "Proxy: LocalServicePort: expected a whole number"),
    ] {
        let refused = refused(json!({"Name": "p", "Proxy": proxy}));
        assert!(refused.starts_with(sentence), "{refused}");
    }
}
