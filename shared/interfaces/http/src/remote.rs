//! Forwards requests to a server if this node does not have the data, and passes the response on.
//!
//! This module contains both ends: [`fetch`] and [`forward_to_datacenter`] send requests, and [`HttpInterface`]
//! executes them with the handlers of the HTTP interface on the server's own view. [`Route`] says which requests may take each way.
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
use http::Method;
use lictor_acl::Resource;
use lictor_backend::{
    Fetch, FetchHandler, Fetched,
    routes::{FAILOVER_PATH, KEY_CHANGES_PATH, Relay, Route, Time},
    tokens,
};
use lictor_base::tasks::grace_ended;
use lictor_consul_json::translate::translate;
use lictor_net::limits::Lease;
use lictor_reads::Mode;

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
    handlers::{acl::foreign_tokens, kv, mesh, prepared::execution, reports::silent_agents},
};

/// Timeout of a response, in addition to the duration of a blocking query.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the history and for keys of this datacenter, because a large listing waits for its turn among the
/// scans. A server that does not respond at all is abandoned sooner.
const SCAN_TIMEOUT: Duration = Duration::from_mins(1);
/// Timeout for saving or restoring a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_mins(2);
/// Size limit in bytes of a snapshot to restore in another datacenter. It must fit into one message between servers.
const RESTORE_BYTES: usize = 15 << 20;
const SNAPSHOT: &str = "/v1/snapshot";
pub(super) const DOCTOR: &str = "/v1/lictor/doctor";
pub(super) const HOSTS: &str = "/v1/lictor/hosts";

/// Lets a server of this datacenter execute the request. Fails if the request is for another datacenter.
pub(super) async fn fetch(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    send(context, request, Fetch::default()).await
}

/// As [`fetch`], with another path and query.
pub(super) async fn fetch_target(context: &Context, request: &Request, target: String) -> Result<Answer, Failure> {
    send(context, request, Fetch { path_and_query: target, ..Fetch::default() }).await
}

/// Lets the leader execute a write, at most once, and waits until later reads at this node see it.
pub(super) async fn fetch_once(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let answer = send(context, request, Fetch { once: true, ..Fetch::default() }).await?;
    if answer.status().is_success() && !context.reader.is_withheld() {
        // The write has succeeded, even if this fails.
        let _ = context.reads.ensure(Mode::Leader).await;
    }
    Ok(answer)
}

/// Lets any server of this datacenter execute the request, whether there is a leader or not.
pub(super) async fn fetch_from_any(context: &Context, request: &Request) -> Result<Answer, Failure> {
    send(context, request, Fetch { any_server: true, ..Fetch::default() }).await
}

/// Whether a server must execute the request, because this node's view is withheld.
pub(super) fn is_relayed(context: &Context, request: &Request) -> bool {
    if !context.reader.is_withheld() || !context.reads.is_local(requested_datacenter(&request.query)) {
        return false;
    }
    match Route::of(&request.target).relay {
        Relay::None => false,
        Relay::Reads => request.method == Method::GET,
        Relay::All => true,
    }
}

/// Lets a server of this datacenter execute a request of any kind.
pub(super) fn relay<'a>(context: &'a Context, request: &'a Request) -> BoxFuture<'a, Result<Answer, Failure>> {
    Box::pin(async move {
        if request.method == Method::GET && Route::of(&request.target).within_datacenter.contains(&"GET") {
            return partial_view::ask_server(context, request).await;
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
    if !Route::of(&request.target).crosses_datacenters {
        let problem = format!("This request is not forwarded to other datacenters: use an agent in {datacenter:?}");
        return Err(Failure::BadRequest(problem));
    }
    if request.origin == Origin::OtherDatacenter {
        return Err(Failure::OtherDatacenter(datacenter.to_owned()));
    }
    let options = Options::parse(&request.query)?;

    let copy = remote_copies::find(context, datacenter, request);
    if let Some(copy) = copy.filter(|copy| copy.comes_first(options.mode))
        && let Some(answer) = remote_copies::answer(context, copy, request, &options, false).await?
    {
        return Ok(answer);
    }

    let answered = send_to_datacenter(context, request, datacenter).await;
    let has_failed = answered.as_ref().map_or(true, |answer| answer.status().is_server_error());
    if let Some(copy) = copy.filter(|_| has_failed && options.mode != Mode::Consistent)
        && let Some(answer) = remote_copies::answer(context, copy, request, &options, true).await?
    {
        return Ok(answer);
    }
    answered
}

async fn send_to_datacenter(context: &Context, request: &Request, datacenter: &str) -> Result<Answer, Failure> {
    let once = request.method != Method::GET;
    let answer = send(context, request, Fetch { datacenter: datacenter.to_owned(), once, ..Fetch::default() }).await?;
    let translates = context.reads.settings.translates_wan && !once && Route::of(&request.target).has_addresses;
    // Addresses are translated by the agent that received the request, according to its own settings.
    if !translates {
        return Ok(answer);
    }
    let _lease =
        context.memory.collected(request.claimant, answer.length().map(|bytes| bytes.min(MAX_BUFFERED_BYTES)))?;
    answer.map_body(translate).await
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
        any_server: fetch.any_server || (options.mode.allows_stale() && !fetch.once),
        limit: wait + limit,
        claimant: request.claimant,
        sender: (request.method != Method::GET).then(|| context.sender(request, &fetch.datacenter)),
        ..fetch
    };

    // A blocking query is not shared: a caller may give up, and the others would wait for the next one.
    if request.method == Method::GET && fetch.datacenter.is_empty() && wait.is_zero() {
        return context.shared_reads.join_or_start(&context.backend, request.endpoint, fetch).answer().await;
    }

    let is_guarded = !fetch.once && options.mode != Mode::Consistent;
    let backend = match fetch.datacenter.is_empty() {
        true => context.backend.clone(),
        false => context.reads.remote_backend(subject(request).filter(|_| is_guarded)),
    };
    let fetched = tokio::select! {
        fetched = backend.fetch(fetch) => fetched?,
        () = grace_ended(&request.stopping) => return Err(stopped()),
        () = request.stopping.cancelled(), if !wait.is_zero() => return Err(stopped()),
    };
    Ok(Answer::from(fetched))
}

fn stopped() -> Failure {
    Failure::Rejected("this node is stopping".into())
}

/// The time that a server has to respond, without the wait of a blocking query. An empty `datacenter` is this one.
fn response_timeout(request: &Request, datacenter: &str) -> Duration {
    match Route::of(&request.target).time {
        Time::Snapshot => SNAPSHOT_TIMEOUT,
        Time::Scan => SCAN_TIMEOUT,
        Time::LocalScan if datacenter.is_empty() => SCAN_TIMEOUT,
        Time::LocalScan | Time::Usual => RESPONSE_TIMEOUT,
    }
}

/// The service, node or prepared query that a request looks up.
fn subject(request: &Request) -> Option<(Resource, &str)> {
    match Route::of(&request.target).subject? {
        Resource::Query => Some((Resource::Query, request.parameter.strip_suffix("/execute")?)),
        resource => Some((resource, &request.parameter)),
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
        let route = Route::of(&fetch.path_and_query);
        if context.is_server() && !is_local && route.crosses_datacenters {
            if fetch.crossed {
                return Answer::from(Failure::OtherDatacenter(fetch.datacenter)).into_fetched();
            }
            let claimant = fetch.claimant;
            let passed_on = async { context.memory.passed_on(claimant, context.backend.fetch(fetch).await?) };
            return passed_on.await.map_or_else(|failure| Answer::from(failure).into_fetched(), Some);
        }

        // The calls between nodes that are not in the table of endpoints.
        if is_local && !fetch.datacenter.is_empty() && fetch.path_and_query == FAILOVER_PATH {
            return execution::answer_failover(context, &fetch.body, &fetch.token)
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
            let fetched = foreign_tokens::answer(context, &fetch).await;
            return fetched.unwrap_or_else(|failure| Answer::from(failure).into_fetched());
        }
        if fetch.datacenter.is_empty() && context.is_server() && fetch.path_and_query.starts_with(KEY_CHANGES_PATH) {
            let answer = kv::answer_changes(context, &fetch).await;
            let counted = context.memory.response(Origin::OtherNode, fetch.claimant, answer);
            return counted.unwrap_or_else(Answer::from).into_fetched();
        }
        if fetch.datacenter.is_empty() && fetch.path_and_query == lictor_local_mesh::SIGN_PATH {
            return mesh::leaf::answer_signing(context, &fetch).await.unwrap_or_else(Answer::from).into_fetched();
        }

        if is_local && !fetch.datacenter.is_empty() && fetch.path_and_query == lictor_local_mesh::COPY_PATH {
            let copied = self.stopping.run_until_cancelled(context.leaves.signer().answer_copy(&fetch)).await;
            let copied = copied.map_or_else(|| Err(stopped()), |copied| Ok(Answer::json(copied?)));
            return copied.unwrap_or_else(Answer::from).into_fetched();
        }

        let is_allowed = |method: &Method| match fetch.datacenter.is_empty() {
            true => route.within_datacenter.contains(&method.as_str()),
            false => route.crosses_datacenters,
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
