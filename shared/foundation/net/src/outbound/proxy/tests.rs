//! Which hosts get a proxy, without any connection; and conversations with proxies on loopback.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method};
use rustls::{RootCertStore, ServerConfig};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    time::timeout,
};
use tokio_rustls::TlsAcceptor;

use self::Step::{Receive, Reply, StartTls};
use super::*;
use crate::outbound::{Outbound, Stream, Trust};

fn proxies(variables: &[(&str, &str)]) -> Proxies {
    Proxies::read(|wanted| variables.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value.to_string()))
}

#[test]
fn variables_name_the_proxies() {
    let describe = |proxy: Option<&Proxy>| match proxy {
        Some(Proxy::Http(url)) => format!("{} {}:{}", url.scheme(), url.host(), url.port()),
        Some(Proxy::Socks(url)) => format!("socks {}:{}", url.host(), url.port()),
        None => "direct".into(),
    };
    for (variables, http, https) in [
        (&[("HTTP_PROXY", "a:3128")][..], "http a:3128", "direct"),
        (&[("https_proxy", "https://u:p@a/")], "direct", "https a:443"),
        (&[("http_proxy", "a"), ("HTTP_PROXY", "b")], "http b:80", "direct"),
        (&[("http_proxy", "a"), ("HTTP_PROXY", "")], "http a:80", "direct"),
        (&[("HTTP_PROXY", "socks5://a"), ("HTTPS_PROXY", "socks5h://b:80")], "socks a:1080", "socks b:80"),
        (&[("HTTP_PROXY", "a"), ("HTTPS_PROXY", "a"), ("no_proxy", "test")], "direct", "direct"),
        (&[("HTTP_PROXY", "http://a b"), ("ALL_PROXY", "a")], "direct", "direct"),
    ] {
        let proxies = proxies(variables);
        assert_eq!(describe(proxies.for_http("web.test", 80)), http, "{variables:?}");
        assert_eq!(describe(proxies.for_https("web.test", 443)), https, "{variables:?}");
    }
}

#[test]
fn exceptions_this_host_and_metadata_services_get_no_proxy() {
    for (no_proxy, direct, proxied) in [
        ("", "localhost LOCALHOST. 127.0.0.9 [::1] [::ffff:127.0.0.1] 0.0.0.0 [::]", "10.0.0.1 web [fd00::1]"),
        ("", "169.254.169.254 169.254.170.2 [fe80::1%eth0] [fd00:ec2::254] [fd20:ce::254]", "169.255.0.1"),
        ("", "metadata.google.internal metadata.google.internal.", "google.internal"),
        ("a, *", "web 10.0.0.1", ""),
        (" A.test ,,", "a.test b.A.test a.test.", "ba.test test"),
        (".a.test,*.b.test", "x.a.test x.b.test", "a.test b.test"),
        ("a.test:80,b.test:81,:80,c.test:x", "a.test x.a.test", "b.test c.test"),
        ("10.0.0.0/8,fd01::/16", "10.1.2.3 [fd01::1]", "11.0.0.1 [fd02::1] web"),
        ("10.0.0.1,10.0.0.2:81,fd01::1,[fd01::2]:80", "10.0.0.1 [fd01::1] [fd01::2]", "10.0.0.2 10.0.0.11"),
        ("0.1,10.*", "", "10.0.0.1"),
    ] {
        let proxies = proxies(&[("NO_PROXY", no_proxy)]);
        for (hosts, expected) in [(direct, true), (proxied, false)] {
            for host in hosts.split_whitespace() {
                assert_eq!(proxies.is_direct(host, 80), expected, "{host} with {no_proxy:?}");
            }
        }
    }
}

/// A step of a proxy, or of the server behind it.
#[derive(Clone, Copy)]
enum Step {
    Receive(&'static str),
    Reply(&'static str),
    StartTls,
}

/// Requests `url` through a proxy that takes these steps. Returns the status or the error.
async fn converse(proxy_scheme: &str, url: &str, steps: &[Step]) -> String {
    let made = rcgen::generate_simple_self_signed(["web.invalid".into(), "127.0.0.1".into()]).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone()).unwrap();
    let builder = ServerConfig::builder_with_provider(crate::tls::provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = builder.with_single_cert(vec![made.cert.der().clone()], made.signing_key.into()).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = async {
        let mut stream: Box<dyn Stream> = Box::new(listener.accept().await.unwrap().0);
        for step in steps {
            match step {
                Receive(expected) => {
                    let mut received = vec![0; expected.len()];
                    stream.read_exact(&mut received).await.unwrap();
                    assert_eq!(String::from_utf8_lossy(&received), *expected);
                }
                Reply(text) => stream.write_all(text.as_bytes()).await.unwrap(),
                StartTls => stream = Box::new(acceptor.accept(stream).await.unwrap()),
            }
        }
        stream
    };

    let client = async {
        let proxy = format!("{proxy_scheme}://u:p%40@{address}");
        let proxies = Arc::new(proxies(&[("HTTP_PROXY", &proxy), ("HTTPS_PROXY", &proxy)]));
        let outbound = Outbound { proxies, ..Outbound::trusting(roots) };
        let url = HttpUrl::parse(url).unwrap();
        outbound.request(&Method::GET, &url, &HeaderMap::new(), Bytes::new(), Trust::default()).await
    };
    let (_, response) = timeout(Duration::from_secs(30), async { tokio::join!(server, client) }).await.unwrap();
    response.map_or_else(|error| error.to_string().replace(&address, "PROXY"), |response| response.status().to_string())
}

#[tokio::test]
async fn requests_pass_through_proxies_and_only_these_get_their_password() {
    let forwarded = Receive(
        "GET http://web.invalid/a HTTP/1.1\r\nHost: web.invalid\r\nUser-Agent: Lictor\r\nConnection: close\r\n\
         Proxy-Authorization: Basic dTpwQA==\r\n\r\n",
    );
    let connect = Receive(
        "CONNECT web.invalid:443 HTTP/1.1\r\nHost: web.invalid:443\r\nUser-Agent: Lictor\r\n\
         Proxy-Authorization: Basic dTpwQA==\r\n\r\n",
    );
    let request = Receive("GET /a HTTP/1.1\r\nHost: web.invalid\r\nUser-Agent: Lictor\r\nConnection: close\r\n\r\n");
    let ok = Reply("HTTP/1.0 200 OK\r\n\r\n");
    let socks = [
        Receive("\x05\x01\x02"),
        Reply("\x05\x02"),
        Receive("\x01\x01u\x02p@"),
        Reply("\x01\0"),
        Receive("\x05\x01\0\x03\x0bweb.invalid\0\x50"),
        Reply("\x05\0\0\x01\0\0\0\0\0\0"),
        request,
        ok,
    ];
    let refusal = "Get \"https://web.invalid/a\": proxy PROXY: 403 Forbidden \
                   (to connect directly, add web.invalid to NO_PROXY)";

    for (proxy_scheme, url, steps, expected) in [
        ("http", "http://web.invalid/a", &[forwarded, ok][..], "200 OK"),
        ("https", "http://web.invalid/a", &[StartTls, forwarded, ok], "200 OK"),
        ("http", "https://web.invalid/a", &[connect, ok, StartTls, request, ok], "200 OK"),
        ("https", "https://web.invalid/a", &[StartTls, connect, ok, StartTls, request, ok], "200 OK"),
        ("http", "https://web.invalid/a", &[connect, Reply("HTTP/1.1 403 No\r\n\r\n")], refusal),
        ("socks5", "http://web.invalid/a", &socks, "200 OK"),
    ] {
        assert_eq!(converse(proxy_scheme, url, steps).await, expected, "{url} through {proxy_scheme}");
    }
}
