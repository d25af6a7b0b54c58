//! Consensus: a replicated log of commands, applied to the registry's state.
//!
//! A wrapper around `openraft`, whose types stay inside this module. A Raft log index is also
//! the registry's [`Index`](lictor_registry::model::Index) until a backup with a higher index is
//! restored. From then on the registry's index is ahead by a fixed offset (`State::next_index`).
//!
//! Modules:
//!
//! | module | holds |
//! |---|---|
//! | `node` | [`RaftNode`], the handle: proposals, read barriers, membership, leadership |
//! | `proposal` | the payload of a log entry |
//! | `format` | the bytes of stored records and of messages |
//! | `log` | the durable log: segments of frames, group commit from one writer thread, reads from an in-memory tail |
//! | `command_metrics` | Consul's metrics for the durations of commands |
//! | `machine` | applies committed entries to the state, one view swap for each batch |
//! | `epochs` | derives the epochs of the registry's lineage from the log |
//! | `store` | the state on disk, which follows the state machine |
//! | `snapshot` | the state as it is sent to another server |
//! | `catch_ups` | the log entries that servers need after a snapshot |
//! | `network` | client and server side of Raft's RPCs, on the port that sidecars use, too |
//! | `contact` | the contact with a leader, and the age of the view |
//! | `admission` | refuses servers of another cluster or lineage, and candidates that lack committed entries |
//! | `levels` | the cluster levels that this server and its peers support |
//! | `data_dir` | identity, format and lock of the data directory |
//! | `reserve` | room for a start on a full disk |
//! | `migration` | moves the data of the former format over |
//! | `fail_point` | places where a test can abort the process (debug builds only) |
//! | `environment` | runtime, clock and connections, replaceable by the simulation |
//! | `recovery` | restores a cluster that has permanently lost its quorum, from the operator's `peers.json` |
//!
//! Invariants: a storage error ends the process (`Tasks::fail`) and is never only logged. A Raft ID is created with its
//! data directory and not reused after the directory was wiped. An acknowledged write is on the disks of a majority.

mod admission;
mod catch_ups;
mod command_metrics;
mod contact;
pub mod data_dir;
mod election_hold;
mod environment;
mod epochs;
pub(crate) mod fail_point;
mod format;
mod levels;
mod log;
mod machine;
mod migration;
mod network;
mod node;
mod proposal;
mod recovery;
mod room;
mod snapshot;
mod store;
#[cfg(test)]
mod tests;

use lictor_registry::{command::Written, model::NodeName};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub use self::{
    log::DiskFault,
    machine::ChangeSink,
    migration::MigrationError,
    network::{DirectService, RaftService, is_direct, is_readable},
    node::{
        BootstrapError, Initiator, Members, MembershipError, MembershipLock, ProposeError, RaftNode, RaftSettings,
        RaiseError, ReadError, ServerInfo, StartError, TransferError,
    },
    proposal::{AwaitedAt, MAX_PROPOSAL_BYTES},
    recovery::{RecoveryError, check_peers_file},
    room::HistoryPressure,
    store::StoreError,
};

openraft::declare_raft_types!(
    /// The types that openraft lets an application choose.
    pub(crate) TypeConfig:
        D = proposal::Proposal,
        R = Written,
        Node = ServerAddress,
        AsyncRuntime = environment::Runtime,
);

type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
type LeaderId = openraft::type_config::alias::LeaderIdOf<TypeConfig>;
type Membership = openraft::Membership<u64, ServerAddress>;
type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

/// A server's address and identity. Stored in the log as part of the membership, so its fields must not change (see `format`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerAddress {
    /// The RPC address, `ip:port`.
    pub rpc: String,
    pub node_id: Uuid,
    pub name: NodeName,
}
