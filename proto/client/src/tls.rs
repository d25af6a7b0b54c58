//! Connects to an agent with TLS.
//!
//! It names its provider, aws-lc-rs, and so depends neither on the application's default provider nor on tonic's features.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use hyper_util::rt::TokioIo;
use rustls::{
    ClientConfig, RootCertStore,
    crypto::{
        CryptoProvider,
        aws_lc_rs::{
            self,
            kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768},
        },
    },
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::transport::Uri;

use crate::{ConfigError, error::Cause};

const HTTPS_PORT: u16 = 443;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TlsSettings {
    /// A file or a directory. Without it, the system's roots apply.
    pub ca: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub server_name: Option<String>,
}

impl TlsSettings {
    /// Reads the files, for connections to `uri`.
    pub fn connector(&self, uri: &Uri) -> Result<Connector, ConfigError> {
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let name = self.server_name.as_deref().unwrap_or(host);
        let name = ServerName::try_from(name).map_err(|_| ConfigError::InvalidServerName(name.to_owned()))?;

        let mut config = self.client_config()?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Connector {
            tls: Arc::new(config).into(),
            host: host.to_owned(),
            port: uri.port_u16().unwrap_or(HTTPS_PORT),
            name: name.to_owned(),
        })
    }

    fn client_config(&self) -> Result<ClientConfig, ConfigError> {
        let identity = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => Some((chain(certificate)?, key)),
            (None, None) => None,
            _ => return Err(ConfigError::IncompleteClientCertificate),
        };
        // As in agents. The default order costs a round trip with an agent that lacks the first group.
        let kx_groups = vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1];
        let provider = CryptoProvider { kx_groups, ..aws_lc_rs::default_provider() };
        let builder = ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .expect("the provider has the default versions")
            .with_root_certificates(self.roots()?);
        let Some((chain, path)) = identity else { return Ok(builder.with_no_client_auth()) };

        let invalid = |error: Cause| ConfigError::InvalidKey { path: path.clone(), error };
        let key = PrivateKeyDer::from_pem_file(path).map_err(|error| invalid(error.into()))?;
        builder.with_client_auth_cert(chain, key).map_err(|error| invalid(error.into()))
    }

    fn roots(&self) -> Result<RootCertStore, ConfigError> {
        let certificates = match &self.ca {
            None => rustls_native_certs::load_native_certs().certs,
            Some(path) if path.is_dir() => rustls_native_certs::load_certs_from_paths(None, Some(path)).certs,
            Some(path) => chain(path)?,
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates);
        if roots.is_empty() {
            return Err(self.ca.clone().map_or(ConfigError::NoRoots, ConfigError::InvalidCertificate));
        }
        Ok(roots)
    }
}

/// The certificates in a PEM file: at least one.
fn chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, ConfigError> {
    let pem = fs::read(path).map_err(ConfigError::unreadable(path))?;
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    chain.ok().filter(|chain| !chain.is_empty()).ok_or_else(|| ConfigError::InvalidCertificate(path.to_owned()))
}

/// Opens the connections of a channel to one agent.
#[derive(Clone)]
pub(crate) struct Connector {
    tls: TlsConnector,
    host: String,
    port: u16,
    name: ServerName<'static>,
}

impl Connector {
    pub(crate) async fn connect(self) -> io::Result<TokioIo<TlsStream<TcpStream>>> {
        let stream = TcpStream::connect((self.host, self.port)).await?;
        stream.set_nodelay(true)?;
        self.tls.connect(self.name, stream).await.map(TokioIo::new)
    }
}
