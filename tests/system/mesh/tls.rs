//! A native application of the mesh: mutual TLS with a leaf from the agent, and no code of Lictor's own proxies.

use std::{io, net::TcpStream, sync::Arc};

use lictor_tests::{
    agent::{Agent, texts},
    http,
};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, RootCertStore, ServerConfig, ServerConnection,
    SignatureScheme, StreamOwned,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{self, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::{ParsedCertificate, WebPkiClientVerifier},
};
use serde_json::Value;

use super::{authorized_uri, connect, greet};

/// A certificate with its chain and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leaf {
    pub chain: String,
    pub key: String,
}

impl Leaf {
    /// Asks an agent for the leaf of a service, with the client's token.
    pub fn read(client: &http::Client, service: &str) -> Result<Self, String> {
        client.json(&format!("/v1/agent/connect/ca/leaf/{service}")).map(|answer| Self::of_answer(&answer))
    }

    pub fn of_answer(answer: &Value) -> Self {
        let [chain, key] = ["CertPEM", "PrivateKeyPEM"].map(|field| answer[field].as_str().unwrap().to_owned());
        Self { chain, key }
    }

    fn certificates(&self) -> Vec<CertificateDer<'static>> {
        CertificateDer::pem_slice_iter(self.chain.as_bytes()).map(Result::unwrap).collect()
    }

    fn private_key(&self) -> PrivateKeyDer<'static> {
        PrivateKeyDer::from_pem_slice(self.key.as_bytes()).unwrap()
    }

    /// The URIs among its names.
    pub fn uris(&self) -> Vec<String> {
        uris(&self.certificates()[0])
    }
}

fn uris(certificate: &CertificateDer<'_>) -> Vec<String> {
    let parsed = webpki::EndEntityCert::try_from(certificate).unwrap();
    parsed.valid_uri_names().map(str::to_owned).collect()
}

/// The roots that an agent lists.
#[derive(Clone, Debug)]
pub struct Roots {
    store: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Roots {
    pub fn read(agent: &Agent) -> Result<Self, String> {
        Self::read_at(&agent.http())
    }

    fn read_at(client: &http::Client) -> Result<Self, String> {
        let roots = client.json("/v1/agent/connect/ca/roots")?;
        Ok(Self::of_pem(&texts(&roots["Roots"], "/RootCert").join("\n")))
    }

    pub fn of_pem(text: &str) -> Self {
        let mut store = RootCertStore::empty();
        CertificateDer::pem_slice_iter(text.as_bytes()).for_each(|root| store.add(root.unwrap()).unwrap());
        let algorithms = lictor_net::tls::provider().signature_verification_algorithms;
        Self { store: Arc::new(store), algorithms }
    }

    /// Checks that the leaf is valid now, and that its chain leads to one of these roots.
    pub fn verify(&self, leaf: &Leaf) -> Result<(), String> {
        let chain = leaf.certificates();
        self.verify_chain(&chain[0], &chain[1..], UnixTime::now()).map_err(|error| error.to_string())
    }

    fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let leaf = ParsedCertificate::try_from(leaf)?;
        rustls::client::verify_server_cert_signed_by_trust_anchor(&leaf, &self.store, chain, now, self.algorithms.all)
    }
}

/// A leaf has no DNS name, so this verifies only the chain.
impl ServerCertVerifier for Roots {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.verify_chain(leaf, chain, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls12_signature(message, leaf, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        crypto::verify_tls13_signature(message, leaf, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Wraps a connection in TLS, as a client with this leaf. The handshake happens at the first read or write.
pub fn as_client(stream: TcpStream, leaf: &Leaf, roots: &Roots) -> StreamOwned<ClientConnection, TcpStream> {
    let builder = ClientConfig::builder_with_provider(lictor_net::tls::provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(roots.clone()));
    let config = builder.with_client_auth_cert(leaf.certificates(), leaf.private_key()).unwrap();
    let connection = ClientConnection::new(Arc::new(config), ServerName::try_from("any").unwrap()).unwrap();
    StreamOwned::new(connection, stream)
}

/// [`super::call`] with mutual TLS, such as to the public port of a proxy.
pub fn dial(port: u16, leaf: &Leaf, roots: &Roots) -> Result<String, String> {
    greet(as_client(connect(port)?, leaf, roots))
}

/// Accepts a connection as `service`: with its current leaf and the current roots, and only if the agent authorizes the caller.
pub fn accept(
    agent: &http::Client,
    service: &str,
    mut stream: TcpStream,
) -> io::Result<StreamOwned<ServerConnection, TcpStream>> {
    let leaf = Leaf::read(agent, service).map_err(io::Error::other)?;
    let roots = Roots::read_at(agent).map_err(io::Error::other)?;
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.store, lictor_net::tls::provider());
    let builder = ServerConfig::builder_with_provider(lictor_net::tls::provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let builder = builder.with_client_cert_verifier(verifier.build().unwrap());
    let config = builder.with_single_cert(leaf.certificates(), leaf.private_key()).unwrap();
    let mut connection = ServerConnection::new(Arc::new(config)).unwrap();
    connection.complete_io(&mut stream)?;

    let caller = uris(&connection.peer_certificates().unwrap()[0]).concat();
    if !authorized_uri(agent, &caller, service).map_err(io::Error::other)? {
        return Err(io::Error::other(format!("{caller} is denied")));
    }
    Ok(StreamOwned::new(connection, stream))
}
