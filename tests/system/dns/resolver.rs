//! The host's resolver: `/etc/resolv.conf` names an agent on port 53, and
//! unmodified programs resolve services and external names through it.
//!
//! This runs in separate network and mount namespaces, which need root or a kernel that allows unprivileged user
//! namespaces; elsewhere the test is skipped.

use std::{fs, path::Path, process::Output, time::Duration};

use lictor_tests::{
    agent::Agent,
    child,
    command::succeeded,
    installed,
    mocks::{public_dns::Upstream, web::Web},
    namespaces::enter_test,
    tier, wait,
};
use serde_json::json;

/// Longest time until an agent's DNS returns services.
const ANSWER_LIMIT: Duration = Duration::from_secs(20);
/// Number of instances of a service that does not fit into one UDP response.
const MANY: usize = 100;

/// Replaces the resolver's files in this mount namespace by files in `directory`.
pub(super) fn configure_resolver(directory: &Path, resolv_conf: &str) {
    for (name, text) in [("resolv.conf", resolv_conf), ("nsswitch.conf", "hosts: files dns\n")] {
        fs::write(directory.join(name), text).unwrap();
        succeeded(child::command("mount").arg("--bind").arg(directory.join(name)).arg(format!("/etc/{name}")));
    }
    // glibc requests IPv4 addresses only if the host has an address other than loopback.
    succeeded(child::command("ip").args(["address", "add", "198.18.0.1/32", "dev", "lo"]));
}

#[tier(programs)]
#[test]
fn programs_find_services_by_the_resolver_of_the_host() {
    let programs = [("dig", "bind9-dnsutils"), ("curl", "curl"), ("getent", "libc-bin")];
    if programs.iter().any(|(program, package)| installed::find(program, package).is_none()) || !enter_test() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    configure_resolver(directory.path(), "nameserver 127.0.0.1\nsearch service.consul\n");

    let upstream = Upstream::start();
    let agent = Agent::dev("node-a").with_dns_port(53).argument(format!("-recursor={}", upstream.address));
    let agent = agent.with_config_directory();
    agent.write_file("dns.json", r#"{"dns_config": {"enable_truncate": true}}"#);
    let agent = agent.started();
    let web = Web::start("hello");
    let port = web.port;
    let hello = json!({"Name": "hello", "Address": "127.0.0.1", "Port": port});
    agent.http().put("/v1/agent/service/register", &hello).unwrap();
    for number in 1..=MANY {
        let service = json!({"Service": "many", "ID": format!("many-{number}"), "Address": format!("10.1.0.{number}")});
        let body = json!({"Node": format!("host-{number}"), "Address": "10.0.0.1", "Service": service});
        agent.http().put("/v1/catalog/register", &body).unwrap();
    }

    wait::until("getent finds the service", ANSWER_LIMIT, || {
        let found = run("getent", &["hosts", "hello.service.consul"]);
        wait::ensure(found == ["127.0.0.1       hello.service.consul"], || format!("{found:?}"))
    });
    assert_eq!(run("getent", &["hosts", "hello"]), ["127.0.0.1       hello.service.consul"]);
    assert_eq!(run("curl", &["-sS", &format!("http://hello.service.consul:{port}/")]), ["hello"]);
    assert_eq!(run("curl", &["-sS", &format!("http://hello:{port}/")]), ["hello"]);
    let reverse = run("dig", &["+short", "-x", "127.0.0.1"]);
    assert_eq!(reverse, ["node-a.node.dc1.consul."]);

    assert_eq!(run("dig", &["+noedns", "+short", "many.service.consul"]).len(), MANY);
    let cut = run("dig", &["+noedns", "+ignore", "many.service.consul"]).join("\n");
    assert!(cut.contains("flags: qr aa tc rd ra;") && cut.contains("ANSWER: 3,"), "{cut}");
    // glibc retries over TCP after a truncated response.
    assert_eq!(run("getent", &["ahostsv4", "many.service.consul"]).len(), 3 * MANY);

    assert_eq!(run("getent", &["hosts", "www.example.test"]), ["192.0.2.1       www.example.test"]);
    assert_eq!(
        run("getent", &["hosts", "alias.example.test"]),
        ["192.0.2.1       www.example.test alias.example.test"]
    );
    assert_eq!(run("dig", &["+short", "alias.example.test"]), ["www.example.test.", "192.0.2.1"]);
    assert_eq!(run("dig", &["+short", "big.example.test", "TXT"]).len(), lictor_tests::mocks::public_dns::BIG_TEXTS);
    assert_eq!(run("dig", &["+short", "-x", "192.0.2.1"]), ["www.example.test."]);
    let none = run("dig", &["none.example.test"]).join("\n");
    assert!(none.contains("status: NXDOMAIN") && none.contains("IN\tSOA\tns.example.test."), "{none}");
    assert_eq!(output("getent", &["hosts", "none.example.test"]).status.code(), Some(2));
}

fn output(program: &str, arguments: &[&str]) -> Output {
    child::command(program).args(arguments).output().unwrap_or_else(|error| panic!("{program}: {error}"))
}

/// The output lines of a program.
fn run(program: &str, arguments: &[&str]) -> Vec<String> {
    let printed = output(program, arguments);
    String::from_utf8_lossy(&printed.stdout).lines().map(str::to_owned).collect()
}
