//! Live copies of selected services in other datacenters (`cache.remote`), so that this node can answer queries about
//! them when the connection is interrupted.
//!
//! One task per service updates the copy with consecutive blocking queries of `/v1/health/service/NAME`. The copy
//! contains all instances in their original form; the filters of requests are applied here. Queries with `stale` or
//! `cached`, including blocking ones, are answered from the copy. Other queries are forwarded, and answered from the
//! copy only if the datacenter does not respond. Queries with `consistent` are never answered from the copy.
//!
//! A copy is read with the first of this node's tokens that sees all instances. It then answers every caller with the
//! permissions that the caller has in that datacenter. Otherwise it answers only requests with the same token.
//!
//! Responses state the age of the data: `X-Consul-Lastcontact` is the time since the datacenter last confirmed the
//! copy, and `X-Consul-Knownleader` is false while the datacenter is unreachable. Data older than
//! `discovery_max_stale` is not returned.
//!
//! The copies are kept in memory only. The number of services and the size of each copy are limited.

use std::{mem, sync::Arc, time::Duration};

use http::{HeaderMap, Method, StatusCode};
use lictor_acl::{Authority, Credential, Rights};
use lictor_backend::{Backend, Fetch};
use lictor_base::{query::encode, tasks::Tasks};
use lictor_catalog::{model::Index, view::Contact};
use lictor_filter::schema;
use lictor_telemetry::metrics::STALE_COPIES;
use serde_json::{Value, value::RawValue};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep, timeout},
};

use super::{
    Context, Failure,
    answer::Answer,
    catalog::InstanceSelector,
    copy_terms::{self, CopyTerms},
    params::{JITTER_PART, Mode, Options, switch},
    read::{FILTERED, Freshness, INDEX, KNOWN_LEADER, LAST_CONTACT, Rows, finish, with_jitter},
    route::Request,
    translate::translate,
};

/// Limit on the number of copies.
pub const MAX_COPIES: usize = 64;
/// Size limit of a copy in bytes.
const COPY_BYTES: usize = 4 << 20;
/// Maximum duration of a blocking query, and thus the maximum time between two confirmations.
const WAIT: Duration = Duration::from_secs(10);
/// Additional time allowed for the response.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Minimum interval between two queries, however often the service changes.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
/// Maximum interval between failing queries; it doubles with each failure.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// The endpoint that copies can answer.
const ENDPOINT: &str = "/v1/health/service/";

/// A service in another datacenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteService {
    /// The datacenter.
    pub datacenter: String,
    /// The service's name.
    pub service: String,
}

/// All copies of this node.
#[derive(Default)]
pub struct CatalogCopies {
    copies: Vec<Copy>,
}

/// The copy of one service.
pub(super) struct Copy {
    what: RemoteService,
    kept: watch::Receiver<CopyContent>,
    /// Notified when a request finds that the datacenter does not respond.
    doubt: Arc<Notify>,
}

/// The content of a copy.
#[derive(Clone, Default)]
struct CopyContent {
    /// `None` before the first response.
    rows: Option<Arc<[Row]>>,
    index: u64,
    /// When the datacenter last confirmed the copy, and its own last contact with a leader at that time.
    confirmed: Option<Instant>,
    contact: Option<Contact>,
    /// Whether the last query succeeded.
    is_reachable: bool,
    /// The token that has read the rows.
    token: Credential,
    /// Whether that token sees all instances.
    is_complete: bool,
    /// Whether the datacenter allows what no rule covers.
    allows: bool,
}

/// An instance, as the original text and as parsed JSON.
struct Row {
    text: String,
    value: Value,
}

impl CatalogCopies {
    /// Starts to copy these services.
    #[must_use]
    pub fn start(
        services: &[RemoteService],
        translates: bool,
        backend: &Arc<dyn Backend>,
        authority: &Arc<Authority>,
        tasks: &Tasks,
    ) -> Self {
        let copies = services.iter().take(MAX_COPIES).map(|what| {
            let (sender, kept) = watch::channel(CopyContent::default());
            let doubt = Arc::new(Notify::new());
            let (what, backend, authority) = (what.clone(), backend.clone(), authority.clone());
            let keeper =
                CopyUpdater { what: what.clone(), kept: sender, doubt: doubt.clone(), backend, authority, translates };
            let stopping = tasks.stopping();
            tasks.spawn("a copy of a remote service", async move {
                stopping.run_until_cancelled(keeper.keep()).await;
                Ok::<(), String>(())
            });
            Copy { what, kept, doubt }
        });
        Self { copies: copies.collect() }
    }

    /// The copy that can answer a request to another datacenter, if there is one.
    pub(super) fn find(&self, datacenter: &str, request: &Request) -> Option<&Copy> {
        if request.method != Method::GET || !request.target.starts_with(ENDPOINT) {
            return None;
        }
        let is_asked = |what: &RemoteService| {
            what.datacenter.eq_ignore_ascii_case(datacenter) && what.service.eq_ignore_ascii_case(&request.parameter)
        };
        self.copies.iter().find(|copy| is_asked(&copy.what))
    }
}

impl CopyContent {
    fn contact(&self) -> Contact {
        let since = self.confirmed.map_or(Duration::MAX, |confirmed| confirmed.elapsed());
        match self.contact {
            Some(contact) if self.is_reachable => {
                Contact { last: since.saturating_add(contact.last), known_leader: contact.known_leader }
            }
            contact => {
                let before = contact.map_or(Duration::ZERO, |contact| contact.last);
                Contact { last: since.saturating_add(before), known_leader: false }
            }
        }
    }
}

impl Copy {
    /// Whether a request with this mode is answered from the copy without forwarding it.
    pub fn comes_first(&self, mode: Mode) -> bool {
        let kept = self.kept.borrow();
        let last = kept.contact().last;
        kept.rows.is_some()
            && match mode {
                Mode::Cached => true,
                Mode::Stale(limit) => limit.is_none_or(|limit| last <= limit),
                Mode::Leader | Mode::Consistent => false,
            }
    }

    /// Returns the response from the copy, after waiting for a change if the caller requests that. Returns `None` if
    /// the copy is missing or too old. With `is_lost`, the datacenter has just failed to respond.
    pub async fn answer(
        &self,
        context: &Context,
        request: &Request,
        options: &Options,
        is_lost: bool,
    ) -> Result<Option<Answer>, Failure> {
        if is_lost {
            self.doubt.notify_one();
        }
        if self.rights(context, request).await.is_none() {
            return Ok(None);
        }
        let mut kept = self.kept.clone();
        if options.index > Index(0) {
            let changed = kept.wait_for(|kept| kept.rows.is_some() && kept.index != options.index.0);
            let waited = timeout(with_jitter(options.wait), changed);
            // If the wait ends early, the current data is returned.
            request.stopping.run_until_cancelled(waited).await;
        }
        let kept = kept.borrow().clone();
        let contact = kept.contact();
        let contact = Contact { known_leader: contact.known_leader && !is_lost, ..contact };
        let Some(rows) = kept.rows.filter(|_| !contact.is_lost_for(context.settings.discovery_max_stale)) else {
            return Ok(None);
        };
        let Some(rights) = self.rights(context, request).await else { return Ok(None) };
        let body = shown(&rows, request, &rights)?.with_header(INDEX, kept.index.max(1));
        Ok(Some(finish(body, options.mode, Freshness { contact, level: "stale" })))
    }

    /// The permissions with which the caller reads the copy. `None` if only the datacenter can answer it.
    async fn rights(&self, context: &Context, request: &Request) -> Option<Arc<Rights>> {
        let (authority, token) = (&context.authority, &request.token);
        let CopyContent { token: own, is_complete, allows, .. } = self.kept.borrow().clone();
        let local = authority.identify(token).await.ok()?;
        if !authority.is_enabled() {
            return (own == *token || (is_complete && allows)).then(|| local.rights.clone());
        }
        let remote = authority.recall_in(&self.what.datacenter, allows, token)?;
        (is_complete || own == *token).then(|| remote.rights.clone())
    }
}

/// The rows that the request selects. They are not sorted by distance, because the
/// coordinates of their nodes are unknown here.
fn shown(rows: &[Row], request: &Request, rights: &Rights) -> Result<Answer, Failure> {
    let wanted = InstanceSelector::parse(request);
    let passing = switch(&request.query, "passing")?;
    let form = Rows::wanted(request, Some(&schema::HEALTH_SERVICE))?;
    let is_shown = |row: &&Row| {
        (!passing || is_passing(&row.value))
            && wanted.matches_row(&row.value)
            && is_visible(&row.value, rights)
            && form.passes(&row.value)
    };
    let rows = rows.iter().filter(is_shown);
    if request.query.has("pretty") {
        return Ok(Answer::json(form.value(&rows.map(|row| &row.value).collect::<Vec<_>>())));
    }
    let texts: Vec<&str> = rows.map(|row| row.text.as_str()).collect();
    Ok(Answer::json(format!("[{}]", texts.join(",")).into()))
}

fn is_visible(row: &Value, rights: &Rights) -> bool {
    let [node, service] = [&row["Node"]["Node"], &row["Service"]["Service"]];
    rights.sees_instance(node.as_str().unwrap_or_default(), service.as_str().unwrap_or_default())
}

fn is_passing(row: &Value) -> bool {
    row["Checks"].as_array().into_iter().flatten().all(|check| check["Status"] == "passing")
}

/// The task that updates one copy.
struct CopyUpdater {
    what: RemoteService,
    kept: watch::Sender<CopyContent>,
    doubt: Arc<Notify>,
    backend: Arc<dyn Backend>,
    authority: Arc<Authority>,
    translates: bool,
}

/// Why a query has failed.
enum ReadError {
    /// The datacenter does not accept the token.
    Denied(String),
    Failed(String),
}

impl From<String> for ReadError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

impl CopyUpdater {
    async fn keep(self) {
        let RemoteService { datacenter, service } = &self.what;
        let (mut pause, mut lost, mut in_doubt, mut is_complete) = (SHORTEST_PAUSE, None, false, true);
        loop {
            let read = tokio::select! {
                read = self.read_best(in_doubt) => read,
                // The response that the query waits for may never arrive.
                () = self.doubt.notified(), if !in_doubt => {
                    in_doubt = true;
                    continue;
                }
            };
            in_doubt = false;
            match read {
                Ok(kept) => {
                    if lost.take().is_some() {
                        tracing::info!(datacenter, service, "copy of remote service up to date again");
                    }
                    let was_complete = mem::replace(&mut is_complete, kept.is_complete);
                    if !kept.is_complete && was_complete {
                        tracing::warn!(
                            datacenter,
                            service,
                            "no token of this agent sees all instances of remote service; \
                            its copy answers no other token"
                        );
                    }
                    self.kept.send_replace(kept);
                    pause = SHORTEST_PAUSE;
                }
                Err(reason) => {
                    if lost.is_none() {
                        lost = Some(STALE_COPIES.hold());
                        tracing::warn!(datacenter, service, reason, "cannot update copy of remote service");
                    }
                    self.kept.send_modify(|kept| kept.is_reachable = false);
                    pause = (pause * 2).min(LONGEST_PAUSE);
                }
            }
            sleep(pause.mul_f64(rand::random_range(0.75..1.25))).await;
        }
    }

    /// Reads the service: with a blocking query, or immediately if `in_doubt` is set because the connection may be
    /// interrupted. If the token misses instances or is refused, tries this node's others.
    async fn read_best(&self, in_doubt: bool) -> Result<CopyContent, String> {
        let (own, before) = (self.authority.own(), self.kept.borrow().clone());
        let mut tokens = vec![own.default.clone(), self.authority.dns_credential(), own.agent.or(&own.default)];
        tokens.dedup();
        let position = tokens.iter().position(|token| before.rows.is_some() && *token == before.token);
        let first = tokens.remove(position.unwrap_or_default());
        let index = if before.is_reachable && !in_doubt && position.is_some() { before.index } else { 0 };
        let mut best = self.read(first, index).await;
        for token in tokens {
            if matches!(best, Ok(CopyContent { is_complete: true, .. }) | Err(ReadError::Failed(_))) {
                break;
            }
            // Lookups by DNS are the most common use of an incomplete copy.
            let is_preferred = best.is_err() || token == self.authority.dns_credential();
            match self.read(token, 0).await {
                Ok(other) if other.is_complete || is_preferred => best = Ok(other),
                _ => {}
            }
        }
        best.map_err(|(ReadError::Denied(reason) | ReadError::Failed(reason))| reason)
    }

    async fn read(&self, token: Credential, index: u64) -> Result<CopyContent, ReadError> {
        let (datacenter, service) = (&self.what.datacenter, &self.what.service);
        let target = format!(
            "{ENDPOINT}{}?stale&{}&dc={}&index={index}&wait={}s",
            encode(service),
            copy_terms::PARAMETER,
            encode(datacenter),
            WAIT.as_secs()
        );
        let limit = WAIT + WAIT / JITTER_PART + ANSWER_LIMIT;
        let fetch = Fetch {
            method: "GET".into(),
            path_and_query: target,
            any_server: true,
            limit,
            datacenter: datacenter.clone(),
            token: token.clone(),
            ..Fetch::default()
        };
        let answered = async {
            let fetched = self.backend.fetch(fetch).await.map_err(|error| error.to_string())?;
            let (status, headers) = (fetched.status, fetched.headers.clone());
            let body = fetched.whole(COPY_BYTES).await.map_err(|error| error.to_string())?;
            let reason = || String::from_utf8_lossy(&body).into_owned();
            match StatusCode::from_u16(status) {
                Ok(StatusCode::OK) => Ok((headers, if self.translates { translate(body) } else { body })),
                Ok(StatusCode::FORBIDDEN) => Err(ReadError::Denied(reason())),
                _ => Err(reason().into()),
            }
        };
        let (mut headers, body) = timeout(limit, answered).await.map_err(|_| "no response in time".to_owned())??;
        let index = headers
            .get(INDEX)
            .and_then(|index| index.to_str().ok()?.parse().ok())
            .ok_or_else(|| "the response has no index".to_owned())?;
        // Also for the same index: the datacenter may have another history now.
        let (rows, contact) = (Some(rows(&body)?), Some(contact(&headers)));
        // An earlier version does not say. Its settings are probably like this node's.
        let (sees_all, allows) = CopyTerms::take(&mut headers).map_or_else(
            || (self.authority.recall(&token).is_some_and(|caller| caller.rights.sees_all_instances()), true),
            |terms| (terms.sees_all, terms.allows),
        );
        // Anonymous callers are not told about omitted rows.
        let is_complete = sees_all || !(token.is_none() || headers.contains_key(FILTERED));
        let confirmed = Some(Instant::now());
        Ok(CopyContent { rows, index, confirmed, contact, is_reachable: true, token, is_complete, allows })
    }
}

fn rows(body: &[u8]) -> Result<Arc<[Row]>, String> {
    let texts: Vec<&RawValue> = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    let row = |text: &RawValue| {
        let value = serde_json::from_str(text.get()).map_err(|error| error.to_string())?;
        Ok(Row { text: text.get().to_owned(), value })
    };
    texts.into_iter().map(row).collect()
}

/// The datacenter's own last contact with a leader, according to its response.
fn contact(headers: &HeaderMap) -> Contact {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let last_ms = text(LAST_CONTACT).and_then(|text| text.parse().ok()).unwrap_or_default();
    Contact { known_leader: text(KNOWN_LEADER) != Some("false"), last: Duration::from_millis(last_ms) }
}
