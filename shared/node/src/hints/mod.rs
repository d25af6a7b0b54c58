//! Keeps lookups right while this node's view follows no leader: it tells the gossip pool which of its endpoints have failed, and gives the
//! view the condition of other hosts (`discovery_hints`). `lictor_registry::state::hints` defines their effect.
//!
//! Without a leader, an answer depends on the copy, the members of the pool and their reports. What this process has seen before only
//! delays a change.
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
use lictor_base::{backoff::slowdown, tasks::Tasks, ticks::next_tick};
use lictor_gossip::{Pool, tags};
use lictor_registry::{model::Index, state::Hints, view::Reader};
use lictor_telemetry::metrics::{DOUBTED_INSTANCES, REACHABLE_INSTANCES};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

pub(super) use self::roles::first_tag;
pub use self::roles::reports_role;
use self::{
    hosts::{Hosts, Present, Verdicts},
    names::{ANSWERS_DELAY, ASKING_DELAY, HeardNames, Occasion, OwnNames},
    outages::{Outages, Phase},
    report::Report,
    roles::{HeardRoles, OwnRoles},
};

/// The interval of updates, which also limits how often this host's tag changes.
const TICK: Duration = Duration::from_millis(500);
/// The interval of observations while no leader is known, until an outage begins.
const GRACE_TICK: Duration = Duration::from_millis(100);
/// Gossip has declared a server failed that is silent for so long. It grows with the [`slowdown`] for the size of the pool.
const DETECTION: Duration = Duration::from_secs(10);

/// What lasts beyond an outage.
#[derive(Default)]
struct Memory {
    outages: Outages,
    own_roles: OwnRoles,
    own_names: OwnNames,
    heard_roles: HeardRoles,
    /// The lowest index among the agents that ask for names.
    oldest_copy: Option<Index>,
}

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
        let mut memory = Memory::default();
        let mut pool_changes = self.pool.changes();
        pool_changes.mark_changed();
        loop {
            if self.observe(&mut memory.outages).is_some() {
                let missing = watch::Sender::default();
                tokio::select! {
                    () = self.exchange(&mut memory, &missing) => {}
                    never = search::run(&self.pool, &missing) => match never {},
                }
                pool_changes.mark_changed();
            }

            self.announce_roles_and_names(&mut memory, None, false);
            if pool_changes.borrow_and_update().has_changed() {
                self.follow_hosts_without_leader(&mut memory);
            }
            match memory.outages.end_of_grace() {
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

    /// In normal operation, other hosts may still be cut off from the servers.
    fn follow_hosts_without_leader(&self, memory: &mut Memory) {
        let members = self.pool.members_with(|own| roles::is_unconfirmed(own) || names::asked_index(own).is_some());
        memory.oldest_copy = names::oldest_copy(&members, &self.agent.node().name.key());
        self.reader.set_hints(Hints { roles: memory.heard_roles.with_leader(&members), ..Hints::default() });
        self.update_metrics();
    }

    /// Returns at the end of the recovery. `missing` gets the addresses to search.
    async fn exchange(&self, memory: &mut Memory, missing: &watch::Sender<Vec<IpAddr>>) {
        let start = Instant::now();
        let node = self.agent.node();
        let own_name = node.name.key();
        let mut report = Report::new(node.clone());
        let mut hosts = Hosts::new(own_name.clone());
        let mut heard_names = HeardNames::default();
        let mut pool_changes = self.pool.changes();
        let mut joined_at = None;
        let mut last_inputs = None;
        let mut last_recorded = HashMap::new();

        while let Some(phase) = self.observe(&mut memory.outages) {
            let copy = self.reader.base();
            let is_from_file = !memory.outages.had_leader();
            let is_behind = (is_from_file && start.elapsed() >= ASKING_DELAY) || self.is_cut_off();
            self.announce(tags::FAILURES, report.update(&self.agent.own_health(), &copy, phase));
            self.announce_roles_and_names(memory, Some(phase), is_behind);

            let recorded = copy.agent_addresses();
            let verdicts = Verdicts::new(phase, self.pool.was_isolated(), self.has_protection);
            let has_leader = self.backend.contact().known_leader;
            let caught_up = memory.outages.caught_up();
            let members = self.pool.alive_count();
            joined_at = joined_at.or((members > 1).then(Instant::now));
            let awaits_answers =
                is_from_file && joined_at.is_none_or(|at| at.elapsed() < ANSWERS_DELAY * slowdown(members));
            let inputs = Some((phase, verdicts, has_leader, caught_up, awaits_answers));
            let has_news =
                pool_changes.borrow_and_update().has_changed() || inputs != last_inputs || recorded != last_recorded;
            if has_news || hosts.is_settling() || heard_names.is_settling() {
                let now = Instant::now();
                let present = Present { members: &self.pool.known(), recorded: &recorded, phase, verdicts };
                memory.oldest_copy = names::oldest_copy(present.members, &own_name);
                // A new process shows its results a moment after the first state from a server.
                let has_own_results = phase == Phase::Outage && !is_from_file;
                self.reader.set_hints(Hints {
                    hosts: hosts.update(&present, now),
                    outage_end: phase.outage_end(),
                    caught_up,
                    roles: memory.heard_roles.without_leader(&present, has_own_results.then_some(&own_name)),
                    unlisted: heard_names.update(&present, &own_name, &copy, awaits_answers, now),
                });
                missing.send_replace(if has_leader { Vec::new() } else { present.missing_addresses() });
            }
            last_inputs = inputs;
            last_recorded = recorded;

            self.update_metrics();
            next_tick(TICK).await;
        }
        self.announce(tags::FAILURES, String::new());
    }

    /// Whether a server runs that does not answer this agent.
    fn is_cut_off(&self) -> bool {
        let contact = self.backend.contact();
        !contact.has_server
            && contact.silence >= DETECTION * slowdown(self.pool.alive_count())
            && self.pool.servers().iter().any(|server| server.status.is_running())
    }

    fn announce_roles_and_names(&self, memory: &mut Memory, phase: Option<Phase>, is_behind: bool) {
        let node = self.agent.node();
        let copy = self.reader.base();
        let offered = self.agent.own_roles();
        let offered = offered.iter().map(|(service, tag)| (&**service, tag));
        self.announce(tags::ROLES, memory.own_roles.update(node, offered, &copy, phase));

        let had_leader = memory.outages.had_leader();
        let occasion = Occasion { phase, had_leader, is_behind, oldest_copy: memory.oldest_copy };
        self.announce(tags::NAMES, memory.own_names.update(node, || self.agent.own_health(), &copy, occasion));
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
