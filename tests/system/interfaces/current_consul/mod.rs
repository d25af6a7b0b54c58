//! What Consul has added or changed since 1.10.

mod fields;
mod http2;
mod kubernetes;
mod versions;

use std::time::Duration;

use lictor_tests::{agent::Agent, binary, child, cluster::Cluster, command::succeeded, former, wait};
use serde_json::json;

/// Longest time to wait for a condition on a busy machine.
const LIMIT: Duration = Duration::from_secs(30);
/// The secret of the management token.
const ROOT: &str = "5ca1ab1e-0000-4000-8000-000000000001";

/// A server with access control that behaves like this version of Consul.
fn secured(version: &str) -> Agent {
    secured_with(version, "")
}

fn secured_with(version: &str, settings: &str) -> Agent {
    let acl = format!(
        r#"acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{ROOT}" agent = "{ROOT}" }} }}"#
    );
    let agent = Agent::dev("server")
        .argument(format!(r#"-hcl=consul_version = "{version}" {acl} {settings}"#))
        .with_token(ROOT)
        .started();
    wait::until("the token is valid", LIMIT, || agent.http().require("PUT", "/v1/kv/ready", b""));
    agent
}

#[test]
fn ports_and_localities_reach_every_agent_and_survive_both_kinds_of_snapshot() {
    let cluster = Cluster::start_with(1, 2, |agent| match agent.name.as_str() {
        "sidecar-1" => agent.argument(r#"-hcl=locality { region = "r" zone = "z" } catalog_copy { mode = "used" }"#),
        _ => agent,
    });
    let server = &cluster.servers[0];
    let host = &cluster.sidecars[0];
    let other = &cluster.sidecars[1];
    let register = |admin: u16| {
        let ports =
            json!([{"Name": "admin", "Port": admin, "Default": false}, {"Name": "http", "Port": 80, "Default": true}]);
        host.http().put("/v1/agent/service/register", &json!({"Name": "web", "Ports": ports})).unwrap();
        ports
    };
    host.http().put("/v1/agent/service/register", &json!({"Name": "web", "Port": 80})).unwrap();
    register(91);
    let ports = register(90);
    let external = json!({"Service": "db", "Ports": ports, "Locality": {"Region": "r2", "Zone": ""}});
    let node =
        json!({"Node": "n", "Address": "192.0.2.1", "Locality": {"Region": "r", "Zone": "z"}, "Service": external});
    server.http().put("/v1/catalog/register", &node).unwrap();
    let is_complete = || {
        for service in ["web", "db"] {
            let row = &other.http().json(&format!("/v1/health/service/{service}"))?[0];
            wait::ensure(row["Service"]["Ports"] == ports && row["Node"]["Locality"]["Zone"] == "z", || {
                row.to_string()
            })?;
            let found = ["", "admin.port."].map(|port| host.dns().ports(&format!("{service}.service.{port}consul.")));
            wait::ensure(found == [Ok(vec![80]), Ok(vec![90])], || format!("{found:?}"))?;
        }
        let found = other.http().json("/v1/catalog/service/db?filter=ServiceLocality.Region==r2")?;
        wait::ensure(found[0]["ServicePorts"] == ports, || found.to_string())
    };
    wait::until("the ports are known", LIMIT, is_complete);
    for format in ["lictor", "consul"] {
        let file = server.directory().join(format).display().to_string();
        assert!(server.command(&["snapshot", "save", &format!("-format={format}"), &file]).status.success());
        server.http().put("/v1/catalog/deregister", &json!({"Node": "n"})).unwrap();
        assert!(server.command(&["snapshot", "restore", &file]).status.success());
        wait::until("the ports are restored", LIMIT, is_complete);
        let decoded = succeeded(child::command(binary::path("lictor")).args(["snapshot", "decode", &file]));
        assert!(
            decoded.lines().any(|line| line.contains(r#""Service":"db""#) && line.contains(r#""Port":90"#)),
            "{decoded}"
        );
    }
}

#[test]
fn named_ports_are_stored_before_and_after_the_upgrade_of_the_server() {
    let Some(former) = former::find() else { return };
    let mut cluster = Cluster::start_with(1, 2, |agent| match agent.name.as_str() {
        "server-1" => agent.of_program(&former),
        "sidecar-1" => agent.argument(r#"-hcl=catalog_copy { mode = "used" }"#),
        _ => agent,
    });
    let ports = json!([{"Name": "http", "Port": 80}, {"Name": "admin", "Port": 90}]);
    for host in &cluster.sidecars {
        host.http().put("/v1/agent/service/register", &json!({"Name": "web", "Ports": ports})).unwrap();
    }
    let wait_for = |server: &Agent, name: &str, port: u16| {
        wait::until(name, LIMIT, || {
            let found = server.dns().ports(name)?;
            wait::ensure(found == [port, port], || format!("{found:?}"))
        });
    };
    wait_for(&cluster.servers[0], "web.service.consul.", 80);
    wait_for(&cluster.servers[0], "web.service.admin.port.consul.", 90);
    crate::servers::upgrade::upgrade(&mut cluster.servers[0]);
    wait_for(&cluster.servers[0], "web.service.admin.port.consul.", 90);
}

#[test]
fn changed_files_are_read_without_a_reload() {
    let agent = Agent::dev("server").with_config_directory().argument("-auto-reload-config").started();
    let has_port = |port: u16| {
        let services = agent.http().json("/v1/agent/services")?;
        wait::ensure(services["web"]["Port"] == port, || services.to_string())
    };
    agent.write_file("web.json", "{ // as people write it\n \"service\": {\"name\": \"web\", \"port\": \"80\",},}");
    wait::until("the new file counts", LIMIT, || has_port(80));
    agent.write_file("web.json", "{");
    wait::until("the error is logged", LIMIT, || wait::ensure(agent.log().contains("not reloaded"), || agent.log()));
    has_port(80).unwrap();
    agent.write_file("web.json", r#"{"service": {"name": "web", "port": 81}}"#);
    wait::until("the corrected file counts", LIMIT, || has_port(81));
}

#[test]
fn commands_give_and_show_templated_policies() {
    let agent = secured("1.21");
    let run = |line: &str| {
        let output = agent.command(&format!("{line} -token={ROOT}").split(' ').collect::<Vec<_>>());
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let accessor = "5ca1ab1e-0000-4000-8000-000000000002";
    for (line, present, absent) in [
        ("acl role create -name=r -templated-policy=builtin/dns", "builtin/dns (Datacenters: all)", "builtin/node"),
        ("acl role update -name=r -replace-templated-policy=builtin/nomad-server", "nomad-server", "builtin/dns"),
        (
            "acl token create -accessor=ID -role-name=r -templated-policy builtin/node -var name:a",
            "Name: a,",
            "builtin/dns",
        ),
        ("acl token update -accessor-id=ID -append-templated-policy=builtin/dns", "builtin/node (Name: a,", "nomad"),
        ("acl token update -accessor-id=ID -description=renamed", " - r\n", "nomad"),
        ("acl token read -accessor-id=ID -expanded", "acl = \"write\"", "key_prefix"),
        ("acl templated-policy list", "builtin/dns\n", "{"),
        ("acl templated-policy read -name=builtin/node", "node \"{{.Name}}\"", "web"),
        ("acl templated-policy preview -name=builtin/service -var=name:web", "service \"web-sidecar-proxy\"", "{{"),
    ] {
        let printed = run(&line.replace("ID", accessor));
        assert!(printed.contains(present) && !printed.contains(absent), "{line}: {printed}");
    }
}
