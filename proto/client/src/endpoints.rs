//! The instances of a service, as returned to an application.

use std::sync::Arc;

use lictor_proto::v1::{self, ServiceState};

/// Identifies an instance: its node and its ID, both in lower case.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InstanceKey {
    /// The name of the node.
    pub node: String,
    /// The ID, unique on the node.
    pub instance: String,
}

impl From<&v1::InstanceId> for InstanceKey {
    fn from(id: &v1::InstanceId) -> Self {
        Self { node: id.node.to_lowercase(), instance: id.instance.to_lowercase() }
    }
}

impl InstanceKey {
    /// The key of an instance.
    #[must_use]
    pub fn of(instance: &v1::Instance) -> Self {
        instance.id.as_ref().map_or_else(|| (&v1::InstanceId::default()).into(), Into::into)
    }
}

/// The availability of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The agent has not answered yet.
    #[default]
    NotKnown,
    /// No instance of the service is registered, or the datacenter or the prepared query does not exist.
    NoSuchService,
    /// The service has instances, but none matches the requested tags and filter.
    NoneMatches,
    /// The service has matching instances, but none with the requested health.
    NoneHealthy,
    /// The service has instances that match the request.
    Available,
}

impl From<ServiceState> for State {
    fn from(state: ServiceState) -> Self {
        match state {
            ServiceState::Unspecified => Self::NotKnown,
            ServiceState::Unknown => Self::NoSuchService,
            ServiceState::NoneMatches => Self::NoneMatches,
            ServiceState::NoneHealthy => Self::NoneHealthy,
            ServiceState::Available => Self::Available,
        }
    }
}

/// The instances of a service at one point in time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Endpoints {
    /// The requested instances, sorted by node and ID.
    pub instances: Vec<Arc<v1::Instance>>,
    /// The reason if there are no instances.
    pub state: State,
    /// The registry index of this set.
    pub index: u64,
    /// Why the agent is unreachable or refuses the watch, so that the set may be out of date. `None` while the watch works.
    pub trouble: Option<String>,
}
