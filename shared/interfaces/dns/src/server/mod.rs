//! Binds the sockets, and starts the tasks that serve them.
//!
//! `datagrams` serves UDP, `connections` accepts all connections, `streams` serves DNS over TCP and TLS, `https`
//! serves DNS over HTTPS, and `quic` DNS over QUIC.

mod connections;
mod datagrams;
mod https;
mod quic;
mod received;
mod streams;

use std::{
    io::ErrorKind,
    net::{SocketAddr, UdpSocket},
    sync::Arc,
};

use lictor_net::{listeners::Listeners, tls::Tls};
use tokio::net::TcpListener;

use self::connections::{ConnectionLimits, Protocol};
use crate::{Error, Responder};

/// Attempts to find a port that is free for both protocols, if the port is 0.
const PORT_ATTEMPTS: usize = 16;

/// Bound sockets, which are not served yet.
#[derive(Debug)]
pub struct Bound {
    sockets: Sockets,
    address: SocketAddr,
}

#[derive(Debug)]
enum Sockets {
    Plain(UdpSocket, TcpListener),
    Encrypted(TcpListener, Protocol),
    Quic(UdpSocket, Arc<Tls>),
}

impl Bound {
    /// The address of the sockets.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Binds UDP and TCP to the same address. Port 0 selects a port that is free for both.
pub async fn bind(address: SocketAddr, listeners: &mut Listeners) -> Result<Bound, Error> {
    let mut attempts = if address.port() == 0 { PORT_ATTEMPTS } else { 1 };
    loop {
        attempts -= 1;
        match bind_both(address, listeners).await {
            Err(Error::Bind { reason, .. }) if attempts > 0 && reason.kind() == ErrorKind::AddrInUse => {}
            bound => return bound,
        }
    }
}

async fn bind_both(address: SocketAddr, listeners: &mut Listeners) -> Result<Bound, Error> {
    let failed =
        |address, protocol| move |reason| Error::Bind { address, protocol, reason, setting: "-dns-port or ports.dns" };
    let tcp = listeners.tcp(address).await.map_err(failed(address, "TCP"))?;
    let address = tcp.local_addr().map_err(failed(address, "TCP"))?;
    let udp = datagrams::bind(address, listeners).await.map_err(failed(address, "UDP"));
    let udp = udp.inspect_err(|_| listeners.close_tcp(address))?;
    Ok(Bound { sockets: Sockets::Plain(udp, tcp), address })
}

/// Binds an address for DNS over TLS (RFC 7858).
pub async fn bind_tls(address: SocketAddr, tls: Arc<Tls>, listeners: &mut Listeners) -> Result<Bound, Error> {
    bind_encrypted(address, Protocol::Tls(tls), "ports.dns_tls", listeners).await
}

/// Binds an address for DNS over HTTPS (RFC 8484).
pub async fn bind_https(address: SocketAddr, tls: Arc<Tls>, listeners: &mut Listeners) -> Result<Bound, Error> {
    bind_encrypted(address, Protocol::Https(tls), "ports.dns_https", listeners).await
}

async fn bind_encrypted(
    address: SocketAddr,
    protocol: Protocol,
    setting: &'static str,
    listeners: &mut Listeners,
) -> Result<Bound, Error> {
    let failed = |reason| Error::Bind { address, protocol: "TCP", reason, setting };
    let tcp = listeners.tcp(address).await.map_err(failed)?;
    let address = tcp.local_addr().map_err(failed)?;
    Ok(Bound { sockets: Sockets::Encrypted(tcp, protocol), address })
}

/// Fails if there are addresses for DNS over QUIC, and this program lacks that feature.
pub fn check_quic(addresses: &[SocketAddr]) -> Result<(), Error> {
    if cfg!(feature = "quic") || addresses.is_empty() { Ok(()) } else { Err(Error::WithoutQuic) }
}

/// Binds an address for DNS over QUIC (RFC 9250).
pub async fn bind_quic(address: SocketAddr, tls: Arc<Tls>, listeners: &mut Listeners) -> Result<Bound, Error> {
    check_quic(&[address])?;
    if tls.dns_quic().is_none() {
        return Err(Error::WithoutCertificate(address));
    }
    let failed = |reason| Error::Bind { address, protocol: "UDP", reason, setting: "ports.dns_quic" };
    let udp = listeners.udp(address).await.map_err(failed)?;
    let address = udp.local_addr().map_err(failed)?;
    Ok(Bound { sockets: Sockets::Quic(udp, tls), address })
}

/// What the sockets of a node share.
pub struct DnsServer {
    responder: Arc<Responder>,
    limits: Arc<ConnectionLimits>,
}

impl DnsServer {
    pub fn new(responder: Arc<Responder>) -> Self {
        Self { responder, limits: Arc::new(ConnectionLimits::new()) }
    }

    /// Starts the tasks that answer queries, and returns immediately. If a socket fails, its task ends, which stops
    /// the process.
    pub fn serve(&self, bound: Bound) {
        serve_one(bound, self.responder.clone(), self.limits.clone());
    }
}

fn serve_one(Bound { sockets, address }: Bound, responder: Arc<Responder>, limits: Arc<ConnectionLimits>) {
    let tasks = responder.tasks.clone();
    let (tcp, protocol) = match sockets {
        Sockets::Plain(udp, tcp) => {
            datagrams::serve(udp, address, &responder, &tasks);
            (tcp, Protocol::Tcp)
        }
        Sockets::Encrypted(tcp, protocol) => (tcp, protocol),
        Sockets::Quic(udp, tls) => {
            // `bind_quic` has checked this. The condition lets the linker omit QUIC.
            if cfg!(feature = "quic") {
                tasks.spawn("DNS over QUIC", async move { quic::serve(udp, address, &tls, &limits, &responder).await });
            }
            return;
        }
    };
    tasks.spawn_loop(
        "DNS connections",
        async move { connections::accept_all(&tcp, &protocol, &limits, &responder).await },
    );
}
