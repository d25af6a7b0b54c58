//! Hosts tell each other of failures while the servers are gone, and lose no healthy instance when they return.

use std::{fs, thread, time::Duration};

use lictor_tests::{
    agent::{Agent, texts},
    binary,
    cluster::Cluster,
    former,
    namespaces::{self, Network, Packets},
    wait,
};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(30);

/// Registers an instance of `web` at each sidecar. The sidecar's number is its ID, its port, and part of its tag.
fn register_web(cluster: &Cluster) {
    let mut all = Vec::new();
    for (number, host) in (1..).zip(&cluster.sidecars) {
        let check = json!({"CheckID": "web", "TTL": "1h", "Status": "passing"});
        let tags = [format!("on-{number}")];
        let web = json!({"ID": format!("{number}"), "Name": "web", "Port": number, "Tags": tags, "Check": check});
        host.http().put("/v1/agent/service/register", &web).unwrap();
        all.push(number);
    }
    for host in &cluster.sidecars {
        wait::until("all instances are known", LIMIT, || finds(host, &all));
    }
}

fn report(host: &Agent, verb: &str) {
    host.http().put(&format!("/v1/agent/check/{verb}/web"), &Value::Null).unwrap();
}

/// Whether DNS and `?passing` return exactly these instances.
fn finds(host: &Agent, expected: &[u16]) -> Result<(), String> {
    let ports = host.dns().over_tcp().ports("web.service.consul")?;
    let ids = texts(&host.http().json("/v1/health/service/web?passing&stale")?, "/Service/ID");
    let is_right = ports == expected && ids == expected.iter().map(u16::to_string).collect::<Vec<_>>();
    wait::ensure(is_right, || format!("{} has {ports:?} in DNS and {ids:?} in HTTP", host.name))
}

fn why(host: &Agent) -> String {
    host.http().json("/v1/lictor/why/web").unwrap().to_string()
}

#[test]
fn failed_instances_leave_the_lookups_of_other_hosts() {
    let mut cluster = Cluster::init(1, 4);
    let query = json!({"Name": "web", "Service": {"Service": "web"}}).to_string();
    cluster.servers[0].http().require("POST", "/v1/query", query.as_bytes()).unwrap();
    register_web(&cluster);
    cluster.kill_servers();
    let [asking, failing, vanishing, late] = &mut cluster.sidecars[..] else { unreachable!() };
    late.terminate();
    wait::until("a host has left", LIMIT, || finds(asking, &[1, 2, 3]));

    let http = asking.http().with_time_out(LIMIT);
    let path = "/v1/health/service/web?passing&stale";
    let index = http.get(path).unwrap().header("x-consul-index").unwrap().to_owned();
    let blocked = thread::spawn(move || http.json(&format!("{path}&index={index}")).unwrap());
    report(failing, "fail");
    assert_eq!(texts(&blocked.join().unwrap(), "/Service/ID"), ["1", "3"]);
    assert_eq!(asking.dns().ports("web.query.consul").unwrap(), [1, 3]);
    assert!(why(asking).contains("Its agent reports it as critical"), "{}", why(asking));

    // No answer becomes empty.
    assert_eq!(asking.dns().ports("on-2.web.service.consul").unwrap(), [2]);
    for only_failed in ["tag=on-2", "filter=Service.Port==2"] {
        assert_eq!(texts(&http.json(&format!("{path}&{only_failed}")).unwrap(), "/Service/ID"), ["2"]);
    }

    vanishing.kill();
    wait::until("a host has vanished", LIMIT, || finds(asking, &[1]));
    late.start();
    for host in [&*late, asking] {
        wait::until("a host has started", LIMIT, || finds(host, &[1, 4]));
    }
    report(failing, "pass");
    wait::until("a check has recovered", LIMIT, || finds(asking, &[1, 2, 4]));
    failing.http().put("/v1/agent/service/deregister/2", &Value::Null).unwrap();
    wait::until("a service is deregistered", LIMIT, || finds(asking, &[1, 4]));
    wait::until("the metric has both, and the server", LIMIT, || asking.has_gauge("lictor_doubted_instances", 3));

    cluster.servers[0].start();
    wait::until("the server has caught up", LIMIT, || {
        finds(asking, &[1, 4]).unwrap();
        asking.has_gauge("lictor_doubted_instances", 0)
    });
}

#[test]
fn after_a_power_loss_lookups_have_the_running_hosts() {
    let mut cluster = Cluster::init(3, 3);
    register_web(&cluster);
    cluster.sidecars.iter_mut().for_each(Agent::kill);
    for server in &cluster.servers {
        wait::until("the servers have lost the hosts", LIMIT, || finds(server, &[]));
    }
    cluster.servers.iter_mut().for_each(|server| _ = server.terminate());

    cluster.servers[0].start();
    cluster.sidecars[..2].iter_mut().for_each(Agent::start);
    for agent in cluster.sidecars[..2].iter().chain(&cluster.servers[..1]) {
        wait::until("gossip decides in place of serfHealth", LIMIT, || finds(agent, &[1, 2]));
        assert!(why(agent).contains("still reaches it"), "{}", why(agent));
    }

    let successor = json!({"ID": "new", "Name": "web", "Port": 2, "Check": {"CheckID": "web", "TTL": "1h"}});
    let [asking, deploying, _] = &cluster.sidecars[..] else { unreachable!() };
    deploying.http().put("/v1/agent/service/deregister/2", &Value::Null).unwrap();
    deploying.http().put("/v1/agent/service/register", &successor).unwrap();
    wait::until("the successor is not ready", LIMIT, || finds(asking, &[1]));
    report(deploying, "pass");
    wait::until("it stands in for its predecessor", LIMIT, || finds(asking, &[1, 2]));
}

#[test]
fn the_count_of_protected_instances_follows_hints() {
    let protect = |agent: Agent| agent.argument("-hcl=discovery_protection {}");
    let mut cluster = Cluster::init_with(&binary::path("lictor"), 1, 3, protect);
    register_web(&cluster);
    let [asking, vanishing @ ..] = &mut cluster.sidecars[..] else { unreachable!() };
    let serves = |ports: &[u16], protected| {
        finds(asking, ports)?;
        asking.has_gauge("lictor_protected_instances", protected)
    };
    // A host that is killed before it has stored the others cannot join them without the server.
    let address = asking.address(asking.ports.serf_lan).to_string();
    for host in &*vanishing {
        wait::until("the members are stored", LIMIT, || {
            let file = host.data_directory().join("gossip/lan.members");
            let members = fs::read_to_string(file).map_err(|error| error.to_string())?;
            wait::ensure(members.contains(&address), || members.clone())
        });
    }

    vanishing.iter_mut().for_each(Agent::kill);
    wait::until("both vanished hosts are protected", LIMIT, || serves(&[1, 2, 3], 2));

    // From here on, no row of the view changes.
    cluster.servers[0].kill();
    vanishing[0].start();
    wait::until("one missing host is no mass failure", LIMIT, || serves(&[1, 2], 0));
    vanishing[1].start();
    wait::until("gossip reaches both", LIMIT, || serves(&[1, 2, 3], 0));

    vanishing.iter_mut().for_each(Agent::kill);
    wait::until("both are protected again", LIMIT, || serves(&[1, 2, 3], 2));
}

#[test]
fn hosts_find_each_other_by_their_copies_and_doubt_the_rest() {
    let mut cluster = Cluster::init(1, 3);
    register_web(&cluster);
    cluster.kill_servers();
    for host in &mut cluster.sidecars {
        host.terminate();
        // As if the host had never stored these members.
        std::fs::remove_file(host.data_directory().join("gossip/lan.former-members")).unwrap();
    }

    cluster.sidecars[..2].iter_mut().for_each(Agent::start);
    for host in &cluster.sidecars[..2] {
        wait::until("only the missing host has left the lookups", LIMIT, || finds(host, &[1, 2]));
    }
}

#[test]
fn a_server_that_was_cut_off_takes_no_instance_away() {
    if !namespaces::enter_test() {
        return;
    }
    let network = Network::of(3);
    let cluster = Cluster::start_on(&network.hosts, 1, 2, |agent| agent);
    register_web(&cluster);
    let server = &cluster.servers[0];
    let asking = &cluster.sidecars[0];
    network.cut_off(0);
    wait::until("the server has lost both hosts", LIMIT, || finds(server, &[]));
    asking.wait_for_log("no leader is known: lookups use", LIMIT);

    network.heal();
    wait::until("the server has found them", LIMIT, || {
        cluster.sidecars.iter().for_each(|host| finds(host, &[1, 2]).unwrap());
        cluster.agents().try_for_each(|agent| agent.http().json("/v1/catalog/nodes?consistent").map(drop))?;
        finds(server, &[1, 2])
    });
}

#[test]
fn a_result_from_before_the_outage_does_not_end_a_hint() {
    if !namespaces::enter_test() {
        return;
    }
    let network = Network::of(3);
    let mut cluster = Cluster::start_on(&network.hosts, 1, 2, |agent| agent);
    register_web(&cluster);
    let [server] = &mut cluster.servers[..] else { unreachable!() };
    let [asking, failing] = &cluster.sidecars[..] else { unreachable!() };
    let port = server.ports.server;
    let cut_from_server = |host| network.block(host, 0, Some(port), Packets::Dropped);

    cut_from_server(1);
    asking.wait_for_log("no leader is known: lookups use", LIMIT);
    for (verb, expected) in [("fail", &[1][..]), ("pass", &[1, 2])] {
        report(failing, verb);
        wait::until("the server has the result", LIMIT, || finds(server, expected));
    }

    server.kill();
    network.heal();
    cut_from_server(2);
    report(failing, "fail");
    wait::until("the hint has arrived", LIMIT, || finds(asking, &[1]));

    server.start();
    wait::until("the view is current", LIMIT, || asking.http().json("/v1/catalog/nodes?consistent").map(drop));
    wait::hold("the failed instance stays out", Duration::from_secs(3), || finds(asking, &[1]));
    report(failing, "pass");
    // Sooner than all hints end.
    wait::until("its host has taken the hint back", LIMIT / 2, || finds(asking, &[1, 2]));
}

/// Lets the first sidecar's check fail without servers. The second sidecar uses hints, and the third does not.
#[test]
fn a_setting_turns_hints_off() {
    let configure =
        |agent: Agent| if agent.name == "sidecar-3" { agent.argument("-hcl=discovery_hints = false") } else { agent };
    let mut cluster = Cluster::start_with(1, 3, configure);
    register_web(&cluster);
    cluster.kill_servers();
    let [failing, with_hints, without] = &cluster.sidecars[..] else { unreachable!() };

    report(without, "fail");
    report(failing, "fail");
    wait::until("the hint has arrived", LIMIT, || finds(with_hints, &[2, 3]));
    wait::hold("the third host neither sends nor uses hints", Duration::from_secs(2), || {
        finds(with_hints, &[2, 3])?;
        finds(without, &[1, 2])
    });
    let members = without.http().json("/v1/agent/members").unwrap().to_string();
    assert!(!members.contains("failures"), "{members}");
}

#[test]
fn hints_pass_between_the_releases() {
    let Some(previous) = former::find() else { return };
    let configure = |agent: Agent| if agent.name == "sidecar-3" { agent.of_program(&previous) } else { agent };
    let mut cluster = Cluster::start_with(1, 3, configure);
    register_web(&cluster);
    cluster.kill_servers();

    report(&cluster.sidecars[0], "fail");
    report(&cluster.sidecars[2], "fail");
    for host in &cluster.sidecars {
        wait::until("both hints have arrived", LIMIT, || finds(host, &[2]));
    }
}
