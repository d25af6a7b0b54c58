//! Follows the passing instances of one service at an agent, with blocking queries over a persistent HTTP connection.
//!
//! Each query contains the index of the last response, and the agent responds when something
//! has changed (Consul's HTTP API, "Blocking Queries"). `pause_after` and `Backoff` prevent
//! a busy loop for any behaviour of the agent. `hosts.rs` stores the set of hosts.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{
    Request, StatusCode,
    client::conn::http1,
    header::{self, HeaderValue},
};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::{net::TcpStream, sync::mpsc, time::timeout};

/// The wait time requested from the agent.
pub const WAIT: Duration = Duration::from_secs(30);
/// Timeout of a query. The agent may add a sixteenth to the wait time, and needs time to respond.
pub const QUERY_LIMIT: Duration = Duration::from_secs(40);
/// Timeout for connecting to the agent.
pub const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// Maximum size of a response body in bytes. A longer one is an error.
pub const BODY_MAX_BYTES: usize = 16 * 1024 * 1024;
/// Minimum interval between the starts of two queries.
pub const QUERY_INTERVAL_MIN: Duration = Duration::from_millis(50);
/// Minimum interval if the agent responds immediately although nothing has changed.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The first and the longest pause after an error. Jitter reduces them by up to a half.
pub const BACKOFF: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));
/// The remedy for a missing or insufficient token.
pub const TOKEN_ADVICE: &str = "give a token with service:read and node:read in CONSUL_HTTP_TOKEN or --token-file";

/// Why a query failed.
#[derive(Debug, thiserror::Error)]
pub enum WatchError {
    /// The connection failed.
    #[error("cannot connect: {0}")]
    Connect(#[source] io::Error),
    /// The connection was closed, or the response is not valid HTTP.
    #[error("the query failed: {0}")]
    Http(#[from] hyper::Error),
    /// Status 403, with the first line of the body.
    #[error("access denied: {0} ({TOKEN_ADVICE})")]
    Denied(String),
    /// Another error status, with the first line of the body.
    #[error("the agent returned {0}: {1}")]
    Status(StatusCode, String),
    /// The body is incomplete, or longer than [`BODY_MAX_BYTES`].
    #[error("incomplete or too large response: {0}")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The body is not a list of instances.
    #[error("the response is not a list of instances: {0}")]
    Json(#[from] serde_json::Error),
    /// No complete response within [`QUERY_LIMIT`].
    #[error("no response within {} s", QUERY_LIMIT.as_secs())]
    TimedOut,
    /// The agent's address or the service's name is not valid in a request.
    #[error("invalid request: {0}")]
    Request(#[source] hyper::http::Error),
}

/// The updates that [`follow`] sends.
#[derive(Debug)]
pub enum Seen {
    /// All passing instances, after each response.
    Instances(Instances),
    /// The first failed query since the last response. Later failures are not reported.
    AgentLost(WatchError),
    /// The first response after [`Seen::AgentLost`]. The instances follow.
    AgentBack,
}

/// The instances in a response.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Instances {
    /// Their addresses.
    pub hosts: Vec<SocketAddr>,
    /// Instances that cannot be called, as `ID at ADDRESS:PORT`: the address is not an IP address, or the port is 0.
    pub unusable: Vec<String>,
    /// Whether the agent may have left out instances that the caller must not read.
    pub may_be_hidden: bool,
}

/// Follows the passing instances of `service` and sends updates to `seen`, until
/// its receiver is dropped. `agent` is `HOST:PORT`; the host may be a name.
pub async fn follow(agent: String, service: String, token: Option<HeaderValue>, seen: mpsc::Sender<Seen>) {
    let mut watch = Watch { agent, path: service_path(&service), token, sender: None, index: 0 };
    let mut backoff = Backoff::default();
    let mut lost = false;
    while !seen.is_closed() {
        let started = Instant::now();
        let asked = watch.index;
        let answer = timeout(QUERY_LIMIT, watch.query()).await.unwrap_or(Err(WatchError::TimedOut));
        let (news, pause) = match answer {
            Ok((instances, index)) => {
                if std::mem::take(&mut lost) && seen.send(Seen::AgentBack).await.is_err() {
                    return;
                }
                backoff = Backoff::default();
                watch.index = next_index(asked, index);
                (Some(Seen::Instances(instances)), pause_after(asked, index, started.elapsed()))
            }
            Err(error) => {
                // With index 0 the agent responds immediately, which shows early that it is back.
                watch.sender = None;
                watch.index = 0;
                let first = !std::mem::replace(&mut lost, true);
                (first.then_some(Seen::AgentLost(error)), backoff.pause(rand::random_range(0.5..=1.0)))
            }
        };
        if let Some(news) = news
            && seen.send(news).await.is_err()
        {
            return;
        }
        tokio::time::sleep(pause).await;
    }
}

/// The index for the next query. It is 0, for an immediate response, if the agent
/// returned no valid index or a lower one (the agent was restored or replaced).
fn next_index(asked: u64, answered: Option<u64>) -> u64 {
    answered.filter(|answered| *answered >= asked).unwrap_or(0)
}

/// The pause between a response that took `elapsed` and the next query.
/// An agent that does not block, or returns no index, is polled slowly.
fn pause_after(asked: u64, answered: Option<u64>, elapsed: Duration) -> Duration {
    let unchanged = answered.unwrap_or(0) == 0 || answered == Some(asked);
    let interval = if unchanged { POLL_INTERVAL } else { QUERY_INTERVAL_MIN };
    interval.saturating_sub(elapsed)
}

/// Exponential backoff.
#[derive(Debug, Default)]
struct Backoff {
    errors: u32,
}

impl Backoff {
    /// The pause after another error. `jitter` (0.5 to 1) spreads the retries of many clients.
    fn pause(&mut self, jitter: f64) -> Duration {
        let (first, longest) = BACKOFF;
        let pause = first.saturating_mul(1 << self.errors.min(16)).min(longest);
        self.errors = self.errors.saturating_add(1);
        pause.mul_f64(jitter)
    }
}

/// Sends one query after the other on one connection.
struct Watch {
    agent: String,
    path: String,
    token: Option<HeaderValue>,
    sender: Option<http1::SendRequest<Empty<Bytes>>>,
    /// Index of the last response, 0 before the first.
    index: u64,
}

impl Watch {
    async fn query(&mut self) -> Result<(Instances, Option<u64>), WatchError> {
        let mut request =
            Request::get(format!("{}?passing&stale&index={}&wait={}s", self.path, self.index, WAIT.as_secs()))
                .header(header::HOST, &self.agent)
                .header(header::USER_AGENT, concat!("hello-client/", env!("CARGO_PKG_VERSION")))
                .body(Empty::new())
                .map_err(WatchError::Request)?;
        if let Some(token) = &self.token {
            request.headers_mut().insert("X-Consul-Token", token.clone());
        }

        let answer = self.sender().await?.send_request(request).await?;
        let status = answer.status();
        let index = answer.headers().get("X-Consul-Index").and_then(|index| index.to_str().ok()?.parse().ok());
        let is_filtered = answer.headers().contains_key("X-Consul-Results-Filtered-By-ACLs");
        let denies = answer.headers().get("X-Consul-Default-ACL-Policy").is_some_and(|policy| policy == "deny");
        let body = Limited::new(answer.into_body(), BODY_MAX_BYTES).collect().await.map_err(WatchError::Body)?;
        let body = body.to_bytes();
        if status != StatusCode::OK {
            let text = String::from_utf8_lossy(&body);
            let line = text.lines().next().unwrap_or("").chars().take(200).collect();
            return Err(match status {
                StatusCode::FORBIDDEN => WatchError::Denied(line),
                _ => WatchError::Status(status, line),
            });
        }

        let mut instances = instances(&body)?;
        // The agent tells only callers with a token that it has left something out.
        instances.may_be_hidden = is_filtered || (denies && self.token.is_none() && instances.hosts.is_empty());
        Ok((instances, index))
    }

    /// Returns the existing connection if it is still open, or a new one.
    async fn sender(&mut self) -> Result<&mut http1::SendRequest<Empty<Bytes>>, WatchError> {
        if let Some(mut sender) = self.sender.take()
            && sender.ready().await.is_ok()
        {
            return Ok(self.sender.insert(sender));
        }
        let connected = timeout(CONNECT_LIMIT, TcpStream::connect(&self.agent)).await;
        let stream = connected.map_err(io::Error::from).flatten().map_err(WatchError::Connect)?;
        let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        // The task ends when the sender is dropped. The sender returns its errors too.
        tokio::spawn(connection);
        Ok(self.sender.insert(sender))
    }
}

/// `/v1/health/service/NAME`, with the name percent-encoded except for unreserved characters (RFC 3986, section 2.3).
fn service_path(service: &str) -> String {
    let mut path = String::from("/v1/health/service/");
    for byte in service.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => path.push(byte.into()),
            _ => path.push_str(&format!("%{byte:02X}")),
        }
    }
    path
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    node: Node,
    service: Service,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Node {
    address: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Service {
    #[serde(rename = "ID")]
    id: String,
    #[serde(default)]
    address: String,
    port: u16,
}

/// Parses a response body. An instance without an address has the address of its node.
fn instances(body: &[u8]) -> Result<Instances, serde_json::Error> {
    let mut instances = Instances::default();
    for Entry { node, service } in serde_json::from_slice::<Vec<Entry>>(body)? {
        let address = if service.address.is_empty() { node.address } else { service.address };
        match address.parse::<IpAddr>() {
            Ok(ip) if service.port != 0 => instances.hosts.push(SocketAddr::new(ip, service.port)),
            _ => instances.unusable.push(format!("{} at {address}:{}", service.id, service.port)),
        }
    }
    Ok(instances)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_of_the_next_query_and_the_pause_before_it() {
        let soon = QUERY_INTERVAL_MIN;
        let slow = POLL_INTERVAL;
        for (asked, answered, index, pause_at_once, what) in [
            (0, Some(7), 7, soon, "the first answer"),
            (7, Some(8), 8, soon, "a change"),
            (7, Some(7), 7, slow, "no change"),
            (7, Some(6), 0, soon, "the index went back"),
            (7, Some(0), 0, slow, "0 is no index"),
            (0, Some(0), 0, slow, "0 is no index"),
            (7, None, 0, slow, "no index at all"),
        ] {
            assert_eq!(next_index(asked, answered), index, "{what}");
            assert_eq!(pause_after(asked, answered, Duration::ZERO), pause_at_once, "{what}");
            assert_eq!(pause_after(asked, answered, WAIT), Duration::ZERO, "{what}, after the whole wait");
        }
    }

    #[test]
    fn pauses_after_errors_double_up_to_a_limit() {
        let mut backoff = Backoff::default();
        let pauses: Vec<_> = (0..7).map(|_| backoff.pause(1.0).as_millis()).collect();
        assert_eq!(pauses, [200, 400, 800, 1600, 3200, 5000, 5000]);
        assert_eq!(Backoff::default().pause(0.5).as_millis(), 100);
        assert_eq!(Backoff { errors: u32::MAX }.pause(1.0), BACKOFF.1);
    }

    #[test]
    fn addresses_of_instances() {
        for (service, node, expected) in [
            (r#""Address":"10.0.0.2","Port":80"#, "10.0.0.1", Ok("10.0.0.2:80")),
            (r#""Address":"","Port":80"#, "10.0.0.1", Ok("10.0.0.1:80")),
            (r#""Port":80"#, "::1", Ok("[::1]:80")),
            (r#""Address":"db.example","Port":80"#, "10.0.0.1", Err("x at db.example:80")),
            (r#""Address":"","Port":0"#, "10.0.0.1", Err("x at 10.0.0.1:0")),
        ] {
            let body = format!(r#"[{{"Node":{{"Address":"{node}"}},"Service":{{"ID":"x",{service}}},"Checks":[]}}]"#);
            let expected = match expected {
                Ok(host) => Instances { hosts: vec![host.parse().unwrap()], ..Instances::default() },
                Err(unusable) => Instances { unusable: vec![unusable.into()], ..Instances::default() },
            };
            assert_eq!(instances(body.as_bytes()).unwrap(), expected, "{body}");
        }
        assert_eq!(instances(b"[]").unwrap(), Instances::default());
        for bad in ["", "{}", "null", r#"[{"Node":{}}]"#] {
            assert!(instances(bad.as_bytes()).is_err(), "{bad}");
        }
    }

    #[test]
    fn paths() {
        for (service, path) in [("hello-1", "hello-1"), ("a/b?c d", "a%2Fb%3Fc%20d"), ("é", "%C3%A9")] {
            assert_eq!(service_path(service), format!("/v1/health/service/{path}"));
        }
    }
}
