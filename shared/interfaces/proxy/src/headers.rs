//! The rules for the heads of messages between two hops (RFC 9110, section 7.6, and RFC 9113, section 8.2).

use http::{
    HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version,
    header::{
        CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, HOST, MAX_FORWARDS, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION,
        TE, TRANSFER_ENCODING, UPGRADE, VIA,
    },
    request::Parts,
    uri::{Authority, PathAndQuery, Scheme},
};

use crate::{
    failure::Failure,
    pool::Protocol,
    target::{NO_URL, RawTarget},
};

/// The address at which the sender of a `CONNECT` has accepted the connection. An instance there would be a loop.
pub const LISTENER: HeaderName = HeaderName::from_static("lictor-listener");

/// The headers that concern only one connection, in addition to those that `Connection` names.
static OF_ONE_HOP: [HeaderName; 8] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION,
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// Checks a request. Afterwards its `Host` has the name that it is for.
pub(crate) fn admit<B>(request: &mut Request<B>) -> Result<(), Failure> {
    if request.uri().scheme().is_some_and(|scheme| *scheme != Scheme::HTTP) {
        return Err(Failure::Invalid("its scheme is not http (use CONNECT for TLS)"));
    } else if request.headers().get_all(HOST).iter().count() > 1 {
        return Err(Failure::Invalid("it has more than one Host"));
    } else if !has_plain_framing(request.headers()) {
        return Err(Failure::Invalid("its Transfer-Encoding is more than chunked"));
    }

    if let Some(host) = request.uri().authority().and_then(|authority| authority.as_str().try_into().ok()) {
        request.headers_mut().insert(HOST, host);
    }
    Ok(())
}

pub(crate) fn authority(headers: &HeaderMap) -> Result<Authority, Failure> {
    let authority = headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let authority = authority.filter(|authority| !authority.as_str().contains('@'));
    authority.ok_or(Failure::Invalid("it has no valid Host"))
}

/// Whether a message has no transfer coding that the next hop would lose.
pub(crate) fn has_plain_framing(headers: &HeaderMap) -> bool {
    let mut codings = items(headers, &TRANSFER_ENCODING);
    codings.next().is_none_or(|coding| coding.eq_ignore_ascii_case(b"chunked") && codings.next().is_none())
}

pub(crate) fn is_grpc<B>(request: &Request<B>) -> bool {
    request.version() == Version::HTTP_2 && has_grpc_type(request.headers())
}

pub(crate) fn has_grpc_type(headers: &HeaderMap) -> bool {
    let rest = headers.get(CONTENT_TYPE).and_then(|value| value.as_bytes().strip_prefix(b"application/grpc"));
    matches!(rest, Some([] | [b'+' | b';', ..]))
}

/// Whether `Via` names this hop.
pub(crate) fn has_passed(headers: &HeaderMap, pseudonym: &Pseudonym) -> bool {
    items(headers, &VIA).any(|hop| hop.ends_with(pseudonym.name.as_bytes()))
}

/// Counts `Max-Forwards` down. Returns whether the proxy itself must answer.
pub(crate) fn ends_here<B>(request: &mut Request<B>) -> bool {
    if !matches!(*request.method(), Method::OPTIONS | Method::TRACE) {
        return false;
    }
    let left = request.headers().get(MAX_FORWARDS).and_then(|left| left.to_str().ok()?.parse::<u32>().ok());
    if let Some(left @ 1..) = left {
        request.headers_mut().insert(MAX_FORWARDS, (left - 1).into());
    }
    left == Some(0)
}

/// The protocol that a request asks to switch to. HTTP/2 does not count: its requests would bypass the proxy.
pub(crate) fn upgrade(head: &Parts) -> Option<HeaderValue> {
    let protocol = head.headers.get(UPGRADE).filter(|_| head.version == Version::HTTP_11)?;
    (has_item(&head.headers, &CONNECTION, "upgrade") && !has_item(&head.headers, &UPGRADE, "h2c"))
        .then(|| protocol.clone())
}

pub(crate) fn set_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.append(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, protocol);
}

pub(crate) fn set_close(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, HeaderValue::from_static("close"));
}

/// Names the proxy in `Via`.
pub(crate) struct Pseudonym {
    name: String,
    after_http10: HeaderValue,
    after_http11: HeaderValue,
    after_http2: HeaderValue,
}

impl Pseudonym {
    pub fn new(number: u64) -> Self {
        let name = format!("lictor-{number:016x}");
        let hop = |version| HeaderValue::try_from(format!("{version} {name}")).expect("the text is ASCII");
        Self { after_http10: hop("1.0"), after_http11: hop("1.1"), after_http2: hop("2"), name }
    }
}

/// Removes the headers of the last hop, and adds this one to `Via`.
pub(crate) fn pass_on(headers: &mut HeaderMap, received: Version, pseudonym: &Pseudonym) {
    let mut removed: Vec<_> = headers.keys().filter(|name| OF_ONE_HOP.contains(name)).cloned().collect();
    if removed.contains(&CONNECTION) {
        let named = items(headers, &CONNECTION).filter_map(|name| HeaderName::from_bytes(name).ok());
        removed.extend(named.filter(|name| name != HOST));
    }
    for name in removed {
        headers.remove(name);
    }

    let hop = match received {
        Version::HTTP_10 => &pseudonym.after_http10,
        Version::HTTP_2 => &pseudonym.after_http2,
        _ => &pseudonym.after_http11,
    };
    headers.append(VIA, hop.clone());
}

/// How a request goes to its instance.
pub(crate) struct NextHop<'a> {
    pub protocol: Protocol,
    pub authority: Authority,
    pub pseudonym: &'a Pseudonym,
    pub has_body: bool,
}

impl NextHop<'_> {
    /// Turns the head of a client's request into that for an instance. Its extensions keep the case of its headers.
    pub fn rewrite(self, head: &mut Parts) -> Result<(), Failure> {
        let accepts_trailers = has_item(&head.headers, &TE, "trailers");
        pass_on(&mut head.headers, head.version, self.pseudonym);
        if accepts_trailers {
            head.headers.insert(TE, HeaderValue::from_static("trailers"));
        }

        let path = match head.extensions.get::<RawTarget>() {
            Some(target) => target.accepted_form(self.protocol)?,
            None => head.uri.path_and_query().cloned().unwrap_or(PathAndQuery::from_static("/")),
        };
        match self.protocol {
            Protocol::Http1 => {
                if accepts_trailers {
                    head.headers.insert(CONNECTION, HeaderValue::from_static("TE"));
                }
                // Otherwise hyper would drop the body of a GET.
                if self.has_body && !head.headers.contains_key(CONTENT_LENGTH) {
                    head.headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
                }
                if head.version == Version::HTTP_2 {
                    join_cookies(&mut head.headers);
                }
                head.uri = path.into();
                head.version = Version::HTTP_11;
            }
            Protocol::Http2 => {
                head.headers.remove(HOST);
                let uri = Uri::builder().scheme(Scheme::HTTP).authority(self.authority).path_and_query(path).build();
                head.uri = uri.map_err(|_| NO_URL)?;
                head.version = Version::HTTP_2;
            }
        }
        Ok(())
    }
}

fn join_cookies(headers: &mut HeaderMap) {
    let cookies: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if cookies.len() > 1
        && let Ok(joined) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
    {
        headers.insert(COOKIE, joined);
    }
}

/// The items of a header that is a list.
fn items<'h>(headers: &'h HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'h [u8]> + use<'h> {
    headers
        .get_all(name)
        .into_iter()
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b','))
        .map(<[u8]>::trim_ascii)
}

fn has_item(headers: &HeaderMap, name: &HeaderName, wanted: &str) -> bool {
    items(headers, name).any(|item| item.eq_ignore_ascii_case(wanted.as_bytes()))
}
