//! Keeps lookups right while this node's view follows no leader: it tells the gossip pool which of its instances have failed, and gives the
//! view the failures of other hosts (`discovery_hints`). `lictor_registry::state::hints` defines their effect.
//!
//! Hosts find the servers again one by one, and the servers need time to revise their own verdicts. So an outage is followed by
//! a *recovery*, in which failures can only be taken back.
//!
//! `outages` decides the phase, `report` has this host's tag, and `hosts` reads the pool. A tag reaches members that join later,
//! passes through older releases, and shares the pool's fixed rate of packets.

mod hosts;
mod outages;
mod report;

use std::{sync::Arc, time::Duration};

use lictor_agent::Agent;
use lictor_backend::Backend;
use lictor_base::{tasks::Tasks, ticks::next_tick};
use lictor_gossip::Pool;
use lictor_registry::{
    state::{Hints, OutageIndexes},
    view::Reader,
};
use lictor_telemetry::metrics::{DOUBTED_INSTANCES, REACHABLE_INSTANCES};
use tokio::time::{Instant, sleep_until};

use self::{
    hosts::{Hosts, Verdicts},
    outages::{Outages, Phase},
    report::Report,
};

/// The interval of updates, which also limits how often this host's tag changes.
const TICK: Duration = Duration::from_millis(500);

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
        let mut outages = Outages::new(Instant::now());
        loop {
            if self.observe(&mut outages).is_some() {
                self.exchange(&mut outages).await;
            }
            match outages.end_of_grace() {
                Some(end) => sleep_until(end).await,
                None => next_tick(TICK).await,
            }
        }
    }

    fn observe(&self, outages: &mut Outages) -> Option<(Phase, OutageIndexes)> {
        // Read first, so that it cannot include changes from a leader that has just returned.
        let index = self.reader.load().index();
        outages.observe(self.backend.contact(), index, self.pool.alive_count(), Instant::now())
    }

    /// Returns at the end of the recovery.
    async fn exchange(&self, outages: &mut Outages) {
        let node = self.agent.node().name.key();
        let mut report = Report::new(node.clone());
        let mut hosts = Hosts::new(node);
        let mut pool_changes = self.pool.changes();
        let mut last_inputs = None;

        while let Some((phase, outage)) = self.observe(outages) {
            if let Some(tag) = report.update(self.agent.failures(report.ids()), phase) {
                self.announce(tag);
            }

            let verdicts = self.verdicts();
            let inputs = Some((verdicts, outage));
            let has_news = pool_changes.borrow_and_update().has_changed() || last_inputs != inputs;
            last_inputs = inputs;
            if has_news || hosts.is_settling() {
                let hosts = hosts.update(&self.pool.known(), phase, verdicts, Instant::now());
                self.reader.set_hints(Hints { hosts, outage });
            }
            self.update_metrics();
            next_tick(TICK).await;
        }

        self.announce(String::new());
        self.reader.set_hints(Hints::default());
        self.update_metrics();
    }

    fn verdicts(&self) -> Verdicts {
        if self.pool.was_isolated() {
            Verdicts::None
        } else if self.has_protection {
            Verdicts::OnlyAlive
        } else {
            Verdicts::All
        }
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
