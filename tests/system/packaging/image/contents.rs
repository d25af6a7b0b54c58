//! What the image has beside the program: a shell, `/tmp`, root certificates and notices.

use std::{
    env,
    fs::{self, File},
    path::Path,
};

use lictor_tests::{
    child,
    command::{attempt, succeeded},
    containers::docker,
    installed, source, tier, wait,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Engine, LIMIT};
use crate::packaging::notices;

const ROOTS: &str = "/etc/ssl/certs/ca-certificates.crt";
/// Time limit for the demo, in seconds. Beside other tests, all its agents together get the CPU time of one process.
const DEMO_LIMIT: &str = "300";

/// Runs a script in a container, as the agent's user.
fn shell(container: &str, script: &str) -> Result<String, String> {
    attempt(docker().args(["exec", "--user=consul", container, "sh", "-ec", script]))
}

#[tier(programs)]
#[test]
fn the_image_has_what_operators_and_commands_need() {
    let directory = TempDir::new().unwrap();
    let Some(mut engine) = Engine::prepared("contents", directory.path()) else { return };
    let agent = engine.start("agent", &[], "agent -server -bootstrap-expect=1");
    wait::until("a key is written", LIMIT, || shell(&agent, "consul kv put colour green"));

    a_terminal_gets_a_shell(&agent, directory.path());
    commands_start_programs_and_write_to_tmp(&agent);
    the_notices_are_complete(&agent);
    the_roots_are_those_of_mozilla(&agent);
    the_roots_verify_an_https_check(&mut engine, &agent);
    other_programs_run_unless_a_command_has_their_name(&mut engine);
    the_demo_passes(&mut engine);
}

fn a_terminal_gets_a_shell(agent: &str, directory: &Path) {
    let Some(script) = installed::find("script", "bsdutils") else { return };
    let typed = directory.join("typed");
    fs::write(&typed, "echo $(whoami) $(consul kv get colour | tr a-z A-Z) $(tty); exit\n").unwrap();

    let mut terminal = child::command("timeout");
    terminal.arg(LIMIT.as_secs().to_string()).arg(script).args(["--quiet", "--return", "/dev/null", "--command"]);
    terminal.arg(format!("docker exec -it {agent} /bin/sh")).stdin(File::open(typed).unwrap());
    let screen = succeeded(&mut terminal);
    assert!(screen.contains(" # ") && screen.contains("root GREEN /dev/pts/"), "{screen}");
}

fn commands_start_programs_and_write_to_tmp(agent: &str) {
    for (script, expected) in [
        ("consul lock job 'echo held=$CONSUL_LOCK_HELD'", "held=true"),
        ("consul snapshot save /tmp/backup.snap; stat -c owner=%U /tmp/backup.snap", "owner=consul"),
        ("consul kv put colour red; consul snapshot restore /tmp/backup.snap; consul kv get colour", "green"),
        ("stat -c %a /tmp", "1777"),
        ("/usr/bin/env wget -qO- http://localhost:8500/v1/catalog/datacenters", "dc1"),
    ] {
        let printed = shell(agent, script).unwrap();
        assert!(printed.contains(expected), "{script}: {printed}");
    }
}

fn other_programs_run_unless_a_command_has_their_name(engine: &mut Engine) {
    for (name, command, expected) in [("shell", "sh -c whoami", "root"), ("top", "top -help", "cost the servers")] {
        let container = engine.start(name, &[], command);
        wait::until(command, LIMIT, || {
            let printed = attempt(docker().args(["logs", &container]))?;
            wait::ensure(printed.contains(expected), || printed.clone())
        });
    }
}

fn the_notices_are_complete(agent: &str) {
    notices::assert_complete(&shell(agent, &format!("cat {}", notices::INSTALLED)).unwrap(), env::consts::ARCH);

    let busybox = shell(agent, "cat /usr/share/doc/busybox-static/* /usr/share/common-licenses/GPL-2").unwrap();
    for expected in ["apt-get source busybox=", "Erik Andersen", "GNU GENERAL PUBLIC LICENSE"] {
        assert!(busybox.contains(expected), "the notices of BusyBox lack {expected:?}");
    }
}

/// The private authorities of the machine that has built the image are not among them.
fn the_roots_are_those_of_mozilla(agent: &str) {
    let store = shell(agent, &format!("cat {ROOTS}")).unwrap();
    let roots = source::files(Path::new("/usr/share/ca-certificates/mozilla"), "crt");
    assert_eq!(store.matches("BEGIN CERTIFICATE").count(), roots.len());
    for root in roots {
        assert!(store.contains(fs::read_to_string(&root).unwrap().trim()), "{} is missing", root.display());
    }
}

/// No public authority signs a test's certificate. So the check must fail until the store has the test's authority.
fn the_roots_verify_an_https_check(engine: &mut Engine, agent: &str) {
    let server = start_https_server(engine);
    let check = json!({"check": {"name": "web", "http": "https://web.test:8443/v1/status/leader", "interval": "1s"}});
    shell(agent, &format!("echo '{check}' >/consul/config/web.json; consul reload")).unwrap();
    wait_for_check(agent, "critical", "certificate");

    let authority = shell(&server, "cat /tmp/consul-agent-ca.pem").unwrap();
    succeeded(docker().args(["exec", agent, "sh", "-c", &format!("echo '{authority}' >>{ROOTS}")]));
    // The agent reads the store once.
    succeeded(docker().args(["restart", agent]));
    wait_for_check(agent, "passing", "200");
}

/// Starts a container that serves HTTPS at `web.test:8443`, with a new authority.
fn start_https_server(engine: &mut Engine) -> String {
    let script = r#"consul tls ca create &&
        consul tls cert create -server -additional-dnsname=web.test &&
        exec consul agent -dev -client=0.0.0.0 -hcl='ports { https = 8443 }' \
            -hcl='cert_file = "dc1-server-consul-0.pem"' -hcl='key_file = "dc1-server-consul-0-key.pem"'"#;
    let options = ["--network-alias=web.test", "--user=consul", "--workdir=/tmp", "--entrypoint=sh"];
    engine.start_with_arguments("web", &options, &["-c", script])
}

fn wait_for_check(agent: &str, status: &str, output: &str) {
    wait::until(&format!("the check is {status}"), LIMIT, || {
        let printed = shell(agent, "wget -qO- http://127.0.0.1:8500/v1/agent/checks")?;
        let checks: Value = serde_json::from_str(&printed).unwrap();
        let check = &checks["web"];
        wait::ensure(check["Status"] == status && check["Output"].to_string().contains(output), || printed)
    });
}

fn the_demo_passes(engine: &mut Engine) {
    let demo = engine.start("demo", &[], "demo");
    let status = attempt(child::command("timeout").args([DEMO_LIMIT, "docker", "wait", &demo]));
    assert_eq!(status.as_deref(), Ok("0"), "{:?}", docker().args(["logs", &demo]).output());
}
