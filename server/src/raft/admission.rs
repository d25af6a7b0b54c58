//! Decides whether a Raft message comes from a server with the same cluster and lineage. openraft assumes that, and would
//! overwrite one log with the other.
//!
//! Every request ends with a [`Sender`]. The receiver refuses it in these cases:
//!
//! | evidence | cause |
//! |---|---|
//! | another cluster ID | a foreign data directory, a reused address, a join of two clusters |
//! | one side has no cluster ID, and the sender is no known voter | the same, with a new cluster or the data of 0.1.0 |
//! | the epochs have diverged | the others were recovered without this server, or returned from older disks |
//! | the leader's entries contradict a committed one | the same, before the leader has applied anything |
//! | `peers.json` has just left the sender out | an excluded server still runs |
//!
//! **Lost entries.** A server from an older disk lacks entries that it has acknowledged, and cannot know that. So servers
//! exchange their commit indexes. No server votes for a candidate that lacks such an entry, not even for itself.
//!
//! A server without a cluster ID takes that of the first admitted sender, or of its state. Both are committed.

use std::{
    io,
    path::{Path, PathBuf},
};

use lictor_base::cluster::{ClusterId, OtherCluster, OwnCluster};
use lictor_registry::{
    lineage::{Lineage, Position},
    view::Reader,
};
use lictor_sys::durable_files;
use parking_lot::Mutex;

use super::{
    LogId, RaftSettings, StoredMembership, Vote, environment, format::Sender, log::LogReader, recovery::Recovered,
};

/// The file in `raft/` with the cluster's ID. The gossip pool needs the ID before the log is replayed.
pub(super) const CLUSTER_FILE: &str = "cluster-id";

/// Why a message is refused. The texts read the same at both servers.
#[derive(Debug, thiserror::Error)]
pub(super) enum AdmissionError {
    #[error(transparent)]
    OtherCluster(#[from] OtherCluster),
    #[error(
        "the server at {0} belongs to a cluster without the other one; check the join addresses, or move aside the data \
         directory of the server that should change its cluster"
    )]
    UnknownSender(String),
    #[error(
        "the logs of the servers have diverged: the one at {address} has reached {position} in another lineage, because \
         servers were recovered by peers.json or restored from older disks; save what you need of the server that the \
         majority does not follow (snapshot save -stale), and move its data directory aside"
    )]
    Diverged { address: String, position: Position },
    #[error(
        "the server at {0} was recovered by peers.json without the other one; stop the excluded server, and move its \
         data directory aside"
    )]
    Excluded(String),
}

/// The cluster and the lineage of this server.
pub(super) struct Admission {
    id: u64,
    address: String,
    cluster: OwnCluster,
    /// `None` without a data directory.
    file: Option<PathBuf>,
    /// Locked while the cluster ID is stored.
    storing: tokio::sync::Mutex<()>,
    reader: Reader,
    log: LogReader,
    /// Whether this process has started without a log.
    began_empty: bool,
    recovered: Option<Recovered>,
    /// The last entry that another member has reported as committed. A restart forgets it, so that servers can continue
    /// from older disks if that member is lost.
    reported: Mutex<Option<LogId>>,
}

impl Admission {
    /// `directory` is that of the log.
    pub fn new(
        settings: &RaftSettings,
        directory: Option<&Path>,
        reader: Reader,
        log: LogReader,
        recovered: Option<Recovered>,
    ) -> Self {
        Self {
            id: settings.raft_id,
            address: settings.server.rpc.clone(),
            cluster: settings.cluster.clone(),
            file: directory.map(|directory| directory.join(CLUSTER_FILE)),
            storing: tokio::sync::Mutex::default(),
            reader,
            began_empty: log.last().is_none(),
            log,
            recovered,
            reported: Mutex::default(),
        }
    }

    /// Describes this server.
    pub fn sender(&self) -> Sender {
        let lineage = Lineage { cluster: self.cluster.get(), ..self.reader.load().lineage() };
        Sender { address: self.address.clone(), committed: self.committed().map(Into::into), lineage }
    }

    /// The last entry of this server's log that it knows to be committed.
    pub fn committed(&self) -> Option<LogId> {
        self.log.vote_and_committed().1
    }

    /// Checks a request with this vote, which names its sender. `entries` are IDs from the log of a sender that leads.
    pub fn check(
        &self,
        vote: &Vote,
        sender: &Sender,
        members: &StoredMembership,
        mut entries: impl Iterator<Item = LogId>,
    ) -> Result<(), AdmissionError> {
        let id = vote.leader_id.node_id;
        let theirs = sender.lineage.cluster;
        self.cluster.check(theirs)?;

        let (own_vote, committed) = self.log.vote_and_committed();
        let is_member = members.get_node(&id).is_some();
        // A new server receives the log from its beginning, where the leader may not be a member yet.
        let is_joining = self.began_empty && members.get_node(&self.id).is_none();
        let is_voter = members.membership().get_joint_config().iter().any(|voters| voters.contains(&id));
        let is_known = is_voter || is_joining || own_vote.is_some_and(|own| own.leader_id.node_id == id);
        if !is_known && self.cluster.get().zip(theirs).is_none() {
            return Err(AdmissionError::UnknownSender(self.address.clone()));
        }

        // A deposed leader may have uncommitted entries of any kind. openraft refuses it.
        let committed = committed.filter(|_| own_vote.is_none_or(|own| vote.leader_id >= own.leader_id));
        let lineage = self.reader.load().lineage();
        if sender.lineage.diverges_from(&lineage)
            || committed.is_some_and(|committed| entries.any(|entry| contradicts(entry, committed)))
        {
            return Err(AdmissionError::Diverged { address: self.address.clone(), position: lineage.position() });
        }

        if self.recovered.as_ref().is_some_and(|recovered| recovered.excludes(id, members)) {
            return Err(AdmissionError::Excluded(self.address.clone()));
        }
        if is_member {
            self.note_committed(sender.committed.map(Into::into));
        }
        Ok(())
    }

    /// Whether this server has voted for a later leader.
    pub fn is_deposed(&self, leader: &Vote) -> bool {
        self.log.vote_and_committed().0.is_some_and(|own| leader.leader_id < own.leader_id)
    }

    /// Records what a member has reported as committed.
    pub fn note_committed(&self, committed: Option<LogId>) {
        let mut reported = self.reported.lock();
        *reported = committed.max(*reported);
    }

    /// Whether a log with this last entry lacks an entry that a member has reported as committed.
    pub fn lacks_committed(&self, last: Option<LogId>) -> bool {
        let reported = *self.reported.lock();
        reported.is_some_and(|reported| last.is_none_or(|last| last < reported || last.index < reported.index))
    }

    /// Whether a member has reported a committed entry since this process has started.
    pub fn has_report(&self) -> bool {
        self.reported.lock().is_some()
    }

    /// Stores the cluster's ID unless this server has one. Durable on return. Returns false if the server has another.
    pub async fn adopt(&self, cluster: Option<ClusterId>) -> io::Result<bool> {
        let Some(cluster) = cluster.filter(|cluster| self.cluster.get() != Some(*cluster)) else { return Ok(true) };
        let _one_at_a_time = self.storing.lock().await;
        if let Some(own) = self.cluster.get() {
            return Ok(own == cluster);
        }
        if let Some(file) = self.file.clone() {
            let named = |error: io::Error, file: &Path| io::Error::other(format!("{}: {error}", file.display()));
            environment::blocking(move || {
                durable_files::replace(&file, cluster.to_string()).map_err(|error| named(error, &file))
            })
            .await??;
        }
        tracing::info!(%cluster, "cluster ID stored");
        self.cluster.set(cluster);
        Ok(true)
    }
}

/// Whether two entries cannot be in the same log, in which later entries never have earlier leaders.
fn contradicts(entry: LogId, committed: LogId) -> bool {
    (entry.index <= committed.index && entry.leader_id > committed.leader_id)
        || (entry.index >= committed.index && entry.leader_id < committed.leader_id)
}

#[cfg(test)]
mod tests {
    use openraft::{type_config::alias::LeaderIdOf, vote::RaftLeaderIdExt};

    use super::{super::TypeConfig, *};

    #[test]
    fn entries_contradict_if_their_leaders_are_not_in_the_order_of_their_indexes() {
        let entry = |term, index| LogId::new(LeaderIdOf::<TypeConfig>::new_committed(term, 1), index);
        let table = [
            ((5, 10), false),
            ((4, 9), false),
            ((5, 9), false),
            ((5, 11), false),
            ((6, 11), false),
            ((6, 10), true),
            ((4, 10), true),
            ((6, 9), true),
            ((4, 11), true),
        ];
        for ((term, index), expected) in table {
            assert_eq!(contradicts(entry(term, index), entry(5, 10)), expected, "index {index} of term {term}");
        }
    }
}
