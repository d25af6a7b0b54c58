//! The body of a response, shared by all its recipients and compressed once for those that accept gzip.

use std::{
    io::Write,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, HeaderValue, header};
use lictor_net::limits::{Claimant, Exhausted, Lease, cache_bytes, keeping};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::response_cache::ANSWER_BYTES;
use crate::scans;

/// Bodies below this size in bytes are not compressed.
const SMALLEST_COMPRESSED: usize = 1024;
const GZIP: HeaderValue = HeaderValue::from_static("gzip");
const ACCEPT_ENCODING: HeaderValue = HeaderValue::from_static("Accept-Encoding");

/// A complete body.
pub(crate) struct SharedBody {
    plain: Bytes,
    compressed: OnceCell<Bytes>,
    level: Compression,
    /// Exists while any client is receiving the body.
    lease: Mutex<Weak<Lease>>,
}

impl SharedBody {
    pub fn new(plain: Bytes) -> Arc<Self> {
        Self::with_level(plain, Compression::fast())
    }

    /// A body that is kept while the process runs, and so is worth a slower compression.
    pub fn lasting(plain: Bytes) -> Arc<Self> {
        Self::with_level(plain, Compression::default())
    }

    fn with_level(plain: Bytes, level: Compression) -> Arc<Self> {
        Arc::new(Self { plain, level, compressed: OnceCell::new(), lease: Mutex::default() })
    }

    pub fn plain(&self) -> &Bytes {
        &self.plain
    }

    /// The memory that the body may use in a cache, in bytes.
    pub fn weight_bytes(&self) -> usize {
        let compressible = self.plain.len() >= SMALLEST_COMPRESSED;
        self.plain.len() + if compressible { self.plain.len() / 2 } else { 0 }
    }

    /// Whether the body is too large for the response cache.
    pub fn is_large(&self) -> bool {
        self.weight_bytes() > cache_bytes(ANSWER_BYTES)
    }

    /// Compresses a large body before it is sent, outside the runtime. The cost is similar to that of a scan.
    pub async fn compress(&self, claimant: Claimant) {
        self.compressed.get_or_init(|| scans::run(claimant, || gzip(&self.plain, self.level))).await;
    }

    /// The bytes to send, compressed if the body is long enough and the client accepts that. Sets the matching headers.
    pub fn negotiate(&self, headers: &mut HeaderMap, accepts_gzip: bool) -> Bytes {
        if self.plain.len() < SMALLEST_COMPRESSED {
            return self.plain.clone();
        }

        headers.insert(header::VARY, ACCEPT_ENCODING);
        if !accepts_gzip {
            return self.plain.clone();
        }
        headers.insert(header::CONTENT_ENCODING, GZIP);
        self.compressed()
    }

    fn compressed(&self) -> Bytes {
        self.compressed.get().cloned().unwrap_or_else(|| {
            let compressed = gzip(&self.plain, self.level);
            // A longer one would exceed `weight_bytes`. JSON of the catalog is always shorter.
            if compressed.len() <= self.plain.len() / 2 {
                let _ = self.compressed.set(compressed.clone());
            }
            compressed
        })
    }

    /// The memory of the body while it is being sent. The first of its current recipients calls `take`.
    pub fn lease(&self, take: impl FnOnce() -> Result<Lease, Exhausted>) -> Result<Arc<Lease>, Exhausted> {
        let mut shared = self.lease.lock();
        if let Some(lease) = shared.upgrade() {
            return Ok(lease);
        }
        let lease = Arc::new(take()?);
        *shared = Arc::downgrade(&lease);
        Ok(lease)
    }

    /// Keeps a counted body until these bytes of it are sent. Until then, other clients can share a large one.
    pub fn send(self: Arc<Self>, bytes: Bytes, lease: Option<Arc<Lease>>) -> Bytes {
        match lease {
            Some(lease) => keeping(bytes, (self, lease)),
            None => bytes,
        }
    }
}

fn gzip(body: &[u8], level: Compression) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::with_capacity(body.len() / 4), level);
    let mut compressed = encoder.write_all(body).and_then(|()| encoder.finish()).expect("it is written to memory");
    compressed.shrink_to_fit();
    compressed.into()
}

/// Whether `Accept-Encoding` contains gzip with a weight other than 0 (RFC 9110, 12.5.3).
pub(crate) fn accepts_gzip(headers: &HeaderMap) -> bool {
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
            let body = SharedBody::new("x".repeat(length).into()).negotiate(&mut headers, true);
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
