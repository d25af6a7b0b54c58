//! Lookups never fail: an agent that keeps running finds the unchanging service `web` by HTTP, DNS and its proxy, whatever
//! happens to servers and networks. The index of a changing service never decreases.

use std::{collections::HashMap, sync::Mutex};

use lictor_tests::{dns, http};
use rand::RngExt;

use super::{Workload, caller::Caller, locked, taken};
use crate::{
    installation::{DNS_PORT, Installation, PROXY_PORT, setup::WEB_PORT, tokens},
    oracles::{Oracle, Violation},
    schedule::Feature,
    timeline::{Span, Timeline, Trouble, now},
};

#[derive(Default)]
pub struct Lookups {
    /// The agent, the time, and the fault.
    made: Mutex<Vec<(usize, Span, Option<String>)>>,
    /// The index of `app` in each agent's last answer.
    indexes: Mutex<HashMap<usize, u64>>,
}

impl Lookups {
    fn check_index(&self, caller: &mut Caller) -> Option<String> {
        let reply = caller.send(Some(tokens::READER), "GET", "/v1/health/service/app?stale", "");
        let index: u64 = reply.with_status(200)?.header("x-consul-index")?.parse().ok()?;
        let before = locked(&self.indexes).insert(caller.agent, index)?;
        (index < before).then(|| format!("the index of app has gone back from {before} to {index}"))
    }
}

/// Nothing listens at the port of `web`, so the proxy is only asked whether it has an instance to call.
fn check_proxy(caller: &mut Caller) -> Option<String> {
    caller.sent += 1;
    let proxy = http::Client::at((caller.address, PROXY_PORT).into());
    let answer = proxy.send("OPTIONS", "http://web.service.consul/", &[("Max-Forwards", "0")], b"");
    let wrong = answer.map_or_else(Some, |answer| (answer.status != 200).then(|| answer.text()));
    wrong.map(|wrong| format!("proxy: {wrong}"))
}

impl Workload for Lookups {
    fn read(&self, caller: &mut Caller) {
        let start = now();
        let wrong = if caller.random.random_bool(0.3) {
            self.check_index(caller)
        } else if caller.random.random_bool(0.2) {
            check_proxy(caller)
        } else if caller.random.random_bool(0.5) {
            caller.sent += 1;
            let found = dns::Client::at((caller.address, DNS_PORT).into()).ports("web.service.consul");
            (found != Ok(vec![WEB_PORT])).then(|| format!("DNS: {found:?}"))
        } else {
            let mode = if caller.random.random_bool(0.5) { "&stale" } else { "" };
            let reply = caller.send(Some(tokens::READER), "GET", &format!("/v1/health/service/web?passing{mode}"), "");
            let is_found = reply.json().is_some_and(|rows| rows[0]["Service"]["Port"] == WEB_PORT);
            (!is_found).then(|| format!("HTTP{mode}: {}", reply.describe()))
        };
        locked(&self.made).push((caller.agent, Span::since(start), wrong));
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        locked(&self.indexes).clear();
        let mut made = taken(&self.made);
        made.retain(|(agent, span, _)| is_promised(timeline, *agent, *span));
        // Slow lines lose queries, too.
        let is_excused =
            |wrong: &&String| installation.schedule.has(Feature::SlowLines) && wrong.starts_with("DNS: Err");
        match made
            .iter()
            .find_map(|(agent, span, wrong)| Some((agent, span, wrong.as_ref().filter(|wrong| !is_excused(wrong))?)))
        {
            Some((agent, span, wrong)) => {
                Err(Oracle::Lookups.violated(format!("{} at {span}: {wrong}", timeline.members[*agent].name)))
            }
            None => Ok(made.len()),
        }
    }
}

/// Whether the agent has run since the last calm period, and the registry has had the service all the time.
fn is_promised(timeline: &Timeline, agent: usize, lookup: Span) -> bool {
    let so_far = Span { to: lookup.to, ..Span::ALWAYS };
    let is_rolled_back = timeline.rollbacks.iter().any(|rollback| rollback.operation.overlaps(so_far));
    let has_stopped = timeline.during(so_far).any(|(trouble, span)| match trouble {
        Trouble::Down(other) | Trouble::Impaired(other) => other == agent,
        Trouble::Frozen(other) | Trouble::Lossy(other) => other == agent && span.overlaps(lookup),
        _ => false,
    });
    !is_rolled_back && !has_stopped && timeline.has_tokens(agent, so_far)
}
