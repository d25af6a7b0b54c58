//! The memory of the calls of applications.

use lictor_net::limits::Capacity;
use lictor_proto::{
    connection::ConnectInfo,
    metering::{CALL_BYTES, Metered, Policy, Terms},
};
use lictor_telemetry::metrics::ExceededLimit;
use tonic::Extensions;

use crate::xds;

/// The bytes of a call for reflection, which queues several descriptors for a client that does not read.
const REFLECTION_BYTES: usize = 512 << 10;
/// Requests are lists of names. An empty name has two bytes in a message, and 24 in memory.
const EXPANSION: usize = 14;

/// The memory of all gRPC listeners. Clones share it.
#[derive(Clone)]
pub(crate) struct CallMemory(Capacity);

impl CallMemory {
    pub fn new(bytes_per_client: usize) -> Self {
        Self(Capacity::memory(ExceededLimit::GrpcMemory, bytes_per_client))
    }

    /// Counts the calls of a service.
    pub fn meter<S>(&self, service: S) -> Metered<S, Self> {
        Metered { service, policy: self.clone() }
    }
}

impl Policy for CallMemory {
    fn terms(&self, method: &str, extensions: &Extensions) -> Terms<'_> {
        let is_discovery = method.starts_with("/envoy.");
        Terms {
            capacity: &self.0,
            claimant: ConnectInfo::claimant(extensions),
            call_bytes: if method.starts_with("/grpc.reflection.") { REFLECTION_BYTES } else { CALL_BYTES },
            max_message_bytes: if is_discovery { xds::MAX_REQUEST_BYTES } else { crate::MAX_REQUEST_BYTES },
            // A stream of the discovery API counts the names that it keeps.
            expansion: if is_discovery { 2 } else { EXPANSION },
        }
    }
}
