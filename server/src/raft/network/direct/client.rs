//! A connection to a peer. Any number of requests can be in progress. It closes when it is dropped, after an error, and if
//! a request was abandoned while it was being written.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use lictor_net::{peers, tls::Tls};
use lictor_proto::client::preamble::{self, Preamble, Socket};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf},
    sync::oneshot,
    time::{Instant, sleep_until, timeout},
};
use tokio_util::{
    codec::{FramedRead, FramedWrite, LengthDelimitedCodec},
    either::Either,
    sync::{CancellationToken, DropGuard},
};
use tonic::{Code, Status};

use super::{GOT_PART, HELLO, SIGN_OF_LIFE, WELCOME, codec, frame, parse};
use crate::raft::{environment, network::Method};

/// The time until the peer has completed TLS and the preamble, and sent its welcome.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(3);
/// A connection is closed if sent data is not acknowledged for this long.
const UNACKNOWLEDGED_LIMIT: Duration = Duration::from_secs(4);
/// Unanswered requests lengthen a time limit by their time at this rate. In a narrow link, the repetition of a lost packet waits behind them.
const SLOW_BYTES_PER_SECOND: f64 = 125_000.0;

type Stream = environment::Stream<Socket>;

/// `None` once the connection is closed.
type Waiting = Arc<Mutex<Option<Requests>>>;

struct Requests {
    /// By number.
    unanswered: BTreeMap<u32, Unanswered>,
    /// When the peer has last sent a frame.
    heard: Instant,
    got_part: Option<Instant>,
}

struct Unanswered {
    caller: oneshot::Sender<Result<Bytes, Status>>,
    bytes: usize,
}

/// A connection to a peer.
pub struct DirectConnection {
    writer: tokio::sync::Mutex<(FramedWrite<WriteHalf<Stream>, LengthDelimitedCodec>, u32)>,
    waiting: Waiting,
    closed: CancellationToken,
    _closes: DropGuard,
}

/// Connects to a server. `limit` is the time for the TCP connection.
pub async fn connect(
    address: &str,
    tls: &Tls,
    datacenter: &str,
    preamble: Option<&dyn Preamble>,
    limit: Duration,
) -> io::Result<DirectConnection> {
    let opening = async {
        let open = |address| preamble::open(preamble, address, move || open_socket(address, tls, datacenter, limit));
        let mut stream = environment::stream(address, open).await?;
        stream.write_all(&HELLO).await?;
        stream.flush().await?;
        let mut welcome = [0; WELCOME.len()];
        match stream.read_exact(&mut welcome).await {
            Ok(_) if welcome == WELCOME => Ok(stream),
            _ => Err(io::Error::other("it has not accepted the connection; unless it is stopping, see its log")),
        }
    };
    let stream = timeout(HANDSHAKE_LIMIT, opening).await.map_err(|_| io::ErrorKind::TimedOut)??;
    Ok(DirectConnection::new(stream))
}

async fn open_socket(address: &str, tls: &Tls, datacenter: &str, limit: Duration) -> io::Result<Socket> {
    let stream = timeout(limit, peers::connect_to(address)).await??;
    peers::close_when_unacknowledged(&stream, UNACKNOWLEDGED_LIMIT)?;
    Ok(match tls.connects_with_tls() {
        true => Either::Right(tls.connect(stream, datacenter).await?),
        false => Either::Left(stream),
    })
}

impl DirectConnection {
    fn new(stream: Stream) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        let waiting = Waiting::new(Mutex::new(Some(Requests {
            unanswered: BTreeMap::new(),
            heard: Instant::now(),
            got_part: None,
        })));
        let closed = CancellationToken::new();
        let answered = waiting.clone();
        let ended = closed.clone();
        tokio::spawn(async move {
            ended.run_until_cancelled(receive(reader, &answered)).await;
            ended.cancel();
            answered.lock().take();
        });
        let writer = tokio::sync::Mutex::new((FramedWrite::new(writer, codec()), 0));
        Self { writer, waiting, _closes: closed.clone().drop_guard(), closed }
    }

    /// Whether requests can be sent.
    pub fn is_open(&self) -> bool {
        !self.closed.is_cancelled()
    }

    /// Closes the connection. Requests in progress fail.
    pub fn close(&self) {
        self.closed.cancel();
    }

    /// When the peer has last taken a part of a request for a heartbeat.
    pub fn got_part(&self) -> Option<Instant> {
        self.waiting.lock().as_ref()?.got_part
    }

    /// Returns when the peer has been silent for `limit`, counted from `since` at the earliest.
    pub async fn silence(&self, since: Instant, limit: Duration) {
        let mut deadline = since + limit;
        loop {
            sleep_until(deadline).await;
            let Some(waiting) = &*self.waiting.lock() else { return };
            let bytes: usize = waiting.unanswered.values().map(|request| request.bytes).sum();
            deadline = since.max(waiting.heard) + limit + Duration::from_secs_f64(bytes as f64 / SLOW_BYTES_PER_SECOND);
            if deadline <= Instant::now() {
                return;
            }
        }
    }

    /// Sends a request and returns the response.
    ///
    /// # Errors
    /// The server's refusal, or `Unavailable` if the connection is closed.
    pub async fn call(&self, method: Method, body: &[u8]) -> Result<Bytes, Status> {
        let lost = || Status::unavailable("the connection was closed");
        let response = {
            let mut writer = self.writer.lock().await;
            let (writer, number) = &mut *writer;
            *number = number.checked_add(1).unwrap_or(SIGN_OF_LIFE + 1);
            let (caller, response) = oneshot::channel();
            self.waiting
                .lock()
                .as_mut()
                .ok_or_else(lost)?
                .unanswered
                .insert(*number, Unanswered { caller, bytes: body.len() });
            // If the caller gives up during the write, the rest of the frame is missing.
            let unfinished = self.closed.clone().drop_guard();
            writer
                .send(frame(*number, method as u8, body))
                .await
                .map_err(|error| Status::unavailable(error.to_string()))?;
            unfinished.disarm();
            response
        };
        response.await.unwrap_or_else(|_| Err(lost()))
    }
}

/// Passes the responses to the callers until the connection ends.
async fn receive(reader: ReadHalf<Stream>, waiting: &Waiting) {
    let mut frames = FramedRead::new(reader, codec());
    while let Some(Ok(received)) = frames.next().await {
        let Some((number, code, body)) = parse(received) else { return };
        let caller = waiting.lock().as_mut().and_then(|waiting| {
            waiting.heard = Instant::now();
            if number == SIGN_OF_LIFE && body == GOT_PART {
                waiting.got_part = Some(waiting.heard);
            }
            Some(waiting.unanswered.remove(&number)?.caller)
        });
        let result = match Code::from(i32::from(code)) {
            Code::Ok => Ok(body),
            code => Err(Status::new(code, String::from_utf8_lossy(&body))),
        };
        // The caller may have given up.
        caller.map(|caller| caller.send(result));
    }
}
