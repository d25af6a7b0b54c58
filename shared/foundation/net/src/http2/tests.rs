//! A server and a client on a narrow link, in paused time.

use std::sync::Weak;

use futures_util::{StreamExt, future::join_all, stream};
use h2::{Reason, client::SendRequest};
use http_body_util::{BodyExt, StreamBody, combinators::UnsyncBoxBody};
use hyper::body::Frame;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufWriter, DuplexStream, duplex, split},
    task::JoinHandle,
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::limits::Paced;

const SECOND: Duration = Duration::from_secs(1);
const SETTINGS: Settings = Settings {
    max_streams: 256,
    max_header_bytes: 1024,
    stream_window_bytes: LARGE_WINDOW,
    connection_window_bytes: LARGE_WINDOW,
    ping_interval: Duration::from_secs(10),
    ping_limit: Duration::from_secs(5),
    stall_limit: Duration::from_secs(20),
    idle_limit: Some(Duration::from_mins(2)),
    drain_limit: SECOND,
};
const SILENCE_LIMIT: Duration = SETTINGS.ping_interval.saturating_add(SETTINGS.ping_limit);
/// What the link carries in each direction.
const BYTES_PER_SECOND: usize = 40 << 10;
/// A minute of the link.
const LARGE_BYTES: usize = 60 * BYTES_PER_SECOND;
const SMALL_WINDOW: u32 = 65_535;
/// The receiver never has to update it, and therefore sends nothing.
const LARGE_WINDOW: u32 = 1 << 30;

struct Pair {
    requests: SendRequest<Bytes>,
    pings: PingPong,
    /// Each has a reference while it exists.
    bodies: Weak<()>,
    /// The link carries nothing from then on, and stays open.
    cut: CancellationToken,
    server: JoinHandle<()>,
    client: JoinHandle<Result<(), h2::Error>>,
}

impl Pair {
    async fn connect(stream_window: u32, connection_window: u32) -> Self {
        let cut = CancellationToken::new();
        let (near, far) = narrow_link(&cut);
        let counter = Arc::new(());
        let bodies = Arc::downgrade(&counter);
        // The buffer stands for that of TLS.
        let near = Paced::new(BufWriter::new(near));
        let server = tokio::spawn(serve(near, &SETTINGS, pending(), move |request| respond(request, counter.clone())));

        let mut builder = resets::http2_client();
        builder.initial_window_size(stream_window).initial_connection_window_size(connection_window);
        let (requests, mut connection) = builder.handshake(Link::with_silence_limit(far, SILENCE_LIMIT)).await.unwrap();
        let pings = connection.ping_pong().unwrap();
        Self { requests, pings, bodies, cut, server, client: tokio::spawn(connection) }
    }

    async fn call(&self, path: &str, body: Vec<u8>) -> RecvStream {
        let request = Request::post(format!("http://agent/{path}")).body(()).unwrap();
        let (response, mut upload) = self.requests.clone().ready().await.unwrap().send_request(request, false).unwrap();
        upload.send_data(body.into(), true).unwrap();
        response.await.unwrap().into_body()
    }

    async fn get(&self, path: impl ToString) -> RecvStream {
        self.call(&path.to_string(), Vec::new()).await
    }

    fn open_bodies(&self) -> usize {
        self.bodies.strong_count() - 1
    }
}

/// Reads the request. The path is the length of the response, or `heartbeats`.
async fn respond(request: Request<RequestBody>, counter: Arc<()>) -> Response<UnsyncBoxBody<Bytes, !>> {
    let length = request.uri().path()[1..].parse::<usize>();
    request.into_body().collect().await.unwrap();
    let frames = match length {
        Ok(length) => stream::iter([vec![0; length]]).boxed(),
        Err(_) => stream::repeat(()).then(|()| sleep(SECOND).map(|()| vec![0])).boxed(),
    };
    let frames = frames.map(move |data| {
        let _until_the_end = &counter;
        Ok(Frame::data(data.into()))
    });
    Response::new(StreamBody::new(frames).boxed_unsync())
}

fn narrow_link(cut: &CancellationToken) -> (DuplexStream, DuplexStream) {
    const STEP_BYTES: usize = BYTES_PER_SECOND / 10;
    let (near, near_relay) = duplex(STEP_BYTES);
    let (far, far_relay) = duplex(STEP_BYTES);
    let (from_near, to_near) = split(near_relay);
    let (from_far, to_far) = split(far_relay);
    for (mut from, mut to) in [(from_near, to_far), (from_far, to_near)] {
        let cut = cut.clone();
        tokio::spawn(async move {
            let mut step = [0; STEP_BYTES];
            while let Ok(length @ 1..) = from.read(&mut step).await
                && !cut.is_cancelled()
                && to.write_all(&step[..length]).await.is_ok()
            {
                sleep(SECOND / 10).await;
            }
            pending::<()>().await;
        });
    }
    (near, far)
}

/// Reads a response, with a pause after each frame. Returns its length.
async fn read(mut body: RecvStream, pause: Duration) -> Result<usize, h2::Error> {
    let mut length = 0;
    while let Some(data) = body.data().await.transpose()? {
        length += data.len();
        sleep(pause).await;
        body.flow_control().release_capacity(data.len())?;
    }
    Ok(length)
}

#[tokio::test(start_paused = true)]
async fn a_download_outlives_the_limit_of_pings() {
    let pair = Pair::connect(LARGE_WINDOW, LARGE_WINDOW).await;
    assert_eq!(read(pair.get(LARGE_BYTES).await, Duration::ZERO).await.unwrap(), LARGE_BYTES);
}

#[tokio::test(start_paused = true)]
async fn an_upload_outlives_the_limit_of_silence() {
    let pair = Pair::connect(LARGE_WINDOW, LARGE_WINDOW).await;
    assert_eq!(read(pair.call("1", vec![0; LARGE_BYTES]).await, Duration::ZERO).await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_answers_during_a_download() {
    let mut pair = Pair::connect(LARGE_WINDOW, LARGE_WINDOW).await;
    let _download = pair.get(LARGE_BYTES).await;
    for _ in 0..5 {
        sleep(5 * SECOND).await;
        timeout(2 * SECOND, pair.pings.ping(Ping::opaque())).await.unwrap().unwrap();
        timeout(3 * SECOND, read(pair.get(1).await, Duration::ZERO)).await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn both_sides_find_a_lost_peer() {
    for paths in [&[][..], &["heartbeats"], &["9000000"], &["heartbeats", "9000000"]] {
        let pair = Pair::connect(LARGE_WINDOW, LARGE_WINDOW).await;
        let _responses = join_all(paths.iter().map(|path| pair.get(path))).await;
        sleep(3 * SILENCE_LIMIT).await;
        assert!(!pair.server.is_finished() && !pair.client.is_finished(), "{paths:?}");

        pair.cut.cancel();
        sleep(SILENCE_LIMIT + SECOND).await;
        assert!(pair.server.is_finished() && pair.client.is_finished(), "{paths:?}");
        assert_eq!(pair.bodies.strong_count(), 0, "{paths:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_buffer_of_tls_shows_no_life() {
    let (near, _far) = duplex(1);
    let mut link = Link::with_silence_limit(BufWriter::new(near), SILENCE_LIMIT);
    let began = Instant::now();
    while !matches!(timeout(SECOND, async { link.write_u16(0).await.and(link.flush().await) }).await, Ok(Err(_))) {
        assert!(began.elapsed() <= SILENCE_LIMIT);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_not_read_is_reset_and_its_neighbor_goes_on() {
    for neighbor in [None, Some("heartbeats"), Some("9000000")] {
        let pair = Pair::connect(SMALL_WINDOW, LARGE_WINDOW).await;
        let unread = pair.get(LARGE_BYTES).await;
        let mut reading = None;
        if let Some(path) = neighbor {
            reading = Some(tokio::spawn(read(pair.get(path).await, Duration::ZERO)));
        }
        let neighbors = usize::from(reading.is_some());

        sleep(SETTINGS.stall_limit - SECOND).await;
        assert_eq!(pair.open_bodies(), neighbors + 1, "{neighbor:?}");
        sleep(SETTINGS.stall_limit / 2).await;
        assert_eq!(pair.open_bodies(), neighbors, "{neighbor:?}");

        assert_eq!(read(unread, Duration::ZERO).await.unwrap_err().reason(), Some(Reason::ENHANCE_YOUR_CALM));
        assert_eq!(read(pair.get(1).await, Duration::ZERO).await.unwrap(), 1);
        assert!(reading.is_none_or(|reading| !reading.is_finished()), "{neighbor:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_is_not_stalled() {
    let pair = Pair::connect(SMALL_WINDOW, SMALL_WINDOW).await;
    assert_eq!(read(pair.get(300_000).await, SETTINGS.stall_limit / 4).await.unwrap(), 300_000);
}

#[tokio::test(start_paused = true)]
async fn streams_that_wait_their_turn_are_not_stalled() {
    const LENGTH: usize = 150_000;
    // One frame for each of them takes twice the stall limit.
    const STREAMS: usize = 100;
    for (stream_window, connection_window) in [
        (SMALL_WINDOW, SMALL_WINDOW),
        (SMALL_WINDOW, 2 << 20),
        (SMALL_WINDOW, LARGE_WINDOW),
        (LARGE_WINDOW, SMALL_WINDOW),
        (2 << 20, 5 << 20),
    ] {
        let pair = Pair::connect(stream_window, connection_window).await;
        let downloads = (0..STREAMS).map(async |_| read(pair.get(LENGTH).await, Duration::ZERO).await.ok());
        assert_eq!(join_all(downloads).await, [Some(LENGTH); STREAMS], "{stream_window} {connection_window}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_sends_but_never_reads_is_disconnected() {
    const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    const PING: &[u8] = b"\0\0\x08\x06\0\0\0\0\0any data";
    let (near, mut far) = duplex(128);
    tokio::spawn(serve(near, &SETTINGS, pending(), |request| respond(request, Arc::default())));

    let began = Instant::now();
    far.write_all(PREFACE_AND_SETTINGS).await.unwrap();
    while far.write_all(PING).await.is_ok() {
        assert!(began.elapsed() < 2 * SETTINGS.stall_limit);
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_connection_without_requests_is_idle() {
    let idle_limit = SETTINGS.idle_limit.unwrap();
    let pair = Pair::connect(SMALL_WINDOW, SMALL_WINDOW).await;
    let open = pair.get("heartbeats").await;
    assert!(timeout(3 * idle_limit, read(open, Duration::ZERO)).await.is_err());

    let began = Instant::now();
    timeout(2 * idle_limit + SETTINGS.drain_limit, pair.server).await.unwrap().unwrap();
    assert!(began.elapsed() >= idle_limit);
}

#[test]
fn a_response_gets_its_length_and_date_and_loses_the_headers_of_http1() {
    let mut response = Response::builder().header("Connection", "close").body("text".to_owned()).unwrap();
    complete_headers(&mut response);
    assert_eq!(response.headers().len(), 2);
    assert_eq!(response.headers()[header::CONTENT_LENGTH], "4");
    assert!(response.headers()[header::DATE].as_bytes().ends_with(b" GMT"));
}
