//! Clients and instances of each protocol behind one interface. Each sends one message and receives one.

use std::io;

use async_trait::async_trait;
use bytes::Bytes;
use h2::{Reason, RecvStream, SendStream, client, server::SendResponse};
use http::{HeaderMap, Request, Response};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::mpsc,
    task::JoinHandle,
    time::timeout,
};

use super::{QUIET, Wire};
use crate::Socket;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// A response without a length ends with its connection.
    Http10,
    Http11,
    Http2,
    Grpc,
}

impl Protocol {
    pub fn has_streams(self) -> bool {
        matches!(self, Self::Http2 | Self::Grpc)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Abort {
    Close,
    Reset,
    ResetStream(Reason),
}

/// What a peer learns instead of the next part of its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Complete,
    Broken,
    BadGateway,
    GrpcError(u8),
}

impl From<io::Error> for End {
    fn from(_: io::Error) -> Self {
        Self::Broken
    }
}

#[async_trait]
pub trait Peer: Send {
    async fn send_head(&mut self, length: Option<usize>);
    async fn send_data(&mut self, data: Bytes, is_last: bool);
    async fn receive_head(&mut self) -> Result<(), End>;
    async fn receive_data(&mut self) -> Result<Bytes, End>;
    /// Whether nothing arrives for a moment.
    async fn is_quiet(&mut self) -> bool;
    async fn abort(&mut self, abort: Abort);
}

/// A client that calls `host`, or else an instance.
pub async fn peer(protocol: Protocol, stream: TcpStream, host: Option<String>) -> Box<dyn Peer> {
    if !protocol.has_streams() {
        let wire = Some(Wire::new(stream));
        return Box::new(Http1 { protocol, host, wire, outgoing: Framing::Close, incoming: Framing::Close });
    }

    let socket = Socket::new(stream).unwrap();
    let (role, connection) = if let Some(host) = host {
        let (sender, connection) = client::handshake(socket.clone()).await.unwrap();
        (Role::Client { host, sender, response: None }, tokio::spawn(async { drop(connection.await) }))
    } else {
        let (accepted, requests) = mpsc::unbounded_channel();
        (Role::Instance { requests, respond: None }, tokio::spawn(serve_http2(socket.clone(), 100, accepted)))
    };
    Box::new(Http2 { protocol, role, socket: Some(socket), connection, outgoing: None, incoming: None })
}

#[derive(Clone, Copy)]
enum Framing {
    /// With the bytes that remain.
    Length(usize),
    /// With the bytes that remain of the current chunk.
    Chunks(usize),
    Close,
}

struct Http1 {
    protocol: Protocol,
    host: Option<String>,
    wire: Option<Wire>,
    outgoing: Framing,
    incoming: Framing,
}

#[async_trait]
impl Peer for Http1 {
    async fn send_head(&mut self, length: Option<usize>) {
        let version = if self.protocol == Protocol::Http10 { "HTTP/1.0" } else { "HTTP/1.1" };
        let (framing, header) = match (length, self.protocol) {
            (Some(length), _) => (Framing::Length(length), format!("Content-Length: {length}\n")),
            (None, Protocol::Http10) => (Framing::Close, String::new()),
            (None, _) => (Framing::Chunks(0), "Transfer-Encoding: chunked\n".into()),
        };
        self.outgoing = framing;
        let head = match &self.host {
            Some(host) => format!("POST / {version}\nHost: {host}\n{header}\n"),
            None => format!("{version} 200 OK\n{header}\n"),
        };
        self.wire.as_mut().unwrap().send(&head).await;
    }

    async fn send_data(&mut self, data: Bytes, is_last: bool) {
        let wire = self.wire.as_mut().unwrap();
        if let Framing::Chunks(_) = self.outgoing {
            wire.send(&format!("{:x}\n", data.len())).await;
        }
        wire.0.write_all(&data).await.unwrap();
        match self.outgoing {
            Framing::Chunks(_) => wire.send(if is_last { "\n0\n\n" } else { "\n" }).await,
            Framing::Close if is_last => wire.0.shutdown().await.unwrap(),
            _ => {}
        }
    }

    async fn receive_head(&mut self) -> Result<(), End> {
        let head = self.wire.as_mut().unwrap().until("\n\n").await?.to_lowercase();
        if head.contains(" 502 ") && head.contains("proxy-status") {
            return Err(End::BadGateway);
        }
        self.incoming = match head.lines().find_map(|line| line.strip_prefix("content-length: ")) {
            Some(length) => Framing::Length(length.parse().unwrap()),
            None if head.contains("chunked") => Framing::Chunks(0),
            None => Framing::Close,
        };
        Ok(())
    }

    async fn receive_data(&mut self) -> Result<Bytes, End> {
        let wire = self.wire.as_mut().unwrap();
        if let Framing::Chunks(left @ 0) = &mut self.incoming {
            *left = usize::from_str_radix(wire.until("\n").await?.trim(), 16).unwrap();
        }

        let mut unlimited = usize::MAX;
        let (left, at_close) = match &mut self.incoming {
            Framing::Length(left) | Framing::Chunks(left) => (left, End::Broken),
            Framing::Close => (&mut unlimited, End::Complete),
        };
        let data = match *left {
            0 => Bytes::new(),
            _ => match wire.0.fill_buf().await? {
                [] => return Err(at_close),
                available => Bytes::copy_from_slice(&available[..available.len().min(*left)]),
            },
        };
        wire.0.consume(data.len());
        *left -= data.len();

        if let Framing::Chunks(0) = self.incoming {
            wire.until("\n").await?;
        }
        if data.is_empty() { Err(End::Complete) } else { Ok(data) }
    }

    async fn is_quiet(&mut self) -> bool {
        self.wire.as_mut().unwrap().is_quiet().await
    }

    async fn abort(&mut self, abort: Abort) {
        let wire = self.wire.take().unwrap();
        if abort == Abort::Reset {
            wire.reset();
        }
    }
}

pub type Accepted = (Request<RecvStream>, SendResponse<Bytes>);

/// Passes on the requests of a connection.
pub async fn serve_http2(socket: Socket, max_streams: u32, accepted: mpsc::UnboundedSender<Accepted>) {
    let handshake = h2::server::Builder::new().max_concurrent_streams(max_streams).handshake(socket);
    let Ok(mut connection) = handshake.await else { return };
    while let Some(Ok(request)) = connection.accept().await {
        drop(accepted.send(request));
    }
}

enum Role {
    Client { host: String, sender: client::SendRequest<Bytes>, response: Option<client::ResponseFuture> },
    Instance { requests: mpsc::UnboundedReceiver<Accepted>, respond: Option<SendResponse<Bytes>> },
}

struct Http2 {
    protocol: Protocol,
    role: Role,
    socket: Option<Socket>,
    connection: JoinHandle<()>,
    outgoing: Option<SendStream<Bytes>>,
    incoming: Option<RecvStream>,
}

impl Http2 {
    fn end_of(&self, error: &h2::Error) -> End {
        match (self.protocol, &self.role, error.reason()) {
            (Protocol::Grpc, Role::Client { .. }, None) => End::GrpcError(14),
            (Protocol::Grpc, Role::Client { .. }, Some(Reason::CANCEL)) => End::GrpcError(1),
            (Protocol::Grpc, Role::Client { .. }, Some(_)) => End::GrpcError(13),
            _ => End::Broken,
        }
    }
}

fn check_status(headers: &HeaderMap) -> Result<(), End> {
    match headers.get("grpc-status").map(|status| status.to_str().unwrap().parse().unwrap()) {
        None | Some(0) => Ok(()),
        Some(status) => Err(End::GrpcError(status)),
    }
}

#[async_trait]
impl Peer for Http2 {
    async fn send_head(&mut self, length: Option<usize>) {
        let (name, value) = match (self.protocol, length) {
            (Protocol::Grpc, _) => ("content-type", "application/grpc".into()),
            (_, Some(length)) => ("content-length", length.to_string()),
            (_, None) => ("content-type", "text/plain".into()),
        };
        self.outgoing = Some(match &mut self.role {
            Role::Client { host, sender, response } => {
                let request = Request::post(format!("http://{host}/")).header(name, value).body(()).unwrap();
                let (future, outgoing) = sender.send_request(request, false).unwrap();
                *response = Some(future);
                outgoing
            }
            Role::Instance { respond, .. } => {
                let response = Response::builder().header(name, value).body(()).unwrap();
                respond.as_mut().unwrap().send_response(response, false).unwrap()
            }
        });
    }

    async fn send_data(&mut self, data: Bytes, is_last: bool) {
        let has_trailers = self.protocol == Protocol::Grpc && matches!(self.role, Role::Instance { .. });
        let outgoing = self.outgoing.as_mut().unwrap();
        outgoing.send_data(data, is_last && !has_trailers).unwrap();
        if is_last && has_trailers {
            outgoing.send_trailers(HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())])).unwrap();
        }
    }

    async fn receive_head(&mut self) -> Result<(), End> {
        self.incoming = Some(match &mut self.role {
            Role::Client { response, .. } => {
                let response = response.as_mut().unwrap().await.map_err(|error| self.end_of(&error))?;
                check_status(response.headers())?;
                if response.status() == 502 {
                    return Err(End::BadGateway);
                }
                response.into_body()
            }
            Role::Instance { requests, respond } => {
                let (request, sender) = requests.recv().await.ok_or(End::Broken)?;
                *respond = Some(sender);
                request.into_body()
            }
        });
        Ok(())
    }

    async fn receive_data(&mut self) -> Result<Bytes, End> {
        let incoming = self.incoming.as_mut().unwrap();
        let trailers = match incoming.data().await {
            Some(Ok(data)) => {
                incoming.flow_control().release_capacity(data.len()).unwrap();
                return Ok(data);
            }
            Some(Err(error)) => Err(error),
            None => incoming.trailers().await,
        };
        check_status(&trailers.map_err(|error| self.end_of(&error))?.unwrap_or_default())?;
        Err(End::Complete)
    }

    async fn is_quiet(&mut self) -> bool {
        match self.incoming {
            None => timeout(QUIET, self.receive_head()).await.is_err(),
            Some(_) => timeout(QUIET, self.receive_data()).await.is_err(),
        }
    }

    async fn abort(&mut self, abort: Abort) {
        match (abort, &mut self.role) {
            (Abort::ResetStream(reason), Role::Client { .. }) => {
                return self.outgoing.as_mut().unwrap().send_reset(reason);
            }
            (Abort::ResetStream(reason), Role::Instance { respond, .. }) => {
                return respond.as_mut().unwrap().send_reset(reason);
            }
            (Abort::Reset, _) => self.socket.take().unwrap().reset_unless_shut_down(),
            (Abort::Close, _) => self.socket = None,
        }
        self.connection.abort();
    }
}

impl Drop for Http2 {
    fn drop(&mut self) {
        self.connection.abort();
    }
}
