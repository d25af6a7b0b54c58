//! Forwards requests to a server if this node does not have the data, and passes the response on.
//!
//! This module contains both ends: [`fetch`] and [`forward_to_datacenter`] send requests, and [`HttpInterface`]
//! executes them with the handlers of the HTTP interface on the server's own view.
//!
//! **Within a datacenter** ([`fetch`]), a request must be read-only or idempotent, so that
//! it can be retried on another server.
//!
//! **Without a view** ([`relay`]), a sidecar whose stream the servers refuse lets them execute everything about the registry.
//!
//! **To another datacenter** ([`forward_to_datacenter`]), all requests for that datacenter are forwarded, including
//! writes, which are sent at most once. A sidecar sends the request to a local server, which sends it to a server of
//! the other datacenter. That server executes or rejects it but never forwards it, so requests cannot circulate. On
//! this path, a snapshot is kept in memory as a whole, so its size is limited ([`RESTORE_BYTES`],
//! [`MAX_BUFFERED_BYTES`]).

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Method, StatusCode};
use lictor_backend::{Fetch, FetchHandler, Fetched, tokens};
use lictor_base::tasks::grace_ended;
use lictor_consul_json::translate::{has_addresses, translate};
use lictor_doctor::CHECKUP_PATH;
use lictor_net::limits::Lease;
use lictor_reads::{FAILOVER_PATH, Mode};
use lictor_usage::REPORT_PATH;

use super::{
    Context, Failure, HttpInterface,
    answer::{Answer, MAX_BUFFERED_BYTES},
    context::requested_datacenter,
    memory,
    params::Options,
    partial_view,
    read::with_jitter,
    route::{Origin, Request},
};
use crate::{
    cache::remote_copies,
    handlers::{acl::foreign_tokens, prepared::failover, reports::silent_agents},
};

/// Timeout of a response, in addition to the duration of a blocking query.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the history and for keys of this datacenter, because a large listing waits for its turn among the
/// scans. A server that does not respond at all is abandoned sooner.
const SCAN_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for saving or restoring a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);
/// Size limit in bytes of a snapshot to restore in another datacenter. It must fit into one message between servers.
const RESTORE_BYTES: usize = 15 << 20;
const SNAPSHOT: &str = "/v1/snapshot";
const HISTORY: &str = "/v1/lictor/history/";
pub(super) const DOCTOR: &str = "/v1/lictor/doctor";
const DRAINS: &str = "/v1/lictor/drains/";
pub(super) const HOSTS: &str = "/v1/lictor/hosts";
const INVITATIONS: &str = "/v1/lictor/invitations";
const UPGRADE: &str = "/v1/lictor/upgrade";
const USAGE: &str = "/v1/lictor/usage/";
/// The endpoints that other nodes of this datacenter may call. All others concern the called node itself.
const WITHIN_DATACENTER: [(Method, &str); 32] = [
    (Method::GET, DOCTOR),
    (Method::POST, CHECKUP_PATH),
    (Method::GET, HOSTS),
    (Method::DELETE, HOSTS),
    (Method::GET, INVITATIONS),
    (Method::PUT, INVITATIONS),
    (Method::DELETE, INVITATIONS),
    (Method::GET, DRAINS),
    (Method::GET, USAGE),
    (Method::POST, REPORT_PATH),
    (Method::GET, HISTORY),
    (Method::POST, HISTORY),
    (Method::GET, "/v1/catalog/"),
    (Method::GET, "/v1/health/"),
    (Method::GET, "/v1/internal/ui/"),
    (Method::GET, "/v1/coordinate/"),
    (Method::GET, "/v1/kv/"),
    (Method::GET, "/v1/session/"),
    (Method::PUT, "/v1/session/renew/"),
    (Method::PUT, "/v1/txn"),
    (Method::GET, "/v1/query"),
    (Method::GET, "/v1/status/cluster"),
    (Method::GET, "/v1/operator/usage"),
    (Method::POST, "/v1/operator/rotate-secret"),
    (Method::GET, "/v1/operator/keyring"),
    (Method::POST, "/v1/operator/keyring"),
    (Method::PUT, "/v1/operator/keyring"),
    (Method::DELETE, "/v1/operator/keyring"),
    (Method::GET, "/v1/acl/"),
    (Method::PUT, "/v1/acl/"),
    (Method::POST, "/v1/acl/"),
    (Method::DELETE, "/v1/acl/"),
];
/// The paths that are forwarded to other datacenters, with any method.
const ACROSS_DATACENTERS: [&str; 20] = [
    "/v1/lictor/agentless/",
    DOCTOR,
    DRAINS,
    UPGRADE,
    USAGE,
    HISTORY,
    "/v1/catalog/",
    "/v1/health/",
    "/v1/internal/ui/",
    "/v1/kv/",
    "/v1/txn",
    "/v1/session/",
    "/v1/query",
    "/v1/event/fire/",
    "/v1/coordinate/node",
    "/v1/coordinate/update",
    "/v1/operator/",
    "/v1/status/",
    "/v1/acl/",
    SNAPSHOT,
];

/// The paths in [`ACROSS_DATACENTERS`] that need no view, and depend on the agent that receives them.
const NOT_RELAYED: [&str; 3] = ["/v1/event/fire/", SNAPSHOT, UPGRADE];
/// The paths whose writes need no view. As commands they have an ID, and can be repeated.
const COMMANDS: [&str; 4] = ["/v1/kv/", "/v1/catalog/", "/v1/session/", "/v1/txn"];

/// Lets a server of this datacenter execute the request. Fails if the request is for another datacenter.
pub(super) async fn fetch(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    send(context, request, Fetch::default()).await
}

/// As [`fetch`], with another path and query.
pub(super) async fn fetch_target(context: &Context, request: &Request, target: String) -> Result<Answer, Failure> {
    send(context, request, Fetch { path_and_query: target, ..Fetch::default() }).await
}

/// Lets the leader execute the request, at most once.
pub(super) async fn fetch_once(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    send(context, request, Fetch { once: true, ..Fetch::default() }).await
}

/// Lets any server of this datacenter execute the request, whether there is a leader or not.
pub(super) async fn fetch_from_any(context: &Context, request: &Request) -> Result<Answer, Failure> {
    send(context, request, Fetch { any_server: true, ..Fetch::default() }).await
}

/// Whether a server must execute the request, because this node's view is withheld.
pub(super) fn is_relayed(context: &Context, request: &Request) -> bool {
    let datacenter = || requested_datacenter(&request.query);
    context.reader.is_withheld()
        && may_cross_datacenters(&request.target)
        && !NOT_RELAYED.iter().any(|prefix| request.target.starts_with(prefix))
        && (request.method == Method::GET || !COMMANDS.iter().any(|prefix| request.target.starts_with(prefix)))
        && (datacenter().is_empty() || context.is_own_datacenter(datacenter()))
}

/// Lets a server of this datacenter execute a request of any kind.
pub(super) fn relay<'a>(context: &'a Context, request: &'a Request) -> BoxFuture<'a, Result<Answer, Failure>> {
    Box::pin(async move {
        if is_open_to_other_nodes(&request.method, &request.target) && request.method == Method::GET {
            return partial_view::ask_server(context, request, request.query.get("near").unwrap_or_default()).await;
        }
        let once = request.method != Method::GET;
        send(context, request, Fetch { datacenter: context.datacenter().to_owned(), once, ..Fetch::default() }).await
    })
}

/// Lets a server of another datacenter execute the request.
// Not `async`, and therefore not compiled again in every crate that calls this interface.
pub(super) fn forward_to_datacenter<'a>(
    context: &'a Context,
    request: &'a Request,
    datacenter: &'a str,
) -> BoxFuture<'a, Result<Answer, Failure>> {
    Box::pin(ask_datacenter(context, request, datacenter))
}

/// Asks another datacenter. This node's copy of a service answers instead if the mode allows it, or after a failure.
async fn ask_datacenter(context: &Context, request: &Request, datacenter: &str) -> Result<Answer, Failure> {
    if !may_cross_datacenters(&request.target) {
        let problem = format!("This request is not forwarded to other datacenters: use an agent in {datacenter:?}");
        return Err(Failure::BadRequest(problem));
    }
    if request.origin == Origin::OtherDatacenter {
        return Err(Failure::OtherDatacenter(datacenter.to_owned()));
    }
    let options = Options::parse(&request.query)?;

    let copy = remote_copies::find(context, datacenter, request);
    if let Some(copy) = copy.filter(|copy| copy.comes_first(options.mode))
        && let Some(answer) = remote_copies::answer(copy, request, &options, false).await?
    {
        return Ok(answer);
    }

    let answered = send_to_datacenter(context, request, datacenter).await;
    let has_failed = answered.as_ref().map_or(true, |answer| answer.status().is_server_error());
    if let Some(copy) = copy.filter(|_| has_failed && options.mode != Mode::Consistent)
        && let Some(answer) = remote_copies::answer(copy, request, &options, true).await?
    {
        return Ok(answer);
    }
    answered
}

async fn send_to_datacenter(context: &Context, request: &Request, datacenter: &str) -> Result<Answer, Failure> {
    let once = request.method != Method::GET;
    let answer = send(context, request, Fetch { datacenter: datacenter.to_owned(), once, ..Fetch::default() }).await?;
    let translates = context.reads.settings.translates_wan && !once && has_addresses(&request.target);
    // Addresses are translated by the agent that received the request, according to its own settings.
    if translates { answer.map_body(translate).await } else { Ok(answer) }
}

/// Sends the request to a server. `fetch` has the options for routing, and the rest is filled in from `request`.
async fn send(context: &Context, request: &Request, fetch: Fetch) -> Result<Answer, Failure> {
    let options = Options::parse(&request.query)?;
    let wait = if options.index.0 > 0 { with_jitter(options.wait) } else { Duration::ZERO };
    let limit = response_timeout(request, &fetch.datacenter);

    let mut lease = context.memory.call(request, !wait.is_zero())?;
    let body = whole_body(request, &mut lease).await?;
    let target = if fetch.path_and_query.is_empty() { request.target.to_string() } else { fetch.path_and_query };
    let fetch = Fetch {
        method: request.method.to_string(),
        path_and_query: target,
        body,
        token: request.token.clone(),
        any_server: fetch.any_server || options.mode.allows_stale(),
        limit: wait + limit,
        claimant: request.claimant,
        sender: (request.method != Method::GET).then(|| context.sender(request, &fetch.datacenter)),
        ..fetch
    };

    // A blocking query is not shared: a caller may give up, and the others would wait for the next one.
    if request.method == Method::GET && fetch.datacenter.is_empty() && wait.is_zero() {
        return context.shared_reads.join_or_start(&context.backend, request.endpoint, fetch).answer().await;
    }

    let stopped = || Failure::Rejected("this node is stopping".into());
    let backend = if fetch.datacenter.is_empty() { context.backend.clone() } else { context.reads.remote_backend() };
    let fetched = tokio::select! {
        fetched = backend.fetch(fetch) => fetched?,
        () = grace_ended(&request.stopping) => return Err(stopped()),
        () = request.stopping.cancelled(), if !wait.is_zero() => return Err(stopped()),
    };
    Ok(Answer::from(fetched))
}

/// The time that a server has to respond, without the wait of a blocking query. An empty `datacenter` is this one.
fn response_timeout(request: &Request, datacenter: &str) -> Duration {
    let finishes_upgrade = request.method == Method::POST && request.target.starts_with(UPGRADE);
    if request.target.starts_with(SNAPSHOT) || finishes_upgrade {
        SNAPSHOT_TIMEOUT
    } else if request.target.starts_with(HISTORY) || (request.target.starts_with("/v1/kv/") && datacenter.is_empty()) {
        SCAN_TIMEOUT
    } else {
        RESPONSE_TIMEOUT
    }
}

/// Receives the complete body. If it is streamed, it is added to the lease.
async fn whole_body(request: &Request, lease: &mut Lease) -> Result<Bytes, Failure> {
    let pieces = request.body_stream.lock().take();
    let Some(rest) = pieces else { return Ok(request.body.clone()) };
    memory::count_body(lease, RESTORE_BYTES)?;
    let whole = Fetched { rest: Some(rest), ..Fetched::default() }.whole(RESTORE_BYTES).await;
    whole.map_err(|_| {
        let problem = "A snapshot for another datacenter must be sent completely and have at most";
        Failure::BadRequest(format!(
            "{problem} {RESTORE_BYTES} bytes: send a larger one to an agent in that datacenter"
        ))
    })
}

impl From<Fetched> for Answer {
    fn from(fetched: Fetched) -> Self {
        let status = StatusCode::from_u16(fetched.status).unwrap_or(StatusCode::BAD_GATEWAY);
        Self::from_parts(status, fetched.headers, fetched.body, fetched.rest)
    }
}

#[async_trait]
impl FetchHandler for HttpInterface {
    async fn fetch(&self, fetch: Fetch) -> Option<Fetched> {
        let context = self.context();
        let is_local = fetch.datacenter.is_empty() || context.is_own_datacenter(&fetch.datacenter);
        let _lease = match context.memory.forwarded(&fetch, !is_local) {
            Ok(lease) => lease,
            Err(exhausted) => return Answer::from(Failure::from(exhausted)).into_fetched(),
        };

        // A sidecar's request for another datacenter.
        if context.is_server() && !is_local && may_cross_datacenters(&fetch.path_and_query) {
            if fetch.crossed {
                return Answer::from(Failure::OtherDatacenter(fetch.datacenter)).into_fetched();
            }
            return match context.backend.fetch(fetch).await {
                Ok(fetched) => Some(fetched),
                Err(error) => Answer::from(Failure::from(error)).into_fetched(),
            };
        }

        // The calls between nodes that are not in the table of endpoints.
        if is_local && !fetch.datacenter.is_empty() && fetch.path_and_query == FAILOVER_PATH {
            return failover::answer(context, &fetch.body, &fetch.token)
                .await
                .unwrap_or_else(Answer::from)
                .into_fetched();
        }
        if fetch.datacenter.is_empty() && fetch.path_and_query.starts_with(lictor_agentless::CALL_PATH) {
            return Answer::json(context.agentless.answer(fetch).await).into_fetched();
        }
        if is_local && fetch.path_and_query == silent_agents::PATH {
            return silent_agents::answer(context, &fetch).await.unwrap_or_else(Answer::from).into_fetched();
        }
        if is_local && context.is_server() && fetch.path_and_query == tokens::PATH {
            let answer = foreign_tokens::answer(context, &fetch).await;
            return answer.unwrap_or_else(Answer::from).into_fetched();
        }

        let is_allowed = |method: &Method| match fetch.datacenter.is_empty() {
            true => is_open_to_other_nodes(method, &fetch.path_and_query),
            false => may_cross_datacenters(&fetch.path_and_query),
        };
        let is_snapshot = fetch.path_and_query.starts_with(SNAPSHOT);
        let method = Method::try_from(fetch.method.as_str()).ok();
        let answer = match method.filter(|method| context.is_server() && is_allowed(method)) {
            Some(method) => self.answer(method, fetch).await,
            None => Failure::NoEndpoint.into(),
        };
        if !is_snapshot {
            return answer.into_fetched();
        }

        // `into_fetched` needs the length in advance, so the snapshot is read completely.
        let too_long = |_| {
            let problem = "The snapshot is incomplete, or too large to be saved from another datacenter";
            Answer::from(Failure::Rejected(format!(
                "{problem} ({MAX_BUFFERED_BYTES} bytes): use an agent in that datacenter"
            )))
        };
        answer.map_body(|whole| whole).await.unwrap_or_else(too_long).into_fetched()
    }
}

fn is_open_to_other_nodes(method: &Method, path: &str) -> bool {
    WITHIN_DATACENTER.iter().any(|(allowed, prefix)| method == *allowed && path.starts_with(prefix))
}

/// Whether a request to this path may be forwarded to another datacenter.
pub(super) fn may_cross_datacenters(target: &str) -> bool {
    ACROSS_DATACENTERS.iter().any(|prefix| target.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_changes_nothing_and_is_about_no_node_is_answered() {
        for (method, path, answered) in [
            (Method::GET, "/v1/kv/a", true),
            (Method::GET, "/v1/session/list", true),
            (Method::PUT, "/v1/session/renew/x", true),
            (Method::PUT, "/v1/txn", true),
            (Method::DELETE, "/v1/operator/keyring", true),
            (Method::PUT, "/v1/operator/raft/transfer-leader", false),
            (Method::PUT, "/v1/kv/a", false),
            (Method::DELETE, "/v1/kv/a", false),
            (Method::PUT, "/v1/session/create", false),
            (Method::GET, "/v1/health/state/critical", true),
            (Method::PUT, "/v1/catalog/register", false),
            (Method::GET, "/v1/agent/self", false),
            (Method::PUT, "/v1/agent/leave", false),
        ] {
            assert_eq!(is_open_to_other_nodes(&method, path), answered, "{method} {path}");
        }
    }
}
