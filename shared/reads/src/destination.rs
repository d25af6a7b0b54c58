//! Where calls of a name go. The DNS interface asks the same question as for its answers, and the proxy calls the instances.

use std::{collections::HashSet, net::IpAddr, sync::Arc};

use async_trait::async_trait;
use lictor_acl::Credential;
use smol_str::SmolStr;
use uuid::Uuid;

use crate::{Confirmed, ServiceSettings, Unresolved};

/// A name with this suffix may omit the domain, and `service`: `web.localhost`.
pub const SHORT_SUFFIX: &str = ".localhost";

/// Resolves the names of services and prepared queries.
#[async_trait]
pub trait Resolver: Send + Sync + 'static {
    /// The DNS name that a host name in lower case stands for. `None` if it is no name of a service or a query.
    fn dns_name(&self, host: &str) -> Option<String>;

    /// Selects among the instances that `token` may read, or without one among those of DNS. The caller sets the time limit.
    async fn resolve(&self, dns_name: &str, token: &Credential) -> Result<Destination, Unresolved>;

    /// The addresses that DNS answers have for the host name of an instance.
    async fn addresses(self: Arc<Self>, host: &str) -> Vec<IpAddr>;
}

/// The instances behind a name.
#[derive(Clone, Debug, Default)]
pub struct Destination {
    /// Empty for an unknown prepared query.
    pub service: SmolStr,
    /// The datacenter of the instances, if it is another one.
    pub datacenter: Option<SmolStr>,
    /// Whether the token sees an instance of the service, healthy or not.
    pub exists: bool,
    /// `None` if the view has answered. Otherwise it does not report changes.
    pub confirmed: Option<Confirmed>,
    /// Whether the name is that of a prepared query, which may have another token.
    pub is_query: bool,
    /// The accessor ID of the token.
    pub accessor: Option<Uuid>,
    pub settings: ServiceSettings,
    pub targets: Vec<Target>,
    /// The hosts and ports of the instances that have not failed, also of drained ones. `None` if they are not known.
    pub running: Option<HashSet<(SmolStr, u16)>>,
}

/// An instance that may be called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// An IP address or a host name.
    pub host: SmolStr,
    pub port: u16,
    /// At least 1.
    pub weight: u32,
    /// It is called only if no target of a lower rank accepts connections.
    pub rank: u32,
}
