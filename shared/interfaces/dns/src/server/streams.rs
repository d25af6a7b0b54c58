//! Serves a connection on which each message is preceded by its length: DNS over TCP (RFC 1035, section 4.2.2) and over
//! TLS (RFC 7858).
//!
//! Queries that need another server run in their own tasks, so the responses on a connection may be out of order
//! (RFC 7766, section 6.2.1.1). Queries that arrive together are answered together, with one write. A connection is
//! closed when it is idle or when the client does not read. When the node stops, a new connection can still send its first query.

use std::{
    io::{self, ErrorKind},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use lictor_base::tasks::run_with_grace;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    sync::{Mutex, Semaphore},
    time::timeout,
};

use super::received::QueryReader;
use crate::{
    handler::Transport,
    responder::{Outcome, Responder},
};

/// Timeout for the next query on a plain connection.
const IDLE_PLAIN: Duration = Duration::from_secs(10);
/// Timeout for the next query on an encrypted connection, which costs more to replace.
pub(super) const IDLE_ENCRYPTED: Duration = Duration::from_mins(1);
/// Timeout for the rest of a query after its length, and for the client to read a response.
pub(super) const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Limit on queries of one connection that wait for other servers. Above it, the connection is not read.
pub(super) const MAX_WAITING: u32 = 32;
/// Responses are written when they have this size, even if more queries have arrived. Idle connections keep less.
const RESPONSE_BYTES: usize = 16 * 1024;
const IDLE_BYTES: usize = 256;

/// Serves a connection until it ends.
pub(super) async fn serve(
    from: impl AsyncRead + Unpin,
    to: impl AsyncWrite + Unpin + Send + 'static,
    transport: Transport,
    responder: &Arc<Responder>,
    client: IpAddr,
) -> io::Result<()> {
    let to = Arc::new(Mutex::new(to));
    let ended = answer_all(from, &to, transport, responder, client).await;
    // A client of TLS would take a missing end for an interrupted connection.
    let closed = timeout(MESSAGE_TIMEOUT, async { to.lock().await.shutdown().await }).await;
    ended.and(closed?)
}

async fn answer_all(
    from: impl AsyncRead + Unpin,
    to: &Arc<Mutex<impl AsyncWrite + Unpin + Send + 'static>>,
    transport: Transport,
    responder: &Arc<Responder>,
    client: IpAddr,
) -> io::Result<()> {
    let idle = if transport == Transport::Encrypted { IDLE_ENCRYPTED } else { IDLE_PLAIN };
    let waiting = Arc::new(Semaphore::new(MAX_WAITING as usize));
    let mut received = QueryReader::new(from);
    let mut answers = Vec::new();
    let mut stopped = Box::pin(responder.tasks.stopping().cancelled_owned());
    let mut has_asked = false;
    loop {
        if answers.len() >= RESPONSE_BYTES || !received.has_query() {
            send(to, &mut answers).await?;
        }
        let question = tokio::select! {
            biased;
            next = received.next(idle) => match next {
                Ok(question) => question,
                Err(error) if error.kind() == ErrorKind::TimedOut => return Err(error),
                // The client has finished sending.
                Err(_) => break,
            },
            () = &mut stopped, if has_asked => break,
        };
        has_asked = true;
        match responder.answer_packet(question, transport, client) {
            Outcome::Now(None) => return send(to, &mut answers).await,
            Outcome::Now(Some(answer)) => append(&mut answers, &answer)?,
            Outcome::PendingReply(pending) => {
                send(to, &mut answers).await?;
                let query_permit = waiting.clone().acquire_owned().await.map_err(io::Error::other)?;
                let to = to.clone();
                let stopping = responder.tasks.stopping();
                responder.tasks.spawn_short(async move {
                    if let Some(Some(answer)) = run_with_grace(&stopping, pending.reply()).await
                        && let Err(error) = send_one(&to, &answer).await
                    {
                        tracing::debug!(%error, "DNS: cannot write response");
                    }
                    drop(query_permit);
                });
            }
        }
    }
    // Wait until all queries are answered.
    waiting.acquire_many(MAX_WAITING).await.map(drop).map_err(io::Error::other)
}

/// Appends a response with its length.
fn append(messages: &mut Vec<u8>, answer: &[u8]) -> io::Result<()> {
    let length = u16::try_from(answer.len()).map_err(io::Error::other)?;
    messages.extend_from_slice(&length.to_be_bytes());
    messages.extend_from_slice(answer);
    Ok(())
}

async fn send_one(to: &Mutex<impl AsyncWrite + Unpin>, answer: &[u8]) -> io::Result<()> {
    let mut messages = Vec::with_capacity(answer.len() + 2);
    append(&mut messages, answer)?;
    send(to, &mut messages).await
}

/// Sends the messages and removes them.
async fn send(to: &Mutex<impl AsyncWrite + Unpin>, messages: &mut Vec<u8>) -> io::Result<()> {
    if messages.is_empty() {
        return Ok(());
    }
    let mut to = to.lock().await;
    let written = async {
        to.write_all(messages).await?;
        to.flush().await
    };
    timeout(MESSAGE_TIMEOUT, written).await??;
    messages.clear();
    messages.shrink_to(IDLE_BYTES);
    Ok(())
}
