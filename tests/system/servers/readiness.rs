//! `lictor ready`, without a token.

use std::time::Duration;

use lictor_tests::{agent::Agent, binary, child, cluster::Cluster, command::succeeded, wait};
use rustix::process::Signal;

const LIMIT: Duration = Duration::from_secs(30);

/// The exit code, and the last line of the output.
fn ready(agent: &Agent, wait: &str) -> String {
    ready_with(agent, &["-wait", wait])
}

fn ready_with(agent: &Agent, flags: &[&str]) -> String {
    let mut command = child::command(binary::path("lictor"));
    command.arg("ready").args(flags).args(["-http-addr", &agent.address(agent.ports.http).to_string()]);
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    format!("{} {}", output.status.code().unwrap(), text.lines().last().unwrap())
}

#[test]
fn a_server_needs_a_leader_and_a_sidecar_only_its_copy() {
    let mut cluster = Cluster::init(3, 1);
    cluster.agents().for_each(|agent| assert_eq!(ready(agent, "30s"), "0 Ready"));

    cluster.servers[1..].iter_mut().for_each(Agent::kill);
    wait::until("the last server is not ready", LIMIT, || {
        let found = ready(&cluster.servers[0], "0s");
        wait::ensure(found == "2 Not ready: no leader", || found)
    });
    assert!(ready(&cluster.servers[1], "300ms").starts_with("1 "));
    cluster.servers[0].kill();
    assert_eq!(ready(&cluster.sidecars[0], "0s"), "0 Ready");

    cluster.servers[..2].iter_mut().for_each(Agent::start);
    assert_eq!(ready(&cluster.servers[1], "60s"), "0 Ready");
    cluster.servers[1].http().put("/v1/kv/missed", &1.into()).unwrap();
    cluster.servers[2].start();
    assert_eq!(ready(&cluster.servers[2], "60s"), "0 Ready");
    assert_eq!(cluster.servers[2].http().json("/v1/kv/missed?raw&stale").unwrap(), 1);
}

#[test]
fn a_sidecar_without_a_copy_is_not_ready() {
    let mut sidecar = Agent::sidecar("host");
    sidecar.start();
    wait::until("it answers", LIMIT, || sidecar.http().get("/v1/lictor/ready"));
    assert_eq!(ready(&sidecar, "300ms"), "2 Not ready: no copy of the catalog yet");
    assert!(ready(&sidecar, "soon").contains("-wait"));
}

#[test]
fn a_removed_host_is_not_ready_and_probes_use_no_rate() {
    let limit = |agent: Agent| agent.argument("-hcl=limits { rpc_rate = 5 rpc_max_burst = 200 }");
    let cluster = Cluster::init_with(&binary::path("lictor"), 1, 1, limit);
    for _ in 0..400 {
        cluster.servers[0].http().showing(None).require("GET", "/v1/lictor/ready", b"").unwrap();
    }

    succeeded(&mut cluster.files().admin(&["hosts", "remove", "sidecar-1"]));
    wait::until("the host is not ready", LIMIT, || {
        let found = ready(&cluster.sidecars[0], "0s");
        wait::ensure(found.starts_with("2 "), || found)
    });
}

#[test]
fn the_gate_stops_a_rollout_that_cuts_a_host_off() {
    let mut cluster = Cluster::init_with(&binary::path("lictor"), 1, 1, Agent::with_config_directory);
    cluster.agents().for_each(|agent| assert_eq!(ready_with(agent, &["-synced", "-wait=30s"]), "0 Ready"));

    let host = &mut cluster.sidecars[0];
    let unknown = "5ec2e700-0000-4000-8000-000000000001";
    for (settings, expected) in [
        (format!(r#"service {{ name = "web" token = "{unknown}" }}"#), "2 Not ready: the servers refuse registrations"),
        (format!(r#"acl {{ tokens {{ agent = "{unknown}" }} }}"#), "2 Not ready: no leader answers this agent"),
        (String::new(), "0 Ready"),
        (r#"advertise_addr = "127.255.255.99""#.into(), "2 Not ready: no member has reached"),
    ] {
        host.write_file("rollout.hcl", &settings);
        host.signal(Signal::USR2);
        host.wait_for_end();
        host.start();
        assert_eq!(ready(host, "30s"), "0 Ready", "{settings}");
        wait::until(expected, LIMIT, || {
            let found = ready_with(host, &["-synced"]);
            assert!(found != "0 Ready" || found == expected, "{settings}");
            wait::ensure(found.starts_with(expected), || found)
        });
    }
}
