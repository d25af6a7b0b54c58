//! A client at its own address, which opens connections and requests and keeps them.

use std::{
    any::Any,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use http::Request;
use lictor_tests::{cluster::Cluster, ports};
use quinn::crypto::rustls::QuicClientConfig;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    runtime::Runtime,
    time::timeout,
};
use tokio_rustls::TlsConnector;

use super::WITHIN;

/// The only port with HTTP/2 that has no TLS.
const PLAIN_GRPC: u16 = ports::Ports::DEFAULT.grpc;

/// The body of a request.
#[derive(Clone)]
pub enum Content {
    None,
    Whole(Bytes),
    /// The rest never comes.
    Begun(Bytes),
}

pub struct Client {
    address: Ipv4Addr,
    roots: RootCertStore,
    /// The bytes that it takes of the body of each response.
    window: u32,
    held: Vec<Box<dyn Any>>,
    responses: Vec<ResponseFuture>,
    runtime: Runtime,
}

impl Client {
    pub fn new(cluster: &Cluster) -> Self {
        let mut roots = RootCertStore::empty();
        let authority = CertificateDer::from_pem_file(cluster.files().directory().join("consul-agent-ca.pem"));
        roots.add(authority.unwrap()).unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        Self {
            address: ports::free_address(),
            roots,
            window: 1 << 20,
            held: Vec::new(),
            responses: Vec::new(),
            runtime,
        }
    }

    pub fn without_reading(self) -> Self {
        self.with_window(0)
    }

    pub fn with_window(self, window: u32) -> Self {
        Self { window, ..self }
    }

    /// Opens connections, and sends the same bytes on each while the agent takes them.
    pub fn send_bytes(&mut self, to: SocketAddr, connections: usize, bytes: impl Into<Bytes>) {
        let bytes = bytes.into();
        for _ in 0..connections {
            let mut stream = self.runtime.block_on(self.connect(to)).unwrap();
            let bytes = bytes.clone();
            // The result of the task keeps the connection.
            self.held.push(Box::new(self.runtime.spawn(async move { (stream.write_all(&bytes).await, stream) })));
        }
    }

    /// Opens a connection with HTTP/2, and sends requests on it until the agent ends it.
    pub fn send_requests(&mut self, to: SocketAddr, requests: impl IntoIterator<Item = Request<Content>>) {
        let Ok(mut sender) = self.runtime.block_on(self.connect_http2(to)) else { return };
        let sending = async {
            for request in requests {
                let (head, content) = request.into_parts();
                std::future::poll_fn(|cx| sender.poll_ready(cx)).await?;
                let has_ended = matches!(content, Content::None);
                let (response, mut body) = sender.send_request(Request::from_parts(head, ()), has_ended)?;
                // The agent may have refused the request already.
                let _ = match content {
                    Content::None => Ok(()),
                    Content::Whole(bytes) => body.send_data(bytes, true),
                    Content::Begun(bytes) => body.send_data(bytes, false),
                };
                self.responses.push(response);
                self.held.push(Box::new(body));
            }
            Ok::<_, h2::Error>(())
        };
        drop(self.runtime.block_on(sending));
        self.held.push(Box::new(sender));
    }

    /// Opens connections with QUIC, and begins as many queries on each as it allows.
    pub fn begin_quic_queries(&mut self, to: SocketAddr, connections: usize) {
        let _inside = self.runtime.enter();
        let mut endpoint = quinn::Endpoint::client((self.address, 0).into()).unwrap();
        let tls = QuicClientConfig::try_from(self.tls(b"doq")).unwrap();
        endpoint.set_default_client_config(quinn::ClientConfig::new(Arc::new(tls)));
        for _ in 0..connections {
            let connecting = endpoint.connect(to, &to.ip().to_string()).unwrap();
            self.held.push(Box::new(self.runtime.spawn(async move {
                let connection = connecting.await.ok()?;
                let mut streams = Vec::new();
                while let Ok(mut stream) = connection.open_bi().await {
                    stream.0.write_all(&[15; 3000]).await.ok()?;
                    streams.push(stream);
                }
                Some(())
            })));
        }
    }

    /// Leaves all other requests open, without waiting for their responses.
    pub fn expect_only_last(&mut self) {
        let last = self.responses.pop();
        self.held.push(Box::new(std::mem::replace(&mut self.responses, last.into_iter().collect())));
    }

    /// Waits for the heads of all responses.
    pub fn responses(&mut self) -> Vec<http::Response<()>> {
        let head = async |response| timeout(WITHIN, response).await.unwrap();
        self.responses.drain(..).map(|response| self.runtime.block_on(head(response)).unwrap().map(drop)).collect()
    }

    /// Waits for the headers of all responses, and keeps their streams open. Leaves out those that the agent has reset.
    pub fn held_responses(&mut self) -> Vec<http::HeaderMap> {
        let mut headers = Vec::new();
        for response in std::mem::take(&mut self.responses) {
            if let Ok(response) = self.runtime.block_on(async { timeout(WITHIN, response).await.unwrap() }) {
                let (head, body) = response.into_parts();
                headers.push(head.headers);
                self.held.push(Box::new(body));
            }
        }
        headers
    }

    fn tls(&self, protocol: &[u8]) -> ClientConfig {
        let builder = ClientConfig::builder_with_provider(lictor_net::tls::provider());
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        let mut config = builder.with_root_certificates(self.roots.clone()).with_no_client_auth();
        config.alpn_protocols = vec![protocol.to_vec()];
        config
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<TcpStream> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((self.address, 0).into())?;
        socket.set_nodelay(true)?;
        socket.connect(to).await
    }

    async fn connect_http2(&self, to: SocketAddr) -> io::Result<SendRequest<Bytes>> {
        let stream = self.connect(to).await?;
        if to.port() == PLAIN_GRPC {
            return self.handshake(stream).await;
        }
        self.handshake(TlsConnector::from(Arc::new(self.tls(b"h2"))).connect(to.ip().into(), stream).await?).await
    }

    async fn handshake(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> io::Result<SendRequest<Bytes>> {
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(self.window).initial_connection_window_size(1 << 30);
        let (sender, connection) = builder.handshake(stream).await.map_err(io::Error::other)?;
        tokio::spawn(connection);
        Ok(sender)
    }
}

pub fn request(method: &str, target: &str, content: Content) -> Request<Content> {
    Request::builder().method(method).uri(format!("https://agent{target}")).body(content).unwrap()
}

pub fn get(target: &str) -> Request<Content> {
    request("GET", target, Content::None)
}

pub fn with_header(mut request: Request<Content>, name: &'static str, value: &str) -> Request<Content> {
    request.headers_mut().insert(name, value.parse().unwrap());
    request
}

pub fn call(method: &str, content: Content) -> Request<Content> {
    with_header(request("POST", method, content), "content-type", "application/grpc")
}

/// A message of gRPC that announces this length.
pub fn message(length: usize, bytes: &[u8]) -> Bytes {
    [&[0][..], &u32::try_from(length).unwrap().to_be_bytes(), bytes].concat().into()
}
