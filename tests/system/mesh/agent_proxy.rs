//! The agent as the proxy: `mesh.proxy_for`.

use lictor_tests::{doctor, tier};

use super::{
    proxy::{Runner, Scene, wait_for_call},
    *,
};

fn wait_until_closed(port: u16) {
    wait::until("the port is closed", LIMIT, || connect(port).err().ok_or("it is open"));
}

fn delete_token(scene: &Scene, token: &'static str) {
    let own = with_token(scene.server(), token).json("/v1/acl/token/self").unwrap();
    let path = format!("/v1/acl/token/{}", own["AccessorID"].as_str().unwrap());
    scene.server().http().require("DELETE", &path, b"").unwrap();
}

#[tier(quick)]
#[test]
fn a_new_denial_closes_open_connections() {
    Scene::start(Runner::Agent).a_new_denial_closes_open_connections();
}

#[test]
fn no_call_fails_during_renewals_and_a_rotation() {
    Scene::start(Runner::Agent).no_call_fails_during_renewals_and_a_rotation();
}

#[test]
fn calls_outlast_the_servers_and_a_reboot() {
    Scene::start(Runner::Agent).calls_outlast_the_servers_and_a_reboot();
}

#[test]
fn the_identity_follows_the_token_of_the_registration_and_ends_with_it() {
    let scene = Scene::start(Runner::Agent);
    let callee = &scene.cluster.sidecars[1];
    let heartbeat =
        |token| with_token(callee, token).put("/v1/agent/check/pass/service:db-sidecar-proxy", &Value::Null).unwrap();

    let second = token(&scene.cluster, "db");
    heartbeat(second);
    delete_token(&scene, scene.tokens[2]);
    // Only a proxy whose token is valid gets a new decision.
    intend(scene.server(), "cron", "db", "allow");
    wait_for_call(scene.from_cron);

    // No intention could end this connection any more.
    let open = connect(scene.from_web).unwrap();
    assert_eq!(greet(&open).unwrap(), "db hello");
    delete_token(&scene, second);
    wait::until("the connection ends", LIMIT, || greet(&open).err().ok_or("it is open"));
    wait::until("the port is closed", 2 * LIMIT, || connect(scene.public_port).err().ok_or("it is open"));
    doctor::wait_for(scene.server(), &[("error mesh-proxy", "service:write")]);

    heartbeat(token(&scene.cluster, "db"));
    wait_for_call(scene.from_web);
    doctor::wait_for_none(scene.server(), "mesh-proxy");
}

#[test]
fn a_removed_host_can_neither_call_nor_keep_its_callers() {
    for removed in ["sidecar-1", "sidecar-2"] {
        let scene = Scene::start(Runner::Agent);
        let open = connect(scene.from_web).unwrap();
        assert_eq!(greet(&open).unwrap(), "db hello");

        admin(&scene.cluster, &["hosts", "remove", removed]);
        wait::until("new calls fail", 2 * LIMIT, || call(scene.from_web).err().ok_or("it works"));
        if removed == "sidecar-2" {
            wait::until("the connection ends", 2 * LIMIT, || greet(&open).err().ok_or("it is open"));
        }
    }
}

#[test]
fn ports_follow_the_registrations_of_the_listed_names() {
    let scene = Scene::start(Runner::Agent);
    let [caller, callee] = &scene.cluster.sidecars[..] else { unreachable!() };
    let of_unlisted = ports::free();
    let unlisted = register(caller, token(&scene.cluster, "mail"), "mail", 1, &[("db", of_unlisted)]);

    let (port, taken, _) = ports::bound();
    register(caller, scene.tokens[0], "web", 0, &[("db", port)]);
    doctor::wait_for(scene.server(), &[("error mesh-proxy", &format!("cannot listen on 127.0.0.1:{port}"))]);
    wait_until_closed(scene.from_web);
    drop(taken);
    wait_for_call(port);
    doctor::wait_for_none(scene.server(), "mesh-proxy");
    assert!(connect(unlisted).is_err() && connect(of_unlisted).is_err());

    let open = connect(port).unwrap();
    assert_eq!(greet(&open).unwrap(), "db hello");
    callee.http().put("/v1/agent/service/deregister/db", &Value::Null).unwrap();
    wait_until_closed(scene.public_port);
    wait::until("the connection ends", LIMIT, || greet(&open).err().ok_or("it is open"));

    callee.http().put("/v1/agent/service/register", &json!({"Name": "db"})).unwrap();
    doctor::wait_for(scene.server(), &[("warning mesh-proxy", "registered without a proxy")]);
}

#[test]
fn only_the_setting_starts_threads() {
    let has_threads = |agent: Agent| {
        let threads = fs::read_dir(format!("/proc/{}/task", agent.pid())).unwrap().flatten();
        threads
            .filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok())
            .any(|name| name.trim() == "mesh")
    };
    assert!(!has_threads(Agent::dev("plain").started()));
    assert!(has_threads(Agent::dev("proxy").argument(r#"-hcl=mesh { proxy_for = ["web"] }"#).started()));
}
