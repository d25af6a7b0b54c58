//! The recorded bytes of a line. The values here name every field and variant, so the compiler notices a new one.
//!
//! A new field needs `#[serde(rename)]` and a default. Add it to the recording, and change nothing else there.

use std::time::Duration;

use lictor_registry::model::{
    CheckDefinition, CheckTag, Index, Locality, MeshFields, NamedPort, Origin, SentEmpty, ServiceAddress, Status,
    Weights,
};
use serde_json::json;

use super::*;

const RECORDED: &str = include_str!("every-field.journal");

fn service() -> Service {
    let mesh = MeshFields {
        kind: "connect-proxy".into(),
        socket_path: "/run/web.sock".into(),
        is_native: true,
        destination: "db".into(),
        proxy: "{}".into(),
        is_sidecar: true,
    };
    Service {
        node: "Host".into(),
        id: "Web-1".into(),
        name: "Web".into(),
        tags: vec!["blue".into()],
        address: "192.0.2.1".into(),
        port: 80,
        ports: vec![NamedPort { name: "http".into(), port: 80, is_default: true }],
        locality: Some(Box::new(Locality { region: "north".into(), zone: "a".into() })),
        meta: [("owner".into(), "Zoë".into())].into(),
        tagged_addresses: [("wan".into(), ServiceAddress { address: "192.0.2.2".into(), port: 8080 })].into(),
        weights: Weights { passing: 3, warning: 2 },
        drain_weight: Some(6),
        enable_tag_override: true,
        mesh: mesh.into(),
        origin: Origin::Agent,
        sent_empty: SentEmpty::META,
        create_index: Index(7),
        modify_index: Index(8),
    }
}

fn definition() -> CheckDefinition {
    CheckDefinition {
        http: "https://web/health".into(),
        header: [("Accept".into(), vec!["a".into(), "b".into()])].into(),
        method: "POST".into(),
        body: "ping".into(),
        disable_redirects: true,
        expect_status: vec![200, 204],
        expect_body: "^ok".into(),
        tls_server_name: "web.example".into(),
        tls_skip_verify: true,
        tcp: "web:1".into(),
        tcp_use_tls: true,
        udp: "web:2".into(),
        grpc: "web:3/health".into(),
        grpc_use_tls: true,
        h2ping: "web:4".into(),
        h2ping_use_tls: true,
        script_args: vec!["test".into(), "-d".into()],
        docker_container_id: "c0ffee".into(),
        shell: "/bin/sh".into(),
        alias_node: "other".into(),
        alias_service: "db-1".into(),
        os_service: "web.service".into(),
        session_name: "leader".into(),
        tag: "primary".into(),
        ttl: Duration::from_secs(30),
        interval: Duration::from_millis(1500),
        timeout: Duration::from_secs(2),
        deregister_critical_service_after: Duration::from_secs(90),
        output_max_size: 512,
        success_before_passing: 3,
        failures_before_warning: 4,
        failures_before_critical: 5,
    }
}

fn check() -> Check {
    Check {
        node: "Host".into(),
        id: "Alive".into(),
        name: "Is it alive".into(),
        status: Status::Passing,
        tag: Some(Box::new(CheckTag { name: "primary".into(), result: Some(Status::Warning) })),
        notes: "notes".into(),
        output: "output".into(),
        service_id: "Web-1".into(),
        service_name: "Web".into(),
        kind: "http".into(),
        interval: "1.5s".into(),
        timeout: "2s".into(),
        definition: definition().into(),
        runs: Some(Box::new(definition())),
        origin: Origin::File,
        since: Time(1_700_000_000_001),
        create_index: Index(9),
        modify_index: Index(10),
    }
}

#[test]
fn a_line_keeps_its_recorded_form() {
    let row_key = |service, check| serde_json::from_value(json!([service, check])).unwrap();
    let group = JournaledGroup {
        service: Some(service()),
        checks: vec![check()],
        complete: true,
        forgotten: vec![row_key("", "gone")],
        provisional: vec![row_key("web-1", "")],
        token: "secret".into(),
        sets_tags: true,
        has_outdated_health: true,
        file_checks: vec![check()],
        ttl_ends: [(Key::new("alive"), Time(1_700_000_000_002))].into(),
    };
    let header = Header { is_whole: true, restart: Some(Time(1_700_000_000_003)), boot: Some(11) };
    let entry = Entry { group: Key::new("web-1"), wanted: Some(group), header: Some(header) };

    assert_eq!(String::from_utf8(encode(&entry).unwrap()).unwrap(), RECORDED);
    assert_eq!(decode(RECORDED.as_bytes()), Some(entry));
}

#[test]
fn variants_keep_their_recorded_names() {
    for status in Status::ALL {
        let recorded = match status {
            Status::Passing => "Passing",
            Status::Warning => "Warning",
            Status::Critical => "Critical",
        };
        assert_eq!(json!(status), recorded);
    }
    for origin in [Origin::Catalog, Origin::Agent, Origin::File] {
        let recorded = match origin {
            Origin::Catalog => "Catalog",
            Origin::Agent => "Agent",
            Origin::File => "File",
        };
        assert_eq!(json!(origin), recorded);
    }
}
