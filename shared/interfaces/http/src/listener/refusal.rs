//! Tells a client why its connection is refused.

use std::{
    future::{pending, ready},
    io,
    time::Duration,
};

use http::{Response, StatusCode, header};
use lictor_net::{
    http2::{self, Settings},
    limits::{Exhausted, Paced},
    sources::Stranger,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};
use tokio_util::either::Either;

use super::{http2::SETTINGS, socket::Stream};

/// How long an excess connection is kept open to send the rejection.
const PLAIN_TIMEOUT: Duration = Duration::from_millis(100);
/// The same with a TLS handshake, and for a client that may be far away.
const LONG_TIMEOUT: Duration = Duration::from_secs(1);
/// Such a connection has few concurrent requests.
const HTTP2: Settings = Settings { max_streams: 128, ..SETTINGS };
const TEXT: &str = "text/plain; charset=utf-8";

#[derive(Clone, Copy, Debug)]
pub(super) enum Refusal {
    Limit(Exhausted),
    Address(Stranger),
}

impl Refusal {
    fn response(self) -> (StatusCode, String) {
        match self {
            Self::Limit(full) if full.is_of_budget => {
                (StatusCode::SERVICE_UNAVAILABLE, format!("{full}; try again.\n"))
            }
            Self::Limit(full) if full.is_of_client => (
                StatusCode::TOO_MANY_REQUESTS,
                "This address has too many connections (limits.http_max_conns_per_client).\n".into(),
            ),
            Self::Limit(_) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "This agent has reached its connection limit (LimitNOFILE); try again.\n".into(),
            ),
            Self::Address(stranger) => (StatusCode::FORBIDDEN, format!("Address refused: {stranger}\n")),
        }
    }
}

/// Sends the rejection and closes the connection.
pub(super) async fn refuse(stream: Stream, refusal: Refusal) {
    let is_quick = matches!((&stream, refusal), (Either::Left(_), Refusal::Limit(_)));
    let limit = if is_quick { PLAIN_TIMEOUT } else { LONG_TIMEOUT };
    if !matches!(timeout(limit, send_rejection(stream, refusal)).await, Ok(Ok(()))) {
        tracing::debug!(?refusal, "client may not have received the rejection");
    }
}

async fn send_rejection(mut stream: Stream, refusal: Refusal) -> io::Result<()> {
    let (status, message) = refusal.response();
    let may_retry = matches!(refusal, Refusal::Limit(_));

    if let Either::Right(secured) = &mut stream
        && secured.is_http2().await?
    {
        let response = move |_| {
            let mut response = Response::builder().status(status).header(header::CONTENT_TYPE, TEXT);
            if may_retry {
                response = response.header(header::RETRY_AFTER, 1);
            }
            let mut response = response.body(message.clone()).unwrap_or_default();
            http2::complete_headers(&mut response);
            ready(response)
        };
        http2::serve(Paced::new(stream), &HTTP2, pending(), response).await;
        return Ok(());
    }

    let length = message.len();
    let retry = if may_retry { "Retry-After: 1\r\n" } else { "" };
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: {TEXT}\r\nConnection: close\r\n{retry}");
    stream.write_all(format!("{head}Content-Length: {length}\r\n\r\n{message}").as_bytes()).await?;
    stream.shutdown().await?;

    // Closing a connection with unread data would reset it and discard the response.
    let mut ignored = [0; 4096];
    while stream.read(&mut ignored).await? > 0 {}
    Ok(())
}
