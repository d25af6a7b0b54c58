//! Keeps lookups right while this node's view follows no leader: it tells the gossip pool which of its endpoints have failed, and gives the
//! view the condition of other hosts (`discovery_hints`). `lictor_registry::state::hints` defines their effect.
//!
//! Without a leader, an answer depends on the copy, the members of the pool and their reports, and not on what this process has
//! seen. So a restart changes no answer.
//!
//! Hosts find the servers again one by one, and the servers need time to revise their own verdicts. So an outage is followed by
//! a *recovery*, in which failures can only be taken back.
//!
//! `outages` decides the phase, `report` what this host says, and `hosts` what the pool says. `search` joins missing hosts.
//! `roles` does the same for the tags of checks, and `names` for services that a copy lacks.
//! A report is a `tag`, which reaches members that join later and shares the pool's fixed rate
//! of packets. It lists failures and not healthy endpoints, so that a healthy host sends nothing.

mod hosts;
mod names;
mod outages;
mod report;
mod roles;
mod search;
mod tag;
#[cfg(test)]
mod tests;

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use lictor_agent::Agent;
use lictor_backend::Backend;
use lictor_base::{tasks::Tasks, ticks::next_tick};
use lictor_gossip::{Pool, tags};
use lictor_registry::{state::Hints, view::Reader};
use lictor_telemetry::metrics::{DOUBTED_INSTANCES, REACHABLE_INSTANCES};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

pub(super) use self::roles::first_tag;
use self::{
    hosts::{Hosts, Present, Verdicts},
    names::Names,
    outages::{Outages, Phase},
    report::Report,
    roles::OwnRoles,
};

/// The interval of updates, which also limits how often this host's tag changes.
const TICK: Duration = Duration::from_millis(500);
/// The interval of observations while no leader is known, until an outage begins.
const GRACE_TICK: Duration = Duration::from_millis(100);

pub(super) struct HintExchange {
    pub agent: Agent,
    pub backend: Arc<dyn Backend>,
    pub pool: Pool,
    pub reader: Reader,
    /// Whether `discovery_protection` is set.
    pub has_protection: bool,
}

impl HintExchange {
    pub fn start(self, tasks: &Tasks) {
        tasks.spawn_loop("hints", self.run());
    }

    async fn run(self) {
        let mut outages = Outages::default();
        let mut own_roles = OwnRoles::default();
        let mut pool_changes = self.pool.changes();
        pool_changes.mark_changed();
        loop {
            if self.observe(&mut outages).is_some() {
                let missing = watch::Sender::default();
                tokio::select! {
                    () = self.exchange(&mut outages, &mut own_roles, &missing) => {}
                    never = search::run(&self.pool, &missing) => match never {},
                }
                pool_changes.mark_changed();
            }

            self.announce_roles(&mut own_roles, None);
            if pool_changes.borrow_and_update().has_changed() {
                let roles = roles::with_leader(&self.pool.members_with(roles::is_unconfirmed));
                self.reader.set_hints(Hints { roles, ..Hints::default() });
                self.update_metrics();
            }
            match outages.end_of_grace() {
                // A leader that is found and lost again within the grace must begin a new one.
                Some(end) => sleep_until(end.min(Instant::now() + GRACE_TICK)).await,
                None => next_tick(TICK).await,
            }
        }
    }

    fn observe(&self, outages: &mut Outages) -> Option<Phase> {
        // Read first, so that it cannot include changes from a leader that has just returned.
        let index = self.reader.load().index();
        outages.observe(self.backend.contact(), index, self.pool.alive_count(), Instant::now())
    }

    /// Returns at the end of the recovery. `missing` gets the addresses to search.
    async fn exchange(&self, outages: &mut Outages, own_roles: &mut OwnRoles, missing: &watch::Sender<Vec<IpAddr>>) {
        let node = self.agent.node();
        let mut report = Report::new(node.clone());
        let own_name = node.name.key();
        let mut hosts = Hosts::new(own_name.clone());
        let mut names = Names::default();
        let mut pool_changes = self.pool.changes();
        let mut has_names = false;
        let mut last_inputs = None;
        let mut last_recorded = HashMap::new();

        while let Some(phase) = self.observe(outages) {
            let copy = self.reader.base();
            let own = self.agent.own_health();
            self.announce(tags::FAILURES, report.update(&own, &copy, phase));
            self.announce_roles(own_roles, Some(phase));
            // In a recovery, a report lasts until the servers have its services.
            if phase == Phase::Outage || has_names {
                let tag = names::report(node, &own, &copy, outages.had_leader());
                has_names = !tag.is_empty();
                self.announce(tags::NAMES, tag);
            }

            let recorded = copy.agent_addresses();
            let verdicts = Verdicts::new(phase, self.pool.was_isolated(), self.has_protection);
            let has_leader = self.backend.contact().known_leader;
            let inputs = Some((phase, verdicts, has_leader, outages.caught_up()));
            let has_news =
                pool_changes.borrow_and_update().has_changed() || inputs != last_inputs || recorded != last_recorded;
            if has_news || hosts.is_settling() {
                let present = Present { members: &self.pool.known(), recorded: &recorded, phase, verdicts };
                self.reader.set_hints(Hints {
                    hosts: hosts.update(&present, Instant::now()),
                    outage_end: phase.outage_end(),
                    caught_up: outages.caught_up(),
                    roles: roles::without_leader(&present, &own_name),
                    unlisted: names.update(&present, &own_name, &copy, outages.had_leader()),
                });
                missing.send_replace(if has_leader { Vec::new() } else { present.missing_addresses() });
            }
            last_inputs = inputs;
            last_recorded = recorded;

            self.update_metrics();
            next_tick(TICK).await;
        }

        self.announce(tags::FAILURES, String::new());
        self.announce(tags::NAMES, String::new());
    }

    fn announce_roles(&self, own_roles: &mut OwnRoles, phase: Option<Phase>) {
        let offered = self.agent.own_roles();
        let offered = offered.iter().map(|(service, tag)| (&**service, tag));
        self.announce(tags::ROLES, own_roles.update(self.agent.node(), offered, &self.reader.base(), phase));
    }

    fn announce(&self, tag: &str, report: String) {
        if let Err(error) = self.pool.report(tag, report) {
            tracing::debug!(%error, tag, "cannot report to the gossip pool");
        }
    }

    fn update_metrics(&self) {
        let counts = self.reader.hint_counts();
        DOUBTED_INSTANCES.set(counts.doubted);
        REACHABLE_INSTANCES.set(counts.reachable);
    }
}
