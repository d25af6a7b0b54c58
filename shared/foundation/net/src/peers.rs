//! Opens TCP connections to other nodes. They leave from the node's bound address, by which firewalls and the limits of servers
//! know it.
//!
//! On a host with several networks, that address may not reach the destination, and its packets may be dropped without a sign. So a
//! second attempt soon follows from the address that the system selects.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::OnceLock,
    time::Duration,
};

use futures_util::future::BoxFuture;
use lictor_sys::sockets::{self, SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::{listeners::QUEUED_CONNECTIONS, resolve::connected_socket, staggered::first_success};

/// The default of `ports.server`.
pub const SERVER_PORT: u16 = 8300;
/// How long the attempt from the bound address runs alone.
const HEAD_START: Duration = Duration::from_millis(250);
/// After this silence, the system asks whether the peer still exists. Peers ping more often, so it rarely has to.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(7);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

static BOUND: OnceLock<IpAddr> = OnceLock::new();

/// Sets the bound address of this process. Only the first call counts.
pub fn set_bound_address(address: IpAddr) {
    BOUND.get_or_init(|| address);
}

/// Connects to a node. The caller sets the timeout.
pub fn connect(peer: SocketAddr) -> BoxFuture<'static, io::Result<TcpStream>> {
    Box::pin(async move {
        let stream = connect_from(BOUND.get().copied(), peer).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    })
}

/// As [`connect`], for `host:port`. The system selects the source for a name.
pub fn connect_to(peer: &str) -> BoxFuture<'_, io::Result<TcpStream>> {
    Box::pin(async move {
        if let Ok(peer) = peer.parse() {
            return connect(peer).await;
        }
        let stream = TcpStream::connect(peer).await?;
        stream.set_nodelay(true)?;
        Ok(stream)
    })
}

/// Opens a port for other agents. Its connections close when sent data stays unacknowledged for `limit`.
pub fn listen(address: SocketAddr, limit: Duration) -> io::Result<TcpListener> {
    let socket = sockets::bind_tcp(address)?;
    // Accepted connections inherit the option.
    sockets::set_user_timeout(&socket, limit)?;
    socket.listen(QUEUED_CONNECTIONS.into())?;
    TcpListener::from_std(socket.into())
}

/// Lets the system close a connection whose peer does not acknowledge data within `limit`, also while it is idle.
pub fn close_when_unacknowledged(stream: &TcpStream, limit: Duration) -> io::Result<()> {
    let socket = SockRef::from(stream);
    sockets::set_user_timeout(&socket, limit)?;
    sockets::set_keepalive(&socket, &TcpKeepalive::new().with_time(KEEPALIVE_IDLE).with_interval(KEEPALIVE_INTERVAL))
}

async fn connect_from(bound: Option<IpAddr>, peer: SocketAddr) -> io::Result<TcpStream> {
    let bound = bound.filter(|bound| !bound.is_unspecified() && bound.is_ipv4() == peer.is_ipv4());
    if bound.is_none() || bound == selected_source(peer).await {
        return attempt(None, peer).await;
    }

    let attempts = vec![attempt(bound, peer), attempt(None, peer)];
    let connected = first_success(attempts, HEAD_START).await;
    connected.map_err(|mut errors| errors.pop().unwrap_or_else(|| io::ErrorKind::NotConnected.into()))
}

/// The source address that the system's routes select. No packet is sent.
async fn selected_source(peer: SocketAddr) -> Option<IpAddr> {
    Some(connected_socket(peer).await.ok()?.local_addr().ok()?.ip())
}

async fn attempt(source: Option<IpAddr>, peer: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpSocket::from_std_stream(sockets::tcp_socket(peer)?.into());
    if let Some(source) = source {
        socket.bind((source, 0).into())?;
    }
    socket.connect(peer).await
}

#[cfg(test)]
mod tests {
    use lictor_test_support::ReservedPort;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_bound_address_is_the_source_where_it_can_be() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for (bound, expected) in [
            ("127.0.0.7", "127.0.0.7"),
            ("127.0.0.1", "127.0.0.1"),
            ("0.0.0.0", "127.0.0.1"),
            ("::1", "127.0.0.1"),
            // No address of this host.
            ("203.0.113.7", "127.0.0.1"),
        ] {
            let stream = connect_from(bound.parse().ok(), listener.local_addr().unwrap()).await.unwrap();
            assert_eq!(stream.local_addr().unwrap().ip().to_string(), expected, "{bound}");
        }
    }

    #[tokio::test]
    async fn an_unusable_source_does_not_hide_a_closed_port() {
        let closed = ReservedPort::free();
        let error = connect_from("203.0.113.7".parse().ok(), closed.address).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    }
}
