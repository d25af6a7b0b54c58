//! UDP checks: a run sends a datagram. It passes if a response arrives,
//! and also if none does, since most services ignore a datagram that they do not
//! understand. Only an ICMP error (port unreachable) is critical. As in Consul.

use std::{io, net::SocketAddr, time::Duration};

use futures_util::future::BoxFuture;
use lictor_base::reason::system_reason;
use lictor_net::{
    outbound::{LookupError, Outbound, OutsideNetworks, PortError, host_and_port},
    resolve::connected_socket,
    shortages,
};
use lictor_registry::model::{CheckDefinition, Status};
use lictor_sys::sockets;

use super::{CheckKind, runner::Runner};

const PAYLOAD: &[u8] = b"health";
/// How long to wait for a response or an ICMP error; the latter takes one round trip.
const RESPONSE_WAIT: Duration = Duration::from_secs(1);

/// Why a run fails, in the words of Go's client.
#[derive(Debug, thiserror::Error)]
enum UdpError {
    #[error("dial udp: {0}")]
    Address(PortError),
    #[error("dial udp: {0}")]
    Lookup(LookupError),
    #[error("dial udp: {0}")]
    Outside(#[from] OutsideNetworks),
    #[error("dial udp: lookup {0}: no such host")]
    NoSuchHost(String),
    #[error("dial udp {address}: {}", system_reason(.cause))]
    Socket { address: String, cause: io::Error },
}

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
pub(super) async fn probe(definition: &CheckDefinition, limit: Duration, outbound: &Outbound) -> (Status, String) {
    let address = &definition.udp;
    let sent = send_datagram(address, limit.min(RESPONSE_WAIT).mul_f64(0.9), outbound);
    match shortages::timeout(limit, sent).await {
        Ok(Ok(())) => (Status::Passing, format!("UDP connect {address}: Success")),
        Ok(Err(error)) => (Status::Critical, error.to_string()),
        Err(_) => (Status::Critical, format!("dial udp {address}: i/o timeout")),
    }
}

async fn send_datagram(address: &str, response_wait: Duration, outbound: &Outbound) -> Result<(), UdpError> {
    let (host, port) = host_and_port(address).map_err(UdpError::Address)?;
    let ips = outbound.addresses(host).await.map_err(UdpError::Lookup)?;
    let addresses = outbound.allowed(ips.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())?;
    let target = *addresses.first().ok_or_else(|| UdpError::NoSuchHost(host.into()))?;

    let exchange = async {
        let socket = connected_socket(target).await?;
        socket.send(PAYLOAD).await?;
        match tokio::time::timeout(response_wait, sockets::receive(&socket, &mut [0; 1])).await {
            Ok(Err(error)) => Err(error),
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    };
    exchange.await.map_err(|cause| UdpError::Socket { address: address.into(), cause })
}
