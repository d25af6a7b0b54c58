//! HTTP/2 ping checks (RFC 9113, 6.7): a run opens a connection, sends a PING and waits for its acknowledgement.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use h2::Ping;
use lictor_net::outbound::{Outbound, Protocol, host_and_port};
use lictor_registry::model::{CheckDefinition, Status};

use super::{CheckKind, grpc::HEADERS_MAX, runner::Runner, trust};

/// Sends an HTTP/2 ping.
pub(super) struct H2Ping;

impl CheckKind for H2Ping {
    fn name(&self) -> &'static str {
        "h2ping"
    }

    fn is_selected(&self, definition: &CheckDefinition) -> bool {
        !definition.h2ping.is_empty()
    }

    fn run<'a>(&self, runner: &'a Runner) -> BoxFuture<'a, ()> {
        Box::pin(runner.repeat_request(probe))
    }
}

/// Pings the `host:port` of `definition`.
async fn probe(definition: &CheckDefinition, limit: Duration, outbound: &Outbound) -> (Status, String) {
    let pinged = tokio::time::timeout(limit, ping(definition, outbound)).await;
    match pinged.unwrap_or_else(|_| Err("HTTP2 ping failed: context deadline exceeded".into())) {
        Ok(()) => (Status::Passing, "HTTP2 ping was successful".into()),
        Err(failure) => (Status::Critical, failure),
    }
}

async fn ping(definition: &CheckDefinition, outbound: &Outbound) -> Result<(), String> {
    let target = &definition.h2ping;
    let unreachable = |error: String| format!("Failed to dial to {target}: {error}");
    let (host, port) = host_and_port(target).map_err(|error| unreachable(error.to_string()))?;
    let tls = definition.h2ping_use_tls.then_some(Protocol::Http2);
    let stream =
        outbound.open(host, port, tls, trust(definition)).await.map_err(|error| unreachable(error.to_string()))?;
    let failed = |error: h2::Error| format!("HTTP2 ping failed: {error}");
    let mut builder = h2::client::Builder::new();
    builder.max_header_list_size(HEADERS_MAX).enable_push(false);
    // The connection closes when its sender is dropped.
    let (_sender, mut connection) = builder.handshake::<_, Bytes>(stream).await.map_err(failed)?;
    let mut pings = connection.ping_pong().ok_or("HTTP2 ping failed: cannot send the ping")?;
    tokio::select! {
        pong = pings.ping(Ping::opaque()) => pong.map(drop).map_err(failed),
        ended = &mut connection => {
            Err(ended.map_or_else(failed, |()| "HTTP2 ping failed: the peer has closed the connection".into()))
        }
    }
}
