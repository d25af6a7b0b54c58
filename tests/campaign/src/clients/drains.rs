//! Steering: clients drain instances of `steered` while hosts register, fail and remove them, with lookup policies. In a calm
//! period, each acknowledged drain holds, `why` agrees with each agent's DNS, and the leader knows each agent as a consumer.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

use lictor_tests::wait;
use rand::{RngExt, seq::IndexedRandom};
use serde_json::{Value, json};

use super::{Workload, caller::Caller, history::agents_of, locked, registrations::TTL};
use crate::{
    installation::{Installation, Node, tokens},
    oracles::{Oracle, Violation, read_at_leader},
    timeline::Timeline,
};

const DRAINS: &str = "/v1/lictor/drains/steered";
const WEIGHT: u64 = 7;
/// Agents report their lookups about every 2 s.
const REPORT_DELAY: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Drain {
    #[default]
    None,
    Removed,
    Weighted,
}

#[derive(Debug, Default)]
struct Known {
    acknowledged: Drain,
    /// Changes without an answer. They may have been applied at any later time.
    uncertain: Vec<Drain>,
    changes: usize,
}

/// By agent. Only the client at agent N drains the ID `sN`, which that agent and the previous one register.
#[derive(Default)]
pub struct Drains(Mutex<BTreeMap<usize, Known>>);

fn rows(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The drains of a datacenter by ID.
fn drains(installation: &Installation, datacenter: usize) -> Result<BTreeMap<String, Drain>, Violation> {
    let drain = |row: &Value| {
        (
            row["ID"].as_str().unwrap_or_default().to_owned(),
            if row["Weight"].is_null() { Drain::Removed } else { Drain::Weighted },
        )
    };
    Ok(read_at_leader(installation, datacenter, DRAINS)?.iter().map(drain).collect())
}

impl Drains {
    fn change_drain(&self, caller: &mut Caller) {
        let wanted = [Drain::None, Drain::Removed, Drain::Weighted][caller.random.random_range(0..3)];
        let (method, more) = match wanted {
            Drain::None => ("DELETE", String::new()),
            Drain::Removed => ("PUT", "&force&for=8760h&reason=campaign".into()),
            Drain::Weighted => ("PUT", format!("&force&for=8760h&reason=campaign&weight={WEIGHT}")),
        };
        let reply = caller.send(Some(tokens::WRITER), method, &format!("{DRAINS}?id=s{}{more}", caller.agent), "");
        let mut all = locked(&self.0);
        let known = all.entry(caller.agent).or_default();
        match reply.with_status(200) {
            Some(_) => (known.acknowledged, known.changes) = (wanted, known.changes + 1),
            None if reply.is_unsent() || [404, 409].iter().any(|status| reply.with_status(*status).is_some()) => {}
            None => known.uncertain.push(wanted),
        }
    }

    fn change_instance(caller: &mut Caller) {
        let id = format!("s{}", caller.agent + caller.random.random_range(0..2));
        let prefer = ["", "node"].choose(&mut caller.random);
        let when_unhealthy = ["", "all"].choose(&mut caller.random);
        let (path, body) = match caller.random.random_range(0..5) {
            0 => (format!("service/deregister/{id}"), String::new()),
            1 => (format!("check/pass/service:{id}"), String::new()),
            2 => (format!("check/fail/service:{id}"), String::new()),
            _ => {
                let meta = json!({"lookup-prefer": prefer, "lookup-when-unhealthy": when_unhealthy});
                let port = 1000 + caller.unique() % 60_000;
                let check = json!({"TTL": TTL, "Status": "passing"});
                (
                    "service/register".into(),
                    json!({"ID": id, "Name": "steered", "Port": port, "Meta": meta, "Check": check}).to_string(),
                )
            }
        };
        caller.send(Some(tokens::WRITER), "PUT", &format!("/v1/agent/{path}"), &body);
    }
}

/// Compares an agent's explanation with its DNS answer, and with the drains.
fn compare(agent: &Node, drains: &BTreeMap<String, Drain>) -> Result<(), String> {
    let why = agent.http().json("/v1/lictor/why/steered")?;
    let answered: BTreeSet<u64> =
        agent.dns().over_tcp().ports("steered.service.consul")?.into_iter().map(u64::from).collect();
    let served = rows(&why["Instances"]).filter(|row| row["Served"] == true).filter_map(|row| row["Port"].as_u64());
    if served.collect::<BTreeSet<_>>() != answered || why["HasAnswer"] == answered.is_empty() {
        return Err(format!("DNS has the ports {answered:?}, and why says {why}"));
    }
    for row in rows(&why["Instances"]) {
        let drain = drains.get(row["ID"].as_str().unwrap_or_default()).copied().unwrap_or_default();
        let has = |kind: &str| rows(&row["Reasons"]).any(|reason| reason["Kind"] == kind);
        let is_served = row["Served"] == true;
        let holds = match drain {
            Drain::None => !has("drain") && !has("weight"),
            Drain::Removed => has("drain") && !is_served,
            Drain::Weighted => {
                has("weight") && !has("drain") && [0, WEIGHT].iter().any(|weight| row["Weight"] == *weight)
            }
        };
        if !holds || (!is_served && rows(&row["Reasons"]).next().is_none()) {
            return Err(format!("with the drain {drain:?}, why says {row}"));
        }
    }
    Ok(())
}

/// Checks that the leader knows every agent as a consumer.
fn check_consumers(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let agents = agents_of(installation, datacenter);
    let Some(first) = agents.first() else { return Ok(()) };
    let usage = first.http().json("/v1/lictor/usage/consumers/steered")?;
    match agents.iter().find(|agent| rows(&usage["Consumers"]).all(|row| row["Node"] != agent.name)) {
        Some(agent) => Err(Oracle::Steering.violated(format!("{} is no consumer in {usage}", agent.name))),
        None => Ok(()),
    }
}

impl Workload for Drains {
    fn write(&self, caller: &mut Caller) {
        if caller.random.random_bool(0.4) { self.change_drain(caller) } else { Self::change_instance(caller) }
    }

    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        for datacenter in installation.datacenters() {
            let drains = drains(installation, datacenter)?;
            for agent in agents_of(installation, datacenter) {
                compare(agent, &drains)
                    .map_err(|wrong| Oracle::Steering.violated(format!("{}: {wrong}", agent.name)))?;
            }
        }

        // These may have been the agents' first lookups, and this may be the last attempt.
        let reported =
            || installation.datacenters().try_for_each(|datacenter| check_consumers(installation, datacenter));
        wait::attempt(REPORT_DELAY, reported)
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let mut judged = 0;
        for (agent, known) in locked(&self.0).iter_mut() {
            let datacenter = timeline.members[*agent].datacenter;
            let found = drains(installation, datacenter)?.get(&format!("s{agent}")).copied().unwrap_or_default();
            if timeline.rollbacks_in(datacenter).next().is_none() {
                if found != known.acknowledged && !known.uncertain.contains(&found) {
                    return Err(
                        Oracle::Durability.violated(format!("s{agent} has the drain {found:?}, against {known:?}"))
                    );
                }
                judged += known.changes;
            }
            *known = Known { acknowledged: found, ..Known::default() };
        }
        Ok(judged)
    }
}
