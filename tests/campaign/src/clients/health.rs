//! Health reports are true while faults last: a host that is gone is not reported as healthy, one that is there is not
//! reported as failed, and an agent that is cut off claims no leader.

use std::sync::Mutex;

use lictor_tests::agent::texts;
use rand::RngExt;

use super::{Workload, caller::Caller, locked, taken};
use crate::{
    installation::{Installation, tokens},
    oracles::{
        Oracle, Violation,
        truth::{Asked, Expected, Truth},
    },
    timeline::{Span, Timeline},
};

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
    is_current: bool,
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
        let is_current = reply.is_current();
        locked(&self.reports).push(Report {
            agent: caller.agent,
            span: reply.span,
            source,
            healthy,
            claims_leader,
            is_current,
        });
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let truth = Truth::new(timeline, &installation.schedule);
        let reports = taken(&self.reports);
        for report in &reports {
            let verdicts = report.verdicts(&truth);
            let lacks_leader = truth.knows_of_no_leader(report.agent, report.span);
            let of_leader = lacks_leader.then_some(Expected::Absent);
            installation.shared.count(&truth, report.span, verdicts.iter().map(|(_, own)| *own).chain(of_leader));

            let claim = (lacks_leader && report.claims_leader).then(|| "claims a leader, although it has none".into());
            if let Some(wrong) = claim.or_else(|| report.contradiction(&verdicts)) {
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
    /// The verdict about each host that the report may name.
    fn verdicts<'a>(&self, truth: &Truth<'a>) -> Vec<(&'a str, Expected)> {
        let members = &truth.timeline.members;
        let datacenter = members[self.agent].datacenter;
        let named = (0..).zip(members).filter(|(_, member)| {
            member.datacenter == datacenter
                && !member.is_retired
                && (member.is_server || self.source != Source::Autopilot)
        });
        let asked = Asked { agent: self.agent, span: self.span, seen: Some(self.span), is_current: self.is_current };
        let verdict = |owner| match (self.source, truth.liveness(asked, owner)) {
            (Source::Service, Expected::Absent) if truth.is_protected => Expected::Either,
            // All agents had this service in the last calm period. Its check asks its own agent, which must have had no fault.
            (Source::Service, Expected::Present | Expected::Either) => {
                let so_far = self.span.so_far();
                let has_passed = truth.timeline.during(so_far).all(|(trouble, _)| trouble.agent() != Some(owner))
                    && truth.timeline.has_tokens(owner, so_far);
                let is_kept = truth.is_past_calm(asked) && truth.is_kept(asked, owner);
                if has_passed && is_kept { Expected::Present } else { Expected::Either }
            }
            // A server may lag.
            (Source::Autopilot, Expected::Present) => Expected::Either,
            (_, verdict) => verdict,
        };
        named.map(|(owner, member)| (member.name.as_str(), verdict(owner))).collect()
    }

    fn contradiction(&self, verdicts: &[(&str, Expected)]) -> Option<String> {
        verdicts.iter().find_map(|(name, verdict)| match (self.healthy.iter().any(|own| own == name), verdict) {
            (true, Expected::Absent) => Some(format!("reports {name} as healthy, which is gone")),
            (false, Expected::Present) => Some(format!("reports {name} as failed")),
            _ => None,
        })
    }
}
