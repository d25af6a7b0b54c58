//! What `why` and `doctor` know about the proxy.

use lictor_tests::doctor;

use super::*;
use crate::access::rules::{USED_MODE, token};

#[test]
fn why_and_doctor_name_the_token_the_metadata_and_a_forwarded_name() {
    let (proxy, cluster) = Proxy::of_cluster(1, &[]);
    let server = &cluster.servers[0];
    let host = &cluster.sidecars[0];
    let why = |name: &str| host.http().get(&format!("/v1/lictor/why/{name}")).unwrap().text();
    let configure = |settings: Value| {
        host.write_file("more.json", &json!({"service_proxy": settings}).to_string());
        put(host, "/v1/agent/reload", &Value::Null);
    };

    let web = Instance::named("web");
    register(server, "web", web.port, json!({"Meta": {"proxy-timeout": "30"}}));
    proxy.wait_for("web.localhost", "200 ok");
    let port = ports::free().to_string();
    configure(json!({"forward": {&port: "primary.wep"}}));
    assert_has(&why("web"), &["proxy-metadata", "a time with a unit"]);
    assert_has(&why("wep"), &["proxy-forward", &port]);
    doctor::wait_for(server, &[("warning proxy", "proxy-timeout"), ("warning proxy", "primary.wep.service.consul")]);

    configure(json!({"token": token(server, "no-nodes", r#"service "web" { policy = "read" }"#)}));
    assert_has(&why("web"), &["proxy-token", "may not read the node"]);
    doctor::wait_for(server, &[("warning proxy", "finds no service with its token")]);
    configure(json!({"token": "00000000-0000-4000-8000-000000000077"}));
    assert_has(&why("web"), &["proxy-token", "does not exist"]);

    configure(json!({"forward": {&port: "web"}}));
    register(server, "web", web.port, json!({"Meta": {"proxy-timeout": "30s"}}));
    doctor::wait_for_none(server, " proxy");
    wait::until("why finds nothing", LIMIT, || wait::ensure(!why("web").contains("proxy-"), || why("web")));
}

#[test]
fn the_first_use_of_a_forwarded_port_needs_no_server() {
    let [port, absent] = [ports::free(), ports::free()];
    let forward = format!(r#"-hcl=service_proxy {{ forward {{ "{port}" = "db" "{absent}" = "absent" }} }}"#);
    let (proxy, mut cluster) = Proxy::of_cluster(1, &[USED_MODE, &forward]);
    let server = &cluster.servers[0];
    doctor::wait_for(server, &[("warning proxy", "and 1 more")]);
    register(server, "db", Instance::echo("db").port, json!({}));
    // Changes arrive in their order.
    register(server, "absent", Instance::named("later").port, json!({}));
    proxy.wait_for("absent.localhost", "200 ok");

    cluster.kill_servers();
    assert_eq!(Peer::connect(port).send("query").finish(), "db: query");
}
