//! HTTP/2 on the HTTPS port, with real clients.

use std::{fs, net::TcpStream, path::Path, time::Duration};

use lictor_tests::{
    agent::Agent, binary, child, command::succeeded, http::Client, installed, ports, process::Process, tier, wait,
};
use serde_json::{Value, json};

use super::LIMIT;

/// An agent with HTTPS at this port, and the file with its CA.
fn with_https(port: u16, settings: &str) -> (Agent, String) {
    let agent = Agent::dev("server");
    for words in [["tls", "ca", "create"].as_slice(), &["tls", "cert", "create", "-server"]] {
        succeeded(child::command(binary::path("lictor")).args(words).current_dir(agent.directory()));
    }
    let file = |name: &str| agent.directory().join(name).display().to_string();
    let certificate = file("dc1-server-consul-0.pem");
    let key = file("dc1-server-consul-0-key.pem");
    let ca = file("consul-agent-ca.pem");
    let tls = format!(r#"tls {{ https {{ cert_file = "{certificate}" key_file = "{key}" }} }}"#);
    (agent.argument(format!("-hcl=ports {{ https = {port} }} {tls} {settings}")).started(), ca)
}

#[tier(programs)]
#[test]
fn both_protocols_carry_large_bodies_and_tell_a_client_over_the_limit() {
    let Some(curl) = installed::find("curl", "curl") else { return };
    let port = ports::free();
    let (agent, ca) = with_https(port, "limits { http_max_conns_per_client = 8 }");
    let file = agent.directory().join("value");
    let value = "x".repeat(400_000);
    fs::write(&file, &value).unwrap();
    let ask = |protocol: &str, more: &[&str]| {
        let mut command = child::command(&curl);
        command.args(["-sS", "--cacert", &ca, protocol, "-w", " %{http_version} %{http_code}"]).args(more);
        String::from_utf8(command.arg(format!("https://127.0.0.1:{port}/v1/kv/a?raw")).output().unwrap().stdout)
            .unwrap()
    };
    let protocols = [("--http2", "2"), ("--http1.1", "1.1")];
    for (protocol, version) in protocols {
        assert_eq!(
            ask(protocol, &["-T", file.to_str().unwrap()]).trim_start_matches("true").trim(),
            format!("{version} 200")
        );
        assert!(ask(protocol, &[]) == format!("{value} {version} 200"), "{protocol}");
        assert!(ask(protocol, &["--head"]).ends_with(&format!("\r\n {version} 405")), "{protocol}");
    }
    // Each attempt adds connections: the agent refuses some while it still counts one that was just closed, and ends idle ones.
    let mut held = std::collections::VecDeque::new();
    for (protocol, version) in protocols {
        wait::until("the client is told", LIMIT, || {
            held.extend((0..8).map(|_| TcpStream::connect(agent.address(agent.ports.http)).unwrap()));
            held.drain(..held.len().saturating_sub(64));
            let printed = ask(protocol, &[]);
            wait::ensure(printed.ends_with(&format!("per_client).\n {version} 429")), || format!("{printed:.200}"))
        });
    }
    assert!(agent.log().contains("refusing a client: too many connections"), "{}", agent.log());
}

#[tier(programs)]
#[test]
fn prometheus_watches_a_thousand_services_with_a_few_connections() {
    const SERVICES: usize = 1000;
    let advice = "a link to a Prometheus that can discover services in Consul, which Debian's cannot";
    let Some(program) = installed::find_or("prometheus-upstream", advice) else { return };
    let port = ports::free();
    let (agent, ca) = with_https(port, "");
    agent.http().put("/v1/catalog/register", &json!({"Node": "n", "Address": "127.0.0.1"})).unwrap();
    let set = |number| json!({"Service": {"Verb": "set", "Node": "n", "Service": {"Service": format!("s{number}")}}});
    for first in (0..SERVICES).step_by(100) {
        agent
            .http()
            .require("PUT", "/v1/txn", (first..first + 100).map(set).collect::<Value>().to_string().as_bytes())
            .unwrap();
    }
    let (_process, prometheus) = prometheus(&program, agent.directory(), port, &ca);
    wait::until("all services are found", Duration::from_secs(120), || {
        let found = prometheus.json("/api/v1/targets")?["data"]["droppedTargets"].as_array().map_or(0, Vec::len);
        wait::ensure(found == SERVICES + 1, || format!("{found} targets"))
    });
    let metric = |name: &str| {
        let metrics = agent.http().get("/v1/agent/metrics?format=prometheus").unwrap().text();
        metrics.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<usize>().ok()).unwrap()
    };
    wait::until("all services are watched", Duration::from_secs(60), || {
        let watches = metric("lictor_http_blocked_readers");
        let connections = metric("lictor_http_connections");
        wait::ensure(watches >= SERVICES && connections <= 10, || {
            format!("{watches} watches, {connections} connections")
        })
    });
    assert!(!agent.log().contains("refusing a client"), "{}", agent.log());
}

/// Starts a Prometheus that discovers all services and scrapes none.
fn prometheus(program: &Path, directory: &Path, https: u16, ca: &str) -> (Process, Client) {
    let discovery = json!({"server": format!("127.0.0.1:{https}"), "scheme": "https", "tls_config": {"ca_file": ca}, "refresh_interval": "1s"});
    let drop_all = json!({"action": "drop", "source_labels": ["__address__"], "regex": ".*"});
    let job = json!({"job_name": "all", "consul_sd_configs": [discovery], "relabel_configs": [drop_all]});
    let file = directory.join("prometheus.yml");
    let port = ports::free();
    fs::write(&file, json!({"scrape_configs": [job]}).to_string()).unwrap();
    let mut command = child::command(program);
    command.arg(format!("--config.file={}", file.display())).arg(format!("--web.listen-address=127.0.0.1:{port}"));
    command.arg(format!("--storage.tsdb.path={}", directory.join("prometheus").display()));
    (Process::start("prometheus", directory, &mut command), Client::new(port))
}
