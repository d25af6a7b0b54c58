//! HTTP/2 ping checks (RFC 9113, 6.7): a run opens a connection, sends a PING and waits for its acknowledgement.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use h2::Ping;
use lictor_net::{
    limits::resets::http2_client,
    outbound::{ConnectError, Outbound, PortError, Protocol, host_and_port},
    shortages,
};
use lictor_registry::model::{CheckDefinition, Status};
use smol_str::SmolStr;

use super::{CheckKind, grpc::HEADERS_MAX, runner::Runner, trust};

/// Why a run fails.
#[derive(Debug, thiserror::Error)]
enum PingError {
    #[error("Failed to dial to {target}: {cause}")]
    Address { target: SmolStr, cause: PortError },
    #[error("Failed to dial to {target}: {cause}")]
    Connect { target: SmolStr, cause: ConnectError },
    #[error("HTTP2 ping failed: {0}")]
    Protocol(h2::Error),
    #[error("HTTP2 ping failed: cannot send the ping")]
    NotSent,
    #[error("HTTP2 ping failed: the peer has closed the connection")]
    Closed,
    #[error("HTTP2 ping failed: context deadline exceeded")]
    Timeout,
}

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
pub(super) async fn probe(definition: &CheckDefinition, limit: Duration, outbound: &Outbound) -> (Status, String) {
    let pinged = shortages::timeout(limit, ping(definition, outbound)).await;
    match pinged.unwrap_or(Err(PingError::Timeout)) {
        Ok(()) => (Status::Passing, "HTTP2 ping was successful".into()),
        Err(error) => (Status::Critical, error.to_string()),
    }
}

async fn ping(definition: &CheckDefinition, outbound: &Outbound) -> Result<(), PingError> {
    let target = &definition.h2ping;
    let (host, port) = host_and_port(target).map_err(|cause| PingError::Address { target: target.clone(), cause })?;
    let tls = definition.h2ping_use_tls.then_some(Protocol::Http2);
    let stream = outbound.open(host, port, tls, trust(definition)).await;
    let stream = stream.map_err(|cause| PingError::Connect { target: target.clone(), cause })?;

    let mut builder = http2_client();
    builder.max_header_list_size(HEADERS_MAX);
    // The connection closes when its sender is dropped.
    let (_sender, mut connection) = builder.handshake::<_, Bytes>(stream).await.map_err(PingError::Protocol)?;

    let mut pings = connection.ping_pong().ok_or(PingError::NotSent)?;
    tokio::select! {
        pong = pings.ping(Ping::opaque()) => pong.map(drop).map_err(PingError::Protocol),
        ended = &mut connection => Err(ended.map_or_else(PingError::Protocol, |()| PingError::Closed)),
    }
}
