//! Two lineages meet: other clusters, recoveries, older disks. Nothing merges, and no node resumes on the wrong one.

mod older_disks;
mod other_clusters;
mod recovery;
mod servers;

use std::{fs, path::PathBuf, time::Duration};

use lictor_tests::{
    agent::{Agent, texts},
    child, wait,
};
use serde_json::json;

/// Longest time until the nodes agree on a change, which may include the detection of a failure.
const LIMIT: Duration = Duration::from_secs(40);
/// How long a test watches for something that must not happen. Nodes retry several times within it.
const WATCH: Duration = Duration::from_secs(5);
const REFUSAL: &str = "contact with another cluster refused";
const USED_MODE: &str = r#"-hcl=catalog_copy { mode = "used" }"#;

fn put(agent: &Agent, key: &str) -> Result<(), String> {
    let answer = agent.http().send("PUT", &format!("/v1/kv/{key}"), &[], b"value")?;
    wait::ensure(answer.text() == "true", || answer.text())
}

/// Writes `count` keys in a folder, as soon as the agent accepts writes.
fn fill(agent: &Agent, folder: &str, count: usize) {
    for number in 0..count {
        wait::until(&format!("{} writes", agent.name), LIMIT, || put(agent, &format!("{folder}/{number:03}")));
    }
}

/// Checks the folders of keys in the agent's own state.
fn has_folders(agent: &Agent, expected: &[&str]) -> Result<(), String> {
    let folders = texts(&agent.http().json("/v1/kv/?keys&separator=/&stale")?, "");
    wait::ensure(folders == expected, || format!("{} has {folders:?}", agent.name))
}

/// Registers an instance of `web` on a node without an agent.
fn register(agent: &Agent, id: &str) {
    let instance =
        json!({"Node": "external", "Address": "192.0.2.1", "Service": {"ID": id, "Service": "web", "Port": 80}});
    wait::until(&format!("{} registers {id}", agent.name), LIMIT, || {
        agent.http().put("/v1/catalog/register", &instance)
    });
}

/// Registers an instance of `web` with the agent itself. Its ID is the agent's name.
fn register_own(agent: &Agent) {
    agent.http().put("/v1/agent/service/register", &json!({"ID": agent.name, "Name": "web", "Port": 80})).unwrap();
}

/// Waits until each agent's own view has exactly these instances of `web`.
fn wait_for_web<'a>(agents: impl IntoIterator<Item = &'a Agent>, expected: &[&str]) {
    for agent in agents {
        wait::until(&format!("{} has {expected:?}", agent.name), LIMIT, || has_web(agent, expected));
    }
}

fn has_web(agent: &Agent, expected: &[&str]) -> Result<(), String> {
    let found = texts(&agent.http().json("/v1/health/service/web?stale")?, "/Service/ID");
    wait::ensure(found == expected, || format!("{} has {found:?}", agent.name))
}

fn has_voters(agent: &Agent, expected: &[&str]) -> Result<(), String> {
    let found = agent.http().json("/v1/operator/raft/configuration?stale")?;
    let voters = found["Servers"].as_array().into_iter().flatten().filter(|server| server["Voter"] == true);
    let voters = texts(&voters.cloned().collect(), "/Node");
    wait::ensure(voters == expected, || format!("{} has the voters {voters:?}", agent.name))
}

/// Waits until the agent's cluster has an ID, and returns it.
fn cluster_id(agent: &Agent) -> String {
    wait::until(&format!("the cluster of {} has an ID", agent.name), LIMIT, || agent.cluster_id())
}

/// Checks that the agent has logged and counted a refusal in this protocol.
fn has_refusal(agent: &Agent, protocol: &str) -> Result<(), String> {
    let metrics = agent.http().get("/v1/agent/metrics?format=prometheus")?.text();
    let name = format!(r#"lictor_cluster_refusals_total{{protocol="{protocol}"}} "#);
    let count = metrics.lines().find_map(|line| line.strip_prefix(&name));
    let is_logged = agent.log().lines().any(|line| line.contains(REFUSAL) && line.contains(protocol));
    wait::ensure(is_logged && count.is_some_and(|count| count != "0"), || format!("counted {count:?}"))
}

fn wait_for_refusal(agent: &Agent, protocol: &str) {
    wait::until(&format!("{} reports a refusal in {protocol}", agent.name), LIMIT, || has_refusal(agent, protocol));
}

fn image(agent: &Agent) -> PathBuf {
    agent.directory().join("image")
}

fn copy_directory(from: PathBuf, to: PathBuf) {
    drop(fs::remove_dir_all(&to));
    assert!(child::command("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// Kills a server, copies its data directory, and starts it again.
fn take_image(server: &mut Agent) {
    server.kill();
    copy_directory(server.data_directory(), image(server));
    server.start();
}

/// Kills a server, and replaces its data directory by the copy of [`take_image`].
fn restore_image(server: &mut Agent) {
    server.kill();
    copy_directory(image(server), server.data_directory());
}
