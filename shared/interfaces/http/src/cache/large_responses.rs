//! Limits the memory of responses that are too large for the response cache, such as all checks of a million instances.
//!
//! Such a response stays in memory until its slowest client has received it. Clients that share a response count once.
//! This limit does not apply to smaller responses.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use lictor_telemetry::metrics::ExceededLimit;

use crate::{Failure, answer::Answer};

/// A new large response is refused while the others have this many bytes. Its own size does not matter.
pub(crate) const LIMIT_BYTES: usize = 1 << 30;

/// The large responses of a node that are being sent.
#[derive(Debug, Default)]
pub(crate) struct LargeResponses {
    used_bytes: Arc<AtomicUsize>,
}

impl LargeResponses {
    /// Counts the response to a read, if it is large and not yet counted.
    ///
    /// # Errors
    /// It must be counted, and the limit is reached.
    pub fn count_or_refuse(&self, answer: Answer) -> Result<Answer, Failure> {
        let uncounted = answer.large_body().filter(|body| body.reservation.get().is_none());
        if let Some(body) = uncounted {
            if self.used_bytes.load(Relaxed) >= LIMIT_BYTES {
                ExceededLimit::HttpResponses.report(None);
                return Err(Failure::TooManyLargeResponses(LIMIT_BYTES));
            }
            body.reservation.get_or_init(|| self.reserve(body.plain().len()));
        }
        Ok(answer)
    }

    fn reserve(&self, bytes: usize) -> Reservation {
        self.used_bytes.fetch_add(bytes, Relaxed);
        Reservation { bytes, used_bytes: self.used_bytes.clone() }
    }
}

/// The part of the limit that one body uses, until this value is dropped.
pub(crate) struct Reservation {
    bytes: usize,
    used_bytes: Arc<AtomicUsize>,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.used_bytes.fetch_sub(self.bytes, Relaxed);
    }
}
