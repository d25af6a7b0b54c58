//! The memory of calls to the Registry service. Raft's calls are not counted, so no other call can take their room.

use std::sync::Arc;

use lictor_net::{
    limits::{Capacity, Duty},
    tls::Peer,
};
use lictor_proto::{
    client::MAX_MESSAGE_BYTES,
    connection::ConnectInfo,
    metering::{Backlog, CALL_BYTES, Policy, Terms},
};
use lictor_telemetry::metrics::ExceededLimit;
use tonic::{Code, Extensions};

/// The size limit of a request for a certificate, in bytes. A real one has a few thousand.
const ENROLLMENT_BYTES: usize = 32 << 10;
/// The bytes for the calls of one address without a certificate, and of all of them.
const ANONYMOUS_BYTES_OF_CLIENT: usize = 2 << 20;
const ANONYMOUS_BYTES: usize = 64 << 20;

/// The memory of the servers' port. Clones share it.
#[derive(Clone)]
pub struct CallMemory {
    nodes: Capacity,
    anonymous: Capacity,
    backlog: Arc<Backlog>,
}

impl CallMemory {
    pub fn new(bytes_per_client: usize) -> Self {
        Self {
            nodes: Capacity::memory(ExceededLimit::RpcMemory, bytes_per_client),
            anonymous: Capacity::new(ExceededLimit::RpcAnonymous, ANONYMOUS_BYTES, ANONYMOUS_BYTES_OF_CLIENT)
                .weighing(1),
            backlog: Arc::default(),
        }
    }
}

impl Policy for CallMemory {
    fn terms(&self, method: &str, extensions: &Extensions) -> Terms<'_> {
        let claimant = ConnectInfo::claimant(extensions);
        let is_certified = extensions.get().is_some_and(Peer::is_node);
        let usual = Terms {
            capacity: &self.nodes,
            backlog: &self.backlog,
            claimant,
            // The streams of sidecars may use the reserve of this port.
            waits: false,
            call_bytes: CALL_BYTES,
            max_message_bytes: MAX_MESSAGE_BYTES,
            expansion: 2,
            // `RESOURCE_EXHAUSTED` would tell the caller that its write was not executed.
            late_refusal: Code::Unavailable,
        };
        let enrollment = Terms { max_message_bytes: ENROLLMENT_BYTES, ..usual };

        match method.rsplit('/').next().unwrap_or_default() {
            "Enroll" | "ProveAuthorities" if is_certified => {
                Terms { claimant: claimant.on(Duty::Renewals), ..enrollment }
            }
            "Enroll" | "ProveAuthorities" => Terms { capacity: &self.anonymous, ..enrollment },
            "Describe" | "Watching" => Terms { claimant: claimant.on(Duty::Health), ..usual },
            // A burst of forwarded requests must leave room for the node's writes.
            "Fetch" => Terms { claimant: claimant.part(method), ..usual },
            _ => usual,
        }
    }
}
