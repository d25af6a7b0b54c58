//! A server on loopback that imitates an endpoint.

use std::{error::Error, io, net::SocketAddr};

use bytes::Bytes;
use lictor_net::outbound::Stream;
use lictor_registry::model::CheckDefinition;
use rustls::HandshakeKind;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;

use super::{Certificates, Endpoint};
use crate::check::http::tests::read_request;

/// How a server treats a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Habit {
    Closes,
    /// Closes without the closing message of TLS.
    Drops,
    Resets,
    /// Waits until the client closes.
    StaysOpen,
    /// Sends the response in single bytes.
    Trickles,
    /// Responds without waiting for the request, as `nc -l` does.
    SpeaksFirst,
    /// Responds after the first bytes of the request, and closes.
    ReadsLittle,
    /// Fails if the client resumes a TLS session.
    RefusesResumption,
    /// Speaks only HTTP/2. The body describes the request.
    Http2,
}

type Served = Result<(), Box<dyn Error + Send + Sync>>;

/// Starts the server, which ends with the test. Returns the check for it.
pub(super) async fn start(endpoint: &Endpoint, certificates: &Certificates) -> CheckDefinition {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = with_address(&endpoint.check.http, listener.local_addr().unwrap());
    let acceptor = endpoint.tls.map(|(certificate, handshake)| certificates.acceptor(certificate, handshake));

    let served = endpoint.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, served.clone(), acceptor.clone()));
        }
    });
    CheckDefinition { http: url.into(), ..endpoint.check.clone() }
}

fn with_address(text: &str, address: SocketAddr) -> String {
    text.replace("ADDRESS", &address.to_string()).replace("PORT", &address.port().to_string())
}

async fn serve(stream: TcpStream, endpoint: Endpoint, acceptor: Option<TlsAcceptor>) -> Served {
    let address = stream.local_addr()?;
    stream.set_nodelay(true)?;
    if endpoint.habit == Habit::Resets {
        stream.set_zero_linger()?;
    }
    let Some(acceptor) = acceptor else { return Ok(serve_http1(stream, &endpoint, address).await?) };

    let stream = acceptor.accept(stream).await?;
    match endpoint.habit {
        Habit::RefusesResumption if stream.get_ref().1.handshake_kind() == Some(HandshakeKind::Resumed) => Ok(()),
        Habit::Http2 => serve_http2(stream).await,
        _ => Ok(serve_http1(stream, &endpoint, address).await?),
    }
}

async fn serve_http1(mut stream: impl Stream, endpoint: &Endpoint, address: SocketAddr) -> io::Result<()> {
    let request = match endpoint.habit {
        Habit::SpeaksFirst => String::new(),
        Habit::ReadsLittle => char::from(stream.read_u8().await?).into(),
        _ => read_request(&mut stream).await,
    };
    let route = endpoint.routes.iter().find(|(part, _)| request.contains(&with_address(part, address)));
    let response = match route {
        Some((_, bytes)) => {
            str::from_utf8(bytes).map_or_else(|_| bytes.clone(), |text| with_address(text, address).into())
        }
        None => format!("HTTP/1.1 400 Bad Request\r\n\r\n{request}").into(),
    };

    for piece in response.chunks(if endpoint.habit == Habit::Trickles { 1 } else { usize::MAX }) {
        stream.write_all(piece).await?;
        stream.flush().await?;
        tokio::task::yield_now().await;
    }
    match endpoint.habit {
        Habit::Drops | Habit::Resets | Habit::ReadsLittle => Ok(()),
        Habit::StaysOpen | Habit::SpeaksFirst => stream.read_to_end(&mut Vec::new()).await.map(drop),
        _ => stream.shutdown().await,
    }
}

async fn serve_http2(stream: impl Stream) -> Served {
    let mut connection = h2::server::handshake(stream).await?;
    while let Some(accepted) = connection.accept().await {
        let (request, mut respond) = accepted?;
        let host = request.uri().host().unwrap_or_default();
        let body = format!("{} {host} {:?}", request.method(), request.headers().get("content-length"));
        respond.send_response(http::Response::new(()), false)?.send_data(Bytes::from(body), true)?;
    }
    Ok(())
}
