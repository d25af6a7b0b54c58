//! A registration with every field set survives the mirror and both forms of archive.

use lictor_tests::{agent::Agent, http::Client, mirror::Mirrored, wait};
use serde_json::{Value, json};

use super::{
    mirror::{LIMIT, put},
    mirror_restore::{restore, save},
};

const REGISTER: &str = "/v1/catalog/register";

fn registration() -> Value {
    let definition = json!({
        "HTTP": "http://127.0.0.9/", "Method": "POST", "Body": "0s", "Header": {"A": ["b", ""]}, "DisableRedirects": true,
        "TLSServerName": "name", "TLSSkipVerify": true, "TCP": "127.0.0.9:1", "TCPUseTLS": true, "UDP": "127.0.0.9:2",
        "GRPC": "127.0.0.9:3", "GRPCUseTLS": true, "H2PING": "127.0.0.9:4", "H2PingUseTLS": false,
        "ScriptArgs": ["true", ""], "DockerContainerID": "box", "Shell": "sh", "AliasNode": "node", "AliasService": "db",
        "OSService": "unit", "SessionName": "owner", "TTL": "30s", "Interval": "90s", "Timeout": "1500ms",
        "DeregisterCriticalServiceAfter": "2h", "OutputMaxSize": 77,
        "SuccessBeforePassing": 1, "FailuresBeforeWarning": 2, "FailuresBeforeCritical": 3,
    });
    let check = json!({
        "CheckID": "ping", "Name": "Ping", "Status": "passing", "Notes": "notes", "Output": "output", "ServiceID": "proxy-1",
        "Type": "own", "Interval": "5s", "Timeout": "1s", "Definition": definition,
    });
    let proxy = json!({
        "DestinationServiceName": "web", "LocalServicePort": 81, "Config": {"zero": 0, "off": false},
        "Upstreams": [{"DestinationType": "service", "DestinationName": "db", "LocalBindPort": 82}],
    });
    let service = json!({
        "ID": "proxy-1", "Service": "proxy", "Kind": "connect-proxy", "Tags": ["a", ""], "Meta": {"empty": ""},
        "Address": "127.0.0.7", "Port": 80, "TaggedAddresses": {"wan": {"Address": "127.0.0.6", "Port": 1}},
        "SocketPath": "/run/proxy", "Weights": {"Passing": 3, "Warning": 0}, "EnableTagOverride": true,
        "Locality": {"Region": "r", "Zone": "z"}, "Proxy": proxy,
    });
    json!({
        "Node": "hosted", "Address": "127.0.0.9", "TaggedAddresses": {"wan": "127.0.0.8"}, "NodeMeta": {"empty": ""},
        "Locality": {"Region": "r", "Zone": "y"}, "Service": service, "Check": check,
    })
}

/// The node, the service and the check, without their indexes.
fn instance(client: &Client) -> Value {
    let mut instance = client.json("/v1/health/service/proxy?consistent").unwrap()[0].clone();
    for row in ["/Node", "/Service", "/Checks/0"] {
        if let Some(Value::Object(fields)) = instance.pointer_mut(row) {
            fields.retain(|name, _| !name.ends_with("Index"));
        }
    }
    instance
}

#[test]
fn the_mirror_copies_every_field_there_and_back() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    mirrored.mirror(&["-both"]);

    let mut registration = registration();
    for (writer, field, value) in [
        (&consul, "/Check/Status", "passing"),
        (&lictor, "/Check/Status", "warning"),
        (&lictor, "/Service/Address", "127.0.0.4"),
        (&lictor, "/Address", "127.0.0.5"),
        (&consul, "/Check/Definition/Body", "other"),
        (&lictor, "/Check/Definition/Body", ""),
    ] {
        *registration.pointer_mut(field).unwrap() = value.into();
        put(writer, REGISTER, &registration);
        let expected = instance(writer);
        wait::until(field, LIMIT, || {
            let found = [&consul, &lictor].map(instance);
            wait::ensure(found.iter().all(|found| *found == expected), || format!("{} {}", found[0], found[1]))
        });
    }
}

#[test]
fn the_mirror_brings_the_checks_of_an_instance_that_gets_another_name() {
    let mut mirrored = Mirrored::start();
    let [consul, lictor] = mirrored.clients();
    mirrored.mirror(&["-both"]);

    let mut registration = registration();
    for name in ["former", "proxy"] {
        registration["Service"]["Service"] = name.into();
        put(&consul, REGISTER, &registration);
        let copy = wait::until(name, LIMIT, || {
            let rows = lictor.json(&format!("/v1/health/service/{name}"))?;
            rows.get(0).cloned().ok_or_else(|| rows.to_string())
        });
        assert_eq!(copy["Checks"][0]["CheckID"], "ping", "{copy}");
    }
}

#[test]
fn both_forms_of_archive_have_every_field() {
    let server = Agent::server("server", 1).started();
    let client = server.http();
    wait::until("the registration", LIMIT, || client.put(REGISTER, &registration()));
    let expected = instance(&client);
    for format in ["lictor", "consul", "consul"] {
        restore(&server, &save(&server, format));
        assert_eq!(instance(&client), expected, "{format}");
    }
}
