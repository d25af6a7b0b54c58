//! Concurrent queries on one connection of TCP (RFC 7766) or TLS (RFC 7858).
//!
//! The multiplexer of `hickory-resolver` is not used, because it drops each response with a record that it cannot decode.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use futures_util::{StreamExt, future::BoxFuture};
use hickory_proto::op::SerialMessage;
use hickory_resolver::net::{DnsStreamHandle, runtime::iocompat::AsyncIoTokioAsStd, tcp::TcpStream};
use tokio::sync::{mpsc, oneshot};

use super::{
    connection::{QueryError, Socket},
    question::ForwardedQuery,
    response::RawResponse,
    shares::MAX_IN_FLIGHT,
};

/// The most queries that a connection queues or has open. It includes those that their callers have abandoned.
const MAX_QUERIES: usize = 2 * MAX_IN_FLIGHT;

pub(super) struct Pipeline {
    queries: mpsc::Sender<OpenQuery>,
    has_changed_order: Arc<AtomicBool>,
}

struct OpenQuery {
    query: ForwardedQuery,
    caller: oneshot::Sender<io::Result<RawResponse>>,
}

impl Pipeline {
    /// Also returns the future that drives the connection. It ends when the pipeline is dropped or the connection closes.
    pub fn new(socket: Socket, peer: SocketAddr) -> (Self, BoxFuture<'static, ()>) {
        let (queries, receiver) = mpsc::channel(MAX_QUERIES);
        let has_changed_order = Arc::<AtomicBool>::default();
        let driver = Box::pin(drive(socket, peer, receiver, has_changed_order.clone()));
        (Self { queries, has_changed_order }, driver)
    }

    /// Whether a response has overtaken that of an earlier query.
    pub fn has_changed_order(&self) -> bool {
        self.has_changed_order.load(Relaxed)
    }

    pub async fn ask(&self, query: &ForwardedQuery) -> Result<RawResponse, QueryError> {
        let closed = || QueryError::Connection(io::ErrorKind::UnexpectedEof.into());
        let (caller, response) = oneshot::channel();
        self.queries.send(OpenQuery { query: query.clone(), caller }).await.map_err(|_| closed())?;
        response.await.map_err(|_| closed())?.map_err(QueryError::Response)
    }
}

async fn drive(
    socket: Socket,
    peer: SocketAddr,
    mut queries: mpsc::Receiver<OpenQuery>,
    has_changed_order: Arc<AtomicBool>,
) {
    let (mut responses, mut writer) =
        TcpStream::from_stream_with_buffer_size(AsyncIoTokioAsStd(socket), peer, MAX_QUERIES);
    let mut open = HashMap::<u16, OpenQuery>::new();
    // IDs ascend, so that a late response meets no new query.
    let mut id = 0_u16;
    let mut responses_so_far = 0_u16;
    loop {
        tokio::select! {
            next = queries.recv() => {
                let Some(next) = next else { return };
                if open.len() >= MAX_QUERIES {
                    open.retain(|_, query| !query.caller.is_closed());
                }
                id = id.wrapping_add(1);
                if writer.send(SerialMessage::new(next.query.packet(id), peer)).is_err() {
                    return;
                }
                open.insert(id, next);
            }
            response = responses.next() => {
                let Some(Ok(response)) = response else { return };
                responses_so_far = responses_so_far.wrapping_add(1);
                has_changed_order.fetch_or(!response.bytes().starts_with(&responses_so_far.to_be_bytes()), Relaxed);
                deliver(response.bytes(), &mut open);
            }
        }
    }
}

fn deliver(packet: &[u8], open: &mut HashMap<u16, OpenQuery>) {
    let Some(id) = packet.first_chunk().copied().map(u16::from_be_bytes) else { return };
    let Some(OpenQuery { query, caller }) = open.remove(&id) else { return };
    let received = RawResponse::receive(packet, id, &query);
    // The caller may have given up.
    drop(caller.send(received.unwrap_or_else(|| Err(io::ErrorKind::InvalidData.into()))));
}
