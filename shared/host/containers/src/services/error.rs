//! The errors in the labels and variables of a container.

use lictor_registry::{fields::DefinitionError, model::ServiceId};

/// Why a declared service is not registered, with the remedy.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeclarationError {
    #[error("{0} needs the label lictor.service")]
    MissingName(String),
    #[error("the container exposes {0} ports (select one with lictor.port)")]
    AmbiguousPort(usize),
    #[error("{label} is unknown (did you mean \"{meant}\"?)")]
    MisspelledLabel { label: String, meant: String },
    #[error("{0} is unknown (remove it)")]
    UnknownLabel(String),
    #[error("two ports have the ID \"{0}\" (give each its own with SERVICE_<port>_ID)")]
    DuplicateId(ServiceId),
    #[error("{0}: a container cannot make the agent run a command (use HEALTHCHECK)")]
    Command(String),
    #[error("{label}: invalid value {value:?} ({remedy})")]
    InvalidValue { label: String, value: String, remedy: &'static str },
    /// Omits the value, which may be a URL with a password or a key.
    #[error("{0} does not begin with / (give a path, such as /health)")]
    NotAPath(String),
    #[error("{0} and {1} both declare a check (remove one)")]
    TwoChecks(String, String),
    #[error("{0} needs a check (add lictor.check.http, tcp, grpc or ttl)")]
    OptionWithoutCheck(String),
    #[error("{0} needs a port (set lictor.port)")]
    CheckWithoutPort(String),
    #[error("{label}: invalid port {value:?} (give the container's port, such as 80 or 53/udp)")]
    InvalidPort { label: String, value: String },
    #[error("the container has no address in the network {0:?} (connect it, or select another)")]
    NotInNetwork(String),
    #[error(
        "the task has an address only in Swarm's routing mesh (attach its service to another network, or publish the \
         port with mode=host)"
    )]
    OnlyRoutingMesh,
    #[error("the container has no address (connect it to a network, or publish its port)")]
    NoAddress,
    #[error("the node has no IP address")]
    NoNodeAddress,
    #[error("{variable} is set, but the container offers no port to other hosts ({remedy})")]
    NoPort { variable: String, remedy: &'static str },
    #[error("{}", .0.explain())]
    Definition(DefinitionError),
}

impl DeclarationError {
    /// Whether the operator has to correct it. Registrator, too, skips a container without a port: many images use
    /// `SERVICE_NAME` for something else.
    pub fn is_mistake(&self) -> bool {
        !matches!(self, Self::NoPort { .. })
    }
}
