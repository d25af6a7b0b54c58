//! The client against peers that a test controls. The cluster tests have both ends.

use std::{io, time::Duration};

use futures_util::{SinkExt, StreamExt};
use lictor_net::tls::Tls;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tokio_util::codec::{Framed, LengthDelimitedCodec};
use tonic::Code;

use super::*;
use crate::raft::network::Method;

const LIMIT: Duration = Duration::from_secs(10);

/// Connects to a peer that responds to the client's first bytes with these.
async fn connected(response: &[u8]) -> (io::Result<DirectConnection>, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let peer = async {
        let mut stream = listener.accept().await.unwrap().0;
        let mut hello = [0; HELLO.len()];
        stream.read_exact(&mut hello).await.unwrap();
        assert_eq!(hello, HELLO);
        stream.write_all(response).await.unwrap();
        stream
    };
    let tls = Tls::default();
    tokio::join!(connect(&address, &tls, "dc1", None, LIMIT), peer)
}

async fn next(frames: &mut Framed<TcpStream, LengthDelimitedCodec>) -> (u32, u8, Bytes) {
    parse(frames.next().await.unwrap().unwrap()).unwrap()
}

#[tokio::test]
async fn responses_reach_their_callers_in_any_order() {
    let (connection, peer) = connected(&WELCOME).await;
    let connection = connection.unwrap();
    let mut frames = Framed::new(peer, codec());
    let answers = async {
        let first = next(&mut frames).await;
        let second = next(&mut frames).await;
        assert_eq!([first.1, second.1], [Method::Append as u8, Method::Vote as u8]);
        frames.send(frame(second.0, Code::Aborted as u8, b"no")).await.unwrap();
        frames.send(frame(first.0, Code::Ok as u8, &first.2)).await.unwrap();
    };
    let calls = async { tokio::join!(connection.call(Method::Append, b"a"), connection.call(Method::Vote, b"b")) };
    let ((append, vote), ()) = timeout(LIMIT, async { tokio::join!(calls, answers) }).await.unwrap();
    assert_eq!(append.unwrap(), &b"a"[..]);
    let refused = vote.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Aborted, "no"));
}

#[tokio::test]
async fn a_closed_connection_fails_all_requests_at_once() {
    let (connection, peer) = connected(&WELCOME).await;
    let connection = connection.unwrap();
    let close = async {
        let mut frames = Framed::new(peer, codec());
        next(&mut frames).await;
    };
    let waiting = async { tokio::join!(connection.call(Method::Append, b"a"), close).0 };
    assert_eq!(timeout(LIMIT, waiting).await.unwrap().unwrap_err().code(), Code::Unavailable);
    assert!(!connection.is_open());
    assert_eq!(connection.call(Method::Append, b"b").await.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn a_port_without_the_protocol_is_an_error() {
    // The settings of an HTTP/2 server.
    let (connection, _peer) = connected(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await;
    assert!(connection.is_err_and(|error| error.to_string().contains("not accepted")));
}
