//! Many streams of HTTP/2, and the limits of their connections.

use std::{
    future::poll_fn,
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
};

use bytes::Bytes;
use h2::{Reason, SendStream, client};
use http::{Request, Response};
use tokio::sync::mpsc;

use super::{
    peers::{Accepted, serve_http2},
    *,
};
use crate::Socket;

/// The instance of `web`.
struct Instance {
    requests: mpsc::UnboundedReceiver<Accepted>,
    connections: Arc<AtomicUsize>,
}

impl Instance {
    async fn start(setup: &Setup, max_streams: u32) -> Self {
        Self::at(setup.instance("web", true).await, max_streams)
    }

    fn at(listener: TcpListener, max_streams: u32) -> Self {
        let (accepted, requests) = mpsc::unbounded_channel();
        let connections = Arc::<AtomicUsize>::default();
        let count = connections.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                count.fetch_add(1, SeqCst);
                tokio::spawn(serve_http2(Socket::new(stream).unwrap(), max_streams, accepted.clone()));
            }
        });
        Self { requests, connections }
    }

    async fn next(&mut self) -> Accepted {
        soon(self.requests.recv()).await.unwrap()
    }
}

struct Channel(client::SendRequest<Bytes>);

impl Channel {
    async fn open(setup: &Setup) -> Self {
        let stream = connect(setup.address).await;
        let handshake = client::Builder::new().initial_connection_window_size(1 << 30).handshake(stream);
        let (sender, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        Self(sender)
    }

    fn call(&self) -> (client::ResponseFuture, SendStream<Bytes>) {
        let request = Request::post("http://web/").header("content-type", "application/grpc").body(()).unwrap();
        self.0.clone().send_request(request, false).unwrap()
    }
}

fn grpc_head() -> Response<()> {
    Response::builder().header("content-type", "application/grpc").body(()).unwrap()
}

#[tokio::test]
async fn the_limit_of_an_instance_leads_to_further_connections() {
    let setup = Setup::start().await;
    let mut instance = Instance::start(&setup, 3).await;
    let channel = Channel::open(&setup).await;
    let calls: Vec<_> = (0..10).map(|_| channel.call()).collect();
    let mut open = Vec::new();
    for _ in &calls {
        open.push(instance.next().await);
    }
    assert_eq!(instance.connections.load(SeqCst), 4);
}

#[tokio::test]
async fn clients_take_turns_on_a_connection() {
    let setup = Setup::start().await;
    let mut instance = Instance::start(&setup, 100).await;
    for _ in 0..10 {
        let mut client = setup.client("GET /?\"é HTTP/1.0\nHost: web\n\n").await;
        let (request, mut respond) = instance.next().await;
        assert_eq!(request.uri(), "http://web/?%22%E9");
        respond.send_response(Response::new(()), true).unwrap();
        assert_has(&client.rest().await.unwrap(), &[" 200 "]);
    }
    assert_eq!(instance.connections.load(SeqCst), 1);
}

#[tokio::test]
async fn a_stalled_upload_blocks_no_other_client_and_can_be_cancelled() {
    let setup = Setup::start().await;
    let mut instance = Instance::start(&setup, 100).await;
    let (response, mut stalled) = Channel::open(&setup).await.call();
    stalled.send_data(vec![0; 1 << 20].into(), false).unwrap();
    let (mut unread, mut respond) = instance.next().await;
    let mut received = 0;
    // It takes the whole window of the connection, and releases nothing.
    while received < 65_535 {
        received += soon(unread.body_mut().data()).await.unwrap().unwrap().len();
    }

    let _other = setup.client("POST / HTTP/1.1\nHost: web\nContent-Length: 4\n\nbody").await;
    assert_eq!(soon(instance.next().await.0.body_mut().data()).await.unwrap().unwrap(), "body");

    let mut sending = respond.send_response(grpc_head(), false).unwrap();
    soon(response).await.unwrap();
    stalled.send_reset(Reason::CANCEL);
    assert_eq!(soon(poll_fn(|cx| sending.poll_reset(cx))).await.unwrap(), Reason::CANCEL);
}

#[tokio::test]
async fn small_messages_wait_for_a_slow_reader() {
    const MESSAGE: &[u8] = b"four";
    /// They fit into the windows of the client and the proxy, and exceed h2's default for small frames.
    const MESSAGES: usize = 60_000;

    let setup = Setup::start().await;
    let mut instance = Instance::start(&setup, 100).await;
    let channel = Channel::open(&setup).await;
    let mut paused = Vec::new();
    for _ in 0..2 {
        let (response, upload) = channel.call();
        let mut sending = instance.next().await.1.send_response(grpc_head(), false).unwrap();
        for _ in 0..MESSAGES {
            sending.reserve_capacity(MESSAGE.len());
            while sending.capacity() < MESSAGE.len() {
                soon(poll_fn(|cx| sending.poll_capacity(cx))).await.unwrap().unwrap();
            }
            sending.send_data(MESSAGE.into(), false).unwrap();
        }
        // Its end comes after all messages.
        sending.send_data(Bytes::new(), true).unwrap();
        paused.push((response, upload, sending));
    }

    for (response, ..) in &mut paused {
        let mut body = soon(response).await.unwrap().into_body();
        let mut received = 0;
        while let Some(data) = soon(body.data()).await.transpose().unwrap() {
            body.flow_control().release_capacity(data.len()).unwrap();
            received += data.len();
        }
        assert_eq!(received, MESSAGES * MESSAGE.len());
    }
}

#[tokio::test]
async fn a_client_may_cancel_many_calls_at_once() {
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags][..], &stream.to_be_bytes(), payload].concat()
    };
    // GET http://HOST/, in HPACK.
    let request = |stream: u32, host: &[u8; 3]| frame(1, 5, stream, &[&[0x82, 0x86, 0x84, 0x01, 3][..], host].concat());

    let mut bytes = frame(4, 0, 0, &[]);
    for stream in (1..400).step_by(2) {
        bytes.extend(request(stream, b"any"));
        bytes.extend(frame(3, 0, stream, &u32::from(Reason::CANCEL).to_be_bytes()));
    }
    bytes.extend(request(401, b"web"));

    let setup = Setup::start().await;
    let mut instance = Instance::start(&setup, 100).await;
    let mut client = setup.client("PRI * HTTP/2.0\n\nSM\n\n").await;
    client.0.write_all(&bytes).await.unwrap();
    assert_eq!(instance.next().await.0.uri(), "http://web/");
}

#[tokio::test]
async fn a_declined_post_is_repeated_with_its_whole_body() {
    let setup = Setup::start().await;
    let mut instance = Instance::start(&setup, 100).await;
    let mut client = setup.client("POST / HTTP/1.1\nHost: web\nExpect: 100-continue\nContent-Length: 100000\n\n").await;
    for is_declined in [true, false] {
        let (request, mut respond) = instance.next().await;
        if is_declined {
            respond.send_informational(Response::builder().status(100).body(()).unwrap()).unwrap();
            assert_has(&client.head().await, &[" 100 "]);
            client.send(&"x".repeat(100_000)).await;
        }

        let mut body = request.into_body();
        let mut received = 0;
        while let Some(data) = soon(body.data()).await.transpose().unwrap() {
            body.flow_control().release_capacity(data.len()).unwrap();
            received += data.len();
        }
        assert_eq!(received, 100_000);
        respond.send_reset(if is_declined { Reason::REFUSED_STREAM } else { Reason::INTERNAL_ERROR });
    }
    assert_has(&client.head().await, &[" 502 "]);
}

#[tokio::test]
async fn a_timeout_has_one_status_before_and_after_the_head() {
    let setup = Setup::start().await;
    let settings = ServiceSettings { timeout: Some(Duration::from_secs(2)), ..ServiceSettings::default() };
    let mut instance = Instance::at(setup.instance_with("web", settings).await, 100);
    let channel = Channel::open(&setup).await;

    let (unanswered, _upload) = channel.call();
    let _silent = instance.next().await;
    let (begun, _upload) = channel.call();
    let _stalled = instance.next().await.1.send_response(grpc_head(), false).unwrap();

    assert_eq!(soon(unanswered).await.unwrap().headers()["grpc-status"], "4");
    let trailers = soon(soon(begun).await.unwrap().body_mut().trailers()).await;
    assert_eq!(trailers.unwrap().unwrap()["grpc-status"], "4");
}

#[tokio::test]
async fn an_instance_without_http_2_is_tried_once() {
    let setup = Setup::start().await;
    let listener = setup.instance("web", true).await;
    let mut client = setup.client("GET / HTTP/1.0\nHost: web\n\n").await;
    Wire::accept(&listener).await.send("HTTP/1.1 400 Bad Request\n\n").await;
    assert_has(&client.rest().await.unwrap(), &[" 502 ", "has not accepted HTTP/2"]);
}

#[tokio::test]
async fn no_reset_follows_the_refusal_of_an_upload() {
    let setup = Setup::start().await;
    let request = Request::put("http://none/").body(()).unwrap();
    let (response, mut upload) = Channel::open(&setup).await.0.send_request(request, false).unwrap();
    assert_eq!(soon(response).await.unwrap().status(), 503);
    for _ in 0..20 {
        upload.send_data(vec![0; 100_000].into(), false).unwrap();
        upload.reserve_capacity(1);
        soon(poll_fn(|cx| upload.poll_capacity(cx))).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn an_unsent_request_leaves_an_instance_that_is_silent_and_gone() {
    let setup = Setup::start().await;
    let silent = setup.instance("web", true).await;
    let _call = Channel::open(&setup).await.call();
    let _unanswered = accept(&silent).await;

    let mut successor = Instance::start(&setup, 100).await;
    setup.registry.0.lock().get_mut("web").unwrap().running = Some([].into());
    assert_eq!(successor.next().await.0.method(), "POST");
}

/// A frame of HTTP/2 (RFC 9113, section 4.1).
fn frame(kind: u8, flags: u8, stream: [u8; 4], payload: &[u8]) -> Vec<u8> {
    [&[0, 0, payload.len() as u8, kind, flags], &stream[..], payload].concat()
}

/// Begins a response to each request. As a distant instance, it sends more data after `burst` of them were cancelled, also on the first stream.
async fn send_late_frames(mut socket: TcpStream, burst: usize) -> io::Result<()> {
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const END_HEADERS: u8 = 4;
    const STATUS_200: u8 = 0x88;

    socket.read_exact(&mut [0; 24]).await?;
    socket.write_all(&frame(SETTINGS, 0, [0; 4], &[])).await?;
    let mut cancelled = Vec::new();
    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head).await?;
        let [_, high, low, kind, _, stream @ ..] = head;
        let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
        socket.read_exact(&mut payload).await?;

        match kind {
            HEADERS => socket.write_all(&frame(HEADERS, END_HEADERS, stream, &[STATUS_200])).await?,
            RST_STREAM if payload == u32::from(Reason::CANCEL).to_be_bytes() => cancelled.push(stream),
            _ => {}
        }
        if cancelled.len() == burst {
            for stream in cancelled.drain(..).chain([[0, 0, 0, 1]]) {
                socket.write_all(&frame(DATA, 0, stream, b"late")).await?;
            }
        }
    }
}

#[tokio::test]
async fn late_frames_of_cancelled_streams_end_no_other_stream() {
    const BURST: usize = 90;

    let setup = Setup::start().await;
    let listener = setup.instance("web", true).await;
    tokio::spawn(async move { send_late_frames(accept(&listener).await, BURST).await });
    let channel = Channel::open(&setup).await;
    let (response, _upload) = channel.call();
    let mut lasting = soon(response).await.unwrap().into_body();

    for _ in 0..3 * lictor_net::limits::resets::MAX_ERRORS / BURST {
        let calls: Vec<_> = (0..BURST).map(|_| channel.call()).collect();
        for (response, mut upload) in calls {
            let _download = soon(response).await.unwrap();
            upload.send_reset(Reason::CANCEL);
        }
        assert_eq!(soon(lasting.data()).await.unwrap().unwrap(), "late");
    }
}
