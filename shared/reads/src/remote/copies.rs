//! Keeps services of other datacenters, so that this node can answer questions about them when the connection is interrupted.
//!
//! A service in `cache.remote` answers stale reads, including blocking ones. Other reads are forwarded, and get it only if the
//! datacenter does not respond. Consistent reads never do, and no read gets data older than `discovery_max_stale`.
//!
//! It is read with the first of this node's tokens that sees all instances. It then answers every caller with the
//! permissions that the caller has in that datacenter. Otherwise it answers only callers with the same token.
//!
//! The services are kept in memory only. Their number and the size of each are limited.

use std::{sync::Arc, time::Duration};

use lictor_acl::{Authority, Credential, Rights};
use lictor_backend::Fetch;
use lictor_base::query::encode;
use lictor_registry::model::Index;
use tokio::sync::{Notify, watch};

use super::{rows::RemoteInstances, verdicts};
use crate::{LookupError, Mode, Reads};

/// Limit on the number of services in `cache.remote`.
pub const MAX_CACHED_SERVICES: usize = 64;
/// The time allowed for a query that does not block.
const ANSWER_LIMIT: Duration = Duration::from_secs(15);

/// A service in another datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RemoteService {
    pub datacenter: String,
    pub service: String,
}

impl RemoteService {
    /// A stale read of all its instances. `parameters` are appended to the query string.
    pub(crate) fn fetch(&self, parameters: &str, token: Credential) -> Fetch {
        let service = encode(&self.service);
        let datacenter = encode(&self.datacenter);
        let verdicts = verdicts::PARAMETER;
        Fetch {
            method: "GET".into(),
            path_and_query: format!("/v1/health/service/{service}?stale&{verdicts}&dc={datacenter}{parameters}"),
            any_server: true,
            limit: ANSWER_LIMIT,
            datacenter: self.datacenter.clone(),
            token,
            ..Fetch::default()
        }
    }
}

/// A service that this node keeps. It is updated until it is dropped.
pub struct CachedService {
    pub(super) name: RemoteService,
    pub(super) content: watch::Receiver<Content>,
    /// Makes the task read immediately, because the response that it waits for may never arrive.
    pub(super) recheck: Arc<Notify>,
    pub(super) authority: Arc<Authority>,
    pub(super) max_stale: Duration,
}

#[derive(Default)]
pub(super) struct Content {
    /// `None` before the first response.
    pub instances: Option<RemoteInstances>,
    /// Why the last query has failed.
    pub failure: Option<LookupError>,
    /// The number of queries that have ended.
    pub version: u64,
    /// The token that has read the instances.
    pub token: Credential,
    /// Whether that token sees all instances.
    pub is_complete: bool,
    /// Whether the datacenter allows what no rule covers.
    pub allows: bool,
}

impl Reads {
    /// The service, if it is in `cache.remote`.
    pub fn cached_service(&self, datacenter: &str, service: &str) -> Option<&CachedService> {
        self.cached_services.iter().find(|CachedService { name, .. }| {
            name.datacenter.eq_ignore_ascii_case(datacenter) && name.service.eq_ignore_ascii_case(service)
        })
    }
}

impl CachedService {
    /// Whether a read with this mode gets the kept instances without asking the datacenter.
    pub fn comes_first(&self, mode: Mode) -> bool {
        self.content.borrow().instances.as_ref().is_some_and(|instances| mode.accepts(instances.contact()))
    }

    /// Reports that the datacenter has just failed to answer another request.
    pub fn recheck(&self) {
        self.recheck.notify_one();
    }

    /// Returns when the instances have another index.
    pub async fn changed(&self, index: Index) {
        let has_changed = |content: &Content| content.instances.as_ref().is_some_and(|own| own.index != index);
        // An error means that the node stops.
        let _ = self.content.clone().wait_for(has_changed).await;
    }

    /// The instances for a caller. `None` if they are missing or too old, or if only the datacenter can answer it.
    /// With `is_lost`, the datacenter has just failed to respond.
    pub async fn read(&self, token: &Credential, is_lost: bool) -> Option<RemoteInstances> {
        let local = self.authority.identify(token).await.ok()?;
        self.read_with(token, &local.rights, is_lost)
    }

    /// As [`Self::read`], given the caller's permissions in this datacenter.
    pub(super) fn read_with(&self, token: &Credential, local: &Arc<Rights>, is_lost: bool) -> Option<RemoteInstances> {
        let content = self.content.borrow();
        let rights = Some(self.rights(&content, token, local)?);
        Some(RemoteInstances { rights, ..self.unexpired(&content, is_lost)? })
    }

    /// The instances, unless they are older than `discovery_max_stale`.
    pub(super) fn unexpired(&self, content: &Content, is_lost: bool) -> Option<RemoteInstances> {
        let instances =
            RemoteInstances { is_reachable: content.failure.is_none() && !is_lost, ..content.instances.clone()? };
        // The copy also ages while its blocking query waits.
        let is_followed = instances.is_reachable && instances.confirmed.contact.is_current();
        (is_followed || !instances.contact().is_too_old(self.max_stale)).then_some(instances)
    }

    /// Whether this node can answer the caller.
    pub async fn admits(&self, token: &Credential) -> bool {
        let Ok(local) = self.authority.identify(token).await else { return false };
        self.rights(&self.content.borrow(), token, &local.rights).is_some()
    }

    /// The caller's permissions in that datacenter, given those in this one.
    fn rights(&self, content: &Content, token: &Credential, local: &Arc<Rights>) -> Option<Arc<Rights>> {
        let is_own = content.token == *token;
        if !self.authority.is_enabled() {
            return (is_own || (content.is_complete && content.allows)).then(|| local.clone());
        }
        let remote = self.authority.identify_in(&self.name.datacenter, content.allows, token)?;
        (is_own || content.is_complete).then(|| remote.rights.clone())
    }
}
