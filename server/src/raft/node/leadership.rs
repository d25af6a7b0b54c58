//! Leadership: who leads, notifications of changes, and transfers.

use std::{sync::atomic::Ordering, time::Duration};

use lictor_registry::{
    model::Index,
    view::{Age, Contact},
};
use lictor_telemetry::metrics::{
    RAFT_APPLIED_INDEX, RAFT_CLUSTER_LEVEL, RAFT_LAST_INDEX, RAFT_LEADS, RAFT_OLDEST_READER, RAFT_SNAPSHOT_INDEX,
    RAFT_TERM, consul,
};
use openraft::{
    Instant, ServerState, async_runtime::WatchReceiver, metrics::RaftServerMetrics, type_config::alias::WatchReceiverOf,
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    RaftNode, TransferError,
    errors::{MonitorError, stopped},
    report::matched,
};
use crate::raft::{ServerAddress, TypeConfig};

/// The further time for the election after a transfer. With syncs of 2 s, it takes 8 s. The operator's request ends after 30 s.
const SLOW_ELECTION_LIMIT: Duration = Duration::from_secs(20);

/// The leader according to openraft.
struct ReportedLeader {
    id: Option<u64>,
    /// The time since it was last in contact or, being this server, confirmed by a majority.
    silence: Option<Duration>,
    /// Whether it is this server, and has applied everything that its predecessors have committed.
    has_applied_own_entry: bool,
}

impl RaftNode {
    /// The Raft ID and address of the current leader, if one was confirmed recently (see the module).
    pub fn leader(&self) -> Option<(u64, ServerAddress)> {
        let id = self.leader_id()?;
        let metrics = self.inner.raft.server_metrics();
        let address = metrics.borrow_watched().membership_config.get_node(&id).cloned()?;
        Some((id, address))
    }

    /// Whether this server is the leader and a majority has confirmed it recently.
    pub fn is_leader(&self) -> bool {
        self.leader_id() == Some(self.id())
    }

    /// Watches the leader's Raft ID; `None` while no leader has been confirmed recently.
    pub fn leadership(&self) -> watch::Receiver<Option<u64>> {
        self.inner.leader.subscribe()
    }

    /// Whether this process has had any contact with a leader or, as the leader, with a majority.
    pub fn has_had_contact(&self) -> bool {
        self.inner.contact.silence().is_some()
    }

    /// Sets the age of the state with which the server has started.
    pub fn set_initial_age(&self, age: Age) {
        self.inner.contact.confirm_view(age);
    }

    /// Transfers leadership to the voter `to`, or to the one with the most complete log.
    /// Returns once another server leads.
    pub async fn transfer_leadership(&self, to: Option<u64>) -> Result<(), TransferError> {
        if !self.is_leader() {
            return Err(TransferError::NotLeader);
        }
        let target = self.leadership_successor(to).ok_or(TransferError::NoTarget)?;
        let mut leadership = self.leadership();
        self.inner.log.hold_elections_for_transfer();
        let trigger = self.inner.raft.trigger().transfer_leader(target).await;
        trigger.map_err(|error| TransferError::Stopped(stopped(error)))?;

        let limit = 2 * self.inner.settings.leader_limit();
        let id = self.id();
        let another = leadership.wait_for(|leader| leader.is_some_and(|leader| leader != id));
        match timeout(limit, another).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(TransferError::Stopped(stopped(error))),
            Err(_) => Err(TransferError::TimedOut(limit)),
        }
    }

    /// As [`Self::transfer_leadership`], but also waits for an election on slow disks. A server that stops or is cut off
    /// may never learn that result.
    pub async fn transfer_and_await_election(&self, to: Option<u64>) -> Result<(), TransferError> {
        let waited = match self.transfer_leadership(to).await {
            Err(TransferError::TimedOut(waited)) => waited,
            result => return result,
        };

        let mut leadership = self.leadership();
        match timeout(SLOW_ELECTION_LIMIT, leadership.wait_for(Option::is_some)).await {
            Ok(Ok(leader)) if *leader == Some(self.id()) => Err(TransferError::TimedOut(waited)),
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(TransferError::Stopped(stopped(error))),
            Err(_) => Err(TransferError::TimedOut(waited + SLOW_ELECTION_LIMIT)),
        }
    }

    fn leadership_successor(&self, to: Option<u64>) -> Option<u64> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let others = metrics.membership_config.voter_ids().filter(|id| *id != self.id());

        match to {
            Some(to) => others.into_iter().find(|id| *id == to),
            None => others.max_by_key(|id| matched(metrics.replication.as_ref(), *id)),
        }
    }

    /// Whether there is a confirmed leader, and the age of the view. That of a confirmed leader is zero.
    pub fn contact(&self) -> Contact {
        let reported = self.reported_leader();
        let leader = self.unless_expired(&reported);
        if leader.is_some() && reported.has_applied_own_entry {
            return Contact::new(true, Duration::ZERO);
        }

        let contact = &self.inner.contact;
        // A server that has just been elected has not been confirmed yet.
        let silence = reported.silence.or_else(|| contact.silence());
        let has_unapplied_entries =
            || self.inner.log.last().is_some_and(|last| last.index > self.inner.reader.load().log_index());
        Contact {
            known_leader: leader.is_some(),
            has_server: true,
            silence: silence.unwrap_or_else(|| contact.since_start()),
            age: contact.age(),
            has_undecided_writes: silence.is_none() && has_unapplied_entries(),
        }
    }

    /// openraft's leader, if it was in contact or, being this server, confirmed by a majority recently.
    fn leader_id(&self) -> Option<u64> {
        self.unless_expired(&self.reported_leader())
    }

    fn unless_expired(&self, reported: &ReportedLeader) -> Option<u64> {
        let settings = &self.inner.settings;
        let is_recent = if reported.id? == self.id() {
            reported.silence? <= settings.lease() || self.is_followed_slowly()
        } else {
            reported.silence? <= settings.leader_limit()
        };
        reported.id.filter(|_| is_recent)
    }

    /// Whether a majority still follows this leader, although heartbeats wait behind a large request. If it counted as lost,
    /// the caller would repeat that write, and again.
    fn is_followed_slowly(&self) -> bool {
        let membership = self.inner.raft.server_metrics().borrow_watched().membership_config.clone();
        let heartbeats = self.inner.raft.data_metrics().borrow_watched().heartbeat.clone().unwrap_or_default();
        let has_answered = |id: &u64| {
            heartbeats.get(id).copied().flatten().is_some_and(|at| at.elapsed() <= self.inner.settings.lease())
        };
        let follows = |id: &&u64| **id == self.id() || has_answered(id) || self.inner.peers.is_receiving(**id);
        membership
            .membership()
            .get_joint_config()
            .iter()
            .all(|voters| voters.iter().filter(follows).count() > voters.len() / 2)
    }

    fn reported_leader(&self) -> ReportedLeader {
        let (id, vote, is_alone) = {
            let metrics = self.inner.raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let voters = metrics.membership_config.membership().get_joint_config();
            (metrics.current_leader, metrics.vote, voters.iter().flatten().all(|voter| *voter == self.id()))
        };
        if id != Some(self.id()) {
            return ReportedLeader { id, silence: self.inner.contact.silence(), has_applied_own_entry: false };
        }

        let (confirmed, applied) = {
            let metrics = self.inner.raft.data_metrics();
            let metrics = metrics.borrow_watched();
            (metrics.last_quorum_acked, metrics.last_applied)
        };
        let silence = if is_alone { Some(Duration::ZERO) } else { confirmed.map(|confirmed| confirmed.elapsed()) };
        let has_applied_own_entry = applied.is_some_and(|applied| applied.leader_id == vote.leader_id);
        // openraft forgets the confirmation when this server stops leading.
        if let Some(silence) = silence {
            self.inner.contact.record_majority(silence, has_applied_own_entry);
        }
        ReportedLeader { id, silence, has_applied_own_entry }
    }

    /// If this server is openraft's leader, the time since a majority last confirmed it.
    fn confirmation_age(&self) -> Option<Duration> {
        let reported = self.reported_leader();
        reported.silence.filter(|_| reported.id == Some(self.id()))
    }

    /// Counts a change of this server's Raft state for Consul's metrics.
    fn count_state(&self, former: &mut ServerState) {
        let state = self.inner.raft.server_metrics().borrow_watched().state;
        let former = std::mem::replace(former, state);
        if former == state {
            return;
        }
        match state {
            ServerState::Follower => consul::RAFT_FOLLOWER.increment(),
            ServerState::Candidate => consul::RAFT_CANDIDATE.increment(),
            ServerState::Leader => {
                // A leader has been a candidate, but an election may be faster than this loop.
                consul::RAFT_CANDIDATE.increase(u64::from(former != ServerState::Candidate));
                consul::RAFT_LEADER.increment();
            }
            _ => {}
        }
    }

    fn update_metrics(&self) {
        let (term, last, applied, snapshot) = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_term, metrics.last_log_index, metrics.last_applied, metrics.snapshot)
        };
        RAFT_TERM.reach(term);
        RAFT_CLUSTER_LEVEL.reach(self.inner.reader.load().level().0.into());
        RAFT_LEADS.set(usize::from(self.is_leader()));
        RAFT_LAST_INDEX.reach(last.unwrap_or(0));
        RAFT_APPLIED_INDEX.reach(applied.map_or(0, |id| id.index));
        RAFT_SNAPSHOT_INDEX.reach(snapshot.map_or(0, |id| id.index));
        RAFT_OLDEST_READER.reach(self.inner.store.oldest_reader().as_secs());
        if let Some(age) = self.confirmation_age().filter(|age| !age.is_zero()) {
            consul::RAFT_LAST_CONTACT.observe(age);
        }
    }

    /// Until the node stops, publishes the leader and the metrics, compacts the log, and stores the cluster's ID.
    pub(super) async fn monitor(self, stopping: CancellationToken) -> Result<(), MonitorError> {
        let mut metrics = self.inner.raft.server_metrics();
        let mut state = ServerState::Learner;
        let mut role = (state, None);
        let mut logged_leader = None;
        let mut checked_index = None;
        loop {
            let stopped = tokio::select! {
                () = stopping.cancelled() => break,
                () = self.next_check(&mut checked_index) => false,
                changed = next_role(&mut metrics, &mut role) => changed.is_none(),
            };

            let running = self.inner.raft.metrics().borrow_watched().running_state.clone();
            match running {
                Err(openraft::errors::Fatal::Stopped) if self.inner.is_stopping.load(Ordering::Relaxed) => break,
                Err(error) => return Err(MonitorError::Raft(error)),
                Ok(()) if stopped => break,
                Ok(()) => {
                    self.log_leader(&mut logged_leader);
                    self.publish_leader();
                    self.note_stability();
                    self.update_metrics();
                    self.count_state(&mut state);
                    self.compact().await;
                    let cluster = self.inner.reader.load().lineage().cluster;
                    self.inner.admission.adopt(cluster).await.map_err(MonitorError::StoreClusterId)?;
                }
            }
        }

        self.inner.leader.send_replace(None);
        RAFT_LEADS.set(0);
        self.shutdown().await;
        stopping.cancelled().await;
        Ok(())
    }

    /// Waits for a step. If nothing was applied since `checked_index`, waits longer, but not beyond
    /// the time at which a silent leader no longer counts.
    async fn next_check(&self, checked_index: &mut Option<Index>) {
        let index = self.inner.reader.load().index();
        let Some(former) = checked_index.replace(index) else { return };

        let settings = &self.inner.settings;
        let leader = *self.inner.leader.borrow();
        let idle_pause = if leader == Some(self.id()) { settings.lease() } else { settings.leader_limit() } / 2;
        let silence = self.reported_leader().silence;
        let has_leader = leader.is_some() && silence.is_some_and(|silence| silence < idle_pause);
        if has_leader && former == index {
            let _ = timeout(idle_pause, self.inner.reader.reach(Index(index.0 + 1))).await;
        } else {
            sleep(self.inner.settings.step()).await;
        }
    }

    pub(super) async fn hold_elections(self) {
        self.inner.log.election_hold().enforce(|is_allowed| self.inner.raft.runtime_config().elect(is_allowed)).await;
    }

    fn publish_leader(&self) {
        let leader = self.leader_id();
        if leader == Some(self.id()) {
            self.inner.log.election_hold().release();
        }
        self.inner.leader.send_if_modified(|published| std::mem::replace(published, leader) != leader);
    }

    /// Logs a leader that differs from `logged`. A new follower learns the leader's name later than its ID.
    fn log_leader(&self, logged: &mut Option<u64>) {
        let leader = self.leader();
        let id = leader.as_ref().map(|(id, _)| *id);
        if std::mem::replace(logged, id) == id {
            return;
        }
        let Some((id, address)) = leader else { return tracing::info!("no leader") };
        if id == self.id() {
            tracing::info!("cluster leadership acquired");
        }
        tracing::info!(leader = %address.name, rpc = %address.rpc, id, "New leader elected");
    }
}

/// Waits until this server's state or its leader differs from `role`, and updates that. The metrics also change with every request
/// of a leader. `None` if Raft has stopped.
async fn next_role(
    metrics: &mut WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    role: &mut (ServerState, Option<u64>),
) -> Option<()> {
    loop {
        metrics.changed().await.ok()?;
        let metrics = metrics.borrow_watched();
        let present = (metrics.state, metrics.current_leader);
        if std::mem::replace(role, present) != present {
            return Some(());
        }
    }
}
