//! Finds the endpoint of a request in the table (`endpoints`), checks the caller's permission and runs the handler.
//! Unknown paths return 404, unsupported methods 405.

pub(crate) mod metrics;

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Method, header};
use lictor_acl::{AuthenticatedCaller, Credential};
use lictor_backend::{BackendError, ByteStream};
use lictor_base::{
    backoff::Backoff,
    query::{Query, decode_path},
};
use lictor_net::limits::Claimant;
use lictor_reads::Freshness;
use lictor_registry::{model::timeline::Sender, state::Topic};
use parking_lot::Mutex;
use serde::Serialize;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    Context, Failure,
    admission::{Guard, authorize_request, forwarding_datacenter},
    answer::{Answer, encode},
    blocked, counting,
    endpoints::{ENDPOINTS, Endpoint, READS_ACL},
    read, remote, scans, tenants,
};
use crate::{cache::response_cache::ResponseCache, handlers::mesh};

/// How long the response of a blocking query waits for room in its client's memory.
const TURN_LIMIT: Duration = Duration::from_secs(5);

/// The origin of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// A client or a configured watch of this node.
    Client,
    /// Another node of this datacenter.
    OtherNode,
    /// A server of another datacenter. Such a request is not forwarded.
    OtherDatacenter,
}

/// A request, as handlers receive it.
pub(super) struct Request {
    pub origin: Origin,
    pub method: Method,
    /// The original path and query string.
    pub target: Arc<str>,
    /// The index of its endpoint in the table.
    pub endpoint: usize,
    /// The path after that of the endpoint, decoded.
    pub parameter: String,
    pub query: Query,
    /// The complete body; empty if the endpoint streams it.
    pub body: Bytes,
    /// The address of the connection, to which limits apply. `None` on a unix socket and within this process.
    pub peer: Option<IpAddr>,
    /// The party against whose share the request counts.
    pub claimant: Claimant,
    /// The client's address, as given by the nearest proxy or by the connection. `None` on a
    /// unix socket and within this process.
    pub client: Option<IpAddr>,
    /// Where the request has entered the cluster. `None`: at a listener of this node.
    pub sender: Option<Sender>,
    /// The caller's credential, which is sent along when the request is forwarded.
    pub token: Credential,
    /// The authenticated caller. It has no permissions until [`handle`] has authorized the request.
    pub caller: Arc<AuthenticatedCaller>,
    /// The streamed body, for endpoints that accept any length ([`streams_body`]). Can be taken once.
    pub body_stream: Mutex<Option<ByteStream>>,
    /// The result of a barrier that the listener has already awaited for this request.
    pub freshness: Option<Result<Freshness, BackendError>>,
    /// Cancelled when this node stops. Blocking queries then return.
    pub stopping: CancellationToken,
    pub response_cache: Arc<ResponseCache>,
}

impl Request {
    /// The parameter in the path. If it is empty, fails with status 400 and the message `missing`.
    pub fn required_parameter(&self, missing: &str) -> Result<&str, Failure> {
        if self.parameter.is_empty() { Err(Failure::BadRequest(missing.into())) } else { Ok(&self.parameter) }
    }

    /// 200 with a value as JSON, which is indented if the request has `?pretty`.
    pub fn json_answer(&self, value: &impl Serialize) -> Answer {
        Answer::json(encode(value, self.query.has("pretty")))
    }
}

pub(super) fn guard_of(method: &str, path: &str) -> Option<Guard> {
    ENDPOINTS.iter().find(|endpoint| endpoint.method == method && endpoint.path == path).map(|endpoint| endpoint.guard)
}

/// The methods and paths of all endpoints.
#[cfg(test)]
pub(super) fn table() -> impl Iterator<Item = (Method, &'static str)> {
    ENDPOINTS.iter().map(|endpoint| (endpoint.method.clone(), endpoint.path))
}

/// Finds endpoints by path.
pub(super) struct Router {
    paths: matchit::Router<Arc<PathMethods>>,
}

#[derive(Default)]
struct PathMethods {
    /// The supported methods with their indexes in [`ENDPOINTS`].
    methods: Vec<(Method, usize)>,
}

/// The endpoint of a request, with the parameter in the path.
pub(super) struct Found {
    /// The index of the endpoint in the table.
    pub endpoint: usize,
    /// The decoded parameter.
    pub parameter: String,
}

/// Whether the endpoint with this index streams the body.
pub(super) fn streams_body(endpoint: usize) -> bool {
    let Endpoint { method, path, .. } = &ENDPOINTS[endpoint];
    method == Method::PUT && *path == "/v1/snapshot"
}

/// Checks the caller's permission and runs the handler. Requests for another datacenter are forwarded.
pub(super) async fn handle(context: &Context, mut request: Request) -> Result<Answer, Failure> {
    let answered = execute(context, &mut request).await;
    let answer = answered.map_err(|failure| adapt_to_version(context, &request, failure))?;
    // A write has happened by now, so its response is never refused.
    if request.method != Method::GET {
        return Ok(answer);
    }

    match context.memory.response(request.origin, request.claimant, answer) {
        Err(refusal) if is_blocking(&request) => {
            let repeated = Box::pin(timeout(TURN_LIMIT, repeat_until_it_fits(context, &mut request)));
            repeated.await.unwrap_or(Err(refusal))
        }
        counted => counted,
    }
}

/// One change answers all its blocking queries at once. Those without room wait for the others, and hold no response meanwhile.
async fn repeat_until_it_fits(context: &Context, request: &mut Request) -> Result<Answer, Failure> {
    let mut backoff = Backoff::new(TURN_LIMIT / 100, TURN_LIMIT / 10);
    loop {
        sleep(backoff.pause().mul_f64(rand::random())).await;
        let answer = match execute(context, request).await {
            // The other responses may leave no room for the call to a server either.
            Err(Failure::Exhausted(_)) => continue,
            answered => answered.map_err(|failure| adapt_to_version(context, request, failure))?,
        };
        if let Ok(answer) = context.memory.response(request.origin, request.claimant, answer) {
            return Ok(answer);
        }
    }
}

fn adapt_to_version(context: &Context, request: &Request, failure: Failure) -> Failure {
    context.adapt_to_version(failure, || {
        request.caller.accessor.or_else(|| context.authority.identify_locally(&request.token)?.accessor)
    })
}

async fn execute(context: &Context, request: &mut Request) -> Result<Answer, Failure> {
    let Endpoint { path, guard, handler, .. } = &ENDPOINTS[request.endpoint];
    tenants::check_query(&request.method, &request.query)?;
    blocked::check(context, request)?;
    mesh::require_on(context, request, path)?;
    if let Some(name) = forwarding_datacenter(context, *guard, request) {
        return remote::forward_to_datacenter(context, request, name).await;
    }
    if remote::is_relayed(context, request) {
        return remote::relay(context, request).await;
    }

    let access_index = || context.reader.load().index_of(&Topic::Access);
    let authorized_at = access_index();
    request.caller = match authorize_request(context, *guard, request).await {
        Ok(caller) => caller,
        // As in Consul, a denied read of tokens or policies has the consistency headers.
        Err(denied) if *guard == READS_ACL => {
            return Ok(read::with_headers(context, adapt_to_version(context, request, denied).into()));
        }
        Err(denied) => return Err(denied),
    };

    scans::pace_patterns(request).await;
    let _watching = counting::count_lookup(context, request);
    let mut answered = handler(context, request).await;
    // A read may have waited for the view, and must not show later data with earlier permissions.
    if request.method == Method::GET && access_index() != authorized_at {
        let caller = reauthorize(context, request).await?;
        let former = std::mem::replace(&mut request.caller, caller);
        // A blocking query renews its permissions itself, and would wait again.
        if request.caller.sharing_key() != former.sharing_key() && !is_blocking(request) {
            answered = handler(context, request).await;
        }
    }

    match answered {
        Err(Failure::OtherDatacenter(name)) => remote::forward_to_datacenter(context, request, &name).await,
        answered => answered,
    }
}

fn is_blocking(request: &Request) -> bool {
    request.query.filled("index").is_some_and(|index| index != "0") || request.query.filled("hash").is_some()
}

/// Identifies and authorizes the caller again, since its permissions may have changed during a wait.
pub(super) async fn reauthorize(context: &Context, request: &Request) -> Result<Arc<AuthenticatedCaller>, Failure> {
    authorize_request(context, ENDPOINTS[request.endpoint].guard, request).await
}

impl Router {
    /// Builds the router from the table.
    pub fn new() -> Self {
        let mut endpoints: HashMap<&str, PathMethods> = HashMap::new();
        for (endpoint, Endpoint { method, path, .. }) in ENDPOINTS.iter().enumerate() {
            endpoints.entry(path).or_default().methods.push((method.clone(), endpoint));
        }

        // Below these paths, the endpoint for all others also takes the methods that a path lacks. They answer alike while the mesh is off.
        for stem in mesh::STEMS {
            let others = endpoints[format!("{stem}*").as_str()].methods.clone();
            for (_, own) in endpoints.iter_mut().filter(|(path, _)| path.starts_with(stem)) {
                let own_or =
                    |other: &(Method, usize)| own.methods.iter().find(|own| own.0 == other.0).unwrap_or(other).clone();
                own.methods = others.iter().map(own_or).collect();
            }
        }

        let mut paths = matchit::Router::new();
        for (path, methods) in endpoints {
            let methods = Arc::new(methods);
            let mut insert =
                |path: String| paths.insert(path, methods.clone()).expect("the table's paths do not contradict");
            match path.strip_suffix('*') {
                Some(stem) => {
                    insert(stem.to_string());
                    insert(format!("{stem}{{*rest}}"));
                }
                None => insert(path.to_string()),
            }
        }
        Self { paths }
    }

    /// Finds the endpoint of a request. `path` is still percent-encoded.
    pub fn find(&self, method: &Method, path: &str) -> Result<Found, Failure> {
        let found = self.paths.at(path).map_err(|_| Failure::NoEndpoint)?;
        match found.value.methods.iter().find(|(supported, _)| supported == method) {
            Some((_, endpoint)) => {
                let rest = found.params.get("rest").unwrap_or_default();
                Ok(Found { endpoint: *endpoint, parameter: decode_path(rest) })
            }
            None => Err(Failure::Method { method: method.to_string(), allowed: found.value.allowed() }),
        }
    }

    /// Whether there is an endpoint with this path, for any method.
    pub fn has(&self, path: &str) -> bool {
        self.paths.at(path).is_ok()
    }

    /// The path of a request's endpoint in the table.
    pub fn route(&self, method: &Method, path: &str) -> Option<&'static str> {
        let found = self.paths.at(path).ok()?;
        found
            .value
            .methods
            .iter()
            .find(|(supported, _)| supported == method)
            .map(|(_, endpoint)| ENDPOINTS[*endpoint].path)
    }

    /// The response to `OPTIONS`: the supported methods, as in Consul; `None` if the path has no endpoint.
    pub fn options(&self, path: &str) -> Option<Answer> {
        let allowed = format!("OPTIONS,{}", self.paths.at(path).ok()?.value.allowed());
        let allowed = HeaderValue::from_str(&allowed).ok()?;
        Some(Answer::empty().with_header(header::ALLOW, allowed))
    }
}

impl PathMethods {
    fn allowed(&self) -> String {
        self.methods.iter().map(|(method, _)| method.as_str()).collect::<Vec<_>>().join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parameter(method: Method, path: &str) -> Result<String, Failure> {
        Router::new().find(&method, path).map(|found| found.parameter)
    }

    #[test]
    fn paths_and_their_parameters() {
        for (path, expected) in [
            ("/v1/status/leader", Some("")),
            ("/v1/catalog/service/web", Some("web")),
            ("/v1/catalog/service/", Some("")),
            ("/v1/catalog/service/a/b", Some("a/b")),
            ("/v1/catalog/service/a%2Fb%20c+d", Some("a/b c+d")),
            ("/v1/catalog/service//a", Some("/a")),
            ("/v1/catalog/nothing-here", None),
            ("/v1/status/leader/", None),
            ("/v1", None),
            ("/", Some("")),
            ("/ui/services/web", Some("services/web")),
            ("", None),
        ] {
            assert_eq!(parameter(Method::GET, path).ok().as_deref(), expected, "{path}");
        }
    }

    #[test]
    fn other_methods_are_refused_with_those_there_are() {
        for (method, path, allowed) in [
            (Method::PUT, "/v1/status/leader", "GET"),
            (Method::GET, "/v1/catalog/register", "PUT"),
            (Method::HEAD, "/v1/catalog/nodes", "GET"),
        ] {
            let failure = parameter(method.clone(), path).unwrap_err();
            assert_eq!(failure, Failure::Method { method: method.to_string(), allowed: allowed.into() });
            assert_eq!(failure.to_string(), format!("method {method} not allowed"));
        }
        assert_eq!(parameter(Method::PUT, "/v1/nothing"), Err(Failure::NoEndpoint));
        assert!(Router::new().options("/v1/status/leader").is_some() && Router::new().options("/x").is_none());
    }
}
