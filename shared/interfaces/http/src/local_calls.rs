//! Access to the HTTP interface from within this process, without a connection: the
//! same endpoints with the same responses.
//!
//! It is used for watches in this agent's configuration, which only read, and for requests of other nodes (`remote`).
//! The settings for client addresses and connections do not apply.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream;
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use lictor_acl::Credential;
use lictor_backend::{ByteStream, Fetch, FetchHandler, Fetched};
use lictor_base::query::Query;
use lictor_net::limits::Claimant;
use lictor_registry::model::Index;
use lictor_watch::{QueryError, QueryResponse, Source};
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::{
    Context,
    answer::Answer,
    read::INDEX,
    route::{self, Origin, Request, Router},
};

/// The HTTP interface of one node.
pub struct HttpInterface {
    context: Arc<Context>,
    router: Router,
    pub(super) stopping: CancellationToken,
}

impl HttpInterface {
    /// Creates the interface. Blocking queries return when `stopping` is cancelled.
    pub fn new(context: Arc<Context>, stopping: CancellationToken) -> Self {
        Self { context, router: Router::new(), stopping }
    }

    pub(super) fn context(&self) -> &Context {
        &self.context
    }

    /// Executes a `GET` request of this process.
    pub(super) async fn read(&self, target: &str, token: Credential) -> Answer {
        self.execute(Origin::Client, Method::GET, Fetch { path_and_query: target.into(), token, ..Fetch::default() })
            .await
    }

    /// Executes a request of another part of this node, such as a proxy of the mesh, with the credential in `fetch` alone.
    pub async fn call(&self, fetch: Fetch) -> Option<Fetched> {
        let method = fetch.method.parse().ok()?;
        self.execute(Origin::Client, method, fetch).await.into_fetched()
    }

    /// Executes a request of another node.
    pub(super) async fn answer(&self, method: Method, fetch: Fetch) -> Answer {
        self.execute(if fetch.crossed { Origin::OtherDatacenter } else { Origin::OtherNode }, method, fetch).await
    }

    /// Executes a request with its credential or, if that is empty, with the token in the query.
    async fn execute(&self, origin: Origin, method: Method, fetch: Fetch) -> Answer {
        let Fetch { path_and_query: target, body, token, sender, claimant, .. } = fetch;
        let answer = async {
            let (path, query) = target.split_once('?').unwrap_or((&target, ""));
            let found = self.router.find(&method, path)?;
            let query = Query::parse(query);
            let token = token.or(&query.filled("token").map_or_default(Credential::new));
            let body_stream =
                route::streams_body(found.endpoint).then(|| ByteStream::new(stream::iter([Ok(body.clone())])));

            let request = Request {
                origin,
                method,
                target: target.as_str().into(),
                query,
                endpoint: found.endpoint,
                parameter: found.parameter,
                body,
                peer: None,
                claimant,
                client: None,
                sender: Some(sender.unwrap_or_default()),
                token,
                caller: self.context.authority.denied_caller(),
                freshness: None,
                body_stream: Mutex::new(body_stream),
                stopping: self.stopping.clone(),
                response_cache: self.context.response_cache.clone(),
            };
            route::handle(&self.context, request).await
        };
        answer.await.unwrap_or_else(Answer::from)
    }
}

/// Executes the reads of another interface of this node, such as the service proxy.
pub struct LocalReads(pub HttpInterface);

#[async_trait]
impl FetchHandler for LocalReads {
    async fn fetch(&self, fetch: Fetch) -> Option<Fetched> {
        self.0.read(&fetch.path_and_query, fetch.token).await.into_fetched()
    }
}

/// How often a watch that waits for the first state checks whether the servers withhold it.
const FIRST_STATE_PAUSE: Duration = Duration::from_secs(1);

impl Source for HttpInterface {
    async fn get(&self, path: &str) -> Result<QueryResponse, QueryError> {
        // Wait for the first state after startup, instead of reporting an error.
        while !self.context.reader.is_withheld()
            && timeout(FIRST_STATE_PAUSE, self.context.reader.reach(Index(1))).await.is_err()
        {}

        let token = match path.contains("token=") {
            true => Credential::none(),
            false => self.context.authority.own().default.clone(),
        };
        let answer = self.read(path, token).await;
        let counted = self.context.memory.collected(Claimant::AGENT, answer.length());
        let _lease = counted.map_err(|failure| QueryError::Request(failure.into()))?;
        let (head, body) = answer.into_response(false).into_parts();
        let body = body.collect().await.map_err(QueryError::Request)?.to_bytes();

        let found = head.status != StatusCode::NOT_FOUND;
        if found && !head.status.is_success() {
            return Err(QueryError::Status { status: head.status.as_u16(), body });
        }
        let index = head.headers.get(INDEX).and_then(|index| index.to_str().ok()?.parse().ok());
        // The watch keeps the body, which must not count as being sent.
        Ok(QueryResponse { found, index, body: Bytes::copy_from_slice(&body) })
    }
}
