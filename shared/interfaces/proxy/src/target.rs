//! Passes on request targets that web servers take and hyper refuses, such as `/?q={"a":1}` or bytes of Latin-1.
//!
//! hyper sees a mask of the same length in both hops. An instance with HTTP/1 gets the original bytes, and one with HTTP/2 gets them
//! percent-encoded.

use bytes::Bytes;
use http::{Method, Request, Uri, uri::PathAndQuery};

use crate::{failure::Failure, pool::Protocol};

pub(crate) const MASK: u8 = b'_';
pub(crate) const NO_URL: Failure = Failure::Invalid("its target is no URL");

/// Whether hyper refuses the byte in some targets.
pub(crate) fn is_unusual(byte: u8) -> bool {
    matches!(byte, b'"' | b'<' | b'>' | b'`' | 0x80..)
}

/// The original path and query, as an extension of a request.
#[derive(Clone)]
pub(crate) struct RawTarget(Vec<u8>);

/// Gives a request with a masked target the original one.
pub(crate) fn unmask<B>(request: &mut Request<B>, target: &[u8]) -> Result<(), Failure> {
    if let Ok(uri) = Uri::try_from(target) {
        *request.uri_mut() = uri;
        return Ok(());
    }

    // The scheme and the host may come first.
    let uri = request.uri();
    let scheme_length = uri.scheme_str().map_or(0, |scheme| scheme.len() + "://".len());
    let origin_length = scheme_length + uri.authority().map_or(0, |authority| authority.as_str().len());
    let (origin, rest) = target.split_at_checked(origin_length).ok_or(NO_URL)?;
    if origin.iter().copied().any(is_unusual) {
        return Err(NO_URL);
    }

    let mut path: Vec<u8> = rest.iter().copied().take_while(|byte| *byte != b'#').collect();
    if !path.starts_with(b"/") {
        path.insert(0, b'/');
    }
    request.extensions_mut().insert(RawTarget(path));
    Ok(())
}

impl RawTarget {
    /// The form that hyper and h2 accept.
    pub fn accepted_form(&self, protocol: Protocol) -> Result<PathAndQuery, Failure> {
        let mut path = Vec::new();
        for &byte in &self.0 {
            match protocol {
                _ if !is_unusual(byte) => path.push(byte),
                Protocol::Http1 => path.push(MASK),
                Protocol::Http2 => path.extend(format!("%{byte:02X}").bytes()),
            }
        }
        path.try_into().map_err(|_| NO_URL)
    }

    /// The first bytes of the request in HTTP/1.
    pub fn request_start(&self, method: &Method) -> Bytes {
        [method.as_str().as_bytes(), b" ", &self.0].concat().into()
    }
}
