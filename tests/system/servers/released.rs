//! The program starts with the data of each release. `tests/released/main.rs` compares the whole states.
//!
//! These tests compare only rows that do not expire. The leader also removes the nodes of the absent hosts.

use std::{
    fs, thread,
    time::{Duration, Instant},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use lictor_tests::{
    agent::{Agent, texts},
    released::{Fixture, SERVER, SIDECAR, TOKEN},
    wait,
};
use serde_json::{Value, json};

/// Longest time to wait for a condition on a busy machine.
const LIMIT: Duration = Duration::from_secs(30);

fn with_access(agent: Agent) -> Agent {
    let acl = format!(
        r#"-hcl=acl {{ enabled = true default_policy = "deny" tokens {{ initial_management = "{TOKEN}" agent = "{TOKEN}" }} }}"#
    );
    agent.argument(acl).with_token(TOKEN)
}

/// Gives an agent the fixture's directory of this role.
fn with_data(agent: Agent, fixture: &Fixture, role: &str) -> Agent {
    fixture.unpack(agent.directory());
    fs::rename(agent.directory().join(role), agent.data_directory()).unwrap();
    with_access(agent)
}

fn server(fixture: &Fixture) -> Agent {
    eprintln!("{fixture:?}");
    with_data(Agent::server(SERVER, 1), fixture, "server")
}

/// The records of one type in the recorded state with this letter.
fn recorded(fixture: &Fixture, letter: char, pointer: &str) -> Value {
    let text = fs::read_to_string(fixture.state_file()).unwrap();
    let lines = text.lines().filter_map(|line| line.split_once(' ')).filter(|(letters, _)| letters.contains(letter));
    let records = lines.map(|(_, record)| serde_json::from_str::<Value>(record).unwrap());
    records.filter_map(|record| record.pointer(pointer).cloned()).collect()
}

/// Checks the keys, policies and prepared queries against the recorded state with this letter.
fn assert_has_recorded_rows(agent: &Agent, fixture: &Fixture, letter: char) {
    let json = |path: &str| agent.http().json(path).unwrap();
    let keys = json("/v1/kv/?recurse");
    let recorded_keys = recorded(fixture, letter, "/Key");
    assert_eq!(texts(&keys, "/Key"), texts(&recorded_keys, "/key"));
    for expected in recorded_keys.as_array().unwrap() {
        let found = keys.as_array().unwrap().iter().find(|row| row["Key"] == expected["key"]).unwrap();
        assert_eq!(found["Value"], json!(expected["value"].as_str().map(|value| BASE64_STANDARD.encode(value))));
        assert_eq!(found["Flags"], expected["flags"].as_u64().unwrap_or(0));
        assert_eq!(found["CreateIndex"], expected["create_index"]);
    }

    for (path, pointer) in [("/v1/acl/policies", "/Access/Policy"), ("/v1/query", "/Query")] {
        let expected = texts(&recorded(fixture, letter, pointer), "/id");
        let mut found = texts(&json(path), "/ID");
        // The leader adds the built-in policies that a release lacked.
        found.retain(|id| expected.contains(id) || !id.starts_with("00000000-"));
        assert_eq!(found, expected, "{path}");
    }
}

fn start_with_everything(agent: &mut Agent, fixture: &Fixture) {
    agent.start();
    agent.wait_for_http();
    assert_has_recorded_rows(agent, fixture, 'S');
}

fn identity(agent: &Agent) -> Value {
    serde_json::from_slice(&fs::read(agent.data_directory().join("server.json")).unwrap()).unwrap()
}

/// Writes a key, and returns the level of the cluster afterwards.
fn level_of_first_write(agent: &Agent) -> u64 {
    agent.http().require("PUT", "/v1/kv/new", b"written").unwrap();
    agent.http().json("/v1/lictor/upgrade").unwrap()["Level"].as_u64().unwrap()
}

#[test]
fn a_server_opens_its_directory_and_keeps_a_write() {
    for fixture in Fixture::all() {
        let mut agent = server(&fixture);
        start_with_everything(&mut agent, &fixture);
        assert!(level_of_first_write(&agent) >= 5);

        agent.kill();
        agent.start();
        agent.wait_for_http();
        assert_eq!(agent.http().get("/v1/kv/new?raw").unwrap().text(), "written");
    }
}

#[test]
fn with_a_hold_a_server_raises_older_data_to_level_5() {
    for fixture in Fixture::all() {
        let mut agent = server(&fixture).argument("-hcl=upgrade { hold = true }");
        start_with_everything(&mut agent, &fixture);
        let recorded_level = recorded(&fixture, 'R', "/Level/level")[0].as_u64();
        assert_eq!(Some(level_of_first_write(&agent)), recorded_level);
    }
}

#[test]
fn a_sidecar_answers_from_its_directory_without_servers() {
    for fixture in Fixture::all() {
        let agent = Agent::sidecar(SIDECAR).argument(r#"-hcl=discovery_max_stale = "876000h""#);
        let mut agent = with_data(agent, &fixture, "sidecar");
        agent.start();

        let recorded = recorded(&fixture, 'C', "/Service");
        let mut names = texts(&recorded, "/name");
        names.dedup();
        let instances = |name| {
            let path = format!("/v1/catalog/service/{name}?stale");
            texts(&wait::until(&format!("{fixture:?} answers"), LIMIT, || agent.http().json(&path)), "/ServiceID")
        };
        let mut found: Vec<String> = names.iter().flat_map(instances).collect();
        found.sort_unstable();
        assert_eq!(found, texts(&recorded, "/id"), "{fixture:?}");
        assert!(found.contains(&"web-1".into()));
    }
}

#[test]
fn a_new_cluster_restores_each_archive() {
    for fixture in Fixture::all() {
        eprintln!("{fixture:?}");
        let has_mesh = recorded(&fixture, 'A', "/Mesh/Ca") != json!([]);
        let agent = with_access(Agent::dev("new")).argument(format!("-hcl=mesh {{ enabled = {has_mesh} }}")).started();
        fixture.unpack(agent.directory());
        let archive = fs::read(agent.directory().join("registry.snap")).unwrap();
        agent.http().require("PUT", "/v1/snapshot", &archive).unwrap();
        assert_has_recorded_rows(&agent, &fixture, 'A');
    }
}

#[test]
fn the_conversion_of_format_2_can_be_killed_at_any_moment() {
    let fixture = Fixture { name: "0.1.0-978a024-format-2".into() };
    let finish = |agent: &mut Agent| {
        start_with_everything(agent, &fixture);
        assert!(level_of_first_write(agent) >= 5);
        assert_eq!(identity(agent)["format"], 4);
        assert!(!agent.data_directory().join("raft/snapshots").exists());
    };

    // Only debug builds have fail points, and the server is built with this program's profile.
    let points: &[_] = if cfg!(debug_assertions) { &[("data-converted", 2), ("format-changed", 3)] } else { &[] };
    for (point, expected) in points {
        let mut agent = server(&fixture);
        agent.set_environment(&[("LICTOR_FAIL_POINT", format!("{point}:0"))]);
        agent.start();
        assert!(agent.ends_within(LIMIT), "{point} was not reached");
        agent.kill();
        assert_eq!(identity(&agent)["format"], *expected, "{point}");
        agent.set_environment(&[]);
        finish(&mut agent);
    }

    // The same at several moments of the start.
    let begun = Instant::now();
    finish(&mut server(&fixture));
    let start = begun.elapsed();
    for part in 1..8 {
        let mut agent = server(&fixture);
        agent.start();
        thread::sleep(start * part / 10);
        agent.kill();
        finish(&mut agent);
    }
}
