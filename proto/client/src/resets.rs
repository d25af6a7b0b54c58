//! Keeps cancelled calls from ending the other calls of their connection.
//!
//! h2 takes the late frames of a stream that it has forgotten for errors, and closes a connection with too many of those.

use std::time::Duration;

use tonic::transport::Endpoint;

const REMEMBERED: usize = 4096;
const REMEMBERED_FOR: Duration = Duration::from_secs(30);
const MAX_ERRORS: usize = 1024;

pub(crate) fn with_reset_limits(endpoint: Endpoint) -> Endpoint {
    endpoint
        .http2_max_concurrent_reset_streams(REMEMBERED)
        .http2_reset_stream_duration(REMEMBERED_FOR)
        .http2_max_local_error_reset_streams(MAX_ERRORS)
}
