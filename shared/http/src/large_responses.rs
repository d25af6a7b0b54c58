//! Responses that are too large for the response cache, such as all checks of a million instances (300 MB).
//!
//! Such a response stays in memory until its slowest client has received it, so their total size has a limit. Clients that
//! share a response count once. Smaller responses are never refused, and lookups therefore continue at the limit.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use bytes::Bytes;
use lictor_telemetry::metrics::Refusal;

use super::{Failure, answer::Answer, compression::SharedBody, response_cache::ANSWER_BYTES, scans};

/// A new large response is refused while the others have this many bytes. Its own size does not matter.
pub(super) const LIMIT_BYTES: usize = 1 << 30;

/// The large responses of a node that are being sent.
#[derive(Debug, Default)]
pub(super) struct LargeResponses {
    used_bytes: Arc<AtomicUsize>,
}

impl LargeResponses {
    /// Counts a newly encoded response if it is large.
    ///
    /// # Errors
    /// The response is large, and the limit is reached.
    pub fn admit(&self, answer: Answer) -> Result<Answer, Failure> {
        let Some(body) = large_body(&answer) else { return Ok(answer) };
        if self.used_bytes.load(Relaxed) >= LIMIT_BYTES {
            Refusal::HttpResponses.count();
            return Err(Failure::TooManyLargeResponses(LIMIT_BYTES));
        }
        Ok(answer.with_whole_body(self.count(body.plain().clone())))
    }

    /// Compresses a response if it is large, once for all clients that share it. This takes about as long as a scan.
    pub async fn compress(&self, answer: Answer) -> Answer {
        if let Some(body) = large_body(&answer).filter(|body| !body.is_compressed()) {
            // Boxed, because every response passes through this future.
            Box::pin(scans::run(|| body.compress(|compressed| self.count(compressed)))).await;
        }
        answer
    }

    /// Counts the bytes until the last reference to the result is dropped.
    fn count(&self, bytes: Bytes) -> Bytes {
        self.used_bytes.fetch_add(bytes.len(), Relaxed);
        Bytes::from_owner(CountedBytes { bytes, used_bytes: self.used_bytes.clone() })
    }
}

/// The body of a response, if it is large.
fn large_body(answer: &Answer) -> Option<Arc<SharedBody>> {
    answer.shared_body().filter(|body| body.plain().len() > ANSWER_BYTES).cloned()
}

struct CountedBytes {
    bytes: Bytes,
    used_bytes: Arc<AtomicUsize>,
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for CountedBytes {
    fn drop(&mut self) {
        self.used_bytes.fetch_sub(self.bytes.len(), Relaxed);
    }
}
