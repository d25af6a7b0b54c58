//! TCP checks: a run opens a connection, with a TLS handshake if configured.

use std::time::Duration;

use futures_util::future::BoxFuture;
use lictor_net::{
    outbound::{Outbound, Protocol, host_and_port},
    shortages,
};
use lictor_registry::model::{CheckDefinition, Status};
use tokio::io::AsyncWriteExt;

use super::{CheckKind, error::TargetError, runner::Runner, trust};

/// Opens a connection.
pub(super) struct Tcp;

impl CheckKind for Tcp {
    fn name(&self) -> &'static str {
        "tcp"
    }

    fn is_selected(&self, definition: &CheckDefinition) -> bool {
        !definition.tcp.is_empty()
    }

    fn run<'a>(&self, runner: &'a Runner) -> BoxFuture<'a, ()> {
        Box::pin(runner.repeat_request(probe))
    }
}

/// Connects to the `host:port` of `definition` and closes the connection.
pub(super) async fn probe(definition: &CheckDefinition, limit: Duration, outbound: &Outbound) -> (Status, String) {
    let address = &definition.tcp;
    let (kind, tls) = if definition.tcp_use_tls { ("TCP+TLS", Some(Protocol::Any)) } else { ("TCP", None) };
    let connected = async {
        let (host, port) = host_and_port(address).map_err(TargetError::Address)?;
        let mut stream = outbound.open(host, port, tls, trust(definition)).await?;
        // Servers log an error if TLS ends without its closing message.
        let _ = stream.shutdown().await;
        Ok::<(), TargetError>(())
    };

    match shortages::timeout(limit, connected).await {
        Ok(Ok(())) => (Status::Passing, format!("{kind} connect {address}: Success")),
        Ok(Err(error)) => (Status::Critical, error.to_string()),
        Err(_) => (Status::Critical, format!("dial tcp {address}: i/o timeout")),
    }
}
