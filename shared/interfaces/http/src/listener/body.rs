//! Receives the body of a request, with limits on its size and time.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream;
use http_body_util::{BodyExt, Either};
use hyper::body::Body as _;
use lictor_backend::{BackendError, ByteStream};
use lictor_config::http::Limits;
use lictor_net::{http2::RequestBody, limits::Lease};

use crate::{Failure, memory};

/// The body of a request with HTTP/1, or with HTTP/2.
pub(super) type Incoming = Either<hyper::body::Incoming, RequestBody>;

/// Limit on the body of a request in bytes, unless values or transactions may be larger.
const BODY_BYTES: usize = 1024 * 1024;
/// Timeout for receiving a body. For a body of unlimited length, it applies to each part.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Minimum average rate for a body of unlimited length, in bytes per second.
const BODY_BYTES_PER_SECOND: u64 = 4096;

/// Receives a complete body, and adds its size to the lease.
pub(super) async fn receive(body: Incoming, limits: &Limits, lease: &mut Lease) -> Result<Bytes, Failure> {
    if body.is_end_stream() {
        return Ok(Bytes::new());
    }

    let receiving = memory::receive(body, BODY_BYTES.max(limits.kv_value_bytes).max(limits.transaction_bytes), lease);
    tokio::time::timeout(BODY_TIMEOUT, receiving).await.map_err(|_| Failure::BodyTimeout)?
}

/// Streams a body of unlimited length, with a timeout for each part.
pub(super) fn stream(body: Incoming) -> ByteStream {
    let began = Instant::now();
    let pieces = stream::unfold((Some(body), 0), move |(body, received_bytes)| async move {
        let mut body = body?;
        let failed = |reason| Some((Err(BackendError::Refused(reason)), (None, received_bytes)));
        let whole_limit = BODY_TIMEOUT + Duration::from_secs(received_bytes / BODY_BYTES_PER_SECOND);
        let limit = BODY_TIMEOUT.min(whole_limit.saturating_sub(began.elapsed()));
        match tokio::time::timeout(limit, body.frame()).await {
            Err(_) => failed(Failure::BodyTimeout.to_string()),
            Ok(None) => None,
            Ok(Some(Err(error))) => failed(format!("The request body was not received completely: {error}")),
            Ok(Some(Ok(frame))) => {
                let piece = frame.into_data().unwrap_or_default();
                let received_bytes = received_bytes + piece.len() as u64;
                Some((Ok(piece), (Some(body), received_bytes)))
            }
        }
    });
    ByteStream::new(pieces)
}
