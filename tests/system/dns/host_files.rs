//! The agent's own lookups, and recursors from a file. These tests have their own network and `/etc/resolv.conf`.

use std::{
    fs,
    net::{Ipv4Addr, UdpSocket},
};

use hickory_proto::rr::RecordType;
use lictor_tests::{
    agent::Agent,
    child,
    cluster::Cluster,
    command::succeeded,
    dns::Transport::Udp,
    doctor,
    mocks::{public_dns::Upstream, web::Web},
    namespaces::enter_test,
    wait,
};
use serde_json::json;

use super::{WITHIN, resolver::configure_resolver, wait_for_address, write_zone};

/// Starts a name server for `corp.example` at port 53 of this address.
fn name_server(address: &str, records: &str) -> Agent {
    let agent = Agent::dev("names").with_dns_port(53).with_config_directory();
    let settings = json!({"addresses": {"dns": address}, "dns_config": {"zone_files": write_zone(&agent, records)}});
    agent.write_file("dns.json", &settings.to_string());
    agent.started()
}

fn add_check(agent: &Agent, host: &str, port: u16) {
    let check = json!({"Name": host, "TCP": format!("{host}:{port}"), "Interval": "1s"});
    agent.http().put("/v1/agent/check/register", &check).unwrap();
}

fn passes(agent: &Agent, check: &str) -> Result<(), String> {
    let state = &agent.http().json("/v1/agent/checks")?[check];
    wait::ensure(state["Status"] == "passing", || state.to_string())
}

#[test]
fn the_resolver_of_a_host_finds_its_servers_at_its_first_start() {
    if !enter_test() {
        return;
    }
    let cluster = Cluster::init(1, 0);
    let server = cluster.servers[0].address(0).ip();
    let _names =
        name_server("127.0.0.53", &format!("_lictor._tcp SRV 1 1 8301 one\n SRV 1 1 8301 gone\none A {server}"));
    let host = cluster.files().invite("host").with_dns_port(53).argument("-recursor=127.0.0.53");
    configure_resolver(host.directory(), &format!("nameserver {}\nsearch service.consul\n", host.address(0).ip()));

    // The agent exits unless this succeeds, which is before it serves DNS.
    let host = host.argument("-join=_lictor._tcp.corp.example").started();
    add_check(&host, "consul", 8300);
    wait::until("a check finds a service", WITHIN, || passes(&host, "consul"));
}

#[test]
fn silent_names_and_servers_fail_no_other_check() {
    if !enter_test() {
        return;
    }
    let _silent = UdpSocket::bind("127.0.0.52:53").unwrap();
    let _names = name_server("127.0.0.53", "web A 127.0.0.1");
    let web = Web::start("hello");
    let cluster = Cluster::init(1, 1);
    let host = &cluster.sidecars[0];
    configure_resolver(
        host.directory(),
        "nameserver 127.0.0.52\nnameserver 127.0.0.53\nsearch corp.example\noptions timeout:30\n",
    );

    (0..60).for_each(|number| add_check(host, &format!("db{number}.silent.example"), web.port));
    for name in ["web", "localhost"] {
        add_check(host, name, web.port);
        wait::until(name, WITHIN, || passes(host, name));
    }

    fs::write(host.directory().join("resolv.conf"), "nameserver 127.0.0.51\n").unwrap();
    wait::until("a closed port is no timeout", WITHIN, || {
        let state = passes(host, "web").err().unwrap_or_default();
        wait::ensure(state.contains("name server 127.0.0.51") && state.contains("refused"), || state.clone())
    });
}

#[test]
fn recursors_follow_the_file_that_dhcp_writes() {
    if !enter_test() {
        return;
    }
    let cluster = Cluster::init(1, 0);
    let host = cluster.files().invite("host").with_dns_port(53).with_config_directory();
    let file = host.directory().join("dhcp.conf");
    host.write_file("dns.json", &json!({"dns_config": {"recursors_file": file}}).to_string());
    let host = host.started();

    for last in [53, 54] {
        let upstream = Upstream::start_at(Ipv4Addr::new(127, 0, 0, last)).unwrap();
        fs::write(&file, format!("nameserver {}\nnameserver 127.0.0.{last}\n", host.address(0).ip())).unwrap();
        wait::until("the new recursor is asked", WITHIN, || {
            host.dns().addresses("www.example.test")?;
            wait::ensure(upstream.times(Udp, "www.example.test.", RecordType::A) > 0, String::new)
        });
    }
    assert_eq!(host.gauge(r#"lictor_dns_recursor_queries_total{outcome="no_response"}"#), Ok(0), "it has asked itself");

    let warnings = || host.log().matches("the file names no recursor").count();
    let before = warnings();
    fs::write(&file, "").unwrap();
    wait::until("the empty file is read", WITHIN, || wait::ensure(warnings() > before, || host.log()));
    wait_for_address(&host, "alias.example.test", "192.0.2.1");
    doctor::wait_for(&host, &[("warning resolver host", "dhcp.conf")]);
}

#[test]
fn a_link_local_name_server_works_once_its_interface_exists() {
    if !enter_test() {
        return;
    }
    let _router = name_server("::", "web A 10.0.0.6");
    let host = Agent::dev("host").with_config_directory();
    let file = host.directory().join("dhcp.conf");
    fs::write(&file, "nameserver fe80::53%lan0\n").unwrap();
    host.write_file("dns.json", &json!({"dns_config": {"recursors_file": file}}).to_string());
    let host = host.started();
    assert!(host.dns().addresses("web.corp.example").is_err());

    for command in
        ["link add lan0 up type veth peer name lan1", "link set lan1 up", "address add fe80::53/64 dev lan0 nodad"]
    {
        succeeded(child::command("ip").args(command.split(' ')));
    }
    wait_for_address(&host, "web.corp.example", "10.0.0.6");
}
