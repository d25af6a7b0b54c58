//! Applies the rule to a port whose protection can change while it is open.

use std::{fmt, net::IpAddr, sync::Arc};

use bytes::Bytes;
use http::{Response, header};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{Explanations, Protection, Sources, Stranger};

const MAX_CALLS: u32 = 16;
const MAX_HEADERS_BYTES: u32 = 16 << 10;
/// The status `UNAVAILABLE`, which clients do not take for a verdict on their token.
const UNAVAILABLE: u16 = 14;

/// Decides about each new connection to a port. The default has no protection, and no listed networks.
#[derive(Clone)]
pub struct Gate {
    sources: Sources,
    protection: Protection,
    is_protected: Arc<dyn Fn() -> bool + Send + Sync>,
    explanations: Explanations,
}

impl Gate {
    /// `is_protected` tells whether the port has its `protection` at present.
    pub fn new(
        sources: Sources,
        protection: Protection,
        is_protected: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { sources, protection, is_protected: Arc::new(is_protected), explanations: Explanations::default() }
    }

    /// Counts and logs a refusal.
    pub fn check(&self, peer: IpAddr) -> Result<(), Stranger> {
        if self.sources.admits(peer) || (self.is_protected)() {
            return Ok(());
        }
        Err(Stranger::report(peer, self.protection))
    }

    /// Fails the gRPC calls of a refused connection with the reason, and closes it soon.
    pub fn explain_by_grpc(&self, stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static, stranger: Stranger) {
        if let Some(explanation) = self.explanations.admit(stranger.address, fail_calls(stream, stranger)) {
            tokio::spawn(explanation);
        }
    }
}

async fn fail_calls(stream: impl AsyncRead + AsyncWrite + Unpin, stranger: Stranger) -> Result<(), h2::Error> {
    let mut builder = h2::server::Builder::new();
    builder.max_concurrent_streams(MAX_CALLS).max_header_list_size(MAX_HEADERS_BYTES);
    let mut connection = builder.handshake::<_, Bytes>(stream).await?;

    for _ in 0..MAX_CALLS {
        let Some(call) = connection.accept().await else { return Ok(()) };
        let response = Response::builder()
            .header(header::CONTENT_TYPE, "application/grpc")
            .header("grpc-status", UNAVAILABLE)
            .header("grpc-message", stranger.to_string());
        call?.1.send_response(response.body(()).expect("the text is ASCII"), true)?;
    }
    Ok(())
}

impl Default for Gate {
    fn default() -> Self {
        Self::new(Sources::default(), Protection::default(), || false)
    }
}

impl fmt::Debug for Gate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Gate").field("sources", &self.sources).finish_non_exhaustive()
    }
}
