//! Lookups never fail: an agent finds the unchanging service `web` by HTTP, DNS and its proxy, whatever happens to servers and
//! networks, also after a restart. The index of a changing service never decreases while its process runs.

use std::{collections::HashMap, sync::Mutex};

use lictor_tests::{dns, http};
use rand::RngExt;

use super::{Workload, caller::Caller, locked, taken};
use crate::{
    installation::{DNS_PORT, Installation, PROXY_PORT, setup::WEB_PORT, tokens},
    oracles::{
        Oracle, Violation,
        truth::{Asked, Expected, Truth},
    },
    schedule::Feature,
    timeline::{Span, Time, Timeline, now},
};

#[derive(Default)]
pub struct Lookups {
    made: Mutex<Vec<Lookup>>,
    /// The index of `app` in each agent's last answer, and the time of that request.
    indexes: Mutex<HashMap<usize, (u64, Time)>>,
}

struct Lookup {
    agent: usize,
    span: Span,
    is_for_web: bool,
    wrong: Option<String>,
}

impl Lookups {
    fn check_index(&self, caller: &mut Caller) -> Option<String> {
        let reply = caller.send(Some(tokens::READER), "GET", "/v1/health/service/app?stale", "");
        let index: u64 = reply.with_status(200)?.header("x-consul-index")?.parse().ok()?;
        let (before, time) = locked(&self.indexes).insert(caller.agent, (index, reply.span.from))?;
        let is_same_process = caller.shared.timeline().has_run(caller.agent, Span::since(time));
        (index < before && is_same_process).then(|| format!("the index of app has gone back from {before} to {index}"))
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
        let is_for_web = caller.random.random_bool(0.7);
        let wrong = if !is_for_web {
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
        locked(&self.made).push(Lookup { agent: caller.agent, span: Span::since(start), is_for_web, wrong });
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        locked(&self.indexes).clear();
        let truth = Truth::new(timeline, &installation.schedule);
        let mut seen: HashMap<usize, Span> = HashMap::new();
        let mut judged = 0;
        for Lookup { agent, span, is_for_web, wrong } in taken(&self.made) {
            // Slow lines lose queries, too.
            let may_be_lost = installation.schedule.has(Feature::SlowLines);
            if may_be_lost && wrong.as_ref().is_some_and(|wrong| wrong.starts_with("DNS: Err")) {
                continue;
            }

            let verdict = truth.external(Asked { agent, span, seen: seen.get(&agent).copied() });
            if is_for_web && timeline.has_run(agent, span) {
                installation.shared.count(&truth, span, [verdict].into_iter());
            }
            judged += usize::from(verdict == Expected::Present);
            match wrong {
                Some(wrong) if verdict == Expected::Present => {
                    return Err(
                        Oracle::Lookups.violated(format!("{} at {span}: {wrong}", timeline.members[agent].name))
                    );
                }
                None if is_for_web => seen.entry(agent).or_insert(span).to = span.to,
                _ => {}
            }
        }
        Ok(judged)
    }
}
