//! Each kind of check has a definition here that selects it.

use lictor_registry::fields::{Fields, Strictness};
use serde_json::{Value, json};

use super::*;
use crate::definition::check_definition;

fn definition(fields: &Value) -> CheckDefinition {
    check_definition(&mut Fields::of(fields, Strictness::Body).unwrap()).unwrap()
}

#[test]
fn fields_select_the_kind() {
    let examples = [
        ("alias", json!({"AliasNode": "n"})),
        ("docker", json!({"DockerContainerID": "c", "Args": ["true"]})),
        ("script", json!({"Args": ["true"]})),
        ("http", json!({"HTTP": "http://127.0.0.1/"})),
        ("tcp", json!({"TCP": "127.0.0.1:1"})),
        ("udp", json!({"UDP": "127.0.0.1:1"})),
        ("grpc", json!({"GRPC": "127.0.0.1:1"})),
        ("h2ping", json!({"H2PING": "127.0.0.1:1"})),
        ("os_service", json!({"OSService": "nginx"})),
        ("ttl", json!({"TTL": "10s"})),
    ];
    for (name, fields) in &examples {
        assert_eq!(kind_name(&definition(fields)), *name, "{fields}");
    }
    assert_eq!(KINDS.map(CheckKind::name), examples.map(|(name, _)| name));
    for (name, fields) in [
        ("ttl", json!({})),
        ("ttl", json!({"Interval": "10s"})),
        ("alias", json!({"AliasService": "web"})),
        ("http", json!({"HTTP": "http://127.0.0.1/", "TCP": "127.0.0.1:1", "TTL": "10s"})),
    ] {
        assert_eq!(kind_name(&definition(&fields)), name, "{fields}");
    }
}

#[test]
fn required_fields() {
    let interval = Err("Interval must be > 0 for Script, HTTP, H2PING, or TCP checks");
    for (fields, expected) in [
        (json!({"UDP": "127.0.0.1:1"}), interval),
        (json!({"UDP": "127.0.0.1:1", "Interval": "1s"}), Ok(())),
        (json!({"OSService": "nginx"}), interval),
        (json!({"AliasNode": "n"}), Ok(())),
        (json!({"AliasNode": "n", "TTL": "1s"}), Err("TTL must be not be set for Alias checks")),
        (json!({"TTL": "1s"}), Ok(())),
        (json!({"Interval": "1s"}), Err("TTL must be > 0 for TTL checks")),
    ] {
        let definition = definition(&fields);
        assert_eq!(kind(&definition).validate(&definition), expected, "{fields}");
    }
}

#[test]
fn commands_need_permission() {
    let docker = definition(&json!({"DockerContainerID": "c"}));
    let refusal = runnable_kind(&docker, Origin::File, ScriptChecks::Off).err().map(|error| error.to_string());
    assert_eq!(refusal.as_deref(), Some("Invalid check: a check inside a container needs a command (args)"));
    let unit = definition(&json!({"OSService": "nginx"}));
    assert!(runnable_kind(&unit, Origin::Agent, ScriptChecks::Off).is_ok());
}
