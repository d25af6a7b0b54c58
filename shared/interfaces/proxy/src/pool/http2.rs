//! HTTP/2 connections to an instance.
//!
//! Streams can harm each other in many ways: they share the instance's window, and servers end a connection with too many resets or
//! too large headers. So a connection has the streams of only one client at a time. The client borrows a *group* of connections, which
//! grows when the instance's limit of streams is reached, and returns it with its last stream.

use std::{
    collections::{HashMap, hash_map::Entry},
    future::poll_fn,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, Waker},
    time::Duration,
};

use bytes::Bytes;
use h2::client::SendRequest;
use lictor_net::limits::{Lease, resets::http2_client};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::{
    BUFFER_BYTES, BoxError, SMALL_FRAMES_BYTES, Socket,
    client::ClientId,
    early_response::LateWriteErrors,
    endpoint::{ConnectError, Dialer, Endpoint},
};

/// The streams on one connection, unless the instance allows fewer.
const MAX_STREAMS: usize = 100;
const STREAM_WINDOW_BYTES: u32 = 256 << 10;

/// It is locked while a connection is opened, so that concurrent requests wait for that.
type Group = Arc<tokio::sync::Mutex<Vec<Arc<Connection>>>>;

#[derive(Default)]
pub(super) struct Pool(Mutex<Groups>);

#[derive(Default)]
struct Groups {
    /// Each with the number of its loans.
    lent: HashMap<ClientId, (Group, usize)>,
    /// Each with the time of its return. The most recent one is last.
    idle: Vec<(Group, Instant)>,
}

impl Pool {
    pub fn sweep(&self, max_idle: Duration) {
        self.0.lock().idle.retain(|(_, returned)| returned.elapsed() < max_idle);
    }
}

/// Keeps a group with its client.
struct Loan {
    endpoint: Arc<Endpoint>,
    client: ClientId,
}

impl Loan {
    fn take(endpoint: &Arc<Endpoint>, client: ClientId) -> (Self, Group) {
        let Groups { lent, idle } = &mut *endpoint.pool.http2.0.lock();
        let (group, loans) = lent.entry(client).or_insert_with(|| (idle.pop().map_or_default(|(group, _)| group), 0));
        *loans += 1;
        (Self { endpoint: endpoint.clone(), client }, group.clone())
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let Groups { lent, idle } = &mut *self.endpoint.pool.http2.0.lock();
        let Entry::Occupied(mut entry) = lent.entry(self.client) else { return };
        let (_, loans) = entry.get_mut();
        *loans -= 1;
        if *loans == 0 {
            let (group, _) = entry.remove();
            idle.push((group, Instant::now()));
        }
    }
}

/// The room for one stream.
pub(super) struct Slot {
    connection: Arc<Connection>,
    loan: Loan,
}

impl Slot {
    pub async fn reserve(endpoint: &Arc<Endpoint>, client: ClientId, dialer: Dialer<'_>) -> Result<Self, ConnectError> {
        let begun = Instant::now();
        let (loan, group) = Loan::take(endpoint, client);
        let mut group = group.lock().await;
        group.retain(|connection| connection.is_usable_by(client));
        if let Some(connection) = group.iter().find(|connection| connection.has_room()) {
            return Ok(Self { connection: connection.clone(), loan });
        }

        // Requests that have waited for a failed connection do not each wait again.
        if (endpoint.is_avoided() || endpoint.has_failed()) && begun.elapsed() >= dialer.timeout / 2 {
            return Err(ConnectError::Timeout(endpoint.to_string()));
        }
        // The futures are boxed, because few requests need them.
        let (socket, lease) = Box::pin(endpoint.connect(dialer)).await?;
        let opened = tokio::select! {
            opened = Box::pin(Connection::open(socket, lease)) => opened,
            () = endpoint.failure() => Err("it is silent, and the registry has it as failed or gone".into()),
        };
        let connection = Arc::new(opened.map_err(|cause| ConnectError::Http2(endpoint.to_string(), cause))?);
        group.push(connection.clone());
        Ok(Self { connection, loan })
    }

    pub fn sender(&self) -> SendRequest<Bytes> {
        self.connection.sender.clone()
    }

    /// Notes that the stream has not ended in order.
    pub fn note_reset(&self) {
        self.connection.reset_by.get_or_init(|| self.loan.client);
    }
}

/// Its group has one reference to it, and each slot another.
struct Connection {
    sender: SendRequest<Bytes>,
    /// The instance may count resets against the connection, so no other client gets it.
    reset_by: OnceLock<ClientId>,
}

impl Connection {
    /// Returns when the instance has announced its limits. A slow instance may take as long for that as for a response.
    async fn open(socket: Socket, lease: Lease) -> Result<Self, BoxError> {
        // The connection's window covers all streams, so that a slow reader blocks no other.
        let (sender, mut connection) = http2_client()
            .initial_max_send_streams(0)
            .max_header_list_size(BUFFER_BYTES as u32)
            .max_send_buffer_size(BUFFER_BYTES)
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(MAX_STREAMS as u32 * STREAM_WINDOW_BYTES)
            .data_frame_budget(SMALL_FRAMES_BYTES as usize)
            .handshake(LateWriteErrors::new(socket))
            .await?;

        let announced = poll_fn(|cx| match Pin::new(&mut connection).poll(cx)? {
            Poll::Ready(()) => Poll::Ready(Err(BoxError::from("it has closed the connection"))),
            Poll::Pending if sender.current_max_send_streams() > 0 => Poll::Ready(Ok(())),
            Poll::Pending => Poll::Pending,
        });
        announced.await?;
        super::drive(connection, lease);
        Ok(Self { sender, reset_by: OnceLock::new() })
    }

    fn is_usable_by(&self, client: ClientId) -> bool {
        let readiness = self.sender.clone().poll_ready(&mut Context::from_waker(Waker::noop()));
        matches!(readiness, Poll::Ready(Ok(()))) && self.reset_by.get().is_none_or(|other| *other == client)
    }

    fn has_room(self: &Arc<Self>) -> bool {
        Arc::strong_count(self) <= self.sender.current_max_send_streams().min(MAX_STREAMS)
    }
}
