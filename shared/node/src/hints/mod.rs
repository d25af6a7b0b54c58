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
//! A report is a `tag`, which reaches members that join later and shares the pool's fixed rate
//! of packets. It lists failures and not healthy endpoints, so that a healthy host sends nothing.

mod hosts;
mod outages;
mod report;
mod search;
mod tag;
#[cfg(test)]
mod tests;

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use lictor_agent::Agent;
use lictor_backend::Backend;
use lictor_base::{tasks::Tasks, ticks::next_tick};
use lictor_gossip::Pool;
use lictor_registry::{state::Hints, view::Reader};
use lictor_telemetry::metrics::{DOUBTED_INSTANCES, REACHABLE_INSTANCES};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use self::{
    hosts::{Hosts, Present, Verdicts},
    outages::{Outages, Phase},
    report::Report,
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
        loop {
            if self.observe(&mut outages).is_some() {
                let missing = watch::Sender::default();
                tokio::select! {
                    () = self.exchange(&mut outages, &missing) => {}
                    never = search::run(&self.pool, &missing) => match never {},
                }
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
    async fn exchange(&self, outages: &mut Outages, missing: &watch::Sender<Vec<IpAddr>>) {
        let node = self.agent.node();
        let mut report = Report::new(node.clone());
        let mut hosts = Hosts::new(node.name.key());
        let mut pool_changes = self.pool.changes();
        let mut last_inputs = None;
        let mut last_recorded = HashMap::new();

        while let Some(phase) = self.observe(outages) {
            let copy = self.reader.base();
            self.announce(report.update(&self.agent.own_health(), &copy, phase));

            let recorded = copy.agent_addresses();
            let verdicts = Verdicts::new(phase, self.pool.was_isolated(), self.has_protection);
            let has_leader = self.backend.contact().known_leader;
            let inputs = Some((phase, verdicts, has_leader));
            let has_news =
                pool_changes.borrow_and_update().has_changed() || inputs != last_inputs || recorded != last_recorded;
            if has_news || hosts.is_settling() {
                let present = Present { members: &self.pool.known(), recorded: &recorded, phase, verdicts };
                let hosts = hosts.update(&present, Instant::now());
                self.reader.set_hints(Hints { hosts, outage_end: phase.outage_end() });
                missing.send_replace(if has_leader { Vec::new() } else { present.missing_addresses() });
            }
            last_inputs = inputs;
            last_recorded = recorded;

            self.update_metrics();
            next_tick(TICK).await;
        }

        self.announce(String::new());
        self.reader.set_hints(Hints::default());
        self.update_metrics();
    }

    fn announce(&self, tag: String) {
        if let Err(error) = self.pool.report_failures(tag) {
            tracing::debug!(%error, "cannot report failed instances");
        }
    }

    fn update_metrics(&self) {
        let counts = self.reader.hint_counts();
        DOUBTED_INSTANCES.set(counts.doubted);
        REACHABLE_INSTANCES.set(counts.reachable);
    }
}
