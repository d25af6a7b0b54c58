//! Mistakes of an operator, which the servers must refuse. The oracles then show that nothing has changed.

use serde_json::json;

use super::{Outcome, Performed, heal, one_server, one_target, servers::stranger, settle};
use crate::{
    installation::{Fault, Installation, LIMIT, Node},
    oracles::Oracle,
    schedule::Step,
};

pub fn wrong_restore(installation: &mut Installation, step: Step) -> Performed {
    settle(installation, step.datacenter)?;
    let at = one_target(installation, step);
    heal(installation, |other| other == at)?;
    let snapshot = stranger(installation, step.datacenter)?.http().require("GET", "/v1/snapshot", b"")?.body;

    // An unused cluster accepts any snapshot. The write also waits until the target has a leader.
    let agent = installation.nodes[at].http();
    installation.retry(|_| Ok(agent.put("/v1/kv/before-mistake", &json!(true))?))?;
    // COMPAT(0.5.0): its agents have another status for the leader's refusal. Ask the target itself.
    let node = &installation.nodes[at];
    let receiver = if node.runs_previous_release { &installation.nodes[one_server(installation, step)] } else { node };
    expect_refusal(receiver, "/v1/snapshot", &snapshot)
}

pub fn leave_in_outage(installation: &mut Installation, step: Step) -> Performed {
    let mut others = installation.servers(step.datacenter);
    let needed = others.len() / 2;
    if needed == 0 {
        return Ok(Outcome::Skipped("it is the only server"));
    }
    settle(installation, step.datacenter)?;
    let at = one_server(installation, step);

    others.retain(|&other| other != at);
    others.truncate(needed);
    installation.kill(&others);
    for other in others {
        installation.nodes[other].fault = Some(Fault::Killed);
    }
    expect_refusal(&installation.nodes[at], "/v1/agent/leave", b"")
}

fn expect_refusal(agent: &Node, path: &str, body: &[u8]) -> Performed {
    let answer = agent.http().with_time_out(LIMIT).send("PUT", path, &[], body)?;
    if answer.status == 409 {
        return Ok(Outcome::Done);
    }
    Err(Oracle::Procedures.violated(format!("{} answers {path} with {}: {}", agent.name, answer.status, answer.text())))
}
