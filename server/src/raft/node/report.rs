//! The leader's report on each server, for operators.
//!
//! The leader checks several times a second which servers follow it, so the report can state since when. A server whose log lags counts as
//! silent, although it answers heartbeats: it confirms no write.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::Duration,
};

use lictor_backend::{ServerReport, ServersReport};
use lictor_base::time::Time;
use lictor_registry::{
    level::LevelRise,
    model::Index,
    view::{Age, AgeTracker, Confirmation, Contact},
};
use openraft::{Instant as _, async_runtime::WatchReceiver, type_config::alias::LogIdOf};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::RaftNode;
use crate::raft::TypeConfig;

type LogId = LogIdOf<TypeConfig>;

/// The last entry that a server has confirmed to this leader, from the field `replication` of its metrics.
pub(super) fn matched(replication: Option<&BTreeMap<u64, Option<LogId>>>, server: u64) -> Option<LogId> {
    *replication?.get(&server)?
}

/// Since when each server has been responding or not responding. Empty unless this server is the leader.
#[derive(Default)]
pub(super) struct Stability {
    since: Mutex<BTreeMap<u64, (bool, Time)>>,
}

impl Stability {
    /// Records which servers respond now. Removes servers that are not listed.
    fn note(&self, answering: &[(u64, bool)], now: Time) {
        let mut since = self.since.lock();
        since.retain(|id, _| answering.iter().any(|(named, _)| named == id));
        for (id, answers) in answering {
            match since.entry(*id) {
                Entry::Vacant(vacant) => drop(vacant.insert((*answers, now))),
                Entry::Occupied(known) if known.get().0 == *answers => {}
                Entry::Occupied(mut changed) => *changed.get_mut() = (*answers, now),
            }
        }
    }

    fn since(&self, id: u64) -> Option<Time> {
        self.since.lock().get(&id).map(|(_, since)| *since)
    }
}

/// The ages of the followers' logs. Empty unless this server is the leader.
#[derive(Default)]
pub(super) struct LogAges(Mutex<BTreeMap<u64, AgeTracker>>);

impl LogAges {
    /// Records the commit index, and the last index that each follower has stored. Removes servers that are not listed.
    fn note(&self, committed: u64, stored: &BTreeMap<u64, u64>, now: Instant) {
        let mut trackers = self.0.lock();
        trackers.retain(|id, _| stored.contains_key(id));
        for (id, stored) in stored {
            let confirmation = Confirmation { index: committed, at: now, age: Age::Known(Duration::ZERO) };
            trackers.entry(*id).or_insert_with(|| AgeTracker::new(now)).confirm(confirmation, *stored);
        }
    }

    /// The age of a follower's log if it lags, and otherwise zero.
    fn lag(&self, id: u64, stored: u64, now: Instant) -> Duration {
        let age = self.0.lock().get_mut(&id).map(|tracker| tracker.age(stored, now).assumed());
        age.filter(|age| *age >= Contact::LAG_LIMIT).unwrap_or_default()
    }
}

impl RaftNode {
    /// The report on all servers; `None` unless this server is the leader.
    pub fn report(&self) -> Option<ServersReport> {
        self.is_leader().then(|| self.local_report())
    }

    /// The report regardless of leadership. Only a leader knows the log position of other servers.
    pub fn local_report(&self) -> ServersReport {
        let contacts = self.contacts();
        let metrics = self.inner.raft.data_metrics().borrow_watched().clone();
        let own = metrics.last_log;
        let servers = self.servers().into_iter().map(|server| {
            let id = server.raft_id;
            let last = if id == self.id() { own } else { matched(metrics.replication.as_ref(), id) };
            ServerReport {
                name: server.address.name,
                node_id: server.address.node_id,
                address: server.address.rpc,
                voter: server.voter,
                leader: server.leader,
                last_contact: contacts.get(&id).copied().flatten(),
                last_term: last.map_or(0, |last| last.leader_id.term),
                last_index: Index(last.map_or(0, |last| last.index)),
                stable_since: self.inner.stability.since(id).unwrap_or_else(Time::now),
                support: self.support_of(id, self.inner.settings.leader_limit()),
            }
        });
        let state = self.inner.reader.load();
        let level = state.level_rise().cloned().unwrap_or_else(|| LevelRise::without_archive(state.level()));
        ServersReport { servers: servers.collect(), level, last_index: Index(own.map_or(0, |last| last.index)) }
    }

    /// Counts each last contact from the time that the next heartbeat was due, so that an idle leader does not use up autopilot's
    /// `LastContactThreshold`. The result cannot show that a server has answered since some moment.
    pub fn for_operators(&self, mut report: ServersReport) -> ServersReport {
        for contact in report.servers.iter_mut().filter_map(|server| server.last_contact.as_mut()) {
            *contact = contact.saturating_sub(self.inner.settings.heartbeat());
        }
        report
    }

    /// Records which servers follow this leader.
    pub(super) fn note_stability(&self) {
        let limit = self.inner.settings.leader_limit();
        let committed = self.inner.log.vote_and_committed().1.map_or(0, |id| id.index);
        self.inner.log_ages.note(committed, &self.stored_indexes(), Instant::now());

        let contacts = if self.is_leader() { self.contacts() } else { BTreeMap::new() };
        let answering: Vec<_> =
            contacts.into_iter().map(|(id, contact)| (id, contact.is_some_and(|age| age <= limit))).collect();
        self.inner.stability.note(&answering, Time::now());
    }

    /// The last index that each follower has confirmed to this leader.
    fn stored_indexes(&self) -> BTreeMap<u64, u64> {
        let metrics = self.inner.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let followers = metrics.replication.iter().flatten().filter(|(id, _)| **id != self.id());
        followers.map(|(id, matched)| (*id, matched.map_or(0, |matched| matched.index))).collect()
    }

    /// The time since each server last responded to this leader, or the age of its log if that lags.
    fn contacts(&self) -> BTreeMap<u64, Option<Duration>> {
        let heartbeats = self.inner.raft.data_metrics().borrow_watched().heartbeat.clone().unwrap_or_default();
        let stored = self.stored_indexes();
        let contact = |id: u64| {
            if id == self.id() {
                return Some(Duration::ZERO);
            }
            let silence = heartbeats.get(&id).copied().flatten()?.elapsed();
            Some(silence.max(self.inner.log_ages.lag(id, *stored.get(&id)?, Instant::now())))
        };
        self.servers().iter().map(|server| (server.raft_id, contact(server.raft_id))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_lags_when_it_lacks_a_commit_for_long() {
        let ages = LogAges::default();
        let start = Instant::now();
        for (second, committed, stored, lag_s) in
            [(0, 7, 7, 0), (60, 7, 7, 0), (61, 8, 7, 0), (66, 8, 7, 6), (67, 9, 8, 0), (99, 9, 9, 0)]
        {
            let now = start + Duration::from_secs(second);
            ages.note(committed, &[(2, stored)].into(), now);
            assert_eq!(ages.lag(2, stored, now).as_secs(), lag_s, "second {second}");
        }
    }

    #[test]
    fn a_server_is_stable_since_it_last_changed() {
        let stability = Stability::default();
        for (answering, now, since) in [
            (&[(1, true), (2, true)][..], 10, [Some(10), Some(10)]),
            (&[(1, true), (2, false)], 20, [Some(10), Some(20)]),
            (&[(1, true), (2, false)], 30, [Some(10), Some(20)]),
            (&[(1, true)], 40, [Some(10), None]),
            (&[(1, true), (2, true)], 50, [Some(10), Some(50)]),
            (&[], 60, [None, None]),
        ] {
            stability.note(answering, Time(now));
            assert_eq!([stability.since(1), stability.since(2)], since.map(|since| since.map(Time)), "at {now}");
        }
    }
}
