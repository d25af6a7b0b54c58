//! History: a transaction writes a key and reads its whole tree. Later, the history must show that tree at that index and name the
//! token, unless it says that it no longer reaches back that far. All agents give the same history.

use std::sync::Mutex;

use base64::{Engine, prelude::BASE64_STANDARD};
use rand::RngExt;
use serde_json::{Value, json};

use super::{Workload, caller::Caller, locked, taken};
use crate::{
    installation::{Installation, Node, tokens},
    oracles::{Oracle, Violation, leader},
    schedule::Feature,
    timeline::{Span, Timeline},
};

const HISTORY: &str = "/v1/lictor/history";
const KEYS: u32 = 8;
/// The most transactions that are compared with the history in a calm period.
const JUDGED: usize = 60;

#[derive(Default)]
pub struct History(Mutex<Vec<Seen>>);

/// The tree after a transaction.
struct Seen {
    datacenter: usize,
    span: Span,
    index: u64,
    rows: Vec<Value>,
}

pub(super) fn agents_of(installation: &Installation, datacenter: usize) -> Vec<&Node> {
    installation.agents(datacenter).into_iter().map(|at| &installation.nodes[at]).collect()
}

fn read(agent: &Node, path: &str) -> Result<Value, Violation> {
    agent
        .http()
        .json(&format!("{HISTORY}/{path}"))
        .map_err(|error| Oracle::History.violated(format!("{}: {error}", agent.name)))
}

impl Workload for History {
    fn write(&self, caller: &mut Caller) {
        let mut key = || format!("versions/{}", caller.random.random_range(0..KEYS));
        let deleted = key();
        let written = key();
        let body = json!([
            {"KV": {"Verb": "delete", "Key": deleted}},
            {"KV": {"Verb": "set", "Key": written, "Value": BASE64_STANDARD.encode(caller.unique().to_string())}},
            {"KV": {"Verb": "get-tree", "Key": "versions/"}},
        ]);
        let reply = caller.demand("PUT", "/v1/txn", &body.to_string(), &[200]);
        let Some(results) = reply.json().and_then(|reply| reply["Results"].as_array().cloned()) else { return };
        let rows = results[1..].iter().map(|result| essentials(&result["KV"])).collect();
        let index = results[0]["KV"]["ModifyIndex"].as_u64().unwrap_or_default();
        locked(&self.0).push(Seen { datacenter: caller.datacenter, span: reply.span, index, rows });
    }

    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        for datacenter in installation.datacenters() {
            for path in ["events?stale", "keys/?recurse&stale&limit=20"] {
                for agent in agents_of(installation, datacenter) {
                    let leader = leader(installation, datacenter)?;
                    let found = read(agent, path)?;
                    let expected = read(leader, path)?;
                    if let Some(field) =
                        ["Entries", "CompleteSince"].iter().find(|field| found[field] != expected[field])
                    {
                        let agents = format!("{} and {}", agent.name, leader.name);
                        return Err(Oracle::History.violated(format!("{path}: {agents} differ in {field}")));
                    }
                }
            }
        }
        Ok(())
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let mut seen = taken(&self.0);
        seen.retain(|seen| {
            !timeline.rollbacks_in(seen.datacenter).any(|rollback| rollback.discarded.overlaps(seen.span))
        });
        let mut judged = 0;
        for (turn, seen) in seen.iter().step_by(seen.len() / JUDGED + 1).enumerate() {
            let agents = agents_of(installation, seen.datacenter);
            if !agents.is_empty() {
                judged += usize::from(compare(installation, agents[turn % agents.len()], seen)?);
            }
        }
        Ok(judged)
    }
}

fn essentials(row: &Value) -> Value {
    json!([row["Key"], row["Value"], row["CreateIndex"], row["ModifyIndex"]])
}

/// Returns whether the history reaches back to the transaction.
fn compare(installation: &Installation, agent: &Node, Seen { index, rows, .. }: &Seen) -> Result<bool, Violation> {
    let values = read(agent, &format!("values/versions/?recurse&stale&at={index}"));
    // Read second, because entries may expire in between.
    let changes = read(agent, &format!("keys/versions/?recurse&stale&limit=1&before={index}.{}", u64::MAX))?;
    if changes["CompleteSince"]["Index"].as_u64() >= Some(*index) {
        return Ok(false);
    }
    let found: Vec<Value> = values?["Entries"].as_array().into_iter().flatten().map(essentials).collect();
    if found != *rows {
        return Err(Oracle::History.violated(format!("{} has {found:?} at {index}, a read had {rows:?}", agent.name)));
    }
    let token = installation.schedule.has(Feature::AccessControl).then(|| tokens::accessor(tokens::WRITER));
    let last = &changes["Entries"][0];
    if last["Index"] != *index || last["Author"]["AccessorID"].as_str() != token.as_deref() {
        return Err(
            Oracle::History.violated(format!("{} has {last} for the write of {token:?} at {index}", agent.name))
        );
    }
    Ok(true)
}
