//! The read layer of a node: where the data for a question comes from, and how current it is. All interfaces use it.
//!
//! `resolve` answers every [`Question`] about instances. Other reads have up to three steps:
//!
//! 1. [`Source::of`] decides where the data is: in the view, in a copy that the view must request first, or at a
//!    server.
//! 2. For data in the view, [`Reads::ensure`] waits until the view is as current as the caller's [`Mode`] requires.
//! 3. For other data, [`Reads::look_up`] sends a [`Lookup`] to a server of this or another datacenter.
//!
//! [`Follower`] keeps remote data up to date, and `remote` uses it for the services of other datacenters. [`explanation`] has the
//! facts by which DNS explains an answer to the HTTP interface, and [`destination`] those that it gives the proxy.
//! [`scans`] runs the reads of large tables, and [`keys`] follows keys for the watches of applications.
//! [`spool`] passes a long read of the database to a slow peer.
//!
//! Nodes forward reads as requests of Consul's HTTP API, so a server needs no second implementation of them, and nodes
//! of different releases work together. The interfaces ask typed questions, and only this crate writes them as paths.

mod consistency;
pub mod copy_terms;
pub mod destination;
pub mod explanation;
mod follower;
pub mod keys;
mod lookup;
mod remote;
mod resolve;
pub mod scans;
mod service_settings;
mod shared_lookups;
mod source;
pub mod spool;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_backend::{Backend, forward::Timeouts};
use lictor_base::{cluster::ClusterId, tasks::Tasks};
use lictor_gossip::Pool;
use lictor_registry::{state::Requester, view::Reader};
pub use lictor_usage::Usage;
use tokio::sync::Semaphore;

pub use self::{
    consistency::{Consistency, Freshness, Mode, ViewFault, awaits_restore},
    follower::{Followed, Follower, JITTER_PART, Pace},
    lookup::{Lookup, LookupError, LookupSubject},
    remote::{
        copies::{CachedService, MAX_CACHED_SERVICES, RemoteService},
        rows::{Confirmed, RemoteInstances, RemoteRow},
        subscriptions::{MAX_SUBSCRIBED_SERVICES, Subscription},
        verdicts,
    },
    resolve::{
        ASKER, Caller, Candidate, Execution, FailoverRequest, Filter, Host, Known, Missing, OWN_NODE, Question,
        Resolution, Snapshot, Standing, Target, Unknown, Unresolved, forwarded_near, names,
    },
    service_settings::{Balance, InvalidSetting, ServiceSettings},
    shared_lookups::Reply,
    source::Source,
};
use self::{
    keys::KeySources,
    remote::{subscriptions::Subscriptions, successors::SuccessorGuard},
    shared_lookups::SharedLookups,
};

#[derive(Clone, Debug)]
pub struct Settings {
    /// This node's datacenter.
    pub datacenter: String,
    pub node_name: String,
    /// Whether this node is a server, whose view has everything.
    pub is_server: bool,
    /// Up to which age a view that is not current answers lookups (`discovery_max_stale`).
    pub max_stale: Duration,
    /// Any other cluster answers lookups only after a restore (`expected_cluster_id`).
    pub expected_cluster: Option<ClusterId>,
    /// How long a read that needs a leader waits for one (`rpc_hold_timeout`).
    pub leader_wait: Duration,
    /// Whether answers about other datacenters have their WAN addresses (`translate_wan_addrs`).
    pub translates_wan: bool,
    /// The services of other datacenters that are always kept (`cache.remote`).
    pub cached_services: Vec<RemoteService>,
    pub host: Host,
}

impl Settings {
    /// The settings of a sidecar that answers without a leader for any time.
    pub fn new(node_name: &str, datacenter: &str) -> Self {
        Self {
            datacenter: datacenter.into(),
            node_name: node_name.into(),
            is_server: false,
            max_stale: Duration::MAX,
            expected_cluster: None,
            leader_wait: Timeouts::default().hold,
            translates_wan: false,
            cached_services: Vec::new(),
            host: Host { requester: Requester { node: node_name.into(), ..Requester::default() }, protection: None },
        }
    }
}

/// A node's access to the registry, for reading.
pub struct Reads {
    pub settings: Settings,
    /// This node's view.
    pub reader: Reader,
    /// The connection to the servers.
    pub backend: Arc<dyn Backend>,
    /// Identifies callers.
    pub authority: Arc<Authority>,
    /// The WAN pool; `None` if this node is not in it.
    pub wan: Option<Pool>,
    /// Counts lookups.
    pub usage: Arc<Usage>,
    cached_services: Vec<CachedService>,
    subscriptions: Subscriptions,
    key_sources: KeySources,
    shared_lookups: SharedLookups,
    patient_lookups: Semaphore,
    successors: Arc<SuccessorGuard>,
    tasks: Tasks,
}

impl Reads {
    /// Starts to follow the configured services of other datacenters, until `tasks` stop.
    pub fn start(
        settings: Settings,
        reader: Reader,
        backend: Arc<dyn Backend>,
        authority: Arc<Authority>,
        wan: Option<Pool>,
        usage: Arc<Usage>,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let successors = Arc::new(SuccessorGuard::new(backend.clone(), authority.clone(), settings.max_stale));
        let mut reads = Self {
            settings,
            reader,
            backend,
            authority,
            wan,
            usage,
            cached_services: Vec::new(),
            subscriptions: Subscriptions::default(),
            key_sources: KeySources::default(),
            shared_lookups: SharedLookups::default(),
            patient_lookups: Semaphore::new(resolve::queries::MAX_PATIENT),
            successors,
            tasks: tasks.clone(),
        };
        let configured = reads.settings.cached_services.iter().take(MAX_CACHED_SERVICES);
        reads.cached_services = configured.map(|name| reads.keep(name.clone(), None)).collect();
        Arc::new(reads)
    }

    /// Whether this node's configuration names a datacenter. It exists even if the servers have never met it.
    fn expects(&self, datacenter: &str) -> bool {
        self.authority.settings().names_as_primary(datacenter)
            || self.settings.cached_services.iter().any(|name| name.datacenter.eq_ignore_ascii_case(datacenter))
    }

    /// Whether a name refers to this node's datacenter, as an empty name does.
    pub fn is_local(&self, datacenter: &str) -> bool {
        datacenter.is_empty() || datacenter.eq_ignore_ascii_case(&self.settings.datacenter)
    }
}
