//! Encrypted DNS with the programs that people use: kdig over TLS and HTTPS, and curl, which resolves names over HTTPS.
//! The book's page about systemd-resolved tests that program.

use std::{process::Command, time::Duration};

use lictor_tests::{agent::Agent, binary, child, command::attempt, installed, ports, tier, wait};
use serde_json::json;

#[tier(programs)]
#[test]
fn kdig_and_curl_get_answers_over_tls_and_https() {
    let Some(kdig) = installed::find("kdig", "knot-dnsutils") else { return };
    let Some(curl) = installed::find("curl", "curl") else { return };
    let agent = Agent::dev("node-a").with_config_directory();
    let run = |command: &mut Command| attempt(command.current_dir(agent.directory())).unwrap();
    for arguments in ["ca create", "cert create -client"] {
        run(child::command(binary::path("lictor")).arg("tls").args(arguments.split(' ')));
    }
    let file = |name: &str| agent.directory().join(name);
    let ca = file("consul-agent-ca.pem");
    let [tls, https] = [ports::free(), ports::free()];
    let dns = json!({"cert_file": file("dc1-client-consul-0.pem"), "key_file": file("dc1-client-consul-0-key.pem")});
    let settings = json!({"tls": {"dns": dns}, "ports": {"dns_tls": tls, "dns_https": https}});
    agent.write_file("dns.json", &settings.to_string());
    let agent = agent.started();
    wait::until("the server is in the catalog", Duration::from_secs(20), || {
        let found = agent.dns().addresses("consul.service.consul")?;
        wait::ensure(found.len() == 1, || format!("{found:?}"))
    });

    for (option, port) in [("+tls", tls), ("+https", https)] {
        let mut command = child::command(&kdig);
        command.args(["@127.0.0.1", "-p", &port.to_string(), option, "+tls-hostname=localhost", "+short"]);
        command.arg(format!("+tls-ca={}", ca.display())).args(["consul.service.consul", "A"]);
        assert_eq!(attempt(&mut command).unwrap(), "127.0.0.1", "{option}");
    }
    let mut command = child::command(curl);
    command.args(["-sS", "--doh-url", &format!("https://localhost:{https}/dns-query"), "--cacert"]).arg(ca);
    command.arg(format!("http://consul.service.consul:{}/v1/status/leader", agent.ports.http));
    assert_eq!(attempt(&mut command).unwrap(), format!("\"127.0.0.1:{}\"", agent.ports.server));
}
