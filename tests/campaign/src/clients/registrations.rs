//! Durability of registrations: each agent registers, updates and deregisters instances of `app`. In a calm period, the
//! agent and the catalog must have the same ones, with the last acknowledged change of each.
//!
//! The check of some instances has a `Tag`. Its status must then show as that tag, while the instance stays healthy.

use std::{collections::BTreeMap, sync::Mutex};

use rand::RngExt;
use serde_json::{Value, json};

use super::{Workload, caller::Caller, locked, taken};
use crate::{
    installation::{Installation, tokens},
    oracles::{Oracle, Violation, read_at_leader},
    schedule::Feature,
    timeline::{Span, Time, Timeline, Trouble},
};

/// After each stop of their agent, clients use the next set of IDs. Otherwise they would overwrite a lost registration.
const SETS_OF_IDS: usize = 5;
const IDS_PER_SET: usize = 3;
/// Longer than all days that a schedule skips.
pub const TTL: &str = "100000h";

const TAG: &str = "primary";

/// An instance's port, which only one registration uses, or `None` if it is not registered.
type Port = Option<u64>;

#[derive(Default)]
pub struct Registrations {
    /// By agent and ID.
    known: Mutex<BTreeMap<(usize, String), Known>>,
    /// Acknowledged changes that the agent's next answer did not have.
    unseen: Mutex<Vec<(usize, Span, String)>>,
}

#[derive(Clone, Debug, Default)]
struct Known {
    acknowledged: Port,
    /// The acknowledged status of its check, if nothing can have changed it since.
    status: Option<&'static str>,
    /// Changes without an answer. They may have been applied at any later time.
    uncertain: Vec<Port>,
    changes: usize,
}

impl Registrations {
    /// A client sees its own change at its agent, in every mode.
    fn read_back(&self, caller: &mut Caller, id: &str, port: Port, changed: Time) {
        let reply = caller.send(Some(tokens::WRITER), "GET", "/v1/catalog/service/app?stale", "");
        let Some(Value::Array(rows)) = reply.json() else { return };
        let name = caller.shared.timeline().members[caller.agent].name.clone();
        let row = rows.iter().find(|row| row["Node"] == name && row["ServiceID"] == id);
        let found = row.and_then(|row| row["ServicePort"].as_u64());
        if found != port {
            let wrong = format!("{name} has acknowledged the port {port:?} for {id}, and then answers {found:?}");
            locked(&self.unseen).push((caller.agent, Span::since(changed), wrong));
        }
    }
}

impl Workload for Registrations {
    fn write(&self, caller: &mut Caller) {
        let stops = caller.shared.timeline().times(Trouble::Down(caller.agent));
        let id = format!("app-{}-{}", stops % SETS_OF_IDS, caller.random.random_range(0..IDS_PER_SET));
        let mut known = locked(&self.known).get(&(caller.agent, id.clone())).cloned().unwrap_or_default();
        let (path, body, port, status) = match (caller.random.random_range(0..4), known.acknowledged) {
            (0, Some(_)) => (format!("service/deregister/{id}"), String::new(), None, None),
            (1, Some(_)) => (format!("check/pass/service:{id}"), String::new(), known.acknowledged, Some("passing")),
            (2, Some(_)) => (format!("check/fail/service:{id}"), String::new(), known.acknowledged, Some("critical")),
            _ => {
                let port = 1000 + caller.unique() % 60_000;
                let check = match has_tag_check(&id) {
                    true => json!({"TTL": TTL, "Tag": TAG}),
                    false => json!({"TTL": TTL, "Status": "passing"}),
                };
                let body = json!({"ID": id, "Name": "app", "Port": port, "Check": check});
                ("service/register".into(), body.to_string(), Some(port), None)
            }
        };
        // The instance may be gone after a rollback. The agent then knows neither it nor its check.
        let reply = if body.is_empty() {
            caller.send(Some(tokens::WRITER), "PUT", &format!("/v1/agent/{path}"), "")
        } else {
            caller.demand("PUT", &format!("/v1/agent/{path}"), &body, &[200])
        };
        match reply.with_status(200) {
            Some(_) => (known.acknowledged, known.status, known.changes) = (port, status, known.changes + 1),
            None if reply.is_unsent() => {}
            None => known.uncertain.push(port),
        }
        if reply.with_status(200).is_some() && known.uncertain.is_empty() {
            self.read_back(caller, &id, port, reply.span.from);
        }
        locked(&self.known).insert((caller.agent, id), known);
    }

    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        for at in installation.select(|_| true) {
            let node = &installation.nodes[at];
            let in_catalog = in_catalog(installation, at)?;
            let own = node.http().json("/v1/agent/services")?;
            let own = own.as_object().into_iter().flatten().filter(|(_, service)| service["Service"] == "app");
            let own: Vec<_> = own.map(|(id, service)| (id, service["Port"].as_u64())).collect();
            if !in_catalog.iter().map(|(id, (port, _))| (id, *port)).eq(own.iter().copied()) {
                return Err(
                    Oracle::Agreement.violated(format!("{} has {own:?}, the catalog has {in_catalog:?}", node.name))
                );
            }
        }
        Ok(())
    }

    fn judge(&self, installation: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        for (agent, span, wrong) in taken(&self.unseen) {
            let so_far = Span { to: span.to, ..Span::ALWAYS };
            let is_replaced = timeline.during(so_far).any(|(trouble, _)| trouble == Trouble::Replaced(agent));
            let has_restarted = timeline.during(span).any(|(trouble, _)| trouble == Trouble::Down(agent));
            if !is_replaced
                && !has_restarted
                && timeline.rollbacks.iter().all(|rollback| !rollback.operation.overlaps(so_far))
            {
                return Err(Oracle::Agreement.violated(format!("at {span}, {wrong}")));
            }
        }
        let mut all = locked(&self.known);
        let mut judged = 0;
        for at in installation.select(|_| true) {
            let node = &installation.nodes[at];
            let in_catalog = in_catalog(installation, at)?;
            let may_be_lost = may_be_lost(installation, timeline, at);
            for ((_, id), known) in all.iter_mut().filter(|((agent, _), _)| *agent == at) {
                let (port, status) = in_catalog.get(id).cloned().unwrap_or_default();
                // A host that returns has no role until its check has run.
                let has_lost_role = has_tag_check(id) && status == "critical" && timeline.times(Trouble::Down(at)) > 0;
                let has_status =
                    known.status.is_none_or(|known| known == status) || !known.uncertain.is_empty() || has_lost_role;
                if !(may_be_lost || port == known.acknowledged && has_status || known.uncertain.contains(&port)) {
                    let found = format!("{id} of {} has the port {port:?} and the status {status:?}", node.name);
                    return Err(Oracle::Durability.violated(format!("{found}, against {known:?}")));
                }
                judged += if may_be_lost { 0 } else { known.changes };
                *known = Known { acknowledged: port, ..Known::default() };
            }
        }
        Ok(judged)
    }
}

/// Whether this is the first ID of its set, which has a check with `Tag`.
fn has_tag_check(id: &str) -> bool {
    id.ends_with("-0")
}

/// Whether the manual allows that an agent has lost registrations.
fn may_be_lost(installation: &Installation, timeline: &Timeline, agent: usize) -> bool {
    let schedule = &installation.schedule;
    let node = &installation.nodes[agent];
    let has_forgotten = installation.may_have_lost_journal(timeline, agent);

    // It then lacks the tokens to leave and return with its registrations.
    let may_have_left =
        !node.is_server && schedule.has(Feature::AccessControl) && timeline.times(Trouble::Impaired(agent)) > 0;
    let is_rolled_back = timeline.rollbacks_in(node.datacenter).next().is_some();
    timeline.times(Trouble::Replaced(agent)) > 0 || (has_forgotten && (may_have_left || is_rolled_back))
}

/// The port and the status of each instance of an agent, by ID. The status of a check with `Tag` is that which the tag shows.
fn in_catalog(installation: &Installation, agent: usize) -> Result<BTreeMap<String, (Port, String)>, Violation> {
    let node = &installation.nodes[agent];
    let rows = read_at_leader(installation, node.datacenter, "/v1/health/service/app")?;
    let rows = rows.iter().filter(|row| row["Node"]["Node"] == node.name).map(|row| {
        let check = row["Checks"].as_array().into_iter().flatten().find(|check| check["ServiceID"] != "");
        let mut status = check.and_then(|check| check["Status"].as_str()).unwrap_or_default();
        let id = row["Service"]["ID"].as_str().unwrap_or_default();
        if has_tag_check(id) {
            if matches!(status, "warning" | "critical") {
                return Err(Oracle::Health.violated(format!("a check with a tag makes {id} of {} {status}", node.name)));
            }
            let has_tag = row["Service"]["Tags"].as_array().is_some_and(|tags| tags.contains(&TAG.into()));
            status = if has_tag { "passing" } else { "critical" };
        }
        Ok((id.to_owned(), (row["Service"]["Port"].as_u64(), status.to_owned())))
    });
    rows.collect()
}
