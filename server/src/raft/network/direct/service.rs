//! The server's end of a connection.

use std::{future::poll_fn, io, mem, pin::pin, sync::Arc, task::Poll, time::Duration};

use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt, SinkExt, StreamExt, stream::FuturesUnordered};
use lictor_proto::connection::ConnectInfo;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::{Instant, sleep_until, timeout},
};
use tokio_util::codec::{Framed, LengthDelimitedCodec};
use tonic::{Code, Status, transport::server::Connected};

use super::{GOT_PART, HELLO, SIGN_OF_LIFE, WELCOME, codec, frame, parse};
use crate::raft::network::{Method, NO_SUCH_METHOD, service::Server};

/// The most requests of one connection in progress. Raft sends a few at a time.
const MAX_REQUESTS: usize = 64;
/// A connection without requests is closed after this time, because its peer may have disappeared. A leader sends
/// heartbeats much more often, and other peers connect again.
const IDLE_LIMIT: Duration = Duration::from_mins(1);
/// The time between two signs of life. It is well below the limit of a vote.
const SIGN_INTERVAL: Duration = Duration::from_millis(150);
/// A connection rests after this time without requests. It is above the shortest interval of heartbeats.
const REST_AFTER: Duration = Duration::from_millis(300);
/// A request fails if the disk takes longer.
const WORK_LIMIT: Duration = Duration::from_secs(30);

/// Whether a connection with this first byte uses the protocol.
pub fn is_direct(first: u8) -> bool {
    first == HELLO[0]
}

/// Answers the requests of other servers.
#[derive(Clone)]
pub struct DirectService {
    pub(in crate::raft::network) server: Arc<Server>,
}

impl DirectService {
    /// Serves a connection until the peer closes it.
    ///
    /// # Errors
    /// The connection has failed, or the peer has violated the protocol.
    pub async fn serve(
        &self,
        mut connection: impl AsyncRead + AsyncWrite + Connected<ConnectInfo = ConnectInfo> + Unpin,
    ) -> io::Result<()> {
        let peer = connection.connect_info();
        let mut hello = [0; HELLO.len()];
        connection.read_exact(&mut hello).await?;
        if hello != HELLO {
            return Err(io::ErrorKind::InvalidData.into());
        }
        connection.write_all(&WELCOME).await?;
        connection.flush().await?;

        let mut frames = Framed::new(connection, codec());
        let mut responses = FuturesUnordered::new();
        let mut last_sent = Instant::now();
        let mut next_sign = pin!(sleep_until(last_sent + SIGN_INTERVAL));
        let mut partial_bytes = 0;
        let mut is_of_leader = false;
        // Whether the timer only waits for the idle limit.
        let mut is_resting = false;
        while !responses.is_empty() || last_sent.elapsed() < IDLE_LIMIT {
            let outgoing = tokio::select! {
                // A fixed order lets a simulation repeat its run.
                biased;
                Some((number, method, result)) = responses.next() => {
                    if method == Method::Append as u8 {
                        is_of_leader = Result::is_ok(&result);
                    }
                    response(number, result)
                }
                input = next_input(&mut frames, is_resting), if responses.len() < MAX_REQUESTS => {
                    let request = match input? {
                        Input::Request(request) => Some(parse(request).ok_or(io::ErrorKind::InvalidData)?),
                        Input::Part => None,
                        Input::End => break,
                    };
                    // An earlier timer costs a wake-up, and only a vote cannot wait for the present one.
                    let is_append = request.as_ref().is_some_and(|(_, method, _)| *method == Method::Append as u8);
                    if mem::take(&mut is_resting) || (responses.is_empty() && !is_append) {
                        next_sign.as_mut().reset(Instant::now() + SIGN_INTERVAL);
                    }

                    let Some((number, method, body)) = request else { continue };
                    responses.push(self.answer(method, body, &peer).map(move |result| (number, method, result)));
                    partial_bytes = 0;
                    continue;
                }
                () = &mut next_sign => {
                    is_resting = responses.is_empty() && frames.read_buffer().is_empty();
                    next_sign.as_mut().reset(if is_resting { last_sent + IDLE_LIMIT } else { Instant::now() + SIGN_INTERVAL });
                    let is_receiving = frames.read_buffer().len() > partial_bytes;
                    partial_bytes = frames.read_buffer().len();
                    let is_following = is_receiving && is_of_leader;
                    if is_following {
                        self.server.note_part();
                    }
                    // With the most requests, it reads no more. The peer must then give up, and not queue further ones.
                    if !is_receiving && !(1..MAX_REQUESTS).contains(&responses.len()) {
                        continue;
                    }
                    frame(SIGN_OF_LIFE, Code::Unavailable as u8, if is_following { GOT_PART } else { &[] })
                }
            };
            frames.send(outgoing).await?;
            last_sent = Instant::now();
            let is_idle = responses.is_empty() && frames.read_buffer().is_empty();
            next_sign.as_mut().reset(last_sent + if is_idle { REST_AFTER } else { SIGN_INTERVAL });
        }
        Ok(())
    }

    async fn answer(&self, method: u8, body: Bytes, peer: &ConnectInfo) -> Result<Bytes, Status> {
        let method = Method::ALL.into_iter().find(|known| *known as u8 == method);
        let method = method.ok_or_else(|| Status::unimplemented(NO_SUCH_METHOD))?;
        let answer = timeout(WORK_LIMIT, self.server.answer(method, &body, Some(peer))).await;
        answer.map_err(|_| Status::deadline_exceeded(format!("it has not stored the request within {WORK_LIMIT:?}")))?
    }
}

enum Input {
    Request(BytesMut),
    /// The beginning of a large request.
    Part,
    End,
}

/// Cancel-safe.
async fn next_input<C: AsyncRead + Unpin>(
    frames: &mut Framed<C, LengthDelimitedCodec>,
    reports_part: bool,
) -> io::Result<Input> {
    poll_fn(|context| match frames.poll_next_unpin(context) {
        Poll::Ready(Some(request)) => Poll::Ready(request.map(Input::Request)),
        Poll::Ready(None) => Poll::Ready(Ok(Input::End)),
        Poll::Pending if reports_part && !frames.read_buffer().is_empty() => Poll::Ready(Ok(Input::Part)),
        Poll::Pending => Poll::Pending,
    })
    .await
}

fn response(number: u32, result: Result<Bytes, Status>) -> Bytes {
    match result {
        Ok(body) => frame(number, Code::Ok as u8, &body),
        Err(status) => frame(number, status.code() as u8, status.message().as_bytes()),
    }
}
