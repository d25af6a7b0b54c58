//! The lookups of sidecars stay right while servers are away, and when they return: a failed instance and a vanished host leave
//! them, and a healthy instance never does. The same holds for the sidecars that return after a power loss.
//!
//! Each sidecar has two instances of `beacon`. One always passes, and the other fails in every second period.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use lictor_tests::agent::texts;
use serde_json::json;

use super::{TTL, Workload, caller::Caller, locked, taken};
use crate::{
    installation::{Installation, tokens},
    oracles::{Oracle, Violation},
    schedule::Feature,
    timeline::{RECOVERY, Span, Time, Timeline, Trouble, now},
};

const PERIOD_SECONDS: u64 = 14;
/// Longest time until other hosts know of a failed check. Its agent needs 4 seconds to notice that a server is silent.
const REPORTING: Duration = Duration::from_secs(10);
/// Longest time until they know of a host that is gone.
const DETECTION: Duration = Duration::from_secs(20);
/// The same if the servers have started with a quorum: a new leader waits 15 seconds for a host that its pool lacks.
pub const LEADER_DETECTION: Duration = Duration::from_secs(30);
/// Longest time until a sidecar has a row on its disk. It writes its copy every 30 seconds.
pub const STORING: Duration = Duration::from_secs(32);
/// A host reports no failed instance while it has a healthy one at the same port.
const STEADY_PORT: u16 = 83;
const BLINKING_PORT: u16 = 84;

#[derive(Default)]
pub struct Hints {
    /// By agent: whether its blinking instance fails, and since when. It is unknown while a change is on its way.
    statuses: Mutex<HashMap<usize, (bool, Time)>>,
    lookups: Mutex<Vec<Lookup>>,
}

struct Lookup {
    agent: usize,
    span: Span,
    /// Empty also if a restarted agent has given no answer.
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
        let instances = [(steady(agent), STEADY_PORT, false), (blinking(agent), BLINKING_PORT, fails)];
        let is_acknowledged = instances.iter().all(|(id, port, fails)| {
            let service = json!({"ID": id, "Name": "beacon", "Port": port, "Check": {"TTL": TTL, "Status": "passing"}});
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
        let was_down = caller.shared.timeline().times(Trouble::Down(caller.agent)) > 0;
        let ids = match reply.json() {
            Some(rows) => texts(&rows, "/Service/ID"),
            None if was_down => Vec::new(),
            // The client `lookups` judges that.
            None => return,
        };

        let statuses = locked(&self.statuses);
        let failing = statuses.iter().filter(|(_, (fails, since))| *fails && *since + REPORTING < reply.span.from);
        let failing = failing.map(|(agent, _)| *agent).collect();
        locked(&self.lookups).push(Lookup { agent: caller.agent, span: reply.span, ids, failing });
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        locked(&self.statuses).clear();
        // By agent and owner: from the first to the last lookup that had the steady instance.
        let mut seen: HashMap<(usize, usize), Span> = HashMap::new();
        let mut judged = 0;
        let is_protected = installation.schedule.has(Feature::Protection);
        let is_power_loss = timeline.is_power_loss();
        for lookup in taken(&self.lookups) {
            let has_restarted = !timeline.has_run(lookup.agent, Span { to: lookup.span.to, ..Span::ALWAYS });
            let has_returned = is_power_loss && has_restarted;
            for owner in (0..timeline.members.len()).filter(|owner| !timeline.members[*owner].is_server) {
                let has_steady = lookup.ids.contains(&steady(owner));
                let has_failed = lookup.failing.contains(&owner) && lookup.ids.contains(&blinking(owner));
                if has_steady {
                    seen.entry((lookup.agent, owner)).or_insert(lookup.span).to = lookup.span.to;
                }
                let is_in_copy =
                    seen.get(&(lookup.agent, owner)).is_some_and(|seen| lookup.is_in_copy(*seen, timeline));
                let presence = if has_returned {
                    lookup.presence_after_power_loss(owner, timeline)
                } else {
                    lookup.presence(owner, timeline)
                };

                // A hint has no effect unless an instance remains.
                let has_own = lookup.ids.contains(&steady(lookup.agent));
                let wrong = match presence {
                    Presence::There if !has_steady && is_in_copy => "lacks the healthy",
                    Presence::There if has_failed && has_own => "has the failed",
                    Presence::Gone if has_steady && has_own && !is_protected => "has the vanished",
                    Presence::Uncertain => continue,
                    Presence::There | Presence::Gone => {
                        // The lookups before a power loss must not hide that none was judged after it.
                        judged += usize::from(is_in_copy && (has_returned || !is_power_loss));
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
    /// Whether the agent must have an instance that it has returned during `seen`: in its memory, or from its disk.
    fn is_in_copy(&self, seen: Span, timeline: &Timeline) -> bool {
        timeline.has_run(self.agent, Span { from: seen.to, to: self.span.to })
            || timeline.has_run(self.agent, Span { from: seen.from, to: seen.from + STORING })
    }

    /// Depends only on the agents that run now, and not on the order in which they have died or returned.
    fn presence_after_power_loss(&self, owner: usize, timeline: &Timeline) -> Presence {
        let has_run_for = |agent, time| timeline.has_run(agent, self.span.starting_earlier(time));
        if !has_run_for(self.agent, RECOVERY) || !timeline.has_tokens(self.agent, Span::ALWAYS) {
            return Presence::Uncertain;
        }
        if has_run_for(owner, RECOVERY) {
            return Presence::There;
        }

        let datacenter = timeline.members[self.agent].datacenter;
        let members = (0..).zip(&timeline.members).filter(|(_, own)| own.datacenter == datacenter && !own.is_retired);
        let (servers, sidecars): (Vec<_>, Vec<_>) = members.partition(|(_, member)| member.is_server);
        let running_servers = servers.iter().filter(|(at, _)| has_run_for(*at, Duration::ZERO)).count();
        let detection = if running_servers > servers.len() / 2 { LEADER_DETECTION } else { DETECTION };
        let window = self.span.starting_earlier(detection);

        // A host that is alone, or has lost the others since its start, keeps what it knows.
        let has_company =
            servers.iter().chain(&sidecars).any(|(at, _)| *at != self.agent && has_run_for(*at, detection));
        let troubles = timeline.during(Span { to: self.span.to, ..Span::ALWAYS });
        let last_death = troubles.map(|(_, span)| span.from).max().unwrap_or_default();
        let has_seen_death = timeline.has_run(self.agent, Span { from: last_death, to: self.span.to });

        let is_settled = timeline.during(window).all(|(_, span)| span.from <= window.from && span.to >= window.to);
        if is_settled && has_company && !has_seen_death { Presence::Gone } else { Presence::Uncertain }
    }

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
