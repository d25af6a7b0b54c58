//! DNS over TLS, HTTPS and QUIC, with clients on the loopback interface.

use std::{fs, sync::Arc};

use bytes::Bytes;
use hickory_proto::rr::rdata::opt::EdnsOption;
use http::{Method, Request, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use lictor_base::tasks::Tasks;
use lictor_net::{
    listeners::Listeners,
    tls::{
        Tls,
        settings::{Interface, Pair, Source},
    },
};
use rustls::{ClientConfig, RootCertStore, pki_types::ServerName};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use super::{
    sockets::{DEADLINE, by_tcp, serving},
    *,
};

/// A certificate for `localhost`, and the clients that trust it.
struct Certificate {
    tls: Arc<Tls>,
    roots: RootCertStore,
}

impl Certificate {
    fn new() -> Self {
        let made = rcgen::generate_simple_self_signed(["localhost".into()]).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str, text: String| {
            let path = directory.path().join(name);
            fs::write(&path, text).unwrap();
            Source { key: "tls.dns".into(), path }
        };
        let certificate = file("cert.pem", made.cert.pem());
        let pair = Some(Pair { certificate, key: file("key.pem", made.signing_key.serialize_pem()) });
        let dns = Some(Interface { pair, ..Interface::default() });
        let tls = Tls::open(&lictor_net::tls::Settings { dns, ..Default::default() }).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        Self { tls, roots }
    }

    fn client(&self) -> ClientConfig {
        let config = ClientConfig::builder_with_provider(lictor_net::tls::provider());
        let config = config.with_safe_default_protocol_versions().unwrap();
        config.with_root_certificates(self.roots.clone()).with_no_client_auth()
    }

    /// Connects with a client that speaks `protocol`.
    async fn connect(&self, address: SocketAddr, protocol: &str) -> std::io::Result<TlsStream<TcpStream>> {
        let mut config = self.client();
        config.alpn_protocols = vec![protocol.into()];
        let stream = TcpStream::connect(address).await?;
        let name = ServerName::try_from("localhost").unwrap();
        timeout(DEADLINE, TlsConnector::from(Arc::new(config)).connect(name, stream)).await?
    }
}

const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);

#[tokio::test]
async fn a_connection_over_tls_answers_many_queries_and_ends_properly() {
    let certificate = Certificate::new();
    let (address, tasks) =
        serving(bind_tls(ANY_PORT, certificate.tls.clone(), &mut Listeners::default()).await.unwrap(), many(100));
    let mut stream = certificate.connect(address, "dot").await.unwrap();
    for _ in 0..3 {
        assert_eq!(by_tcp(&mut stream, &question("web.service.consul.", RecordType::A)).await.answers.len(), 100);
    }
    stream.shutdown().await.unwrap();
    // An end without TLS's own message would be an error.
    assert_eq!(timeout(DEADLINE, stream.read(&mut [0; 16])).await.unwrap().unwrap(), 0);
    assert!(certificate.connect(address, "h2").await.is_err(), "this port does not serve HTTP");
    assert!(tasks.shutdown(DEADLINE).await);
}

#[tokio::test]
async fn a_padded_query_gets_a_padded_response_with_its_do_bit() {
    let certificate = Certificate::new();
    let (address, tasks) =
        serving(bind_tls(ANY_PORT, certificate.tls.clone(), &mut Listeners::default()).await.unwrap(), many(3));
    let mut stream = certificate.connect(address, "dot").await.unwrap();
    for name in ["web.service.consul.", "a-longer-name.service.consul."] {
        let mut query = question(name, RecordType::A);
        let mut edns = hickory_proto::op::Edns::new();
        edns.set_dnssec_ok(true).options_mut().insert(EdnsOption::Unknown(12, vec![0; 40]));
        query.edns = Some(edns);
        let query = query.to_vec().unwrap();
        stream.write_u16(query.len().try_into().unwrap()).await.unwrap();
        stream.write_all(&query).await.unwrap();
        let mut response = vec![0; stream.read_u16().await.unwrap().into()];
        stream.read_exact(&mut response).await.unwrap();
        assert_eq!(response.len(), 468, "{name}");
        assert!(Message::from_vec(&response).unwrap().edns.unwrap().flags().dnssec_ok);
    }
    assert!(tasks.shutdown(DEADLINE).await);
}

#[tokio::test]
async fn a_client_without_tls_is_disconnected() {
    let certificate = Certificate::new();
    let (address, tasks) =
        serving(bind_tls(ANY_PORT, certificate.tls, &mut Listeners::default()).await.unwrap(), many(1));
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(b"\0\x1dplain DNS, not a handshake..").await.unwrap();
    assert_eq!(timeout(DEADLINE, stream.read(&mut [0; 16])).await.unwrap().unwrap_or(0), 0);
    assert!(tasks.shutdown(DEADLINE).await);
}

/// An agent that answers over HTTPS.
struct Https {
    certificate: Certificate,
    address: SocketAddr,
    tasks: Tasks,
}

impl Https {
    async fn started() -> Self {
        let certificate = Certificate::new();
        let bound = bind_https(ANY_PORT, certificate.tls.clone(), &mut Listeners::default()).await.unwrap();
        let (address, tasks) = serving(bound, many(100));
        Self { certificate, address, tasks }
    }

    /// Sends a request over a new connection. Returns the response and its body.
    async fn ask(&self, protocol: &str, request: Request<Full<Bytes>>) -> (http::response::Parts, Bytes) {
        let stream = TokioIo::new(self.certificate.connect(self.address, protocol).await.unwrap());
        let response = if protocol == "h2" {
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
            tokio::spawn(connection);
            timeout(DEADLINE, sender.send_request(request)).await.unwrap().unwrap()
        } else {
            let (mut sender, connection) = http1::handshake(stream).await.unwrap();
            tokio::spawn(connection);
            timeout(DEADLINE, sender.send_request(request)).await.unwrap().unwrap()
        };
        let (head, body) = response.into_parts();
        (head, body.collect().await.unwrap().to_bytes())
    }
}

fn request(method: Method, path: &str, content_type: &str, body: Vec<u8>) -> Request<Full<Bytes>> {
    let request = Request::builder().method(method).uri(format!("https://localhost{path}"));
    let request = request.header(header::HOST, "localhost").header(header::CONTENT_TYPE, content_type);
    request.body(Full::from(body)).unwrap()
}

const DNS_MESSAGE: &str = "application/dns-message";

#[tokio::test]
async fn https_answers_get_and_post_over_both_versions_of_http() {
    let https = Https::started().await;
    let packet = question("web.service.consul.", RecordType::A).to_vec().unwrap();
    // The packet above in base64url, as a client writes it.
    let encoded = "/dns-query?dns=EmcBAAABAAAAAAAAA3dlYgdzZXJ2aWNlBmNvbnN1bAAAAQAB";
    for protocol in ["h2", "http/1.1"] {
        let requests = [
            request(Method::POST, "/dns-query", DNS_MESSAGE, packet.clone()),
            request(Method::GET, encoded, "", Vec::new()),
        ];
        for request in requests {
            let method = request.method().clone();
            let (head, body) = https.ask(protocol, request).await;
            assert_eq!(
                (head.status, &head.headers[header::CONTENT_TYPE]),
                (StatusCode::OK, &DNS_MESSAGE.parse().unwrap())
            );
            assert_eq!(head.headers[header::CACHE_CONTROL], "max-age=0");
            let answer = Message::from_vec(&body).unwrap();
            assert_eq!((answer.metadata.id, answer.answers.len()), (4711, 100), "{protocol} {method}");
        }
    }
    assert!(https.tasks.shutdown(DEADLINE).await);
}

#[tokio::test]
async fn https_says_what_is_wrong_with_a_request() {
    let https = Https::started().await;
    let packet = question("web.service.consul.", RecordType::A).to_vec().unwrap();
    let mut response = packet.clone();
    response[2] |= 0x80;
    for (method, path, content_type, body, status) in [
        (Method::POST, "/", DNS_MESSAGE, packet.clone(), StatusCode::NOT_FOUND),
        (Method::PUT, "/dns-query", DNS_MESSAGE, packet.clone(), StatusCode::METHOD_NOT_ALLOWED),
        (Method::POST, "/dns-query", "text/plain", packet, StatusCode::UNSUPPORTED_MEDIA_TYPE),
        (Method::POST, "/dns-query", DNS_MESSAGE, vec![0; 4097], StatusCode::PAYLOAD_TOO_LARGE),
        (Method::POST, "/dns-query", DNS_MESSAGE, response, StatusCode::BAD_REQUEST),
        (Method::POST, "/dns-query", DNS_MESSAGE, vec![], StatusCode::BAD_REQUEST),
        (Method::GET, "/dns-query", "", vec![], StatusCode::BAD_REQUEST),
        (Method::GET, "/dns-query?dns=%", "", vec![], StatusCode::BAD_REQUEST),
        (Method::GET, &format!("/dns-query?dns={}", "A".repeat(5500)), "", vec![], StatusCode::URI_TOO_LONG),
    ] {
        let told = format!("{method} {path}");
        let (head, body) = https.ask("h2", request(method, path, content_type, body)).await;
        assert_eq!(head.status, status, "{told}");
        assert!(body.ends_with(b".\n"), "{told}: {body:?}");
    }
    assert!(https.tasks.shutdown(DEADLINE).await);
}

#[tokio::test]
async fn every_query_over_quic_has_its_stream() {
    let certificate = Certificate::new();
    let (address, tasks) =
        serving(bind_quic(ANY_PORT, certificate.tls.clone(), &mut Listeners::default()).await.unwrap(), many(100));
    let mut config = certificate.client();
    config.alpn_protocols = vec!["doq".into()];
    let crypto = quinn::crypto::rustls::QuicClientConfig::try_from(config).unwrap();
    let endpoint = quinn::Endpoint::client(ANY_PORT).unwrap();
    let config = quinn::ClientConfig::new(Arc::new(crypto));
    let connect = async || endpoint.connect_with(config.clone(), address, "localhost").unwrap().await.unwrap();
    let ask = async |connection: &quinn::Connection, message: &Message| {
        let (mut to, mut from) = connection.open_bi().await?;
        let packet = message.to_vec().unwrap();
        to.write_all(&[&u16::try_from(packet.len()).unwrap().to_be_bytes()[..], &packet].concat()).await?;
        to.finish().unwrap();
        let answer = timeout(DEADLINE, from.read_to_end(65_537)).await.unwrap().map_err(std::io::Error::other)?;
        assert_eq!(usize::from(u16::from_be_bytes([answer[0], answer[1]])), answer.len() - 2);
        std::io::Result::Ok(Message::from_vec(&answer[2..]).unwrap())
    };
    let mut message = question("web.service.consul.", RecordType::A);
    message.metadata.id = 0;
    let connection = connect().await;
    let answers = futures_util::future::join_all((0..64).map(|_| ask(&connection, &message))).await;
    assert!(answers.into_iter().all(|answer| answer.unwrap().answers.len() == 100));

    message.metadata.id = 1;
    assert!(ask(&connection, &message).await.is_err());
    let quinn::ConnectionError::ApplicationClosed(closed) = timeout(DEADLINE, connection.closed()).await.unwrap()
    else {
        panic!("not closed by the server");
    };
    assert_eq!(closed.error_code, quinn::VarInt::from_u32(2));

    let connection = connect().await;
    assert!(tasks.shutdown(DEADLINE).await);
    timeout(DEADLINE, connection.closed()).await.unwrap();
    std::net::UdpSocket::bind(address).unwrap();
}
