//! Why a request has no response, in the wording of Go's client.

use std::{io, path::PathBuf, time::Duration};

use hyper::{header::InvalidHeaderValue, http::uri::InvalidUri};
use lictor_base::reason::system_reason;
use lictor_net::{
    outbound::{DialError, TransferError},
    tls::client_settings::ClientTlsError,
};

/// The step at which a request has failed.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    #[error("dial tcp: lookup {0}: no such host")]
    NoSuchHost(String),
    #[error(transparent)]
    DialTcp(#[from] DialError),
    #[error("dial unix {}: connect: {}", path.display(), system_reason(.cause))]
    DialUnix { path: PathBuf, cause: io::Error },
    #[error("dial {network} {address}: i/o timeout")]
    DialTimeout { network: &'static str, address: String },
    #[error(transparent)]
    Tls(Box<ClientTlsError>),
    #[error("tls: handshake timeout")]
    TlsTimeout,
    #[error("invalid path {path:?}: {cause}")]
    InvalidPath { path: String, cause: InvalidUri },
    #[error(transparent)]
    InvalidHost(#[from] InvalidHeaderValue),
    #[error(transparent)]
    Transfer(#[from] TransferError),
    #[error("no response within {0:?}")]
    Timeout(Duration),
}

impl TransportError {
    /// Whether the same request can succeed later, without a change of its address or certificate.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::DialTcp(_) | Self::DialUnix { .. } | Self::DialTimeout { .. } | Self::Timeout(_) => true,
            Self::Transfer(error) => error.is_disconnect(),
            Self::NoSuchHost(_) | Self::Tls(_) | Self::TlsTimeout | Self::InvalidPath { .. } | Self::InvalidHost(_) => {
                false
            }
        }
    }
}
