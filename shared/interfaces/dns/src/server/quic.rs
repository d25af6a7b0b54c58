//! DNS over QUIC (RFC 9250). Every query has its own stream.

use std::{
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

use hickory_proto::rr::rdata::opt::EdnsCode;
use lictor_net::{
    limits::{Capacity, Claimant},
    tls::Tls,
};
use quinn::{
    Connection, Endpoint, EndpointConfig, Incoming, RecvStream, SendStream, ServerConfig, TokioRuntime,
    TransportConfig, VarInt, crypto::rustls::QuicServerConfig,
};
use tokio::time::timeout;

use super::{
    connections::ConnectionLimits,
    streams::{IDLE_ENCRYPTED, MAX_WAITING, MESSAGE_TIMEOUT},
};
use crate::{
    Error,
    handler::{QUESTION_BYTES, Transport},
    options,
    responder::{Outcome, Responder},
};

/// Codes for the end of a connection (RFC 9250, section 8.4).
const NO_ERROR: VarInt = VarInt::from_u32(0);
const PROTOCOL_ERROR: VarInt = VarInt::from_u32(2);
const EXCESSIVE_LOAD: VarInt = VarInt::from_u32(4);
/// Timeout for a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The data of a connection that may be in memory: unread queries, and responses that the client has not
/// confirmed.
const RECEIVED_BYTES: u32 = MAX_WAITING * QUESTION_BYTES as u32;
const SENT_BYTES: u64 = 256 * 1024;

/// Serves clients until the tasks stop.
pub(super) async fn serve(
    socket: UdpSocket,
    address: SocketAddr,
    tls: &Tls,
    limits: &ConnectionLimits,
    responder: &Arc<Responder>,
) -> Result<(), Error> {
    let stopping = responder.tasks.stopping();
    let failed = |reason| Error::Socket { address, protocol: "UDP", reason };
    let mut certificate = tls.dns_quic();
    let mut config = certificate.as_deref().map(configuration).transpose().map_err(failed)?;
    socket.set_nonblocking(true).map_err(failed)?;
    let endpoint = Endpoint::new(EndpointConfig::default(), config.as_deref().cloned(), socket, Arc::new(TokioRuntime));
    let endpoint = endpoint.map_err(failed)?;

    while let Some(Some(incoming)) = stopping.run_until_cancelled(endpoint.accept()).await {
        // A forged source address must not use up the share of its owner (RFC 9000, section 8.1.2).
        if !incoming.remote_address_validated() {
            drop(incoming.retry());
            continue;
        }

        let current = tls.dns_quic();
        if current.as_ref().map(Arc::as_ptr) != certificate.as_ref().map(Arc::as_ptr) {
            config = current.as_deref().map(configuration).transpose().map_err(failed)?;
            certificate = current;
        }

        let client = incoming.remote_address();
        let Ok(connection_permit) = limits.encrypted().take(Claimant::client(client.ip()), 1) else {
            incoming.refuse();
            continue;
        };
        let responder = responder.clone();
        let config = config.clone();
        let stopping = stopping.clone();
        let open_queries = limits.streams.clone();
        responder.tasks.clone().spawn_short(async move {
            let serving = accept(incoming, config, &responder, &open_queries);
            if let Some(Err(error)) = stopping.run_until_cancelled(serving).await {
                tracing::debug!(%client, %error, "DNS: the connection ended");
            }
            drop(connection_permit);
        });
    }

    endpoint.close(NO_ERROR, b"");
    // Frees the port for the next process.
    let _ = timeout(MESSAGE_TIMEOUT, endpoint.wait_idle()).await;
    Ok(())
}

fn configuration(tls: &rustls::ServerConfig) -> io::Result<Arc<ServerConfig>> {
    let crypto = QuicServerConfig::try_from(tls.clone()).map_err(io::Error::other)?;
    let mut config = ServerConfig::with_crypto(Arc::new(crypto));
    let mut transport = TransportConfig::default();
    transport
        .max_idle_timeout(Some(IDLE_ENCRYPTED.try_into().map_err(io::Error::other)?))
        .max_concurrent_bidi_streams(MAX_WAITING.into())
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .stream_receive_window(u32::from(QUESTION_BYTES).into())
        .receive_window(RECEIVED_BYTES.into())
        .send_window(SENT_BYTES);
    config.transport_config(Arc::new(transport));
    Ok(Arc::new(config))
}

async fn accept(
    incoming: Incoming,
    config: Option<Arc<ServerConfig>>,
    responder: &Arc<Responder>,
    open_queries: &Capacity,
) -> io::Result<()> {
    let Some(config) = config else {
        incoming.refuse();
        return Ok(());
    };
    let connecting = incoming.accept_with(config)?;
    let connection = timeout(HANDSHAKE_TIMEOUT, connecting).await??;
    let client = connection.remote_address().ip();
    loop {
        let (to, from) = connection.accept_bi().await?;
        let Ok(lease) = open_queries.take(Claimant::client(client), 1) else {
            connection.close(EXCESSIVE_LOAD, b"too many open queries");
            return Ok(());
        };
        let connection = connection.clone();
        let responder = responder.clone();
        responder.tasks.clone().spawn_short(async move {
            let answered = timeout(IDLE_ENCRYPTED, answer(&connection, from, to, &responder, client)).await;
            drop(lease);
            if let Ok(Err(error)) = answered {
                tracing::debug!(%client, %error, "DNS: the stream ended");
            }
        });
    }
}

/// Answers the query on a stream. Its message is preceded by its length, as over TCP.
async fn answer(
    connection: &Connection,
    mut from: RecvStream,
    mut to: SendStream,
    responder: &Arc<Responder>,
    client: IpAddr,
) -> io::Result<()> {
    let message = timeout(MESSAGE_TIMEOUT, from.read_to_end(usize::from(QUESTION_BYTES) + 2)).await?;
    let message = message.map_err(io::Error::other)?;
    let question = message.split_first_chunk().and_then(|(length, question)| {
        // The stream identifies the query, so its ID must be 0 (section 4.2.1).
        (usize::from(u16::from_be_bytes(*length)) == question.len() && question.starts_with(&[0, 0]))
            .then_some(question)
    });
    let Some(question) = question else {
        connection.close(PROTOCOL_ERROR, b"one query with its length and the ID 0 is expected");
        return Ok(());
    };
    if options::has(question, EdnsCode::Keepalive) {
        // Section 5.5.2.
        connection.close(PROTOCOL_ERROR, b"the option edns-tcp-keepalive is not allowed");
        return Ok(());
    }

    let answer = match responder.answer_packet(question, Transport::Encrypted, client) {
        Outcome::Now(answer) => answer,
        Outcome::PendingReply(pending) => pending.reply().await,
    };
    let Some(answer) = answer else {
        connection.close(PROTOCOL_ERROR, b"this is not a query");
        return Ok(());
    };

    let length = u16::try_from(answer.len()).map_err(io::Error::other)?;
    to.write_all(&length.to_be_bytes()).await?;
    to.write_all(&answer).await?;
    to.finish()?;
    // Without a confirmation, the client may not have received everything.
    to.stopped().await.map(drop)?;
    Ok(())
}
