//! Compresses the bodies of responses with gzip, once for all recipients.

use std::{io::Write, sync::OnceLock};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, HeaderValue, header};

/// Bodies below this size in bytes are not compressed.
const SMALLEST_COMPRESSED: usize = 1024;
const GZIP: HeaderValue = HeaderValue::from_static("gzip");
const ACCEPT_ENCODING: HeaderValue = HeaderValue::from_static("Accept-Encoding");

/// A body shared by all recipients. It is compressed when the first client accepts that, and then reused.
pub(super) struct SharedBody {
    plain: Bytes,
    compressed: OnceLock<Bytes>,
}

impl SharedBody {
    pub fn new(plain: Bytes) -> Self {
        Self { plain, compressed: OnceLock::new() }
    }

    pub fn plain(&self) -> &Bytes {
        &self.plain
    }

    /// The memory that the body may use in a cache, in bytes.
    pub fn weight_bytes(&self) -> usize {
        let compressible = self.plain.len() >= SMALLEST_COMPRESSED;
        self.plain.len() + if compressible { self.plain.len() / 2 } else { 0 }
    }

    pub fn is_compressed(&self) -> bool {
        self.compressed.get().is_some()
    }

    /// Stores the compressed form of a body that is not cached, after passing it through `wrap`. Concurrent callers wait.
    pub fn compress(&self, wrap: impl FnOnce(Bytes) -> Bytes) {
        self.compressed.get_or_init(|| wrap(gzip(&self.plain)));
    }

    /// Returns the body, compressed if it is long enough and the client accepts that. Sets the matching headers.
    pub fn choose(&self, headers: &mut HeaderMap, accepts_gzip: bool) -> Bytes {
        if self.plain.len() < SMALLEST_COMPRESSED {
            return self.plain.clone();
        }
        headers.insert(header::VARY, ACCEPT_ENCODING);
        if !accepts_gzip {
            return self.plain.clone();
        }
        headers.insert(header::CONTENT_ENCODING, GZIP);
        if let Some(compressed) = self.compressed.get() {
            return compressed.clone();
        }
        let compressed = gzip(&self.plain);
        // A longer one would exceed `weight_bytes`. JSON of the catalog is always shorter.
        if compressed.len() <= self.plain.len() / 2 {
            return self.compressed.get_or_init(|| compressed).clone();
        }
        compressed
    }
}

fn gzip(body: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::with_capacity(body.len() / 4), Compression::fast());
    let mut compressed = encoder.write_all(body).and_then(|()| encoder.finish()).expect("it is written to memory");
    compressed.shrink_to_fit();
    compressed.into()
}

/// Whether `Accept-Encoding` contains gzip with a weight other than 0 (RFC 9110, 12.5.3).
pub(super) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let codings = headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    codings.flat_map(|value| value.split(',')).any(|coding| {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, ""));
        let refused = weight.trim().strip_prefix("q=").and_then(|q| q.trim().parse().ok()) == Some(0.0_f32);
        name.trim().eq_ignore_ascii_case("gzip") && !refused
    })
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn gzip_requires_accept_encoding() {
        for (codings, accepted) in [
            ("", false),
            ("gzip", true),
            ("deflate, GZIP;q=0.5", true),
            ("gzip;q=0, deflate", false),
            ("gzip; q=0.0", false),
            ("identity", false),
        ] {
            let headers = [(header::ACCEPT_ENCODING, HeaderValue::from_static(codings))].into_iter().collect();
            assert_eq!(accepts_gzip(&headers), accepted, "{codings}");
        }
    }

    #[test]
    fn only_large_bodies_are_compressed() {
        for (length, compressed) in [(SMALLEST_COMPRESSED - 1, false), (SMALLEST_COMPRESSED, true)] {
            let mut headers = HeaderMap::new();
            let body = SharedBody::new("x".repeat(length).into()).choose(&mut headers, true);
            assert_eq!(headers.contains_key(header::CONTENT_ENCODING), compressed);
            if compressed {
                let mut plain = String::new();
                flate2::read::GzDecoder::new(&body[..]).read_to_string(&mut plain).unwrap();
                assert_eq!(plain.len(), length);
            } else {
                assert_eq!(body.len(), length);
            }
        }
    }
}
