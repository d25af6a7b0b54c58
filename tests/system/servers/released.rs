//! A server starts with the data of a released version, converts it, and can be killed at any moment of that.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, child, command::succeeded, wait};

/// The data directory of a server of commit 978a024, with access control and 303 keys.
const FORMER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/released/format-2.tar.gz");
/// Its name.
const NAME: &str = "old-server";
/// The token of its operator.
const TOKEN: &str = "11111111-2222-3333-4444-555555555555";
/// Longest time until a server reaches a fail point.
const LIMIT: Duration = Duration::from_secs(20);

pub(crate) fn with_access(agent: Agent) -> Agent {
    let acl = format!(
        r#"-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{TOKEN}" agent = "{TOKEN}" }} }}"#
    );
    agent.argument(acl).with_token(TOKEN)
}

/// A server with that data directory, not yet started.
pub(crate) fn server() -> Agent {
    let agent = with_access(Agent::server(NAME, 1));
    let data = agent.data_directory();
    fs::create_dir_all(&data).unwrap();
    succeeded(child::command("tar").args(["-xzf", FORMER, "--strip-components=1", "-C"]).arg(&data));
    agent
}

fn format(agent: &Agent) -> u64 {
    let identity = fs::read(agent.data_directory().join("server.json")).unwrap();
    serde_json::from_slice::<serde_json::Value>(&identity).unwrap()["format"].as_u64().unwrap()
}

/// Starts the server and checks that it has everything.
fn has_everything(agent: &mut Agent) {
    agent.start();
    agent.wait_for_http();
    let json = |path: &str| agent.http().json(path).unwrap();
    assert_eq!(json("/v1/kv/?keys").as_array().unwrap().len(), 303);
    assert_eq!(agent.http().get("/v1/kv/app/key-277?raw").unwrap().text(), "value 277");
    let web = json("/v1/health/service/web");
    assert_eq!(web[0]["Service"]["Port"], 8080);
    assert_eq!(web[0]["Service"]["Meta"]["owner"], "Zoë");
    assert_eq!(json("/v1/query")[0]["Name"], "nearest");
    wait::until("the cluster has its level", Duration::from_secs(30), || {
        let state = agent.http().json("/v1/lictor/upgrade")?["State"].take();
        wait::ensure(state == "complete", || state.to_string())
    });
    assert_eq!(format(agent), 4);
    assert!(!agent.data_directory().join("raft/snapshots").exists());
}

#[test]
fn former_data_is_converted_once() {
    let mut agent = server();
    has_everything(&mut agent);
    assert!(agent.http().send("PUT", "/v1/kv/app/key-277", &[], b"changed").unwrap().text().contains("true"));
    agent.kill();
    agent.start();
    agent.wait_for_http();
    assert_eq!(agent.http().get("/v1/kv/app/key-277?raw").unwrap().text(), "changed");
}

#[test]
fn the_conversion_can_be_killed_at_any_moment() {
    // Only debug builds have fail points, and the server is built with this program's profile.
    let points: &[_] = if cfg!(debug_assertions) { &[("data-converted", 2), ("format-changed", 3)] } else { &[] };
    for (point, expected) in points {
        let mut agent = server();
        agent.set_environment(&[("LICTOR_FAIL_POINT", format!("{point}:0"))]);
        agent.start();
        assert!(agent.ends_within(LIMIT), "{point} was not reached");
        agent.kill();
        assert_eq!(format(&agent), *expected, "{point}");
        agent.set_environment(&[]);
        has_everything(&mut agent);
    }
    // The same at several moments of the start.
    let mut agent = server();
    let begun = Instant::now();
    has_everything(&mut agent);
    let start = begun.elapsed();
    for part in 1..8 {
        let mut agent = server();
        agent.start();
        thread::sleep(start * part / 10);
        agent.kill();
        has_everything(&mut agent);
    }
}
