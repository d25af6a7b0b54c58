//! Keeps selected services of other datacenters (`cache.remote`), so that this node can answer questions about them when
//! the connection is interrupted.
//!
//! One task per service follows `/v1/health/service/NAME`, and keeps all instances in their original form. They answer
//! stale reads, including blocking ones. Other reads are forwarded, and get them only if the datacenter does not respond.
//! Consistent reads never do, and no read gets data older than `discovery_max_stale`.
//!
//! A service is read with the first of this node's tokens that sees all instances. It then answers every caller with the
//! permissions that the caller has in that datacenter. Otherwise it answers only callers with the same token.
//!
//! The services are kept in memory only. Their number and the size of each are limited.

use std::{mem, sync::Arc, time::Duration};

use lictor_acl::{Authority, Credential, Rights};
use lictor_backend::{Backend, Fetch, contact_of};
use lictor_base::{error_phrases::refuses_token, query::encode, tasks::Tasks};
use lictor_consul_json::{remote, translate::translate};
use lictor_registry::{model::Index, state::Instance, view::Contact};
use lictor_telemetry::metrics::STALE_COPIES;
use serde_json::{Value, value::RawValue};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use crate::{
    FollowError, Followed, Follower, Mode, Pace, Reads, Settings,
    copy_terms::{self, CopyTerms},
};

/// Limit on the number of services.
pub const MAX_CACHED_SERVICES: usize = 64;
const PACE: Pace = Pace {
    wait: Duration::from_secs(10),
    shortest_pause: Duration::from_millis(100),
    longest_pause: Duration::from_secs(5),
    max_bytes: 4 << 20,
};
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
        Fetch {
            method: "GET".into(),
            path_and_query: format!("/v1/health/service/{service}?stale&dc={datacenter}{parameters}"),
            any_server: true,
            limit: ANSWER_LIMIT,
            datacenter: self.datacenter.clone(),
            token,
            ..Fetch::default()
        }
    }
}

/// An instance in the forms that the interfaces need.
pub struct CachedInstance {
    /// The row as the datacenter has sent it, with the fields that this release does not know.
    pub text: String,
    /// The parsed row, for filter expressions.
    pub value: Value,
    /// The fields that select it.
    pub instance: Instance,
}

/// The instances of a service, for one caller.
pub struct CachedInstances {
    rows: Arc<[CachedInstance]>,
    rights: Arc<Rights>,
    /// Their index in that datacenter.
    pub index: Index,
    /// The time since that datacenter's leader has confirmed them. No leader is known while it cannot be reached.
    pub contact: Contact,
}

impl CachedInstances {
    /// The visible instances, as a response of the datacenter.
    pub(crate) fn body(&self) -> String {
        let rows: Vec<&str> = self.visible().map(|row| row.text.as_str()).collect();
        format!("[{}]", rows.join(","))
    }

    /// The instances that the caller may see.
    pub fn visible(&self) -> impl Iterator<Item = &CachedInstance> {
        self.rows.iter().filter(|row| self.rights.sees_instance(&row.instance.node.name, &row.instance.service.name))
    }
}

/// A service that this node keeps.
pub struct CachedService {
    name: RemoteService,
    content: watch::Receiver<Content>,
    /// Makes the task read immediately, because the response that it waits for may never arrive.
    recheck: Arc<Notify>,
    authority: Arc<Authority>,
    max_stale: Duration,
}

#[derive(Clone, Default)]
struct Content {
    /// `None` before the first response.
    rows: Option<Arc<[CachedInstance]>>,
    index: u64,
    /// When the datacenter last confirmed the rows, and how current its server was at that time.
    confirmed: Option<(Instant, Contact)>,
    /// Whether the last query succeeded.
    is_reachable: bool,
    /// The token that has read the rows.
    token: Credential,
    /// Whether that token sees all instances.
    is_complete: bool,
    /// Whether the datacenter allows what no rule covers.
    allows: bool,
}

impl Content {
    fn contact(&self) -> Contact {
        let Some((at, contact)) = self.confirmed else { return Contact::new(false, Duration::MAX) };
        let silence = at.elapsed();
        let known_leader = self.is_reachable && contact.known_leader;
        Contact { known_leader, silence, age: contact.age.after(silence), ..contact }
    }
}

pub(crate) fn start(
    settings: &Settings,
    backend: &Arc<dyn Backend>,
    authority: &Arc<Authority>,
    tasks: &Tasks,
) -> Vec<CachedService> {
    let start = |name: &RemoteService| {
        let (sender, content) = watch::channel(Content::default());
        let recheck = Arc::new(Notify::new());
        let updater = Updater {
            name: name.clone(),
            content: sender,
            recheck: recheck.clone(),
            backend: backend.clone(),
            authority: authority.clone(),
            translates_wan: settings.translates_wan,
        };
        tasks.spawn_loop("a copy of a remote service", updater.run());
        CachedService {
            name: name.clone(),
            content,
            recheck,
            authority: authority.clone(),
            max_stale: settings.max_stale,
        }
    };
    settings.cached_services.iter().take(MAX_CACHED_SERVICES).map(start).collect()
}

impl Reads {
    /// The service, if this node keeps it.
    pub fn cached_service(&self, datacenter: &str, service: &str) -> Option<&CachedService> {
        self.cached_services.iter().find(|CachedService { name, .. }| {
            name.datacenter.eq_ignore_ascii_case(datacenter) && name.service.eq_ignore_ascii_case(service)
        })
    }
}

impl CachedService {
    /// Whether a read with this mode gets the kept instances without asking the datacenter.
    pub fn comes_first(&self, mode: Mode) -> bool {
        let content = self.content.borrow();
        content.rows.is_some() && mode.accepts(content.contact())
    }

    /// Reports that the datacenter has just failed to answer another request.
    pub fn recheck(&self) {
        self.recheck.notify_one();
    }

    /// Returns when the instances have another index.
    pub async fn changed(&self, index: Index) {
        // An error means that the node stops.
        let _ = self.content.clone().wait_for(|content| content.rows.is_some() && content.index != index.0).await;
    }

    /// The instances for a caller. `None` if they are missing or too old, or if only the datacenter can answer it.
    /// With `is_lost`, the datacenter has just failed to respond.
    pub async fn read(&self, token: &Credential, is_lost: bool) -> Option<CachedInstances> {
        let local = self.authority.identify(token).await.ok()?;
        let content = self.content.borrow();
        let rights = self.rights(&content, token, &local.rights)?;
        let index = Index(content.index.max(1));
        let mut contact = content.contact();
        contact.known_leader &= !is_lost;
        // The copy also ages while its blocking query waits.
        let is_followed = contact.known_leader && content.confirmed.is_some_and(|(_, response)| response.is_current());
        let rows = content.rows.clone().filter(|_| is_followed || !contact.is_too_old(self.max_stale))?;
        Some(CachedInstances { rows, rights, index, contact })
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

/// The task that updates one service.
struct Updater {
    name: RemoteService,
    content: watch::Sender<Content>,
    recheck: Arc<Notify>,
    backend: Arc<dyn Backend>,
    authority: Arc<Authority>,
    translates_wan: bool,
}

#[derive(Debug, thiserror::Error)]
enum UpdateError {
    #[error(transparent)]
    Follow(#[from] FollowError),
    #[error(transparent)]
    Invalid(#[from] serde_json::Error),
}

impl UpdateError {
    fn is_denial(&self) -> bool {
        matches!(self, Self::Follow(FollowError::Refused { status, reason }) if refuses_token(*status, reason))
    }
}

impl Updater {
    async fn run(self) {
        let RemoteService { datacenter, service } = &self.name;
        let mut follower = self.follower(self.authority.own().default.clone());
        let mut stale_gauge = None;
        let mut is_rechecking = false;
        let mut is_complete = true;
        loop {
            let read = tokio::select! {
                read = self.read_best(&mut follower) => read,
                () = self.recheck.notified(), if !is_rechecking => {
                    follower.restart();
                    is_rechecking = true;
                    continue;
                }
            };
            is_rechecking = false;

            match read {
                Ok(content) => {
                    if stale_gauge.take().is_some() {
                        tracing::info!(datacenter, service, "copy of remote service up to date again");
                    }
                    let was_complete = mem::replace(&mut is_complete, content.is_complete);
                    if !content.is_complete && was_complete {
                        tracing::warn!(
                            datacenter,
                            service,
                            "no token of this agent sees all instances of remote service; \
                            its copy answers no other token"
                        );
                    }
                    self.content.send_replace(content);
                }
                Err(error) => {
                    if stale_gauge.is_none() {
                        stale_gauge = Some(STALE_COPIES.hold());
                        let reason = error.to_string();
                        tracing::warn!(datacenter, service, reason, "cannot update copy of remote service");
                    }
                    self.content.send_modify(|content| content.is_reachable = false);
                }
            }
        }
    }

    fn follower(&self, token: Credential) -> Follower {
        let first = self.name.fetch(&format!("&{}", copy_terms::PARAMETER), token);
        Follower::new(self.backend.clone(), first, PACE)
    }

    /// Reads the next change. If the token misses instances or is refused, tries this node's others, and continues with
    /// the best one.
    async fn read_best(&self, follower: &mut Follower) -> Result<Content, UpdateError> {
        let own = self.authority.own();
        let mut tokens = vec![own.default.clone(), self.authority.dns_credential(), own.agent.or(&own.default)];
        tokens.dedup();
        let position = tokens.iter().position(|token| token == follower.token());
        let first = tokens.remove(position.unwrap_or_default());
        if position.is_none() {
            *follower = self.follower(first);
        }

        let mut best = self.read(follower).await;
        for token in tokens {
            let may_improve = best.as_ref().map_or_else(UpdateError::is_denial, |content| !content.is_complete);
            if !may_improve {
                break;
            }

            // Lookups by DNS are the most common use of incomplete instances.
            let is_preferred = best.is_err() || token == self.authority.dns_credential();
            let mut other = self.follower(token);
            match self.read(&mut other).await {
                Ok(content) if content.is_complete || is_preferred => {
                    best = Ok(content);
                    *follower = other;
                }
                _ => {}
            }
        }
        best
    }

    async fn read(&self, follower: &mut Follower) -> Result<Content, UpdateError> {
        let Followed { mut headers, body, index, .. } = follower.next().await?;
        let token = follower.token().clone();
        let rows = Some(rows(&if self.translates_wan { translate(body) } else { body })?);

        // Release 0.1.0 sends no terms. Its settings are probably like this node's.
        let (sees_all, allows) = CopyTerms::take(&mut headers).map_or_else(
            || (self.authority.identify_locally(&token).is_some_and(|caller| caller.rights.sees_all_instances()), true),
            |terms| (terms.sees_all, terms.allows),
        );
        // Anonymous callers are not told about omitted rows.
        let is_complete = sees_all || !(token.is_none() || headers.contains_key("x-consul-results-filtered-by-acls"));
        // The follower takes no rows that are older than the confirmed ones, so a server that was off does not age the copy.
        let mut contact = contact_of(&headers);
        contact.age = contact.age.min(self.content.borrow().contact().age);
        let confirmed = Some((Instant::now(), contact));
        Ok(Content { rows, index, confirmed, is_reachable: true, token, is_complete, allows })
    }
}

fn rows(body: &[u8]) -> serde_json::Result<Arc<[CachedInstance]>> {
    let row = |text: &str| {
        Ok(CachedInstance {
            text: text.to_owned(),
            value: serde_json::from_str(text)?,
            instance: remote::instance(text)?,
        })
    };
    serde_json::from_slice::<Vec<&RawValue>>(body)?.into_iter().map(RawValue::get).map(row).collect()
}
