//! The memory of the calls of applications.

use std::sync::Arc;

use lictor_net::limits::Capacity;
use lictor_proto::{
    connection::ConnectInfo,
    metering::{Backlog, CALL_BYTES, Metered, Policy, Terms},
};
use lictor_telemetry::metrics::ExceededLimit;
use tonic::{Code, Extensions};

use crate::xds;

/// The bytes of a call for reflection, which queues several descriptors for a client that does not read.
const REFLECTION_BYTES: usize = 512 << 10;
/// Requests are lists of names. An empty name has two bytes in a message, and 24 in memory.
const EXPANSION: usize = 14;

/// The memory of all gRPC listeners. Clones share it.
#[derive(Clone)]
pub(crate) struct CallMemory {
    capacity: Capacity,
    backlog: Arc<Backlog>,
}

impl CallMemory {
    pub fn new(bytes_per_client: usize) -> Self {
        Self { capacity: Capacity::memory(ExceededLimit::GrpcMemory, bytes_per_client), backlog: Arc::default() }
    }

    /// Counts the calls of a service.
    pub fn meter<S>(&self, service: S) -> Metered<S, Self> {
        Metered { service, policy: self.clone() }
    }
}

impl Policy for CallMemory {
    fn terms(&self, method: &str, extensions: &Extensions) -> Terms<'_> {
        let is_discovery = method.starts_with("/envoy.");
        let is_reflection = method.starts_with("/grpc.reflection.");
        Terms {
            capacity: &self.capacity,
            backlog: &self.backlog,
            claimant: ConnectInfo::claimant(extensions),
            waits: is_discovery || is_reflection || method.contains("/Watch"),
            call_bytes: if is_reflection { REFLECTION_BYTES } else { CALL_BYTES },
            max_message_bytes: if is_discovery { xds::MAX_REQUEST_BYTES } else { crate::MAX_REQUEST_BYTES },
            // A stream of the discovery API counts the names that it keeps.
            expansion: if is_discovery { 2 } else { EXPANSION },
            late_refusal: Code::ResourceExhausted,
        }
    }
}
