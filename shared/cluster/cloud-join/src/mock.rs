//! A mock of the providers' HTTP APIs on 127.0.0.1. It answers with the scripted responses, and records the requests.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use rustls::ServerConfig;
use tokio::{net::TcpListener, task::JoinSet};
use tokio_rustls::TlsAcceptor;

use super::{Client, DiscoveryError, Source, endpoints::Endpoints};

/// A request as received.
#[derive(Clone, Debug)]
pub struct Received {
    /// The method and the path with the query, such as `GET /a?b=c`.
    pub line: String,
    pub headers: HeaderMap,
    pub body: String,
}

impl Received {
    /// A header; empty if it is missing.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }
}

/// A response: status, headers, body.
pub type Scripted = (u16, Vec<(&'static str, String)>, String);

/// A response with status 200.
pub fn ok(body: impl ToString) -> Scripted {
    (200, Vec::new(), body.to_string())
}

type Answers = Box<dyn Fn(&Received) -> Scripted + Send + Sync>;

/// The server. It ends with the test's runtime.
pub struct Mock {
    pub address: SocketAddr,
    scheme: &'static str,
    received: Arc<Mutex<Vec<Received>>>,
    _connections: JoinSet<()>,
}

impl Mock {
    /// Starts a server that answers with `answer`.
    pub async fn start(answer: impl Fn(&Received) -> Scripted + Send + Sync + 'static) -> Self {
        Self::serve(None, answer).await
    }

    /// As [`Mock::start`], with TLS.
    pub async fn start_tls(tls: ServerConfig, answer: impl Fn(&Received) -> Scripted + Send + Sync + 'static) -> Self {
        Self::serve(Some(TlsAcceptor::from(Arc::new(tls))), answer).await
    }

    async fn serve(tls: Option<TlsAcceptor>, answer: impl Fn(&Received) -> Scripted + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let answer: Arc<Answers> = Arc::new(Box::new(answer));
        let received = Arc::new(Mutex::new(Vec::new()));
        let record = received.clone();
        let mut connections = JoinSet::new();
        let scheme = if tls.is_some() { "https" } else { "http" };
        connections.spawn(async move {
            let mut open = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let record = record.clone();
                let answer = answer.clone();
                let tls = tls.clone();
                open.spawn(async move {
                    let respond = service_fn(|request| respond(request, &record, &answer));
                    // A client that disconnects early is not an error.
                    let server = http1::Builder::new();
                    let _ = match tls {
                        None => server.serve_connection(TokioIo::new(stream), respond).await,
                        Some(tls) => match tls.accept(stream).await {
                            Ok(stream) => server.serve_connection(TokioIo::new(stream), respond).await,
                            Err(_) => return,
                        },
                    };
                });
            }
        });
        Self { address, scheme, received, _connections: connections }
    }

    /// Starts a server that gives the responses in this order, and the last one again.
    pub async fn in_order(answers: Vec<Scripted>) -> Self {
        let next = Mutex::new(answers.into_iter().peekable());
        Self::start(move |_| {
            let mut next = next.lock().unwrap();
            let answer = next.next().unwrap();
            if next.peek().is_none() {
                *next = vec![answer.clone()].into_iter().peekable();
            }
            answer
        })
        .await
    }

    /// The server's URL without a path.
    pub fn url(&self) -> String {
        format!("{}://{}", self.scheme, self.address)
    }

    /// The requests until now.
    pub fn received(&self) -> Vec<Received> {
        self.received.lock().unwrap().clone()
    }

    /// The first lines of the requests until now.
    pub fn lines(&self) -> Vec<String> {
        self.received().into_iter().map(|request| request.line).collect()
    }

    /// A client whose endpoints are all at this server. It repeats throttled requests immediately.
    pub fn client(&self) -> Client {
        Client::new(Endpoints::at(&self.url()), Duration::ZERO)
    }

    /// Looks up the members for an entry, with these environment variables.
    pub async fn addresses(&self, entry: &str, variables: &[(&str, &str)]) -> Result<Vec<String>, DiscoveryError> {
        source(entry, variables).addresses(&self.client()).await
    }
}

/// Parses an entry that has no warnings.
pub fn source(entry: &str, variables: &[(&str, &str)]) -> Source {
    let variables: BTreeMap<_, _> = variables.iter().copied().collect();
    let (source, warnings) = Source::parse(entry, &|name| variables.get(name).map(ToString::to_string)).unwrap();
    assert!(warnings.is_empty(), "{warnings:?}");
    source
}

async fn respond(
    request: Request<Incoming>,
    record: &Mutex<Vec<Received>>,
    answer: &Answers,
) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let (head, body) = request.into_parts();
    let body = String::from_utf8(body.collect().await?.to_bytes().into()).unwrap();
    let received = Received { line: format!("{} {}", head.method, head.uri), headers: head.headers, body };
    record.lock().unwrap().push(received.clone());
    let (status, headers, body) = answer(&received);
    let response = headers
        .into_iter()
        .fold(Response::builder().status(status), |response, (name, value)| response.header(name, value));
    Ok(response.body(Full::new(body.into())).unwrap())
}
