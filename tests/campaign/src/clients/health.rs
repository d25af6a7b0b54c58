//! Health reports are true while faults last: a host that is gone is not reported as healthy, one that is there is not
//! reported as failed, and an agent that is cut off claims no leader.

use std::{sync::Mutex, time::Duration};

use lictor_tests::agent::texts;
use rand::RngExt;

use super::{Workload, caller::Caller, locked, taken};
use crate::{
    installation::{Installation, tokens},
    oracles::{Oracle, Violation},
    timeline::{Span, Timeline, Trouble},
};

/// Longest time until a host that is gone is reported. Gossip alone takes 4 to 6 seconds.
const DETECTION: Duration = Duration::from_secs(12);
/// Other hosts do not notice an absence up to this long.
const UNNOTICED: Duration = Duration::from_millis(2500);

#[derive(Default)]
pub struct Health {
    reports: Mutex<Vec<Report>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// About the servers only.
    Autopilot,
    SerfHealth,
    /// A lookup of the service that every host has.
    Service,
}

struct Report {
    agent: usize,
    span: Span,
    source: Source,
    healthy: Vec<String>,
    claims_leader: bool,
}

impl Workload for Health {
    fn read(&self, caller: &mut Caller) {
        let (source, path, name) = match caller.random.random_range(0..5) {
            0 => (Source::Autopilot, "/v1/operator/autopilot/health", "/Name"),
            1 | 2 => (Source::SerfHealth, "/v1/health/state/passing?stale&filter=CheckID==serfHealth", "/Node"),
            _ => (Source::Service, "/v1/health/service/host?passing&stale", "/Node/Node"),
        };
        let reply = caller.send(Some(tokens::MANAGEMENT), "GET", path, "");
        let Some(answer) = reply.with_status(200).or(reply.with_status(429)) else { return };
        let Ok(mut body) = serde_json::from_slice::<serde_json::Value>(&answer.body) else { return };
        let healthy = match body.get_mut("Servers").and_then(|servers| servers.as_array_mut()) {
            Some(servers) => {
                servers.retain(|server| server["Healthy"] == true);
                texts(&body["Servers"], name)
            }
            None => texts(&body, name),
        };
        let claims_leader = answer.header("x-consul-knownleader") == Some("true");
        locked(&self.reports).push(Report { agent: caller.agent, span: reply.span, source, healthy, claims_leader });
    }

    fn judge(&self, _: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let reports = taken(&self.reports);
        for report in &reports {
            if let Some(wrong) = report.check(timeline) {
                let name = &timeline.members[report.agent].name;
                return Err(
                    Oracle::Health.violated(format!("{:?} at {name} at {} {wrong}", report.source, report.span))
                );
            }
        }
        Ok(reports.len())
    }
}

impl Report {
    fn check(&self, timeline: &Timeline) -> Option<String> {
        let own = &timeline.members[self.agent];
        let neighbours = || {
            (0..).zip(&timeline.members).filter(|(_, member)| member.datacenter == own.datacenter && !member.is_retired)
        };
        let window = self.span.starting_earlier(DETECTION);
        let lasts = |trouble| {
            timeline
                .during(window)
                .any(|(other, span)| other == trouble && span.from <= window.from && span.to >= window.to)
        };
        let can_lead_alone = own.is_server && neighbours().filter(|(_, member)| member.is_server).count() < 3;
        if self.claims_leader && !can_lead_alone && lasts(Trouble::Isolated(self.agent)) {
            return Some("claims a leader, although it is cut off".into());
        }
        if !timeline.has_majority(self.agent, self.span) {
            return None;
        }
        // With several troubles at the same time, reports are held back, or come from a leader that does not reach every agent.
        let troubles: Vec<_> = timeline.during(Span { to: self.span.to, ..Span::ALWAYS }).collect();
        neighbours().filter(|(_, member)| member.is_server || self.source != Source::Autopilot).find_map(
            |(at, member)| {
                let is_healthy = self.healthy.contains(&member.name);
                let is_only_one = troubles.iter().all(|(trouble, _)| trouble.agent() == Some(at));
                let is_gone = [Trouble::Down(at), Trouble::Frozen(at), Trouble::Isolated(at)].into_iter().any(lasts);
                let is_there = match troubles[..] {
                    [] | [(Trouble::Lossy(_), _)] => is_only_one,
                    [(Trouble::Down(_), span)] => is_only_one && span.length() < UNNOTICED && member.is_established,
                    _ => troubles.iter().all(|(trouble, _)| {
                        trouble.agent().is_some_and(|other| other != at && !timeline.members[other].is_server)
                    }),
                };
                match is_healthy {
                    true if is_gone && is_only_one => {
                        Some(format!("reports {} as healthy, which is gone", member.name))
                    }
                    false if is_there && member.is_established && self.source == Source::SerfHealth => {
                        Some(format!("reports {} as failed", member.name))
                    }
                    _ => None,
                }
            },
        )
    }
}
