//! The content of lookups under any faults, by HTTP and DNS. `oracles::truth` says what it must be.
//!
//! Each sidecar has two instances of `beacon`. The steady one always passes, and has the role `primary` when it is its host's turn.
//! The changing one fails in every second period.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{Mutex, atomic::Ordering::SeqCst},
    time::Duration,
};

use lictor_tests::dns;
use rand::{RngExt, seq::IndexedRandom};
use serde_json::{Value, json};

use super::{Shared, TTL, Workload, caller::Caller, locked, taken};
use crate::{
    installation::{DNS_PORT, Installation, Node, tokens},
    oracles::{
        Oracle, Violation, ports,
        truth::{Asked, Expected, Fact, HostFacts, Sightings, Truth},
    },
    schedule::Feature,
    timeline::{Span, Timeline, Trouble, now},
};

/// How long the changing instance keeps its status, and a host its role.
const HEALTH_PERIOD: Duration = Duration::from_secs(17);
const ROLE_PERIOD: Duration = Duration::from_secs(23);
const ROLE: &str = "primary";

#[derive(Default)]
pub struct Hints {
    facts: Mutex<HashMap<usize, HostFacts>>,
    lookups: Mutex<Vec<Lookup>>,
    /// Of the steady instances, by their owners.
    sightings: Mutex<Sightings<usize>>,
    /// The facts on which the agents agreed when they last converged.
    agreed: Mutex<HashMap<usize, HostFacts>>,
}

#[derive(Clone, Copy, Debug)]
enum Question {
    Service,
    Role,
    /// For the tag that only the steady instance of this agent has.
    Host(usize),
}

struct Lookup {
    agent: usize,
    span: Span,
    question: Question,
    /// The ports, or why the lookup has failed.
    answer: Result<Vec<u16>, String>,
    has_response: bool,
    is_current: bool,
}

fn steady_port(agent: usize) -> u16 {
    1000 + agent as u16
}

fn changing_port(agent: usize) -> u16 {
    2000 + agent as u16
}

fn registrations(agent: usize) -> [Value; 2] {
    let steady = json!({
        "ID": "steady", "Name": "beacon", "Port": steady_port(agent), "Tags": [format!("on-{agent}")],
        "Check": {"CheckID": "beacon-role", "TTL": TTL, "Tag": ROLE},
    });
    let changing = json!({
        "ID": "changing", "Name": "beacon", "Port": changing_port(agent),
        "Check": {"CheckID": "beacon-health", "TTL": TTL},
    });
    [steady, changing]
}

fn path(tag: Option<&str>) -> String {
    format!("/v1/health/service/beacon?passing&stale{}", tag.map_or_default(|tag| format!("&tag={tag}")))
}

fn sidecars(timeline: &Timeline, datacenter: usize) -> Vec<usize> {
    let members = (0..).zip(&timeline.members).filter(|(_, member)| member.datacenter == datacenter);
    members.filter(|(_, member)| !member.is_server && !member.is_retired).map(|(at, _)| at).collect()
}

/// Whether it is the turn of this sidecar.
fn is_primary(shared: &Shared, agent: usize, sidecars: &[usize]) -> bool {
    let turn = (now().as_secs() / ROLE_PERIOD.as_secs()) as usize + shared.role_moves.load(SeqCst);
    sidecars[turn % sidecars.len()] == agent
}

impl Hints {
    /// Whether the agent's present process has acknowledged this value.
    fn has(&self, shared: &Shared, agent: usize, fact: fn(&mut HostFacts) -> &mut Fact, value: bool) -> bool {
        let known = fact(locked(&self.facts).entry(agent).or_default()).since(Span::since(now()));
        known.is_some_and(|(known, since)| known == value && shared.timeline().has_run(agent, Span::since(since)))
    }

    /// Sends requests to the agent that give it this value, unless it has it. Returns whether it then has.
    fn set(
        &self,
        caller: &mut Caller,
        fact: fn(&mut HostFacts) -> &mut Fact,
        value: bool,
        requests: &[(String, String)],
    ) -> bool {
        if self.has(&caller.shared, caller.agent, fact, value) {
            return true;
        }

        let start = now();
        let is_acknowledged = requests.iter().all(|(path, body)| {
            caller.send(Some(tokens::WRITER), "PUT", &format!("/v1/agent/{path}"), body).with_status(200).is_some()
        });
        fact(locked(&self.facts).entry(caller.agent).or_default()).record(value, Span::since(start), is_acknowledged);
        is_acknowledged
    }
}

impl Workload for Hints {
    fn steer(&self, caller: &mut Caller) {
        let agent = caller.agent;
        let sidecars = sidecars(&caller.shared.timeline(), caller.datacenter);
        if !sidecars.contains(&agent) {
            return;
        }

        let registrations = registrations(agent).map(|service| ("service/register".into(), service.to_string()));
        if !self.set(caller, |facts| &mut facts.is_registered, true, &registrations) {
            return;
        }

        let result =
            |check, passes| [(format!("check/{}/{check}", if passes { "pass" } else { "fail" }), String::new())];
        let is_healthy = (now().as_secs() / HEALTH_PERIOD.as_secs() + agent as u64).is_multiple_of(2);
        self.set(caller, |facts| &mut facts.is_healthy, is_healthy, &result("beacon-health", is_healthy));
        let is_primary = is_primary(&caller.shared, agent, &sidecars);
        self.set(caller, |facts| &mut facts.is_primary, is_primary, &result("beacon-role", is_primary));
    }

    fn is_steered(&self, shared: &Shared, agent: usize) -> bool {
        let sidecars = {
            let timeline = shared.timeline();
            sidecars(&timeline, timeline.members[agent].datacenter)
        };
        !sidecars.contains(&agent)
            || self.has(shared, agent, |facts| &mut facts.is_primary, is_primary(shared, agent, &sidecars))
    }

    fn observe(&self, caller: &mut Caller) {
        let sidecars = sidecars(&caller.shared.timeline(), caller.datacenter);
        let Some(owner) = sidecars.choose(&mut caller.random).filter(|_| sidecars.contains(&caller.agent)) else {
            return;
        };
        let (question, tag) = match caller.random.random_range(0..5) {
            0 => (Question::Host(*owner), Some(format!("on-{owner}"))),
            1 | 2 => (Question::Role, Some(ROLE.into())),
            _ => (Question::Service, None),
        };

        let start = now();
        let (answer, has_response, is_current) = if caller.random.random_bool(0.5) {
            caller.sent += 1;
            let name = format!("{}beacon.service.consul", tag.map_or_default(|tag| tag + "."));
            let answer = dns::Client::at((caller.address, DNS_PORT).into()).over_tcp().ports(&name);
            let has_response = answer.as_ref().err().is_none_or(|error| error.contains("Server Failure"));
            (answer, has_response, false)
        } else {
            let reply = caller.send(Some(tokens::MANAGEMENT), "GET", &path(tag.as_deref()), "");
            let found = reply.json().map(|rows| ports(&rows).into_iter().map(|port| port as u16).collect());
            (found.ok_or_else(|| reply.describe()), reply.result.is_ok(), reply.is_current())
        };
        locked(&self.lookups).push(Lookup {
            agent: caller.agent,
            span: Span::since(start),
            question,
            answer,
            has_response,
            is_current,
        });
    }

    /// All sidecars have the instances and the roles that their hosts have.
    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        locked(&self.agreed).clear();
        let mut agreed = HashMap::new();
        for datacenter in installation.datacenters() {
            let sidecars = installation.select(|node| node.datacenter == datacenter && !node.is_server);
            let mut expected = [None, Some(ROLE)].map(|tag| (tag, BTreeSet::new()));
            for &at in &sidecars {
                let [is_healthy, is_primary] = register(&installation.nodes[at], at)?;
                expected[0].1.insert(steady_port(at).into());
                expected[0].1.extend(is_healthy.then_some(u32::from(changing_port(at))));
                expected[1].1.extend(is_primary.then_some(u32::from(steady_port(at))));
                let [is_registered, is_healthy, is_primary] =
                    [true, is_healthy, is_primary].map(|own| Fact::settled(own, now()));
                agreed.insert(at, HostFacts { is_registered, is_healthy, is_primary });
            }
            for (node, (tag, expected)) in
                sidecars.iter().flat_map(|at| expected.iter().map(|own| (&installation.nodes[*at], own)))
            {
                let found = ports(&node.http().json(&path(*tag))?);
                if found != *expected {
                    return Err(Oracle::Agreement
                        .violated(format!("{} has {found:?} for {tag:?}, not {expected:?}", node.name)));
                }
            }
        }
        *locked(&self.agreed) = agreed;
        Ok(())
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let judged = self.judge_lookups(installation, timeline);

        let agreed = taken(&self.agreed);
        let datacenter = |at: &usize| timeline.members[*at].datacenter;
        let pairs = agreed.keys().flat_map(|agent| agreed.keys().map(move |owner| (*agent, *owner)));
        let pairs = pairs.filter(|(agent, owner)| datacenter(agent) == datacenter(owner));
        let has_stayed =
            |owner| timeline.times(Trouble::Impaired(owner)) + timeline.times(Trouble::Replaced(owner)) == 0;
        locked(&self.sightings).settle(timeline, pairs, has_stayed);
        *locked(&self.facts) = agreed;
        judged
    }
}

/// Gives a host its instances unless it has them. Returns whether the changing one passes, and whether the steady one has the role.
fn register(node: &Node, agent: usize) -> Result<[bool; 2], Violation> {
    let client = node.http().showing(Some(tokens::WRITER));
    let checks = client.json("/v1/agent/checks")?;
    let [health, role] = ["beacon-health", "beacon-role"].map(|id| &checks[id]);
    if health.is_null() || role.is_null() {
        registrations(agent)
            .iter()
            .try_for_each(|service| client.put("/v1/agent/service/register", service).map(drop))?;
    }
    Ok([health["Status"] == "passing", role["Tagging"]["Result"] == "passing"])
}

impl Hints {
    fn judge_lookups(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let truth = Truth::new(timeline, &installation.schedule);
        let mut facts = taken(&self.facts);
        let mut sightings = locked(&self.sightings);
        let mut lookups = taken(&self.lookups);
        // Slow lines lose queries, too.
        lookups.retain(|lookup| lookup.has_response || !installation.schedule.has(Feature::SlowLines));

        let mut judged = 0;
        for lookup in &lookups {
            let Lookup { agent, span, .. } = *lookup;
            let mut verdicts = Vec::new();
            for owner in sidecars(timeline, timeline.members[agent].datacenter) {
                let asked = Asked { agent, span, seen: sightings.of(agent, owner), is_current: lookup.is_current };
                verdicts.extend(lookup.verdicts(&truth, asked, owner, facts.entry(owner).or_default()));
                if lookup.has(steady_port(owner)) {
                    sightings.record(agent, owner, span);
                }
            }

            judged += usize::from(verdicts.iter().any(|(_, _, verdict)| *verdict != Expected::Either));
            if lookup.has_response {
                installation.shared.count(&truth, span, verdicts.iter().map(|(_, _, verdict)| *verdict));
            }
            if let Some((owner, port, verdict)) = verdicts.into_iter().find(|(_, port, own)| !lookup.fits(*port, *own))
            {
                let [name, owner] = [agent, owner].map(|agent| &timeline.members[agent].name);
                let Lookup { question, answer, .. } = lookup;
                let wrong = format!("{name} at {span} answers {question:?} with {answer:?}");
                return Err(
                    Oracle::Lookups.violated(format!("{wrong}, but the port {port} of {owner} must be {verdict:?}"))
                );
            }
        }
        Ok(judged)
    }
}

impl Lookup {
    fn has(&self, port: u16) -> bool {
        self.answer.as_ref().is_ok_and(|ports| ports.contains(&port))
    }

    /// The owner, the port and the verdict for each instance that the answer may have.
    fn verdicts(
        &self,
        truth: &Truth<'_>,
        asked: Asked,
        owner: usize,
        facts: &HostFacts,
    ) -> Vec<(usize, u16, Expected)> {
        let steady = |verdict| (owner, steady_port(owner), verdict);
        match (self.question, truth.steady(asked, owner, facts)) {
            (Question::Role, _) => vec![steady(truth.role(asked, owner, facts))],
            (Question::Host(other), _) if other != owner => Vec::new(),
            // It is the only instance of that answer.
            (Question::Host(_), Expected::Doubted) => vec![steady(Expected::Either)],
            (Question::Host(_), verdict) => vec![steady(verdict)],
            (Question::Service, verdict) => {
                // The other instances keep this answer from being empty.
                let verdict = if verdict == Expected::Undenied { Expected::Either } else { verdict };
                vec![steady(verdict), (owner, changing_port(owner), truth.changing(asked, owner, facts))]
            }
        }
    }

    fn fits(&self, port: u16, verdict: Expected) -> bool {
        match verdict {
            Expected::Present => self.has(port),
            Expected::Absent => !self.has(port),
            // There is no hint against the agent's own steady instance.
            Expected::Doubted => !self.has(port) || !self.has(steady_port(self.agent)),
            Expected::PresentOrFailure => self.has(port) || self.answer.is_err(),
            Expected::Undenied => !self.answer.as_ref().is_ok_and(Vec::is_empty),
            Expected::Either => true,
        }
    }
}
