//! A cluster is upgraded node by node, and all nodes give the right answers after every step.
//!
//! The cluster starts with the previous release, built from the Git history. To start with another program:
//! `LICTOR_FORMER=/usr/bin/lictor tests/run upgrade`.

mod floor;
mod levels;
mod load;
mod rollback;

use std::{thread, time::Duration};

use hickory_proto::rr::RecordType;
use lictor_tests::{agent::Agent, cluster::Cluster, command::attempt, dns::Transport, former, wait};
use serde_json::json;

const LIMIT: Duration = Duration::from_secs(30);
/// This sidecar has the current program before any server has.
const EARLY_SIDECAR: &str = "sidecar-2";
const HOLD: &str = "upgrade { hold = true }";
const USED_MODE: &str = r#"catalog_copy { mode = "used" }"#;

pub(crate) fn upgrade(agent: &mut Agent) {
    assert!(agent.terminate().success(), "{}", agent.name);
    agent.upgrade();
    agent.start();
}

/// Runs `lictor operator upgrade` with the files of `init`, at the first server.
fn operate(cluster: &Cluster, command: &str) -> Result<String, String> {
    attempt(&mut cluster.files().admin(&["operator", "upgrade", command]))
}

/// Waits until the status has these texts, with single spaces.
fn wait_for_status(cluster: &Cluster, expected: &[&str]) {
    wait::until(&format!("the status has {expected:?}"), LIMIT, || {
        let status = operate(cluster, "status")?;
        let words = Vec::from_iter(status.split_whitespace()).join(" ");
        wait::ensure(expected.iter().all(|text| words.contains(text)), || status)
    });
}

#[test]
fn a_single_server_of_the_former_program_does_not_take_over() {
    let Some(former) = former::find() else { return };
    let cluster = Cluster::start(3, 1);
    let sidecar = &cluster.sidecars[0];
    let mut stranger = Agent::server("stranger", 1).of_program(&former);
    // Each start is an election, and the higher term would win.
    for _ in 0..4 {
        stranger.kill();
        stranger.start();
        wait::until("it writes", LIMIT, || stranger.http().put("/v1/kv/a", &json!("stranger")));
    }
    wait::until("the cluster has an ID", LIMIT, || cluster.servers[0].cluster_id());
    let target = cluster.servers[0].address(cluster.servers[0].ports.serf_lan).to_string();
    assert!(!stranger.command(&["join", &target]).status.success());
    assert!(
        !cluster.servers[0].command(&["join", &stranger.address(stranger.ports.serf_lan).to_string()]).status.success()
    );
    wait::hold("each side keeps its servers and writes", Duration::from_secs(5), || {
        sidecar.http().put("/v1/kv/a", &json!("cluster"))?;
        let servers = cluster.servers[0].http().json("/v1/operator/raft/configuration")?;
        let value = stranger.http().json("/v1/kv/a?raw")?;
        wait::ensure(servers["Servers"].as_array().unwrap().len() == 3 && value == "stranger", || {
            format!("{servers} {value}")
        })
    });
}

#[test]
fn former_and_current_nodes_work_together() {
    let Some(former) = former::find() else { return };
    let mut cluster = Cluster::start_with(3, 3, |agent| {
        let agent = agent.with_config_directory();
        let is_current = agent.name == EARLY_SIDECAR;
        if is_current || agent.name == "sidecar-1" {
            agent.write_file("copy.hcl", USED_MODE);
        }
        if is_current { agent } else { agent.of_program(&former) }
    });
    change_and_ask(&cluster, 1);
    let waiting = cluster.agents().map(|agent| agent.name.clone()).filter(|name| name != EARLY_SIDECAR);
    for (step, name) in (2..).zip(waiting.collect::<Vec<_>>()) {
        upgrade(cluster.agents_mut().find(|agent| agent.name == name).unwrap());
        cluster.settle();
        change_and_ask(&cluster, step);
    }
    for agent in cluster.agents() {
        assert!(!agent.log().contains("another cluster") && !agent.log().contains("switched to"), "{}", agent.log());
    }
}

/// Writes through every sidecar while all of them watch. Then asks every node for the writes of this and earlier steps.
fn change_and_ask(cluster: &Cluster, step: u16) {
    thread::scope(|scope| {
        for sidecar in &cluster.sidecars {
            let before = sidecar.http().get("/v1/health/service/web").unwrap();
            let index = before.header("x-consul-index").unwrap().to_owned();
            scope.spawn(move || wait_for_instance_of_step(sidecar, index, step));
        }
        cluster.sidecars.iter().for_each(|sidecar| write(sidecar, step));
    });
    for agent in cluster.agents() {
        wait::until(&format!("{} has step {step}", agent.name), LIMIT, || ask(agent, &cluster.sidecars, step));
    }
}

/// Sends blocking queries that only a change can end in time.
fn wait_for_instance_of_step(agent: &Agent, mut index: String, step: u16) {
    wait::until(&format!("{} wakes a blocking query", agent.name), LIMIT, || {
        let answer = agent.http().with_time_out(LIMIT).get(&format!("/v1/health/service/web?index={index}&wait=5m"))?;
        answer.header("x-consul-index").ok_or_else(|| answer.text())?.clone_into(&mut index);
        wait::ensure(answer.text().contains(&format!(r#""web-{step}""#)), || answer.text())
    });
}

/// Registers an instance of `web`, and one of a new service. Writes a key.
fn write(sidecar: &Agent, step: u16) {
    let web = json!({"ID": format!("web-{step}"), "Name": "web", "Port": step});
    let new = json!({"Name": format!("step-{step}"), "Address": format!("10.0.0.{step}"), "Port": sidecar.ports.http});
    let register = "/v1/agent/service/register";
    for (path, body) in [(register, web), (register, new), (&format!("/v1/kv/{}", sidecar.name), json!(step))] {
        wait::until(&format!("{} accepts {path}", sidecar.name), LIMIT, || sidecar.http().put(path, &body));
    }
}

fn ask(agent: &Agent, sidecars: &[Agent], step: u16) -> Result<(), String> {
    let web = agent.passing("web")?;
    wait::ensure(web.len() == usize::from(step) * sidecars.len(), || format!("instances of web: {web:?}"))?;
    let ports = agent.dns().ports(&format!("step-{step}.service.consul"))?;
    wait::ensure(ports.len() == sidecars.len(), || format!("ports of the new service: {ports:?}"))?;
    let services = agent.http().json("/v1/catalog/services")?;
    wait::ensure((1..=step).all(|step| services[format!("step-{step}")].is_array()), || services.to_string())?;
    let reverse = agent.dns().ask(Transport::Udp, &format!("{step}.0.0.10.in-addr.arpa"), RecordType::PTR)?;
    let names: Vec<String> = reverse.answers.iter().map(|record| record.data.to_string()).collect();
    wait::ensure(names == [format!("step-{step}.service.dc1.consul.")], || format!("reverse lookup: {names:?}"))?;
    for (sidecar, mode) in sidecars.iter().flat_map(|sidecar| ["raw", "raw&stale"].map(|mode| (sidecar, mode))) {
        let value = agent.http().json(&format!("/v1/kv/{}?{mode}", sidecar.name))?;
        wait::ensure(value == step, || format!("the key of {} with {mode}: {value}", sidecar.name))?;
    }
    Ok(())
}
