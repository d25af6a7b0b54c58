//! Causes each finding of `lictor doctor`. Those about certificates and failing backups are with the tests of these features,
//! and those about broken hosts in `probes`.

use std::{fs, time::Duration};

use lictor_tests::{child, cluster::Cluster, doctor, former, installed, namespaces::enter_test, tier};

use super::*;
use crate::access::rules::{bare_sidecar, start_alone};

#[test]
fn a_healthy_cluster_has_no_finding_until_it_loses_servers() {
    let mut cluster = Cluster::start_with(3, 1, |agent| agent.argument("-hcl=backup { retain = 1 }"));
    wait_for_output(&cluster.sidecars[0], "", "doctor", &["Examined 4 of 4 agents in dc1: nothing is wrong."]);
    cluster.servers[0].kill();
    let lost = &cluster.servers[0].name;
    let expected =
        [(&*format!("error server {lost}"), "no further one may fail"), (&*format!("warning failed {lost}"), "")];
    doctor::wait_for(&cluster.sidecars[0], &expected);
    doctor::wait_for_none(&cluster.sidecars[0], " silent ");
    cluster.servers[1].kill();
    for agent in [&cluster.servers[2], &cluster.sidecars[0]] {
        doctor::wait_for(agent, &[("error leader", "of 3 servers alive")]);
    }
    wait::until("the status of upgrades has a hint", LIMIT, || {
        let (code, output) = run(&cluster.servers[2], "", "operator upgrade status");
        wait::ensure(code == 1 && output.contains("With -stale"), || output)
    });
    wait_for_output(&cluster.servers[2], "", "operator upgrade status -stale", &["Level:"]);
    let (code, output) = run(&cluster.sidecars[0], "", "doctor");
    assert!(
        code == 3 && output.starts_with("ERROR    No leader") && output.contains("Examined 1 of"),
        "{code} {output}"
    );
}

#[tier(programs)]
#[test]
fn faults_of_sidecars_reach_the_leader() {
    let (Some(former), Some(_)) = (former::find(), installed::find("faketime", "faketime")) else { return };
    let server = server();
    doctor::wait_for(&server, &[("warning tolerance", "only 1"), ("warning backup server", "no backups")]);
    wait::until("there are only warnings", LIMIT, || {
        let (code, output) = run(&server, MANAGEMENT, "doctor -format=json");
        wait::ensure(code == 2, || output)
    });
    assert_eq!(run(&server, token(&server, "catalog", READS_CATALOG), "doctor").0, 1);

    let mut odd =
        sidecar("odd", &server).argument(r#"-hcl=service { name = "web" } dns_config { only_passing = true }"#);
    let socket = odd.directory().join("engine.sock");
    odd = odd.argument(format!("-hcl=docker {{ enabled = true socket = {socket:?} }}"));
    odd.set_environment(&installed::fake_clock(("FAKETIME", "+90".into())).unwrap());
    let mut others = [odd, bare_sidecar("tokenless", &server), bare_sidecar("old", &server).of_program(&former)];
    others.iter_mut().for_each(Agent::start);
    let expected = [
        ("error refused odd", "web: "),
        ("error containers odd", "engine.sock"),
        ("warning settings odd", "dns_config.only_passing = false (true)"),
        ("warning clock odd", " s ahead"),
        ("warning silent tokenless", ""),
        ("warning versions old", "(0.5.0)"),
    ];
    doctor::wait_for(&server, &expected);

    // An agent that loses its token, as in a restore, cannot report that.
    let tokens = server.http().json("/v1/acl/tokens").unwrap();
    let token =
        tokens.as_array().unwrap().iter().find(|token| token["NodeIdentities"][0]["NodeName"] == "odd").unwrap();
    server.http().require("DELETE", &format!("/v1/acl/token/{}", token["AccessorID"].as_str().unwrap()), b"").unwrap();
    assert!(doctor::findings(&server).unwrap().iter().any(|line| line.starts_with("warning silent odd")));
}

#[test]
fn a_server_that_never_had_a_leader_says_so() {
    let mut server = Agent::server("alone", 3).argument(r#"-hcl=acl { enabled = true default_policy = "deny" }"#);
    start_alone(&mut server);
    let (code, output) = run(&server, MANAGEMENT, "doctor");
    assert!(code == 3 && output.starts_with("ERROR    No leader"), "{code} {output}");
}

#[test]
fn recursors_that_ask_each_other_form_a_loop() {
    let one = Agent::dev("one");
    let other = Agent::dev("other");
    let one_dns = one.address(one.ports.dns);
    let other_dns = other.address(other.ports.dns);
    let one = one.argument(format!("-recursor={other_dns}")).started();
    let mut other = other.argument(format!("-recursor={one_dns}")).started();
    drop(one.dns().addresses("example.test"));
    doctor::wait_for(&one, &[("error loop one", &other_dns.to_string())]);
    other.kill();
    doctor::wait_for_none(&one, " loop ");
}

#[test]
fn faults_of_a_host_are_found() {
    if !enter_test() {
        return;
    }
    let everywhere = r#"-hcl=serf_lan = "0.0.0.0" acl { enabled = true } backup { interval = "1s" retain = 1 }"#;
    let flags = ["-client=0.0.0.0", "-bind=0.0.0.0", "-advertise=127.0.0.1", everywhere];
    let server = flags.into_iter().fold(Agent::server("open", 1).with_dns_port(53), Agent::argument);
    let data = server.data_directory();
    let resolver = server.directory().join("resolv.conf");
    fs::create_dir_all(&data).unwrap();
    fs::write(&resolver, "nameserver 127.0.0.1\n").unwrap();
    assert!(
        child::command("mount")
            .args(["-t", "tmpfs", "-o", "size=100m", "tmpfs"])
            .arg(&data)
            .status()
            .unwrap()
            .success()
    );
    assert!(child::command("mount").arg("--bind").arg(&resolver).arg("/etc/resolv.conf").status().unwrap().success());
    let server = server.started();
    let ports =
        ["Tokens can cross", "without a certificate", "gossip port"].map(|text| ("warning open-port open", text));
    doctor::wait_for(
        &server,
        &[&ports[..], &[("error open-port open", "0.0.0.0:"), ("warning resolver open", "")]].concat(),
    );
    doctor::wait_for_none(&server, " disk ");
    fs::write(data.join("filler"), vec![0; 91 << 20]).unwrap();
    doctor::wait_for(&server, &[("warning disk open", "% free"), ("error backup open", "the server needs the last")]);
}

#[test]
fn blocked_udp_is_named() {
    if !lictor_tests::namespaces::enter_test() {
        return;
    }
    let cluster = lictor_tests::cluster::Cluster::init(1, 1);
    let host = &cluster.sidecars[0];
    lictor_tests::namespaces::drop_on_loopback("ipproto udp dport 8301");
    doctor::wait_for(&cluster.servers[0], &[("warning gossip", &host.address(8301).to_string())]);
    host.wait_for_log("member answers over TCP, but not over UDP", Duration::from_secs(40));
}
