//! The client side of HTTPS for commands that connect to an agent, with a custom CA or the system's,
//! and an optional client certificate.

use std::{path::PathBuf, sync::Arc};

use futures_util::future::BoxFuture;
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{
    HTTP1,
    files::{self, TlsError},
    remedies,
    services::{Trusted, client_config},
    settings::{Interface, Pair, Source},
};
use crate::outbound::system_roots;

/// The TLS settings for connecting to an agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientTlsSettings {
    /// A file with CA certificates. If neither this nor `ca_path` is set, the system's CAs are used.
    pub ca_file: Option<Source>,
    /// A directory of such files.
    pub ca_path: Option<Source>,
    /// The client certificate.
    pub pair: Option<Pair>,
    /// The expected name in the agent's certificate; `None`: the host.
    pub server_name: Option<String>,
    /// Accept any certificate.
    pub accept_any: bool,
}

/// Why a TLS connection to an agent failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientTlsError {
    /// A file is invalid.
    #[error(transparent)]
    File(#[from] TlsError),
    /// The handshake failed.
    #[error("tls: {0}")]
    Handshake(String),
}

impl Source {
    /// A file that a flag or an environment variable names.
    pub fn new(key: &str, path: impl Into<PathBuf>) -> Self {
        Self { key: key.into(), path: path.into() }
    }
}

impl ClientTlsSettings {
    /// Performs the handshake with the agent at `host`.
    pub fn connect<'a>(
        &'a self,
        stream: TcpStream,
        host: &'a str,
    ) -> BoxFuture<'a, Result<TlsStream<TcpStream>, ClientTlsError>> {
        Box::pin(async move {
            let failed = |error: &dyn std::fmt::Display| ClientTlsError::Handshake(error.to_string());
            let name = self.server_name.as_deref().unwrap_or(host).to_owned();
            let name = ServerName::try_from(name).map_err(|error| failed(&error))?;
            let config = Arc::new(self.config().await?);
            TlsConnector::from(config)
                .connect(name, stream)
                .await
                .map_err(|error| failed(&remedies::for_service(&error)))
        })
    }

    async fn config(&self) -> Result<ClientConfig, ClientTlsError> {
        let trusted = if self.accept_any {
            Trusted::Any
        } else if self.ca_file.is_some() || self.ca_path.is_some() {
            let files =
                Interface { ca_file: self.ca_file.clone(), ca_path: self.ca_path.clone(), ..Interface::default() };
            Trusted::Roots(Arc::new(files::authorities(&files)?.0))
        } else {
            Trusted::Roots(system_roots().await.map_err(|error| ClientTlsError::Handshake(error.to_string()))?)
        };

        let mut config = match &self.pair {
            None => client_config(trusted, None).map_err(|error| ClientTlsError::Handshake(error.to_string()))?,
            Some(Pair { certificate, key }) => {
                let config = client_config(trusted, Some(&(files::certificates(certificate)?, files::key(key)?)));
                config.map_err(|error| TlsError::new(key, format!("cannot be used with the certificate: {error}")))?
            }
        };
        config.alpn_protocols = vec![HTTP1.into()];
        Ok(config)
    }
}
