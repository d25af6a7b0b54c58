//! The settings of a Raft node, and their conversion to openraft's configuration.

use std::{path::PathBuf, sync::Arc, time::Duration};

use lictor_base::cluster::OwnCluster;
use lictor_net::tls::Tls;
use lictor_proto::client::preamble::Preamble;
use openraft::{Config, ConfigError, SnapshotPolicy};

use crate::raft::{ServerAddress, data_dir::LevelFile};

/// How often a node checks for a change that it expects, at a multiplier of 1.
const STEP_MS: u64 = 100;
/// A heartbeat follows after each step, but not sooner than this: heartbeats are much of an idle server's work.
const LEAST_HEARTBEAT_MS: u64 = 200;
/// The lease at a multiplier of 1: for this long after a follower acknowledged a leader, it votes
/// for no other server. Long enough for several heartbeats, to survive an ordinary stall of a
/// disk or the scheduler. It only prevents needless elections: no read depends on it.
const LEASE_MS: u64 = 800;
/// The shortest time at a multiplier of 1 that a follower waits after the lease before it becomes a
/// candidate. The longest is another lease. Together, an election starts after 1.2 to 1.6 seconds of
/// silence: a slow fsync does not cause one, and writes continue within two seconds of a failure.
const ELECTION_MS: u64 = 400;
/// How long a peer may be silent about a replication request at a multiplier of 1.
const APPEND_MS: u64 = 1000;
/// The most entries in one replication request. The log limits their bytes.
const REQUEST_ENTRIES: u64 = 1024;
/// The limit of the log for each of its kept entries, in bytes, and the lowest limit.
const KEPT_ENTRY_BYTES: u64 = 64 << 10;
const LEAST_LOG_BYTES: u64 = 32 << 20;
/// Delays between attempts to reach an unavailable peer.
const BACKOFF: &str = "50ms 100ms 200ms ..500ms";

/// The settings of a Raft node.
#[derive(Clone, Debug)]
pub struct RaftSettings {
    /// The data directory, locked by a [`DataDir`](crate::raft::data_dir::DataDir). `None` keeps everything in memory.
    pub data_dir: Option<PathBuf>,
    /// This server's Raft ID: from the data directory, or random without one. Must never be reused.
    pub raft_id: u64,
    /// This server's address and identity for the other servers.
    pub server: ServerAddress,
    /// Multiplies all times. Consul's `performance.raft_multiplier`, 1 to 10.
    pub raft_multiplier: u32,
    /// Take a snapshot after this many log entries.
    pub snapshot_entries: u64,
    /// Keep this many entries before a snapshot, for followers that are slightly behind.
    pub kept_entries: u64,
    /// The TLS settings for connections to other servers.
    pub tls: Arc<Tls>,
    /// Begins every connection to another server.
    pub preamble: Option<Arc<dyn Preamble>>,
    /// The datacenter of the cluster.
    pub datacenter: String,
    /// The cluster's ID: the one in the data directory, if any. The node sets it once it has stored one.
    pub cluster: OwnCluster,
    /// Stores the level of the data directory.
    pub level_file: Option<LevelFile>,
    /// The setting `upgrade.hold`.
    pub holds_level: bool,
    /// How long a proposal may wait to be applied before it fails with an unknown outcome.
    pub propose_limit: Duration,
}

impl RaftSettings {
    /// The default settings, without a data directory.
    pub fn new(raft_id: u64, server: ServerAddress) -> Self {
        Self {
            data_dir: None,
            raft_id,
            server,
            raft_multiplier: 1,
            snapshot_entries: 16_384,
            kept_entries: 4096,
            tls: Arc::default(),
            preamble: None,
            datacenter: String::new(),
            cluster: OwnCluster::default(),
            level_file: None,
            holds_level: false,
            propose_limit: Duration::from_secs(10),
        }
    }

    fn scaled(&self, ms: u64) -> u64 {
        ms * u64::from(self.raft_multiplier.clamp(1, 10))
    }

    /// How long a peer may be silent about a replication request.
    pub(in crate::raft) fn append_limit(&self) -> Duration {
        Duration::from_millis(self.scaled(APPEND_MS))
    }

    pub(super) fn heartbeat(&self) -> Duration {
        Duration::from_millis(self.heartbeat_ms())
    }

    fn heartbeat_ms(&self) -> u64 {
        self.scaled(STEP_MS).max(LEAST_HEARTBEAT_MS)
    }

    /// The interval at which the node checks for leadership changes, and the unit of other short waits.
    pub(in crate::raft) fn step(&self) -> Duration {
        Duration::from_millis(self.scaled(STEP_MS))
    }

    /// A leader that no majority has confirmed for this long has lost its leadership.
    pub(super) fn lease(&self) -> Duration {
        Duration::from_millis(self.scaled(LEASE_MS))
    }

    /// A leader that has been silent for this long no longer counts: an election is in progress.
    pub(super) fn leader_limit(&self) -> Duration {
        2 * self.lease()
    }

    /// The size above which the log is shortened, however few entries it has.
    pub(super) fn max_log_bytes(&self) -> u64 {
        self.kept_entries.saturating_mul(KEPT_ENTRY_BYTES).max(LEAST_LOG_BYTES)
    }

    pub(super) fn config(&self) -> Result<Config, ConfigError> {
        Config {
            cluster_name: "lictor".into(),
            heartbeat_interval: self.heartbeat_ms(),
            election_timeout_min: self.scaled(ELECTION_MS),
            election_timeout_max: self.scaled(LEASE_MS),
            enable_pre_vote: Some(true),
            // Otherwise a restarted leader campaigns without a pre-vote, and deposes its successor.
            enable_leader_restore: Some(false),
            // A follower may return from an older disk. It then counts for nothing until it has the entries again.
            allow_log_reversion: Some(true),
            max_payload_entries: REQUEST_ENTRIES,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_entries),
            // Only `compaction` purges the log.
            max_in_snapshot_log_to_keep: u64::MAX,
            install_snapshot_timeout: self.scaled(LEASE_MS),
            backoff: Some(BACKOFF.into()),
            ..Config::default()
        }
        .validate()
    }
}
