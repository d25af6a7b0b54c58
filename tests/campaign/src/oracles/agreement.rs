//! In a calm period, every agent accepts writes, and gives each token what the leader gives it.

use std::collections::BTreeSet;

use lictor_tests::http::Answer;

use super::{Oracle, Violation, leader, ports};
use crate::{
    actions::servers::FOREIGN_KEY,
    installation::{
        Installation, Node, datacenter_name,
        tokens::{self, GUEST, MANAGEMENT, PROMOTED, READER},
    },
    schedule::Feature,
};

/// Reads that agents answer from their own copies, and one that they ask the leader about.
const READS: [&str; 12] = [
    "/v1/health/service/app?stale",
    "/v1/health/service/app",
    "/v1/health/service/web?stale",
    "/v1/health/service/private?stale",
    "/v1/catalog/service/host?cached",
    "/v1/catalog/services?stale",
    "/v1/catalog/nodes?stale",
    "/v1/health/state/any?stale",
    "/v1/kv/shared/?recurse&stale",
    "/v1/session/list?stale",
    "/v1/connect/intentions?stale",
    "/v1/connect/ca/roots?stale",
];
/// What servers must have alike besides that.
const ALL_KEYS: &str = "/v1/kv/?recurse&stale";
const FILTERED: &str = "x-consul-results-filtered-by-acls";

fn callers(installation: &Installation) -> &'static [Option<&'static str>] {
    const ALL: [Option<&str>; 5] = [Some(MANAGEMENT), Some(PROMOTED), Some(READER), Some(GUEST), None];
    if installation.schedule.has(Feature::AccessControl) { &ALL } else { &ALL[..1] }
}

fn ask(node: &Node, token: Option<&'static str>, path: &str) -> Result<Answer, Violation> {
    node.http()
        .showing(token)
        .get(path)
        .map_err(|error| Oracle::Availability.violated(format!("{}: {error}", node.name)))
}

/// Compares the answer of each agent with that of `leader`.
fn compare(agents: &[&Node], leader: &Node, token: Option<&'static str>, path: &str) -> Result<(), Violation> {
    let expected = ask(leader, token, path)?;
    for agent in agents.iter().filter(|agent| agent.name != leader.name) {
        let found = ask(agent, token, path)?;
        // Indexes may differ: an agent raises them when it shows changes that the servers do not have yet.
        if found.body == expected.body && found.header(FILTERED) != expected.header(FILTERED) {
            let agents = format!("{} and {}", agent.name, leader.name);
            return Err(Oracle::Agreement
                .violated(format!("{path} with {}: {agents} differ in {FILTERED}", tokens::name(token))));
        }
        if (found.status, &found.body) != (expected.status, &expected.body) {
            let same = found.body.iter().zip(&expected.body).take_while(|(one, other)| one == other).count();
            let excerpt = |answer: &Answer| {
                format!("{} …{:.200}", answer.status, String::from_utf8_lossy(&answer.body[same.saturating_sub(100)..]))
            };
            let answers = format!("{} has {}\n{} has {}", agent.name, excerpt(&found), leader.name, excerpt(&expected));
            return Err(Oracle::Agreement.violated(format!("{path} with {}:\n{answers}", tokens::name(token))));
        }
    }
    Ok(())
}

fn compare_dns(agents: &[&Node], leader: &Node, name: &str) -> Result<(), Violation> {
    let expected = ports(&leader.http().json("/v1/health/service/app?passing")?);
    for agent in agents {
        let found =
            agent.dns().over_tcp().ports(name).map(|found| found.into_iter().map(u32::from).collect::<BTreeSet<_>>());
        if found.as_ref() != Ok(&expected) {
            let answers = format!("{} has {found:?}, {} has {expected:?}", agent.name, leader.name);
            return Err(Oracle::Agreement.violated(format!("{name}: {answers}")));
        }
    }
    Ok(())
}

fn nodes(installation: &Installation, selected: impl Fn(&Node) -> bool) -> Vec<&Node> {
    installation.select(selected).into_iter().map(|at| &installation.nodes[at]).collect()
}

/// Every agent can write. The value is always the same, so that nothing changes.
pub fn writes(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    nodes(installation, |node| node.datacenter == datacenter).into_iter().try_for_each(write_at)
}

pub fn write_at(agent: &Node) -> Result<(), Violation> {
    let written = agent.http().showing(Some(tokens::WRITER)).put("/v1/kv/calm", &true.into());
    written
        .map(drop)
        .map_err(|error| Oracle::Availability.violated(format!("{} without any fault: {error}", agent.name)))
}

pub fn reads(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let agents = nodes(installation, |node| node.datacenter == datacenter);
    let leader = leader(installation, datacenter)?;
    if ask(leader, Some(MANAGEMENT), FOREIGN_KEY)?.status == 200 {
        return Err(Oracle::Durability.violated(format!("{} has a key of another cluster", leader.name)));
    }
    for (token, path) in callers(installation).iter().flat_map(|token| READS.map(|path| (*token, path))) {
        compare(&agents, leader, token, path)?;
    }
    compare(
        &nodes(installation, |node| node.datacenter == datacenter && node.is_server),
        leader,
        Some(MANAGEMENT),
        ALL_KEYS,
    )?;
    ["app.corp.example", "app.service.consul", "app.query.consul"]
        .iter()
        .try_for_each(|name| compare_dns(&agents, leader, name))
}

/// The agents of other datacenters see this one as its leader does, and accept the tokens that the primary one accepts.
pub fn remote_reads(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let others = nodes(installation, |node| node.datacenter != datacenter);
    let leader = leader(installation, datacenter)?;
    if others.is_empty() {
        return Ok(());
    }
    let name = datacenter_name(datacenter);
    for token in callers(installation) {
        compare(&others, leader, *token, &format!("/v1/health/service/app?stale&dc={name}"))?;
        // Every datacenter has the same keys there, so the answer depends only on the token.
        if datacenter == 0 {
            compare(&others, leader, *token, "/v1/kv/shared/?keys")?;
        }
    }
    compare_dns(&others, leader, &format!("app.service.{name}.consul"))
}
