//! Keeps the pages of other sites from calling services through a browser on this host.
//!
//! A browser with a proxy setting sends no `Sec-Fetch-Site` to a plain name. Its images and links then have only `Referer`, and its
//! WebSockets have their `Origin` inside a tunnel.

use http::{
    HeaderMap, HeaderName, HeaderValue, Request, Version,
    header::{HOST, REFERER, USER_AGENT},
};
use lictor_net::cross_site;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::{BUFFER_BYTES, BoxError, Socket, failure::Failure, relay::Side};

const REFUSAL: &[u8] =
    b"HTTP/1.1 403 Forbidden\r\nProxy-Status: lictor; error=http_request_denied\r\nContent-Length: 0\r\n\r\n";

pub(crate) fn is_browser(headers: &HeaderMap) -> bool {
    headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"))
}

pub(crate) fn is_cross_site<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    // Web servers pass on the `Referer` of their visitors, but send no whole URL as the target.
    let has_proxy_setting = request.version() != Version::HTTP_2 && request.uri().scheme().is_some();
    cross_site::is_cross_site(headers) || (has_proxy_setting && is_browser(headers) && has_foreign_referer(headers))
}

fn has_foreign_referer(headers: &HeaderMap) -> bool {
    let Some((referer, host)) = headers.get(REFERER).zip(headers.get(HOST)) else { return false };
    let authority = referer.as_bytes().split(|byte| *byte == b'/').nth(2);
    authority.is_none_or(|authority| !authority.eq_ignore_ascii_case(host.as_bytes()))
}

/// If a browser's tunnel begins with a plain request, passes its head on, or refuses it.
pub(crate) async fn screen_tunnel(client: Side, instance: &mut Socket) -> Result<Side, BoxError> {
    let mut client = BufReader::new(client);
    let is_request = tokio::select! {
        biased;
        first = client.fill_buf() => first?.starts_with(b"GET "),
        // No web server speaks first.
        spoken = instance.has_input() => spoken.map(|()| false)?,
    };
    if !is_request {
        return Ok(Box::new(client));
    }

    let mut head = Vec::new();
    let mut limited = (&mut client).take(BUFFER_BYTES as u64);
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
        if limited.read_until(b'\n', &mut head).await? == 0 {
            return Err(Failure::Invalid("its head is incomplete or too large").into());
        }
    }

    let mut headers = HeaderMap::new();
    for (name, value) in head.split(|byte| *byte == b'\n').filter_map(parse_header) {
        headers.try_insert(name, value)?;
    }
    if cross_site::is_cross_site(&headers) {
        client.write_all(REFUSAL).await?;
        client.shutdown().await?;
        return Err(Failure::CrossSite.into());
    }
    instance.write_all(&head).await?;
    Ok(Box::new(client))
}

fn parse_header(line: &[u8]) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
    Some((HeaderName::from_bytes(name).ok()?, HeaderValue::from_bytes(value[1..].trim_ascii()).ok()?))
}
