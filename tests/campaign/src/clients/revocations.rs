//! What an agent has refused because of a revocation, it keeps refusing.
//!
//! Every backup has the same supply of tokens and intentions. The clients revoke them one after the other, during all faults, and never
//! grant one again. Each agent is asked about the latest ones.

use std::{
    collections::HashMap,
    sync::{LazyLock, Mutex},
    time::Duration,
};

use lictor_tests::http::Answer;
use rand::RngExt;
use serde_json::{Value, json};

use super::{Workload, caller::Caller, locked, mesh, taken};
use crate::{
    installation::{Installation, tokens},
    oracles::{Oracle, Violation},
    schedule::{Action, Feature, Schedule},
    timeline::{Span, Time, Timeline, Trouble, clock, now},
};

/// The number of rights of each form. The last ones are never revoked.
const SUPPLY: usize = 100;
/// One right of each form is revoked in this time.
const PACE: Duration = Duration::from_secs(2);
/// Only listed callers may call the first service. All callers without a denial may call the second.
const CLOSED: &str = "ledger";
const OPEN: &str = "forum";
/// An agent answers it from its view, so a refusal is its own.
const LOOKUP: &str = "/v1/health/service/web?stale";
/// Any server may answer these.
const FORWARDED_READS: [&str; 2] = ["/v1/kv/shared/public/0?stale", "/v1/acl/token/self?stale"];

static SECRETS: LazyLock<Vec<String>> = LazyLock::new(|| {
    (0..SUPPLY).map(|number| format!("{}0000-4000-8000-1{number:011}", tokens::SECRET_PREFIX)).collect()
});

/// A right with its number in the supply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Right {
    /// A token, which is deleted.
    Token(usize),
    /// A caller of [`CLOSED`], whose intention is deleted.
    Listed(usize),
    /// A caller of [`OPEN`], which gets a denial.
    Unlisted(usize),
}

/// A request, as token, method, path and body.
type Request = (&'static str, &'static str, String, String);

impl Right {
    fn revocation(self) -> Request {
        let (method, path, body) = match self {
            Self::Token(number) => ("DELETE", tokens::path(&SECRETS[number]), ""),
            Self::Listed(number) => ("DELETE", mesh::intention_path(&source(number), CLOSED), ""),
            Self::Unlisted(number) => ("PUT", mesh::intention_path(&source(number), OPEN), mesh::DENY),
        };
        (tokens::MANAGEMENT, method, path, body.into())
    }

    /// A request that uses it.
    fn usage(self) -> Request {
        let (number, destination) = match self {
            Self::Token(number) => return (&SECRETS[number], "GET", LOOKUP.into(), String::new()),
            Self::Listed(number) => (number, CLOSED),
            Self::Unlisted(number) => (number, OPEN),
        };
        (tokens::WRITER, "POST", mesh::AUTHORIZE.into(), mesh::question(&source(number), destination))
    }
}

fn source(number: usize) -> String {
    format!("caller-{number}")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Granted,
    Refused,
}

/// `None` if the agent could not decide.
fn decision(answer: &Answer) -> Option<Decision> {
    if answer.status == 403 && answer.text().contains("ACL not found") {
        return Some(Decision::Refused);
    }
    let body: Value = serde_json::from_slice(&answer.body).ok().filter(|_| answer.status == 200)?;
    if body["Authorized"] == false {
        Some(Decision::Refused)
    } else if body == json!([]) {
        None
    } else {
        Some(Decision::Granted)
    }
}

/// The writes that create the supply, as paths and bodies.
pub fn supply(schedule: &Schedule) -> Vec<(&'static str, Value)> {
    let mut writes = Vec::new();
    if schedule.has(Feature::AccessControl) {
        writes.extend(SECRETS.iter().map(|secret| ("/v1/acl/token", tokens::creation(secret, "public"))));
    }
    if schedule.has(Feature::Mesh) {
        for (destination, sources) in [(CLOSED, (0..SUPPLY).map(source).collect()), (OPEN, vec!["*".to_owned()])] {
            let sources: Vec<_> = sources.iter().map(|name| json!({"Name": name, "Action": "allow"})).collect();
            writes.push(("/v1/config", json!({"Kind": "service-intentions", "Name": destination, "Sources": sources})));
        }
    }
    writes
}

struct Observation {
    agent: usize,
    right: Right,
    span: Span,
    decision: Decision,
}

#[derive(Default)]
struct Progress {
    /// When the revocation of each right was sent, in the order of the supply.
    sent: Vec<Time>,
    /// The latest acknowledged revocation of this period.
    acknowledged: Option<Right>,
    /// The revocations before this one may be lost, and are no longer judged.
    first_judged: usize,
}

pub struct Revocations {
    /// In the order of their revocation.
    rights: Vec<Right>,
    forms: usize,
    progress: Mutex<Progress>,
    observations: Mutex<Vec<Observation>>,
    /// When an agent has first refused a right.
    refusals: Mutex<HashMap<(usize, Right), Time>>,
}

impl Revocations {
    pub fn new(schedule: &Schedule) -> Self {
        let mut forms: Vec<fn(usize) -> Right> = Vec::new();
        if schedule.has(Feature::AccessControl) {
            forms.push(Right::Token);
        }
        if schedule.has(Feature::Mesh) {
            forms.extend([Right::Listed, Right::Unlisted]);
        }
        Self {
            rights: (0..SUPPLY).flat_map(|number| forms.iter().map(move |form| form(number))).collect(),
            forms: forms.len(),
            progress: Mutex::default(),
            observations: Mutex::default(),
            refusals: Mutex::default(),
        }
    }

    /// Whether the agent grants the last right of the supply. A new server that replays the log refuses rights before their creation, too.
    fn has_supply(&self, caller: &mut Caller) -> bool {
        let (token, method, path, body) = self.rights[self.rights.len() - 1].usage();
        let reply = caller.send(Some(token), method, &path, &body);
        reply.result.as_ref().ok().and_then(decision) == Some(Decision::Granted)
    }

    fn observe(&self, caller: &mut Caller, right: Right, has_supply: bool) {
        let (token, method, mut path, body) = right.usage();
        let is_forwarded = matches!(right, Right::Token(_)) && caller.random.random_bool(0.3);
        if is_forwarded {
            path = FORWARDED_READS[caller.random.random_range(0..FORWARDED_READS.len())].into();
        }

        let reply = caller.send(Some(token), method, &path, &body);
        match reply.result.as_ref().ok().and_then(decision) {
            // That may be the decision of a server which is ahead of the agent.
            Some(Decision::Refused) if is_forwarded => {}
            Some(Decision::Refused) if !has_supply => {}
            Some(decision) => {
                locked(&self.observations).push(Observation { agent: caller.agent, right, span: reply.span, decision });
            }
            None => {}
        }
    }

    /// The next right, if its time has come.
    fn take_due(&self) -> Option<Right> {
        let mut progress = locked(&self.progress);
        let next = progress.sent.len();
        let is_early = progress.sent.last().is_some_and(|last| now() < *last + PACE / self.forms as u32);
        if is_early || next >= self.rights.len() - self.forms {
            return None;
        }
        progress.sent.push(now());
        Some(self.rights[next])
    }
}

/// The times in which the servers may lose revocations: the operator has discarded them, or runs the previous release.
fn losses(installation: &Installation, timeline: &Timeline) -> Vec<Span> {
    // COMPAT(0.5.0): its agents undo revocations, and so does a restore at its level. Delete this exception.
    let has_upgraded = timeline.actions.contains(&Action::Upgrade);
    let is_held = installation.schedule.has(Feature::HeldUpgrade) && !installation.finished.contains(&0);
    let was_held = is_held || timeline.actions.contains(&Action::FinishUpgrade);
    if has_upgraded
        || (was_held && !timeline.rollbacks.is_empty())
        || !installation.select(|node| node.runs_previous_release).is_empty()
    {
        return vec![Span::since(installation.calm_since)];
    }
    timeline.rollbacks.iter().filter(|rollback| !rollback.is_restore).map(|rollback| rollback.operation).collect()
}

impl Workload for Revocations {
    fn read(&self, caller: &mut Caller) {
        let (first, next) = {
            let progress = locked(&self.progress);
            (progress.first_judged, progress.sent.len())
        };
        let has_supply = self.has_supply(caller);
        // The rights that are next get into the agent's caches.
        let latest = first.max(next.saturating_sub(2 * self.forms))..next + self.forms;
        for places in [latest.clone(), latest, first..next + 1] {
            let place = caller.random.random_range(places);
            self.observe(caller, self.rights[place], has_supply);
        }
    }

    fn write(&self, caller: &mut Caller) {
        let Some(right) = self.take_due() else { return };
        let (token, method, path, body) = right.revocation();
        if caller.send(Some(token), method, &path, &body).with_status(200).is_some() {
            locked(&self.progress).acknowledged = Some(right);
        }
    }

    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        let timeline = installation.timeline().clone();
        let revoked = locked(&self.progress).acknowledged.filter(|_| losses(installation, &timeline).is_empty());
        let kept = self.rights.iter().rev().take(self.forms).map(|right| (*right, Decision::Granted));

        for (right, expected) in kept.chain(revoked.map(|right| (right, Decision::Refused))) {
            let (token, method, path, body) = right.usage();
            for at in installation.select(|_| true) {
                let agent = &installation.nodes[at];
                let answer = agent.http().showing(Some(token)).send(method, &path, &[], body.as_bytes())?;
                if decision(&answer) != Some(expected) {
                    let found = format!("{} {:.200}", answer.status, answer.text());
                    let detail = format!("{right:?} must be {expected:?}, but {} answers {found}", agent.name);
                    return Err(Oracle::Revocations.violated(detail));
                }
            }
        }
        Ok(())
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let observations = taken(&self.observations);
        let losses = losses(installation, timeline);
        let mut progress = locked(&self.progress);
        let mut refusals = locked(&self.refusals);
        let sent: HashMap<Right, Time> = self.rights.iter().copied().zip(progress.sent.iter().copied()).collect();
        let has_new_disk = |agent, span| timeline.during(span).any(|(trouble, _)| trouble == Trouble::Replaced(agent));

        // One thread reads at each agent, so its observations are in order.
        let mut relapses = Vec::new();
        for &Observation { agent, right, span, decision } in &observations {
            let Some(&revoked) = sent.get(&right).filter(|revoked| **revoked <= span.to) else { continue };
            let refused = refusals.get(&(agent, right)).copied();
            let refused = refused.filter(|refused| !has_new_disk(agent, Span { from: *refused, to: span.to }));
            let may_be_lost = losses.iter().any(|loss| loss.overlaps(Span { from: revoked, to: span.to }));
            match (decision, refused) {
                (Decision::Refused, None) => _ = refusals.insert((agent, right), span.to),
                (Decision::Granted, Some(refused)) if !may_be_lost => {
                    let name = &timeline.members[agent].name;
                    relapses
                        .push(format!("{name} has refused {right:?} at {}, and grants it at {span}", clock(refused)));
                }
                _ => {}
            }
        }

        // The timeline forgets this period.
        refusals.retain(|(agent, _), refused| !has_new_disk(*agent, Span::since(*refused)));
        if let Some(end) = losses.iter().map(|loss| loss.to).max() {
            progress.first_judged = progress.sent.partition_point(|sent| *sent <= end);
        }
        progress.acknowledged = None;

        match relapses.first() {
            Some(first) => Err(Oracle::Revocations.violated(format!("{first} (the first of {})", relapses.len()))),
            None => Ok(observations.len()),
        }
    }
}
