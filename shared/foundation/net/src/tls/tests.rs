//! Handshakes between two nodes in one process, over the loopback interface: the peer's
//! role, and the reasons for rejection.

use std::{fs, path::Path, sync::Arc, time::Duration};

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use super::{
    settings::{Interface, Pair, Source},
    *,
};

const LIMIT: Duration = Duration::from_secs(10);

/// Issues certificates into a directory.
struct Authority {
    directory: tempfile::TempDir,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        fs::write(directory.path().join("ca.pem"), parameters.self_signed(&key).unwrap().pem()).unwrap();
        Self { directory, issuer: Issuer::new(parameters, key) }
    }

    /// Issues a certificate with these names that is valid until the start of this year.
    /// `file` is the base name of its files.
    fn issue(&self, file: &str, names: &[&str], until: i32) -> Pair {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut parameters = CertificateParams::new(names).unwrap();
        parameters.not_before = date_time_ymd(2020, 1, 1);
        parameters.not_after = date_time_ymd(until, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = parameters.signed_by(&key, &self.issuer).unwrap();
        let source = |ending: &str, text: String| {
            let source = Source::new("tls.internal_rpc", self.directory.path().join(format!("{file}{ending}")));
            fs::write(&source.path, text).unwrap();
            source
        };
        Pair { certificate: source(".pem", certificate.pem()), key: source("-key.pem", key.serialize_pem()) }
    }

    fn ca(&self) -> Source {
        Source::new("tls.internal_rpc.ca_file", self.directory.path().join("ca.pem"))
    }

    /// The settings of a node in `dc1` that requires certificates and server names.
    fn strict(&self, pair: Option<Pair>) -> Settings {
        let internal_rpc = Interface {
            ca_file: Some(self.ca()),
            pair,
            verify_incoming: true,
            verify_outgoing: true,
            ..Interface::default()
        };
        let datacenter = "dc1".into();
        let domain = "consul".into();
        let holder = Holder { node_name: "n".into(), rpc: None };
        Settings { holder, datacenter, domain, internal_rpc, verify_server_hostname: true, ..Settings::default() }
    }

    fn server(&self) -> Settings {
        self.strict(Some(self.issue("server", &["server.dc1.consul"], 2100)))
    }
}

fn tls(settings: &Settings) -> Arc<Tls> {
    Tls::open(settings).unwrap()
}

/// The two ends of a connection.
async fn connection() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (ours, theirs) = tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), listener.accept());
    (ours.unwrap(), theirs.unwrap().0)
}

/// Performs a handshake and exchanges a byte. Returns the result of each end; that of the accepting end is its peer.
async fn meet(asking: &Arc<Tls>, asked: &Arc<Tls>) -> (io::Result<()>, io::Result<Peer>) {
    let (ours, theirs) = connection().await;
    let mut arrival = IncomingConnection::new(theirs, asked.clone(), Port::Rpc);
    let ask = async {
        let mut stream = asking.connect(ours, "dc1").await?;
        stream.write_all(b"x").await?;
        stream.flush().await?;
        // The other end may reject the connection after this one has completed the handshake.
        let mut answer = [0];
        stream.read_exact(&mut answer).await.map(|_| ())
    };
    let answer = async {
        let mut byte = [0];
        arrival.read_exact(&mut byte).await?;
        arrival.write_all(&byte).await?;
        arrival.flush().await?;
        Ok(arrival.peer_cell().peer())
    };
    timeout(LIMIT, async { tokio::join!(ask, answer) }).await.unwrap()
}

fn reason<T: fmt::Debug>(result: io::Result<T>) -> Option<TlsRejection> {
    TlsRejection::of(&result.unwrap_err())
}

#[tokio::test]
async fn certificate_identifies_the_peer() {
    let authority = Authority::new();
    let asked = tls(&authority.server());
    for (names, expected) in [
        (&["server.dc1.consul"][..], Peer::Server { datacenter: "dc1".into() }),
        (&["n.server.dc2.consul"], Peer::Server { datacenter: "dc2".into() }),
        (&["client.dc1.consul", "localhost"], Peer::Client { datacenter: "dc1".into() }),
        (&["somebody.example"], Peer::Unnamed),
    ] {
        let asking = tls(&authority.strict(Some(authority.issue("asking", names, 2100))));
        let (ask, answer) = meet(&asking, &asked).await;
        ask.unwrap();
        assert_eq!(answer.unwrap(), expected, "{names:?}");
    }
}

#[tokio::test]
async fn tls_1_2_has_only_the_listed_cipher_suites() {
    use rustls::version::{TLS12, TLS13};

    let authority = Authority::new();
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(files::certificates(&authority.ca()).unwrap());
    for (listed, version, expected) in [
        ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", &TLS12, Some("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")),
        ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", &TLS12, Some("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256")),
        ("TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", &TLS12, None),
        ("TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", &TLS13, Some("TLS13_AES_256_GCM_SHA384")),
    ] {
        let pair = Some(authority.issue("https", &["localhost"], 2100));
        let https = Interface { pair, cipher_suites: vec![listed.into()], ..Interface::default() };
        let server = tls(&Settings { https: Some(https), ..Settings::default() });
        let client =
            rustls::ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[version]).unwrap();
        let client = tokio_rustls::TlsConnector::from(Arc::new(
            client.with_root_certificates(roots.clone()).with_no_client_auth(),
        ));

        let (ours, theirs) = connection().await;
        let mut arrival = IncomingConnection::new(theirs, server, Port::Https);
        let (connected, _) = tokio::join!(client.connect("localhost".try_into().unwrap(), ours), arrival.is_http2());
        let suite = connected.ok().and_then(|stream| stream.get_ref().1.negotiated_cipher_suite()?.suite().as_str());
        assert_eq!(suite, expected, "{listed}");
    }
}

#[tokio::test]
async fn the_key_exchange_is_post_quantum_unless_the_peer_lacks_it() {
    use rustls::{HandshakeKind, NamedGroup};

    let made = rcgen::generate_simple_self_signed(["peer".into()]).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    let with = |kx_groups| Arc::new(CryptoProvider { kx_groups, ..aws_lc_rs::default_provider() });
    assert_eq!(provider().kx_groups[1].name(), NamedGroup::X25519);
    let classical = with(vec![X25519, SECP256R1]);

    for (client, server, group, kind) in [
        (provider(), provider(), NamedGroup::X25519MLKEM768, HandshakeKind::Full),
        (provider(), classical.clone(), NamedGroup::X25519, HandshakeKind::Full),
        (classical, provider(), NamedGroup::X25519, HandshakeKind::Full),
        (with(vec![SECP384R1]), provider(), NamedGroup::secp384r1, HandshakeKind::Full),
        // A server of rustls ranks P-384 above X25519, whatever the order.
        (with(vec![X25519, SECP384R1]), provider(), NamedGroup::secp384r1, HandshakeKind::FullWithHelloRetryRequest),
        (provider(), with(vec![SECP256R1]), NamedGroup::secp256r1, HandshakeKind::FullWithHelloRetryRequest),
    ] {
        let client = rustls::ClientConfig::builder_with_provider(client).with_safe_default_protocol_versions().unwrap();
        let client = client.with_root_certificates(roots.clone()).with_no_client_auth();
        let key = made.signing_key.serialize_der().try_into().unwrap();
        let server = rustls::ServerConfig::builder_with_provider(server).with_safe_default_protocol_versions().unwrap();
        let server = server.with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key).unwrap();

        let (ours, theirs) = connection().await;
        let connect = tokio_rustls::TlsConnector::from(Arc::new(client)).connect("peer".try_into().unwrap(), ours);
        let (connected, _accepted) =
            tokio::join!(connect, tokio_rustls::TlsAcceptor::from(Arc::new(server)).accept(theirs));
        let (_, session) = connected.unwrap().into_inner();
        assert_eq!(session.negotiated_key_exchange_group().unwrap().name(), group);
        assert_eq!(session.handshake_kind(), Some(kind), "{group:?}");
    }
}

#[tokio::test]
async fn the_ca_of_sidecars_makes_no_server() {
    use rustls::pki_types::pem::PemObject;

    let files = Authority::new();
    let issuing = Authority::new();
    let client_authorities = vec![CertificateDer::from_pem_file(issuing.ca().path).unwrap()];
    let asked = Tls::open_issued(&files.server(), Issued { client_authorities, ..Issued::default() }).unwrap();
    let client = Peer::Client { datacenter: "dc1".into() };
    let server = Peer::Server { datacenter: "dc1".into() };
    for (authority, name, expected) in [
        (&issuing, "server.dc1.consul", &client),
        (&issuing, "server.dc2.consul", &client),
        (&issuing, "example.com", &client),
        (&files, "server.dc1.consul", &server),
    ] {
        let asking = tls(&files.strict(Some(authority.issue("asking", &[name], 2100))));
        assert_eq!(&meet(&asking, &asked).await.1.unwrap(), expected, "{name}");
    }
}

#[tokio::test]
async fn reasons_for_rejected_connections() {
    let authority = Authority::new();
    let stranger = Authority::new();
    let asked = tls(&authority.server());
    let mut settings = authority.server();
    settings.internal_rpc.pair = Some(authority.issue("expired", &["client.dc1.consul"], 2021));
    assert_eq!(reason(meet(&tls(&settings), &asked).await.1), Some(TlsRejection::Expired));
    settings.internal_rpc.pair = Some(stranger.issue("strange", &["server.dc1.consul"], 2100));
    assert_eq!(reason(meet(&tls(&settings), &asked).await.1), Some(TlsRejection::Untrusted));
    settings.internal_rpc.pair = None;
    settings.internal_rpc.verify_incoming = false;
    assert_eq!(reason(meet(&tls(&settings), &asked).await.1), Some(TlsRejection::NoCertificate));
    // Without `verify_incoming`, clients need no certificate.
    let mut lenient = authority.server();
    lenient.internal_rpc.verify_incoming = false;
    assert_eq!(meet(&tls(&settings), &tls(&lenient)).await.1.unwrap(), Peer::Anonymous);
}

#[tokio::test]
async fn servers_that_are_none_are_not_asked() {
    let authority = Authority::new();
    let stranger = Authority::new();
    let strict = authority.server();
    let lenient = Settings { verify_server_hostname: false, ..strict.clone() };
    for (issuer, names, until, by_strict, by_lenient) in [
        (&authority, "server.dc1.consul", 2100, None, None),
        (&authority, "server.dc2.consul", 2100, Some(TlsRejection::Role), None),
        (&authority, "registry.example", 2100, Some(TlsRejection::Role), None),
        (&authority, "client.dc1.consul", 2100, Some(TlsRejection::Role), Some(TlsRejection::Role)),
        (&authority, "server.dc1.consul", 2021, Some(TlsRejection::Expired), Some(TlsRejection::Expired)),
        (&stranger, "server.dc1.consul", 2100, Some(TlsRejection::Untrusted), Some(TlsRejection::Untrusted)),
    ] {
        let mut settings = authority.server();
        settings.internal_rpc.pair = Some(issuer.issue("asked", &[names], until));
        let asked = tls(&settings);
        for (asking, expected) in [(&strict, by_strict), (&lenient, by_lenient)] {
            let (ask, _) = meet(&tls(asking), &asked).await;
            assert_eq!(ask.err().and_then(|error| TlsRejection::of(&error)), expected, "{names} until {until}");
        }
    }
}

#[tokio::test]
async fn without_tls_only_where_certificates_are_not_demanded() {
    let authority = Authority::new();
    let mut settings = authority.server();
    for verifies in [true, false] {
        settings.internal_rpc.verify_incoming = verifies;
        let (mut ours, theirs) = connection().await;
        let mut arrival = IncomingConnection::new(theirs, tls(&settings), Port::Rpc);
        ours.write_all(b"PRI").await.unwrap();
        let mut bytes = [0; 3];
        let read = arrival.read_exact(&mut bytes).await;
        assert_eq!(read.is_ok(), !verifies);
        assert_eq!((arrival.peer_cell().peer(), &bytes == b"PRI"), (Peer::Plain, !verifies));
    }
}

#[tokio::test(start_paused = true)]
async fn a_handshake_has_a_time_limit() {
    let authority = Authority::new();
    // No data at all, and an incomplete handshake.
    for beginning in [&b""[..], &[22, 3, 1, 0, 200]] {
        let (mut ours, theirs) = connection().await;
        ours.write_all(beginning).await.unwrap();
        let mut arrival = IncomingConnection::new(theirs, tls(&authority.server()), Port::Rpc);
        assert_eq!(reason(arrival.read_u8().await), Some(TlsRejection::TooSlow), "{beginning:?}");
    }
}

#[tokio::test]
async fn non_tls_data_is_rejected() {
    let authority = Authority::new();
    for (sent, expected) in [(&[22, 3, 3, 0, 4, 9, 9, 9, 9][..], Some(TlsRejection::Malformed)), (&[], None)] {
        let (mut ours, theirs) = connection().await;
        ours.write_all(sent).await.unwrap();
        ours.shutdown().await.unwrap();
        let mut arrival = IncomingConnection::new(theirs, tls(&authority.server()), Port::Rpc);
        let error = timeout(LIMIT, arrival.read_u8()).await.unwrap().unwrap_err();
        assert_eq!(TlsRejection::of(&error), expected, "{sent:?}: {error}");
    }
}

#[tokio::test]
async fn reload_neither_enables_nor_disables_tls() {
    let authority = Authority::new();
    let strict = authority.server();
    let bare = Settings { datacenter: "dc1".into(), domain: "consul".into(), ..Settings::default() };
    let with = tls(&strict);
    with.apply(with.read(&bare).unwrap());
    assert!(with.secures_rpc() && with.connects_with_tls() && with.rpc_verifies());
    meet(&tls(&strict), &with).await.1.unwrap();
    let without = tls(&bare);
    without.apply(without.read(&strict).unwrap());
    assert!(!without.is_on());
    // A new `verify_incoming` takes effect without a restart.
    let mut lenient = strict.clone();
    lenient.internal_rpc.verify_incoming = false;
    with.apply(with.read(&lenient).unwrap());
    assert!(!with.rpc_verifies());
}

fn not_after(tls: &Tls) -> i64 {
    tls.certificates().iter().find(|dated| !dated.is_ca).unwrap().validity.not_after
}

fn overwrite(path: &Path, text: &str) {
    // Create a new inode, so that the change is detected whatever the resolution of timestamps.
    fs::remove_file(path).unwrap();
    fs::write(path, text).unwrap();
}

#[tokio::test]
async fn renewed_files_are_for_new_connections_and_broken_ones_for_none() {
    let authority = Authority::new();
    let settings = authority.server();
    let asking = tls(&authority.server());
    let asked = tls(&settings);
    let (ours, theirs) = connection().await;
    let mut arrival = IncomingConnection::new(theirs, asked.clone(), Port::Rpc);
    let ask = async {
        let mut stream = asking.connect(ours, "dc1").await.unwrap();
        stream.write_all(b"a").await.unwrap();
        stream.flush().await.unwrap();
        stream
    };
    let both = async { tokio::join!(ask, arrival.read_u8()) };
    let (mut old, read) = timeout(LIMIT, both).await.unwrap();
    assert_eq!(read.unwrap(), b'a');
    let first = not_after(&asked);

    fs::remove_file(&settings.internal_rpc.pair.as_ref().unwrap().certificate.path).unwrap();
    authority.issue("server", &["server.dc1.consul"], 2090);
    asked.reload_if_changed();
    let renewed = not_after(&asked);
    assert!(renewed < first, "{renewed} {first}");
    meet(&asking, &asked).await.1.unwrap();
    // The existing connection continues.
    old.write_all(b"x").await.unwrap();
    old.flush().await.unwrap();
    assert_eq!(timeout(LIMIT, arrival.read_u8()).await.unwrap().unwrap(), b'x');

    overwrite(&settings.internal_rpc.pair.as_ref().unwrap().certificate.path, "-----BEGIN CERTIFICATE-----\nx");
    asked.reload_if_changed();
    assert_eq!(not_after(&asked), renewed);
    meet(&asking, &asked).await.1.unwrap();
}

#[test]
fn files_that_cannot_be_used_are_named() {
    let authority = Authority::new();
    let settings = authority.server();
    let pair = settings.internal_rpc.pair.clone().unwrap();
    let other = authority.issue("other", &["server.dc1.consul"], 2100);
    let nowhere = Source::new("tls.internal_rpc.cert_file", "/nowhere/c.pem");
    let version_1 = Source::new("tls.internal_rpc.cert_file", authority.directory.path().join("old.pem"));
    fs::write(&version_1.path, lictor_test_support::VERSION_1_PEM).unwrap();
    let with = |certificate: &Source, key: &Source, ca: Source| {
        let mut settings = settings.clone();
        settings.internal_rpc.pair = Some(Pair { certificate: certificate.clone(), key: key.clone() });
        settings.internal_rpc.ca_file = Some(ca);
        Tls::open(&settings).unwrap_err().to_string()
    };
    for (error, expected) in [
        (with(&nowhere, &pair.key, authority.ca()), "tls.internal_rpc.cert_file: /nowhere/c.pem: cannot be read"),
        (with(&version_1, &pair.key, authority.ca()), "old.pem: only certificates of version 3 are supported: issue"),
        (with(&pair.key, &pair.key, authority.ca()), "server-key.pem: contains no certificate"),
        (with(&pair.certificate, &pair.certificate, authority.ca()), "server.pem: contains no readable private key"),
        (with(&pair.certificate, &other.key, authority.ca()), "other-key.pem: does not match the certificate"),
        (with(&pair.certificate, &pair.key, pair.key.clone()), "server-key.pem: contains no certificate"),
    ] {
        assert!(error.contains(expected), "{error}");
        assert!(!error.contains('\n'), "{error}");
    }
}

#[test]
fn a_reload_never_undoes_a_renewal() {
    let authority = Authority::new();
    let settings = authority.server();
    let tls = tls(&settings);
    let loaded = tls.read(&settings).unwrap();
    tls.set_issued(Issued::default()).unwrap();
    let renewed = tls.inputs.lock().issued.clone();

    overwrite(&settings.internal_rpc.pair.as_ref().unwrap().certificate.path, "");
    tls.apply(loaded);
    assert!(Arc::ptr_eq(&tls.inputs.lock().issued, &renewed));
}
