//! UDP checks: a run sends a datagram. It passes if a response arrives,
//! and also if none does, since most services ignore a datagram that they do not
//! understand. Only an ICMP error (port unreachable) is critical. As in Consul.

use std::{net::SocketAddr, time::Duration};

use futures_util::future::BoxFuture;
use lictor_base::reason::system_reason;
use lictor_net::{
    outbound::{Outbound, host_and_port},
    resolve::connected_socket,
};
use lictor_registry::model::{CheckDefinition, Status};

use super::{CheckKind, runner::Runner};

const QUESTION: &[u8] = b"health";
/// How long to wait for a response or an ICMP error; the latter takes one round trip.
const SILENCE: Duration = Duration::from_secs(1);

/// Sends a datagram.
pub(super) struct Udp;

impl CheckKind for Udp {
    fn name(&self) -> &'static str {
        "udp"
    }

    fn is_selected(&self, definition: &CheckDefinition) -> bool {
        !definition.udp.is_empty()
    }

    fn run<'a>(&self, runner: &'a Runner) -> BoxFuture<'a, ()> {
        Box::pin(runner.repeat_request(probe))
    }
}

/// Sends a datagram to the `host:port` of `definition`; `limit` is the check's timeout.
async fn probe(definition: &CheckDefinition, limit: Duration, outbound: &Outbound) -> (Status, String) {
    let address = &definition.udp;
    let asked = ask(address, limit.min(SILENCE).mul_f64(0.9), outbound);
    match tokio::time::timeout(limit, asked).await {
        Ok(Ok(())) => (Status::Passing, format!("UDP connect {address}: Success")),
        Ok(Err(failure)) => (Status::Critical, failure),
        Err(_) => (Status::Critical, format!("dial udp {address}: i/o timeout")),
    }
}

async fn ask(address: &str, patience: Duration, outbound: &Outbound) -> Result<(), String> {
    let failed = |error: String| format!("dial udp: {error}");
    let (host, port) = host_and_port(address).map_err(|error| failed(error.to_string()))?;
    let found = outbound.addresses(host).await.map_err(|error| failed(error.to_string()))?;
    let ip = *found.first().ok_or_else(|| failed(format!("lookup {host}: no such host")))?;
    let exchange = async {
        let socket = connected_socket(SocketAddr::new(ip, port)).await?;
        socket.send(QUESTION).await?;
        match tokio::time::timeout(patience, socket.recv(&mut [0; 1])).await {
            Ok(Err(error)) => Err(error),
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    };
    exchange.await.map_err(|error: std::io::Error| format!("dial udp {address}: {}", system_reason(&error)))
}
