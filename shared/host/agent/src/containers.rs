//! The services of this host's containers, which `lictor-containers` derives from what the engine reports.
//!
//! The registry stores them like registrations over HTTP, without an origin of their own. So a restarted agent
//! has them until the engine responds. Two entries of their metadata mark them. One
//! repeats the service's ID, so that a client which copies such a service under another ID keeps its copy.

use std::collections::BTreeSet;

use lictor_acl::{Level, Resource};
use lictor_registry::model::{CheckId, Origin, SERVER_SERVICE, Service, ServiceId, ServiceName, Status};
use smol_str::{SmolStr, format_smolstr};
use tokio::time::Instant;

use crate::{Agent, AgentError, definition::ServiceDefinition};

/// The key of the metadata with the container's ID.
const CONTAINER_KEY: &str = "lictor-container";
/// The key of the metadata with the service's ID.
const SERVICE_KEY: &str = "lictor-container-service";
/// The type of the check that has a container's state. The agent does not run it.
pub(crate) const CHECK_KIND: &str = "container";

/// A service of a running container, with the container's health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerService {
    /// The container's ID.
    pub container: SmolStr,
    /// Its metadata must include [`ownership`].
    pub definition: ServiceDefinition,
    pub status: Status,
    /// The reason for the status.
    pub output: String,
}

impl ContainerService {
    pub(crate) fn check_id(&self) -> CheckId {
        CheckId(format_smolstr!("{CHECK_KIND}:{}", self.definition.service.id))
    }
}

/// Why a container's service is not registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContainerError {
    #[error("another service of this agent has the ID \"{0}\": deregister it, or give the container another ID")]
    ServiceTaken(ServiceId),
    #[error("another check of this agent has the ID \"{0}\": deregister it, or give the container another ID")]
    CheckTaken(CheckId),
    #[error(
        "docker.token may not write the service \"{0}\", or is unknown: give it that permission, or the container another name"
    )]
    Denied(ServiceName),
    #[error("the service \"{SERVER_SERVICE}\" stands for the servers: give the container another name")]
    Reserved,
    #[error(transparent)]
    Agent(#[from] AgentError),
}

/// The metadata that marks a service as that of a container.
pub fn ownership<'a>(container: &'a str, service_id: &'a str) -> [(&'static str, &'a str); 2] {
    [(CONTAINER_KEY, container), (SERVICE_KEY, service_id)]
}

/// The ID of a service's container; `None` if it was registered in another way.
pub(crate) fn container_of(service: &Service) -> Option<&SmolStr> {
    let is_marked = service.meta.get(SERVICE_KEY).is_some_and(|id| *id == service.id.0);
    service.meta.get(CONTAINER_KEY).filter(|_| is_marked && service.origin == Origin::Agent)
}

impl Agent {
    /// Replaces the services of all containers by these, except those of the containers whose state is `unknown`.
    /// Services registered in other ways stay as they are. Does not wait.
    ///
    /// Returns the services that are not registered, with the reasons. A service that the agent restores later
    /// replaces a container's service with the same ID.
    pub fn load_containers<'a>(
        &self,
        services: &[&'a ContainerService],
        unknown: &BTreeSet<&str>,
    ) -> Vec<(&'a ContainerService, ContainerError)> {
        // The servers check this too, but without them this host would serve the service.
        let has_leader = self.inner.backend.contact().known_leader;
        let is_denied = |definition: &ServiceDefinition| match self.inner.authority.identify_locally(&definition.token)
        {
            _ if definition.token.is_none() => false,
            Some(caller) => !caller.rights.allow(Resource::Service, Level::Write, &definition.service.name),
            None => !has_leader,
        };
        self.change(|local| local.replace_containers(services, unknown, is_denied, Instant::now()))
    }
}
