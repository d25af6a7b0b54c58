//! The invariants of the simulation, one per file. An oracle receives observations and reports violations.
//!
//! | file | rule |
//! |---|---|
//! | `linearizability` | the clients' operations on each key are linearizable |
//! | `lost_writes` | every acknowledged write exists at the end, with the acknowledged index |
//! | `applied` | a server applies each entry once and in order, and all servers have the same state at the same index |
//! | `leaders` | no two servers lead at the same time, and a majority durably remembers its vote for the leader |
//! | `equal_states` | at the end, all servers have the same state, byte for byte |

mod applied;
mod equal_states;
mod leaders;
mod linearizability;
mod lost_writes;

pub(super) use self::equal_states::bytes;
pub(super) fn remembered(
    server: usize,
    leader: &crate::raft::Vote,
    votes: &[Option<crate::raft::Vote>],
) -> Result<(), String> {
    Leaders::remembered(server, leader, votes)
}
use self::{applied::Applied, leaders::Leaders, linearizability::Linear, lost_writes::Lost};

/// All invariants.
pub(crate) struct Oracles {
    pub applied: Applied,
    pub leaders: Leaders,
    pub linear: Linear,
    pub lost: Lost,
    /// The violations found so far.
    pub violations: Vec<String>,
}

impl Oracles {
    /// Creates the checks for this many servers.
    pub fn new(servers: usize) -> Self {
        Self {
            applied: Applied::new(servers),
            leaders: Leaders::new(servers),
            linear: Linear::default(),
            lost: Lost::default(),
            violations: Vec::new(),
        }
    }

    /// Records a violation.
    pub fn record(&mut self, verdict: Result<(), String>) {
        self.violations.extend(verdict.err());
    }
}
