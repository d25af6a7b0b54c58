//! Sockets: binds UDP and TCP to one port, and transfers frames on streams with limits on size and time.
//!
//! [`Envelope`] encrypts and decrypts everything here. This module does not interpret the content.

use std::{io, net::SocketAddr};

use futures_util::future::BoxFuture;
use lictor_net::peers;
use lictor_sys::sockets::{self, PacketSocket};
use lictor_telemetry::{
    metrics::{
        GOSSIP_DROPPED,
        consul::{GOSSIP_TCP_CONNECT, GOSSIP_TCP_SENT},
    },
    refusals,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use super::{
    envelope::{Envelope, MessageKind, SEAL_BYTES},
    error::{ExchangeError, PoolError},
    key_rounds,
    limits::{CONNECT_TIMEOUT, FIRST_BYTES_TIMEOUT, MAX_FRAME_BYTES, STREAM_TIMEOUT},
    wire::{self, PoolState, Reply, Request},
};
use crate::protocol::clusters;

/// Attempts to find a port that is free for both protocols, if the port is 0.
const PORT_ATTEMPTS: usize = 32;

/// Binds UDP and TCP to the same port.
pub(super) async fn bind(address: SocketAddr) -> Result<(PacketSocket, TcpListener), PoolError> {
    let mut attempts = if address.port() == 0 { PORT_ATTEMPTS } else { 1 };
    loop {
        let listener = sockets::listen_tcp(address)
            .and_then(TcpListener::from_std)
            .map_err(|error| listen_error("tcp", address, error))?;
        let bound = listener.local_addr().map_err(|error| listen_error("tcp", address, error))?;
        attempts -= 1;
        match bind_udp(bound) {
            Ok(socket) => return Ok((socket, listener)),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && attempts > 0 => {}
            Err(error) => return Err(listen_error("udp", bound, error)),
        }
    }
}

/// Keeps the port of a pool that starts later from other processes, until it is dropped.
pub struct ReservedPort {
    _sockets: (PacketSocket, TcpListener),
}

impl ReservedPort {
    /// Fails where the pool would.
    pub async fn bind(address: SocketAddr) -> Result<Self, PoolError> {
        Ok(Self { _sockets: bind(address).await? })
    }
}

fn bind_udp(address: SocketAddr) -> io::Result<PacketSocket> {
    let socket = sockets::bind_udp(address)?;
    socket.set_nonblocking(true)?;
    PacketSocket::from_std(socket)
}

fn listen_error(protocol: &'static str, address: SocketAddr, reason: io::Error) -> PoolError {
    if reason.kind() == io::ErrorKind::AddrInUse {
        PoolError::AddressInUse { protocol, address }
    } else {
        PoolError::Listen { protocol, address, reason }
    }
}

/// Sends a request to the peer at `address` and returns its response.
pub(super) fn ask<'a>(
    address: SocketAddr,
    envelope: &'a Envelope,
    request: &'a Request,
) -> BoxFuture<'a, Result<PoolState, ExchangeError>> {
    Box::pin(async move {
        let connected = timeout(CONNECT_TIMEOUT, peers::connect(address)).await;
        let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let mut stream = connected.map_err(|reason| ExchangeError::Connect { address, reason })?;
        GOSSIP_TCP_CONNECT.increment();

        let sealed = envelope.seal(MessageKind::Exchange, &wire::encode(request));
        let nonce = Envelope::nonce_of(&sealed);
        let exchange = async {
            write_frame(&mut stream, sealed).await?;
            read_frame(&mut stream, MAX_FRAME_BYTES).await
        };
        let frame = match timeout(STREAM_TIMEOUT, exchange).await {
            Ok(frame) => frame.map_err(|reason| ExchangeError::Stream { address, reason })?,
            Err(_) => return Err(ExchangeError::TimedOut { address, limit: STREAM_TIMEOUT }),
        };

        let protocol = |reason: String| ExchangeError::Protocol { address, reason };
        let opened =
            envelope.open_reply(MessageKind::Reply, nonce, &frame).map_err(|error| protocol(error.to_string()))?;
        match wire::decode(&opened.payload).map_err(|error| protocol(error.to_string()))? {
            Reply::Known(pool_state) => Ok(pool_state),
            Reply::Refused(reason) => {
                if clusters::is_refusal(&reason) {
                    refusals::report(refusals::Protocol::Gossip, address, &reason);
                }
                Err(ExchangeError::Refused { address, reason })
            }
        }
    })
}

/// Reads one request from an accepted stream and sends the response that `answer` returns. Ends after one
/// exchange, an invalid frame or a timeout.
pub(super) async fn serve<Answer: Future<Output = Reply>>(
    mut stream: TcpStream,
    envelope: &Envelope,
    answer: impl FnOnce(Request) -> Answer,
) -> io::Result<()> {
    let exchange = async {
        let frame = read_frame(&mut stream, MAX_FRAME_BYTES).await?;
        if MessageKind::of(&frame) == Some(MessageKind::Keys) {
            return key_rounds::serve(&mut stream, envelope, &frame).await;
        }

        let (request, nonce) = match envelope.open(MessageKind::Exchange, &frame) {
            Ok(opened) => (wire::decode(&opened.payload).map_err(|error| error.to_string()), opened.nonce),
            Err(error) => {
                GOSSIP_DROPPED.count(error.reason() as usize);
                (Err(error.to_string()), None)
            }
        };
        drop(frame);

        let reply = match request {
            Ok(request) => answer(request).await,
            Err(reason) => Reply::Refused(reason),
        };
        write_frame(&mut stream, envelope.seal_reply(MessageKind::Reply, nonce, &wire::encode(&reply))).await
    };
    timeout(STREAM_TIMEOUT, exchange).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Answers a request with the reason for its refusal. Keeps only the beginning of the request, to which the response must refer.
pub(super) async fn refuse(mut stream: TcpStream, envelope: &Envelope, reason: String) -> io::Result<()> {
    let length = stream.read_u32().await?;
    let mut request = (&mut stream).take(length.into());
    let mut beginning = Vec::new();
    (&mut request).take(SEAL_BYTES as u64).read_to_end(&mut beginning).await?;
    tokio::io::copy(&mut request, &mut tokio::io::sink()).await?;

    let reply = wire::encode(&Reply::Refused(reason));
    write_frame(&mut stream, envelope.seal_reply(MessageKind::Reply, Envelope::nonce_of(&beginning), &reply)).await
}

pub(super) async fn write_frame(stream: &mut TcpStream, sealed: Vec<u8>) -> io::Result<()> {
    let length = u32::try_from(sealed.len()).map_err(|_| io::Error::other("the frame is too large"))?;
    stream.write_all(&length.to_be_bytes()).await?;
    stream.write_all(&sealed).await?;
    GOSSIP_TCP_SENT.increase(4 + u64::from(length));
    Ok(())
}

/// Reads one frame without decrypting it. Memory grows with the received data, not with the announced length.
pub(super) async fn read_frame(stream: &mut TcpStream, limit: usize) -> io::Result<Vec<u8>> {
    let length = timeout(FIRST_BYTES_TIMEOUT, stream.read_u32()).await.map_err(|_| io::ErrorKind::TimedOut)??;
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > limit {
        return Err(io::Error::other(format!("the announced frame of {length} bytes exceeds the limit of {limit}")));
    }
    let mut sealed = Vec::new();
    stream.take(length as u64).read_to_end(&mut sealed).await?;
    if sealed.len() == length { Ok(sealed) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}
