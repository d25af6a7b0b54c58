//! Why an [`Agent`](crate::Agent) cannot be created. No message contains a token.

use std::{error::Error, io, path::PathBuf};

use crate::LOCAL_AGENT;

pub(crate) type Cause = Box<dyn Error + Send + Sync>;

/// The address of an agent is invalid.
#[derive(Debug, thiserror::Error)]
#[error("invalid agent address {address:?} (example: {LOCAL_AGENT})")]
pub struct InvalidAddress {
    address: String,
    source: Option<tonic::transport::Error>,
}

impl InvalidAddress {
    pub(crate) fn new(address: &str, source: Option<tonic::transport::Error>) -> Self {
        Self { address: address.to_owned(), source }
    }
}

/// A [`Config`](crate::Config) cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ConfigError {
    #[error(transparent)]
    Address(#[from] InvalidAddress),
    #[error("TLS is configured, but the address {0:?} is not encrypted (use https://HOST:8503)")]
    UnencryptedAddress(String),
    #[error("the token has spaces or other invalid characters (give only its SecretID)")]
    InvalidToken,
    #[error("the token file {0:?} is empty (write the token's SecretID into it)")]
    EmptyTokenFile(PathBuf),
    #[error("cannot read {path:?}: {error} (check the path and its permissions)")]
    Unreadable { path: PathBuf, error: io::Error },
    #[error("{0:?} has no valid certificate (give certificates in PEM format)")]
    InvalidCertificate(PathBuf),
    #[error("cannot use the key {path:?}: {error} (give the client certificate's key, unencrypted and in PEM format)")]
    InvalidKey { path: PathBuf, error: Cause },
    #[error("only one of CONSUL_CLIENT_CERT and CONSUL_CLIENT_KEY is set (set both, or neither)")]
    IncompleteClientCertificate,
    #[error("this system has no root certificates (give the agent's CA with CONSUL_CACERT or Config::ca)")]
    NoRoots,
    #[error("invalid TLS server name {0:?} (give a DNS name or an IP address, without a port)")]
    InvalidServerName(String),
}

impl ConfigError {
    pub(crate) fn unreadable(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        |error| Self::Unreadable { path: path.into(), error }
    }
}
