//! The service over real sockets, in this process.
//!
//! No test here may start a process. Until its `exec`, a child has a copy of every listener, which keeps the port in use.

#![allow(clippy::unwrap_used, reason = "clippy does not take the functions that tests call for tests")]

use std::{net::SocketAddr, time::Duration};

use hello::{CONNECTIONS_MAX, LINE_MAX_BYTES, serve};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::oneshot,
    task::JoinHandle,
    time::timeout,
};

const LIMIT: Duration = Duration::from_secs(20);

/// `serve` in a task of this process.
struct Service {
    address: SocketAddr,
    stop: oneshot::Sender<()>,
    task: JoinHandle<std::io::Result<()>>,
}

async fn service() -> Service {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (stop, stopped) = oneshot::channel();
    let task = tokio::spawn(serve(listener, "one".into(), async {
        let _ = stopped.await;
    }));
    Service { address, stop, task }
}

/// Sends `bytes`, closes the sending direction and returns everything received.
async fn exchange(address: SocketAddr, bytes: &[u8]) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    stream.shutdown().await.unwrap();
    let mut answer = Vec::new();
    timeout(LIMIT, stream.read_to_end(&mut answer)).await.unwrap().unwrap();
    String::from_utf8(answer).unwrap()
}

#[tokio::test]
async fn lines_and_answers() {
    let service = service().await;
    let longest = "x".repeat(LINE_MAX_BYTES);
    let refusal = format!("error: the line is longer than {LINE_MAX_BYTES} bytes\n");
    for (lines, answers) in [
        (String::new(), String::new()),
        ("a\n".into(), "hello from one: a\n".into()),
        ("a\r\n\nb".into(), "hello from one: a\nhello from one: \nhello from one: b\n".into()),
        (format!("{longest}\n"), format!("hello from one: {longest}\n")),
        (format!("{longest}\r\n"), format!("hello from one: {longest}\n")),
        (format!("{longest}x\n"), refusal.clone()),
        (format!("{longest}xy"), refusal),
    ] {
        assert_eq!(exchange(service.address, lines.as_bytes()).await, answers, "{} bytes", lines.len());
    }
}

#[tokio::test]
async fn the_port_is_free_and_connections_are_closed_after_stop() {
    let service = service().await;
    let mut stream = BufReader::new(TcpStream::connect(service.address).await.unwrap());
    stream.get_mut().write_all(b"a\n").await.unwrap();
    let mut line = String::new();
    stream.read_line(&mut line).await.unwrap();
    service.stop.send(()).unwrap();
    timeout(LIMIT, service.task).await.unwrap().unwrap().unwrap();
    assert_eq!(timeout(LIMIT, stream.read_line(&mut line)).await.unwrap().unwrap(), 0);
    TcpListener::bind(service.address).await.unwrap();
}

#[tokio::test]
async fn a_connection_above_the_limit_is_served_when_another_ends() {
    // Both ends of all connections exceed the usual limit of 1,024 descriptors.
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).unwrap();

    let service = service().await;
    let mut held = Vec::new();
    for _ in 0..CONNECTIONS_MAX {
        let mut stream = BufReader::new(TcpStream::connect(service.address).await.unwrap());
        stream.get_mut().write_all(b"a\n").await.unwrap();
        stream.read_line(&mut String::new()).await.unwrap();
        held.push(stream);
    }
    let mut waiting = tokio::spawn(exchange(service.address, b"b\n"));
    assert!(timeout(Duration::from_millis(100), &mut waiting).await.is_err(), "served above the limit");
    held.pop();
    assert_eq!(timeout(LIMIT, waiting).await.unwrap().unwrap(), "hello from one: b\n");
}
