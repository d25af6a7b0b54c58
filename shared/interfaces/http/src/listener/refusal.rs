//! Tells a client that its connection exceeds a limit.

use std::{io, time::Duration};

use http::{Response, StatusCode, header};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use lictor_net::limits::{Exhausted, Paced};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};
use tokio_util::either::Either;

use super::{http2, socket::Stream};

/// How long an excess connection is kept open to send the rejection.
const PLAIN_TIMEOUT: Duration = Duration::from_millis(100);
/// How long an excess connection is kept open for the TLS handshake and the rejection.
const TLS_TIMEOUT: Duration = Duration::from_secs(1);
/// The most concurrent requests of such a connection.
const STREAMS: u32 = 128;
const TEXT: &str = "text/plain; charset=utf-8";

/// Sends the rejection and closes the connection.
pub(super) async fn refuse(stream: Stream, full: Exhausted) {
    let limit = if matches!(stream, Either::Right(_)) { TLS_TIMEOUT } else { PLAIN_TIMEOUT };
    if !matches!(timeout(limit, send_rejection(stream, full)).await, Ok(Ok(()))) {
        tracing::debug!(?full, "client may not have received the rejection");
    }
}

async fn send_rejection(mut stream: Stream, full: Exhausted) -> io::Result<()> {
    let (status, message) = match full.is_of_client {
        true => (
            StatusCode::TOO_MANY_REQUESTS,
            "This address has too many connections (limits.http_max_conns_per_client).\n",
        ),
        false => {
            (StatusCode::SERVICE_UNAVAILABLE, "This agent has reached its connection limit (LimitNOFILE); try again.\n")
        }
    };

    if let Either::Right(secured) = &mut stream
        && secured.is_http2().await?
    {
        let response = move |_| async move {
            let response = Response::builder().status(status).header(header::CONTENT_TYPE, TEXT);
            Ok::<_, !>(response.header(header::RETRY_AFTER, 1).body(message.to_owned()).unwrap_or_default())
        };
        let serving = http2::builder(STREAMS).serve_connection(TokioIo::new(Paced::new(stream)), service_fn(response));
        return serving.await.map_err(io::Error::other);
    }

    let length = message.len();
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: {TEXT}\r\nConnection: close\r\nRetry-After: 1\r\n");
    stream.write_all(format!("{head}Content-Length: {length}\r\n\r\n{message}").as_bytes()).await?;
    stream.shutdown().await?;

    // Closing a connection with unread data would reset it and discard the response.
    let mut ignored = [0; 4096];
    while stream.read(&mut ignored).await? > 0 {}
    Ok(())
}
