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
        truth::{Asked, Expected, Sightings, Truth},
    },
    schedule::Feature,
    timeline::{Span, Time, Timeline, now},
};

#[derive(Default)]
pub struct Lookups {
    made: Mutex<Vec<Lookup>>,
    sightings: Mutex<Sightings<()>>,
    /// The index of `app` in each agent's last answer, and the time of that request.
    indexes: Mutex<HashMap<usize, (u64, Time)>>,
}

struct Lookup {
    agent: usize,
    span: Span,
    is_for_web: bool,
    wrong: Option<Wrong>,
}

enum Wrong {
    Failure(String),
    /// An answer without the instance, or with a lower index.
    Answer(String),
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
fn check_proxy(caller: &mut Caller) -> Option<Wrong> {
    caller.sent += 1;
    let proxy = http::Client::at((caller.address, PROXY_PORT).into());
    let answer = proxy.send("OPTIONS", "http://web.service.consul/", &[("Max-Forwards", "0")], b"");
    let wrong = answer.map_or_else(Some, |answer| (answer.status != 200).then(|| answer.text()));
    wrong.map(|wrong| Wrong::Failure(format!("proxy: {wrong}")))
}

fn check_dns(caller: &mut Caller) -> Option<Wrong> {
    caller.sent += 1;
    match dns::Client::at((caller.address, DNS_PORT).into()).ports("web.service.consul") {
        Ok(ports) => (ports != [WEB_PORT]).then(|| Wrong::Answer(format!("DNS: {ports:?}"))),
        Err(error) => Some(Wrong::Failure(format!("DNS: {error}"))),
    }
}

fn check_http(caller: &mut Caller) -> Option<Wrong> {
    let mode = if caller.random.random_bool(0.5) { "&stale" } else { "" };
    let reply = caller.send(Some(tokens::READER), "GET", &format!("/v1/health/service/web?passing{mode}"), "");
    let description = format!("HTTP{mode}: {}", reply.describe());
    match reply.json() {
        Some(rows) => (rows[0]["Service"]["Port"] != WEB_PORT).then_some(Wrong::Answer(description)),
        None => Some(Wrong::Failure(description)),
    }
}

impl Workload for Lookups {
    fn read(&self, caller: &mut Caller) {
        let start = now();
        let is_for_web = caller.random.random_bool(0.7);
        let wrong = match caller.random.random_range(0..5) {
            _ if !is_for_web => self.check_index(caller).map(Wrong::Answer),
            0 => check_proxy(caller),
            1 | 2 => check_dns(caller),
            _ => check_http(caller),
        };
        locked(&self.made).push(Lookup { agent: caller.agent, span: Span::since(start), is_for_web, wrong });
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        locked(&self.indexes).clear();
        let truth = Truth::new(timeline, &installation.schedule);
        let mut sightings = locked(&self.sightings);
        let mut violation = None;
        let mut judged = 0;
        for Lookup { agent, span, is_for_web, wrong } in &taken(&self.made) {
            let verdict = match truth.external(Asked {
                agent: *agent,
                span: *span,
                seen: sightings.of(*agent, ()),
                is_current: false,
            }) {
                // No fault allows a lower index.
                _ if !is_for_web => Expected::Present,
                // Slow lines lose queries, too.
                Expected::Present if installation.schedule.has(Feature::SlowLines) => Expected::PresentOrFailure,
                verdict => verdict,
            };
            if *is_for_web && timeline.has_run(*agent, *span) {
                installation.shared.count(&truth, *span, [verdict].into_iter());
            }

            judged += usize::from(*is_for_web && verdict != Expected::Either);
            match (wrong, verdict) {
                (None, _) if *is_for_web => sightings.record(*agent, (), *span),
                (Some(Wrong::Answer(wrong)), Expected::Present | Expected::PresentOrFailure)
                | (Some(Wrong::Failure(wrong)), Expected::Present) => {
                    let name = &timeline.members[*agent].name;
                    violation.get_or_insert_with(|| Oracle::Lookups.violated(format!("{name} at {span}: {wrong}")));
                }
                _ => {}
            }
        }

        sightings.settle(timeline, installation.select(|_| true).into_iter().map(|agent| (agent, ())), |()| true);
        violation.map_or(Ok(judged), Err)
    }
}
