//! A check fails only for its own reasons.

use std::{net::TcpListener, time::Duration};

use lictor_tests::{agent::Agent, wait};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(30);

#[test]
fn a_lack_of_descriptors_is_no_result() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", silent.local_addr().unwrap());
    let hanging =
        |number| json!({"name": format!("hanging-{number}"), "http": url, "interval": "500ms", "timeout": "2s"});
    let script = json!({"name": "script", "args": ["true"], "interval": "100ms"});
    let checks: Vec<_> = (0..200).map(hanging).chain([script]).collect();

    let mut agent = Agent::dev("narrow").with_config_directory().with_descriptors(160);
    agent.write_file("checks.json", &json!({"checks": checks, "enable_local_script_checks": true}).to_string());
    agent.start();
    let log = wait::until("checks have run into their own timeout", LIMIT, || {
        let log = agent.log();
        if log.contains("Client.Timeout exceeded") { Ok(log) } else { Err(log) }
    });

    assert!(log.contains("cannot run a check"), "{log}");
    for failure in log.lines().filter(|line| line.contains("Check is now critical")) {
        assert!(failure.contains("Client.Timeout exceeded"), "{failure}");
    }
}
