//! The lookups of sidecars stay right while servers are away, and when they return: a failed instance and a vanished host leave
//! them, and a healthy instance never does.
//!
//! Each sidecar has two instances of `beacon`. One always passes, and the other fails in every second period.

use std::{
    collections::{HashMap, HashSet},
    sync::Mutex,
    time::Duration,
};

use lictor_tests::agent::texts;
use serde_json::json;

use super::{TTL, Workload, caller::Caller, locked, taken};
use crate::{
    installation::{Installation, tokens},
    oracles::{Oracle, Violation},
    schedule::Feature,
    timeline::{Span, Time, Timeline, Trouble, now},
};

const PERIOD_SECONDS: u64 = 14;
/// Longest time until other hosts know of a failed check. Its agent needs 4 seconds to notice that a server is silent.
const REPORTING: Duration = Duration::from_secs(10);
/// Longest time until they know of a host that is gone.
const DETECTION: Duration = Duration::from_secs(20);

#[derive(Default)]
pub struct Hints {
    /// By agent: whether its blinking instance fails, and since when. It is unknown while a change is on its way.
    statuses: Mutex<HashMap<usize, (bool, Time)>>,
    lookups: Mutex<Vec<Lookup>>,
}

struct Lookup {
    agent: usize,
    span: Span,
    ids: Vec<String>,
    /// The agents whose blinking instance had failed for [`REPORTING`].
    failing: Vec<usize>,
}

fn steady(agent: usize) -> String {
    format!("steady-{agent}")
}

fn blinking(agent: usize) -> String {
    format!("blinking-{agent}")
}

fn is_at_server(caller: &Caller) -> bool {
    caller.shared.timeline().members[caller.agent].is_server
}

impl Workload for Hints {
    fn write(&self, caller: &mut Caller) {
        let agent = caller.agent;
        let fails = (now().as_secs() / PERIOD_SECONDS + agent as u64).is_multiple_of(2);
        if is_at_server(caller) || locked(&self.statuses).get(&agent).is_some_and(|(failed, _)| *failed == fails) {
            return;
        }

        locked(&self.statuses).remove(&agent);
        let mut put = |path: &str, body: &str| {
            caller.send(Some(tokens::WRITER), "PUT", &format!("/v1/agent/{path}"), body).with_status(200).is_some()
        };
        let is_acknowledged = [(steady(agent), false), (blinking(agent), fails)].iter().all(|(id, fails)| {
            let service = json!({"ID": id, "Name": "beacon", "Check": {"TTL": TTL, "Status": "passing"}});
            let verb = if *fails { "fail" } else { "pass" };
            put("service/register", &service.to_string()) && put(&format!("check/{verb}/service:{id}"), "")
        });
        if is_acknowledged {
            locked(&self.statuses).insert(agent, (fails, now()));
        }
    }

    fn read(&self, caller: &mut Caller) {
        if is_at_server(caller) {
            return;
        }
        let reply = caller.send(Some(tokens::MANAGEMENT), "GET", "/v1/health/service/beacon?passing&stale", "");
        let Some(rows) = reply.json() else { return };

        let statuses = locked(&self.statuses);
        let failing = statuses.iter().filter(|(_, (fails, since))| *fails && *since + REPORTING < reply.span.from);
        let failing = failing.map(|(agent, _)| *agent).collect();
        let ids = texts(&rows, "/Service/ID");
        locked(&self.lookups).push(Lookup { agent: caller.agent, span: reply.span, ids, failing });
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        locked(&self.statuses).clear();
        let mut seen = HashSet::new();
        let mut judged = 0;
        let is_protected = installation.schedule.has(Feature::Protection);
        for lookup in taken(&self.lookups) {
            for owner in (0..timeline.members.len()).filter(|owner| !timeline.members[*owner].is_server) {
                let has_steady = lookup.ids.contains(&steady(owner));
                let has_failed = lookup.failing.contains(&owner) && lookup.ids.contains(&blinking(owner));
                seen.extend(has_steady.then_some((lookup.agent, owner)));

                // A hint has no effect unless an instance remains.
                let has_own = lookup.ids.contains(&steady(lookup.agent));
                let wrong = match lookup.presence(owner, timeline) {
                    Presence::There if !has_steady && seen.contains(&(lookup.agent, owner)) => "lacks the healthy",
                    Presence::There if has_failed && has_own => "has the failed",
                    Presence::Gone if has_steady && has_own && !is_protected => "has the vanished",
                    presence => {
                        judged += usize::from(presence != Presence::Uncertain);
                        continue;
                    }
                };
                let [name, owner] = [lookup.agent, owner].map(|agent| &timeline.members[agent].name);
                return Err(Oracle::Lookups.violated(format!("{name} at {} {wrong} instance of {owner}", lookup.span)));
            }
        }
        Ok(judged)
    }
}

/// What a lookup must know about a host.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    There,
    Gone,
    Uncertain,
}

impl Lookup {
    /// Certain only if no fault has affected anything but whole servers, and the host itself.
    fn presence(&self, owner: usize, timeline: &Timeline) -> Presence {
        let absent = |trouble| match trouble {
            Trouble::Down(agent) | Trouble::Frozen(agent) | Trouble::Isolated(agent) => Some(agent),
            _ => None,
        };
        let window = self.span.starting_earlier(DETECTION);
        let others: Vec<_> = timeline
            .during(Span { to: self.span.to, ..Span::ALWAYS })
            .filter(|(trouble, _)| !absent(*trouble).is_some_and(|agent| timeline.members[agent].is_server))
            .collect();
        // A host that is alone keeps what it knows.
        let datacenter = timeline.members[owner].datacenter;
        let neighbours = timeline.members.iter().filter(|member| member.datacenter == datacenter && !member.is_retired);
        let has_third_sidecar = neighbours.filter(|member| !member.is_server && member.is_established).count() > 2;

        match others[..] {
            _ if !timeline.rollbacks.is_empty() => Presence::Uncertain,
            [] => Presence::There,
            [(trouble, span)] if absent(trouble) == Some(owner) && owner != self.agent && has_third_sidecar => {
                if span.from <= window.from && span.to >= window.to { Presence::Gone } else { Presence::Uncertain }
            }
            _ => Presence::Uncertain,
        }
    }
}
