//! Accepts connections for DNS over TCP, TLS and HTTPS, and limits their number.
//!
//! Encrypted connections have separate limits, so their clients cannot keep others from using plain TCP.

use std::{net::IpAddr, sync::Arc, time::Duration};

use lictor_base::tasks::run_with_grace;
use lictor_net::{
    limits::{Capacity, Claimant, Port, share},
    tls::{self, IncomingConnection, Tls},
};
use lictor_telemetry::metrics::ExceededLimit;
use tokio::{
    net::{TcpListener, TcpStream},
    time::sleep,
};

use super::{https, streams};
use crate::{handler::Transport, responder::Responder};

/// Limit on concurrent plain TCP connections; one client may have a quarter of them. Further ones are closed
/// immediately.
const MAX_PLAIN: usize = 512;
/// Limit on concurrent encrypted connections. Clients keep them open, because a new one costs a handshake.
const MAX_ENCRYPTED: usize = 16 * 1024;
/// The most connections of one client to either kind of port. An unfinished handshake can hold 100 kB.
const MAX_OF_CLIENT: usize = 1024;
/// The most open queries of one client over HTTPS and QUIC, where each has its own buffers.
const STREAMS_OF_CLIENT: usize = 2048;
/// What a connection and an open query count in the memory budget, in bytes.
const PLAIN_BYTES: usize = 32 << 10;
const ENCRYPTED_BYTES: usize = 64 << 10;
const STREAM_BYTES: usize = 8 << 10;
/// Pause after accepting a connection has failed, usually because no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// What clients speak on a port.
#[derive(Clone, Debug)]
pub(super) enum Protocol {
    /// DNS over TCP.
    Tcp,
    /// DNS over TLS (RFC 7858).
    Tls(Arc<Tls>),
    /// DNS over HTTPS (RFC 8484).
    Https(Arc<Tls>),
}

/// The limits on the connections of all ports.
pub(super) struct ConnectionLimits {
    plain: Capacity,
    encrypted: Capacity,
    /// The open queries over HTTPS and QUIC.
    pub streams: Capacity,
}

impl ConnectionLimits {
    pub fn new() -> Self {
        let pool =
            |total: usize| Capacity::new(ExceededLimit::DnsConnections, total, (total / 4).clamp(1, MAX_OF_CLIENT));
        Self {
            plain: pool(share(Port::Dns, MAX_PLAIN)).weighing(PLAIN_BYTES),
            encrypted: pool(share(Port::EncryptedDns, MAX_ENCRYPTED)).weighing(ENCRYPTED_BYTES),
            streams: Capacity::new(ExceededLimit::DnsQueries, MAX_ENCRYPTED, STREAMS_OF_CLIENT).weighing(STREAM_BYTES),
        }
    }

    fn of(&self, protocol: &Protocol) -> &Capacity {
        if matches!(protocol, Protocol::Tcp) { &self.plain } else { &self.encrypted }
    }

    /// The limit for encrypted connections.
    pub fn encrypted(&self) -> &Capacity {
        &self.encrypted
    }
}

/// Accepts connections and serves each in a task, until it is dropped.
pub(super) async fn accept_all(
    listener: &TcpListener,
    protocol: &Protocol,
    limits: &ConnectionLimits,
    responder: &Arc<Responder>,
) {
    loop {
        let (stream, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::debug!(%error, "DNS: cannot accept connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(connection_permit) = limits.of(protocol).take(Claimant::client(client.ip()), 1) else {
            continue;
        };
        let responder = responder.clone();
        let protocol = protocol.clone();
        let open_queries = limits.streams.clone();
        responder.tasks.clone().spawn_short(async move {
            serve(stream, protocol, responder, open_queries, client.ip()).await;
            drop(connection_permit);
        });
    }
}

async fn serve(
    stream: TcpStream,
    protocol: Protocol,
    responder: Arc<Responder>,
    open_queries: Capacity,
    client: IpAddr,
) {
    let stopping = responder.tasks.stopping();
    // The futures are boxed. Otherwise a task would reserve space for all of them, and twice for a cancellable one.
    let ended = match protocol {
        Protocol::Tcp => {
            let (from, to) = stream.into_split();
            let serving = Box::pin(streams::serve(from, to, Transport::Tcp, &responder, client));
            run_with_grace(&stopping, serving).await
        }
        Protocol::Tls(tls) => {
            let (from, to) = tokio::io::split(encrypted(stream, tls, tls::Port::DnsTls));
            let serving = Box::pin(streams::serve(from, to, Transport::Encrypted, &responder, client));
            run_with_grace(&stopping, serving).await
        }
        Protocol::Https(tls) => {
            Box::pin(https::serve(encrypted(stream, tls, tls::Port::DnsHttps), responder, open_queries, client)).await;
            None
        }
    };
    if let Some(Err(error)) = ended {
        tracing::debug!(%client, %error, "DNS: the connection ended");
    }
}

fn encrypted(stream: TcpStream, tls: Arc<Tls>, port: tls::Port) -> IncomingConnection {
    // A response is one write, so waiting to combine it with another only delays it.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "TCP_NODELAY");
    }
    IncomingConnection::new(stream, tls, port)
}
