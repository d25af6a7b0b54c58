//! The failures of requests to a bucket, and which of them are worth another attempt.

use std::{error::Error, fmt, io, iter};

use http::{Method, StatusCode};
use lictor_base::reason::system_reason;
use lictor_cloud_join::{DiscoveryError, EndlessList};
use lictor_net::outbound::RequestError;
use object_store::client::{HttpError, HttpErrorKind};

const TEMPORARY_STATUSES: [u16; 6] = [408, 429, 500, 502, 503, 504];
/// S3's codes for temporary failures with another status, such as 200 or 400.
const TEMPORARY_CODES: [&str; 8] = [
    "BadDigest",
    "ExpiredToken",
    "InternalError",
    "KMS.ThrottlingException",
    "RequestTimeout",
    "SlowDown",
    "ThrottlingException",
    "XAmzContentSHA256Mismatch",
];

/// `Display` gives one line without credentials, which is the same each time if the cause is.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BucketError {
    #[error("{0}")]
    Settings(String),
    #[error("the path {0:?} is invalid (remove control characters, and the parts . and ..)")]
    Path(String),
    /// The region, the credentials or the trusted certificates were not found.
    #[error(transparent)]
    Access(#[from] DiscoveryError),
    /// A connection has failed or timed out.
    #[error("{0}")]
    Transfer(String),
    #[error("{0}")]
    Refused(Box<Refusal>),
    /// A response cannot be used, or `object_store` itself has failed.
    #[error("{0}")]
    Protocol(String),
    #[error("cannot list {prefix:?}: {cause}{}", if let EndlessList::TooLong(_) = cause { " (use another folder)" } else { "" })]
    Endless { prefix: String, cause: EndlessList },
    #[error("the local copy: {0}")]
    LocalFile(String),
}

/// An error response of the service.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub(super) method: Method,
    pub(super) url: String,
    pub(super) status: StatusCode,
    /// Such as `AccessDenied`; empty if the body has no code.
    pub(super) code: String,
    /// The code and the message; may be empty.
    pub(super) reason: String,
    /// The right region, if the request went to another one.
    pub(super) region: Option<String>,
}

impl From<RequestError> for BucketError {
    fn from(error: RequestError) -> Self {
        Self::Transfer(error.to_string())
    }
}

impl BucketError {
    /// Whether the bucket exists and lacks the requested file.
    pub fn is_missing_file(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.code == "NoSuchKey")
    }

    fn is_temporary(&self) -> bool {
        match self {
            Self::Transfer(_) => true,
            Self::Refused(refusal) => {
                refusal.region.is_some()
                    || TEMPORARY_STATUSES.contains(&refusal.status.as_u16())
                    || TEMPORARY_CODES.contains(&refusal.code.as_str())
            }
            Self::Settings(_)
            | Self::Path(_)
            | Self::Access(_)
            | Self::Protocol(_)
            | Self::Endless { .. }
            | Self::LocalFile(_) => false,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}", RequestError::new(&self.method, &self.url, &self.status.as_u16()))?;
        if !self.reason.is_empty() {
            write!(formatter, ": {}", self.reason)?;
        }
        match &self.region {
            Some(region) => write!(formatter, " (use the region {region} and its endpoint)"),
            None => Ok(()),
        }
    }
}

/// `object_store` repeats any request after an error of the kind `Request`, and none after `Unknown`.
impl From<BucketError> for HttpError {
    fn from(error: BucketError) -> Self {
        Self::new(if error.is_temporary() { HttpErrorKind::Request } else { HttpErrorKind::Unknown }, error)
    }
}

/// Recovers the error of the last attempt.
impl From<object_store::Error> for BucketError {
    fn from(error: object_store::Error) -> Self {
        let mut causes = iter::successors(error.source(), |&cause| cause.source());
        let own = causes.find_map(|cause| cause.downcast_ref::<Self>());
        own.cloned().unwrap_or_else(|| Self::Protocol(error.to_string()))
    }
}

impl From<io::Error> for BucketError {
    fn from(error: io::Error) -> Self {
        Self::LocalFile(system_reason(&error))
    }
}
