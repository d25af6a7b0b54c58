//! The simulated network below Raft's direct connections and gRPC: turmoil's connections instead of TCP's.

use std::{
    future::Future,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::{Stream, StreamExt};
use hyper_util::rt::TokioIo;
use lictor_net::http2::Link;
use lictor_proto::connection::ConnectInfo;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::mpsc,
    time::{Sleep, sleep},
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::DropGuard;
use tonic::{
    codegen::{Service, http::Uri},
    transport::{Channel, Endpoint, server::Connected},
};
use turmoil::net::{TcpListener, TcpStream};

use super::{server::name, shared_state};
use crate::raft::{DirectService, is_direct};

/// A lazy connection inside the simulation.
pub(in crate::raft) fn channel(endpoint: &Endpoint, silence_limit: Duration) -> Channel {
    endpoint.connect_with_connector_lazy(Connect { silence_limit })
}

/// Connects to a server and closes the connection. As on a real network, the host refuses if no process listens, and
/// nobody answers where messages are lost. turmoil does the opposite.
pub(in crate::raft) async fn connect(address: &str) -> io::Result<()> {
    let host = address.split(':').next().unwrap_or_default();
    if !shared_state::with(|world| world.listening.iter().any(|server| name(*server) == host)) {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    TcpStream::connect(address).await.map(drop).map_err(|_| io::ErrorKind::TimedOut.into())
}

#[derive(Clone, Copy)]
struct Connect {
    silence_limit: Duration,
}

impl Service<Uri> for Connect {
    type Response = TokioIo<Link<TcpStream>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Self { silence_limit } = *self;
        Box::pin(async move {
            let authority = uri.authority().ok_or_else(|| io::Error::other("no address"))?;
            Ok(TokioIo::new(Link::with_silence_limit(TcpStream::connect(authority.as_str()).await?, silence_limit)))
        })
    }
}

/// Serves the direct connections with `direct`, and returns the others.
pub(super) fn incoming(listener: TcpListener, direct: DirectService) -> impl Stream<Item = io::Result<Accepted>> {
    let (grpc, others) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let info = ConnectInfo::default();
            let before = shared_state::with(|world| world.broken_connections);
            let accepted = Accepted { stream, _closes: info.closed.clone().drop_guard(), info, before, pause: None };
            tokio::spawn(dispatch(accepted, direct.clone(), grpc.clone()));
        }
    });
    UnboundedReceiverStream::new(others).map(Ok)
}

async fn dispatch(mut accepted: Accepted, direct: DirectService, grpc: mpsc::UnboundedSender<Accepted>) {
    let mut first = [0];
    let Ok(1) = accepted.stream.peek(&mut first).await else { return };
    if is_direct(first[0]) {
        // Faults end connections with errors.
        drop(direct.serve(accepted).await);
    } else {
        drop(grpc.send(accepted));
    }
}

/// An accepted connection.
pub(super) struct Accepted {
    stream: TcpStream,
    info: ConnectInfo,
    _closes: DropGuard,
    /// The number of times that connections had been broken before this one.
    before: u64,
    /// The time that a narrow link needs for the last read.
    pause: Option<Pin<Box<Sleep>>>,
}

impl Connected for Accepted {
    type ConnectInfo = ConnectInfo;

    fn connect_info(&self) -> ConnectInfo {
        self.info.clone()
    }
}

impl AsyncRead for Accepted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if shared_state::with(|world| world.broken_connections) > self.before {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let Some(rate) = shared_state::with(|world| world.link_rate) else {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        };
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(cx));
        }

        // At most the data of 50 ms.
        let mut packet = vec![0; buf.remaining().min(rate as usize / 20)];
        let mut packet = ReadBuf::new(&mut packet);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut packet))?;
        buf.put_slice(packet.filled());
        self.pause = Some(Box::pin(sleep(Duration::from_secs(packet.filled().len() as u64) / rate)));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
