//! The endpoints and their results. The statuses are Consul's, except in [`differences`].

use std::{io::Write, time::Duration};

use flate2::{Compression, write::GzEncoder};
use lictor_registry::model::Status::{Critical, Passing, Warning};

use super::{
    Certificate::{self, *},
    Endpoint,
    Habit::*,
    Handshake::*,
};
use crate::check::http::tests::redirect;

const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
const OK_UNTIL_CLOSED: &str = "HTTP/1.0 200 OK\r\n\r\nok";
const CHUNKED: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
const NO_BODY: &str = "Output: ";

pub(super) fn endpoints() -> Vec<Endpoint> {
    [requests(), heads(), bodies(), connections(), redirects(), certificates(), handshakes(), differences()].concat()
}

/// An endpoint that passes only requests with this part.
fn requires(name: &'static str, part: &'static str) -> Endpoint {
    Endpoint::new(name).route(part, OK)
}

fn responds(name: &'static str, response: impl Into<Vec<u8>>) -> Endpoint {
    Endpoint::new(name).route("", response)
}

fn has_headers(name: &'static str, lines: &str) -> Endpoint {
    responds(name, format!("HTTP/1.1 200 OK\r\n{lines}\r\nok"))
}

fn presents(name: &'static str, certificate: Certificate) -> Endpoint {
    responds(name, OK).tls(certificate, Usual)
}

fn gzip(body: &str) -> Vec<u8> {
    let mut encoder =
        GzEncoder::new(b"HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\n\r\n".to_vec(), Compression::fast());
    encoder.write_all(body.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

fn requests() -> Vec<Endpoint> {
    vec![
        requires("empty POST", "\nContent-Length: 0\r").method("POST"),
        requires("empty PUT", "\nContent-Length: 0\r").method("PUT"),
        requires("GET with a body", "\r\n\r\nping").body("ping"),
        requires("wrong configured length", "\nContent-Length: 4\r").body("ping").header("Content-Length", "9"),
        requires("unusual method", "PROPFIND / ").method("PROPFIND"),
        requires("user agent", "\nUser-Agent: Consul Health Check\r"),
        requires("empty user agent", "\nUser-Agent: Consul Health Check\r").header("User-Agent", ""),
        requires("no keep-alive", "\nConnection: close\r"),
        requires("host comes first", "HTTP/1.1\r\nHost: ADDRESS\r"),
        requires("virtual host", "\nHost: web.test\r").header("Host", "web.test"),
        requires("empty virtual host", "\nHost: ADDRESS\r").header("Host", ""),
        requires("letter case of a header", "\nX-API-key: a\r").header("X-API-key", "a"),
        requires("repeated header", "\nX-A: 1\r\nX-A: 2\r").header("X-A", "1").header("X-A", "2"),
        requires("padded header with an umlaut", "\nX-A: ü\r").header("X-A", " ü "),
        requires("password with @", "\nAuthorization: Basic dTpwQHc=\r").url("http://u:p@w@ADDRESS/"),
        requires("encoded slash", " /vhost/%2F ").url("http://ADDRESS/vhost/%2F"),
        requires("umlaut and space", " /pr%C3%BCf%20ung ").url("http://ADDRESS/prüf ung"),
        requires("braces in the path", " /%7Ba%7Cb%7D ").url("http://ADDRESS/{a|b}"),
        requires("dots in the path", " //a/../b ").url("http://ADDRESS//a/../b"),
        requires("PromQL", " /?query=up{job=").url("http://ADDRESS/?query=up{job=\"db\"}>0"),
        requires("no path, and a fragment", " /?a ").url("HTTP://ADDRESS?a#b c"),
    ]
}

fn heads() -> Vec<Endpoint> {
    vec![
        responds("line feeds only", "HTTP/1.1 200 OK\nA: b\n\nok"),
        responds("no reason", "HTTP/1.1 200\r\n\r\nok"),
        responds("reason in Latin-1", b"HTTP/1.1 200 Tr\xe8s bien\r\n\r\nok"),
        responds("spaces before the code", "HTTP/1.1  200 OK\r\n\r\nok"),
        responds("version 2.0 in text", "HTTP/2.0 200 OK\r\n\r\nok"),
        responds("status 299", "HTTP/1.1 299 Fine\r\n\r\nok"),
        responds("status 429", "HTTP/1.1 429 Standby\r\n\r\n").gives(Warning, "429 Standby Output: "),
        responds("status 304", "HTTP/1.1 304 Not Modified\r\n\r\n").gives(Critical, NO_BODY),
        responds("interim responses", format!("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Hints\r\nA: b\r\n\r\n{OK}")),
        responds("no head", "ok\n").gives(Critical, "invalid HTTP version parsed"),
        responds("unfinished head", "HTTP/1.1 200 OK\r\n").gives(Critical, "EOF"),
        has_headers("folded header", "A: b;\r\n  c\r\n"),
        has_headers("space before a colon", "Content-Type : text/plain\r\n"),
        has_headers("space in a name", "Powered By: hand\r\n"),
        has_headers("many headers", &"Set-Cookie: a=b\r\n".repeat(1000)),
        has_headers("long header", &format!("A: {}\r\n", "b".repeat(200_000))),
        has_headers("same length twice", "Content-Length: 2\r\nContent-Length: 2\r\n"),
        has_headers("two lengths", "Content-Length: 2\r\nContent-Length: 3\r\n")
            .gives(Critical, "invalid content-length parsed"),
    ]
}

fn bodies() -> Vec<Endpoint> {
    vec![
        responds("no length", OK_UNTIL_CLOSED),
        has_headers("body shorter than its length", "Content-Length: 40\r\n"),
        responds("body longer than its length", format!("{OK} and more")),
        responds("body after HEAD", OK).method("HEAD").gives(Passing, NO_BODY),
        responds("body after 204", OK.replace("200", "204")).gives(Passing, NO_BODY),
        responds("chunks with a trailer", format!("{CHUNKED}2;a=b\r\nok\r\n0\r\nA: b\r\n\r\n")),
        responds("no last chunk", format!("{CHUNKED}2\r\nok\r\n")),
        responds("chunks only announced", format!("{CHUNKED}ok")).gives(Passing, NO_BODY),
        responds("chunks in HTTP/1.0", CHUNKED.replace("1.1", "1.0") + "2\r\nok\r\n0\r\n\r\n"),
        Endpoint::new("gzip").route("\nAccept-Encoding: gzip\r", gzip("ok")).habit(Trickles),
        has_headers("gzip only announced", "Content-Encoding: gzip\r\n").gives(Passing, NO_BODY),
        responds("gzip beyond the limit", gzip(&("a".repeat(2 << 20) + "end"))).gives(Passing, "aaa"),
        responds("body without an end", OK_UNTIL_CLOSED)
            .habit(StaysOpen)
            .check(|check| check.timeout = Duration::from_secs(2)),
    ]
}

fn connections() -> Vec<Endpoint> {
    vec![
        responds("ignores Connection: close", OK).habit(StaysOpen),
        responds("single bytes", OK).habit(Trickles),
        responds("reset after the response", OK).habit(Resets),
        responds("response before the request", OK).habit(SpeaksFirst),
        responds("unread request", OK).habit(ReadsLittle).method("POST").body(&"a".repeat(100_000)),
        responds("no response", "").gives(Critical, "EOF"),
        responds("localhost with IPv4 only", OK).url("http://localhost:PORT/"),
        responds("no host", OK).url("http://:PORT/"),
        responds("any IPv4 address", OK).url("http://0.0.0.0:PORT/"),
        responds("any IPv6 address, with IPv4 only", OK).url("http://[::]:PORT/"),
    ]
}

fn redirects() -> Vec<Endpoint> {
    let moved = |name, status, location| Endpoint::new(name).route(" / ", redirect(status, location));
    vec![
        moved("relative redirect", 301, "a/../b/").route(" /b/ ", OK),
        moved("absolute redirect with dots", 302, "http://ADDRESS/a/../b").route(" /b ", OK),
        moved("redirect with an umlaut", 302, "/ü b").route(" /%C3%BC%20b ", OK),
        requires("redirect in Latin-1", " /%FC ").route("", b"HTTP/1.1 302 Found\r\nLocation: /\xfc\r\n\r\n"),
        moved("referer", 302, "/b").route("\nReferer: http://ADDRESS/\r", OK),
        moved("redirect with a password", 302, "/b").route("Basic dTpw\r", OK).url("http://u:p@ADDRESS/"),
        moved("303 after POST", 303, "/b").route("GET /b ", OK).method("POST").body("ping"),
        moved("307 after POST", 307, "/b").route("\r\nping", OK).method("POST").body("ping"),
        moved("redirect without a location", 302, "").gives(Critical, NO_BODY),
        moved("redirect to itself", 302, "/").gives(Critical, "stopped after 10 redirects"),
    ]
}

fn certificates() -> Vec<Endpoint> {
    vec![
        presents("issued", Issued),
        presents("expired", Expired).gives(Critical, "seconds ago)"),
        presents("expired, unverified", Expired).skip_verify(),
        presents("no names", WithoutNames).gives(Critical, "issue it again with this one)"),
        presents("critical extension, unverified", WithCriticalExtension).skip_verify(),
        presents("version 1", Version1).gives(Critical, "issue it again with a subjectAltName)"),
        presents("version 1, unverified", Version1).skip_verify(),
        responds("version 1 with TLS 1.2, unverified", OK).tls(Version1, Tls12).skip_verify(),
        presents("self-signed", Untrusted).gives(Critical, "issue it again with CA:FALSE)"),
        presents("self-signed, unverified", Untrusted).skip_verify(),
        presents("root", Root),
        presents("root for another name", Root).url("https://localhost:PORT/").gives(Critical, "with this one)"),
        presents("expired root", ExpiredRoot).gives(Critical, "Expired"),
        presents("future root", FutureRoot).gives(Critical, "NotValidYet"),
        presents("root for clients", RootForClients).gives(Critical, "InvalidPurpose"),
        presents("absolute server name", Issued).server_name("WEB.test."),
        presents("invalid server name, unverified", Issued).server_name("web.1").skip_verify(),
    ]
}

/// Consul 1.21 offers HTTP/2. Consul 1.10 offers nothing, so a wrong or unknown protocol does not affect it.
fn handshakes() -> Vec<Endpoint> {
    let http2 = |name| Endpoint::new(name).tls(Issued, Protocol("h2")).habit(Http2);
    vec![
        responds("no closing message", OK_UNTIL_CLOSED).tls(Issued, Usual).habit(Drops),
        presents("reset after TLS", Issued).habit(Resets),
        presents("TLS response before the request", Issued).habit(SpeaksFirst),
        presents("broken resumption", Issued).habit(RefusesResumption),
        responds("broken resumption in TLS 1.2", OK).tls(Issued, Tls12).habit(RefusesResumption),
        responds("optional client certificate", OK).tls(Issued, AsksForCertificate),
        http2("HTTP/2 only").gives(Passing, "200 OK Output: GET 127.0.0.1 None"),
        http2("HTTP/2 with a host").method("POST").header("Host", "web.test").gives(Passing, "web.test Some(\"0\")"),
        requires("HTTP/2 only announced", "GET / ").tls(Issued, Protocol("h2")),
        responds("unknown protocol", OK).tls(Issued, Protocol("http/1.0")),
    ]
}

/// Consul has the opposite status. `differences.md` lists these.
fn differences() -> Vec<Endpoint> {
    vec![
        has_headers("line without a colon", "hello\r\n"),
        has_headers("too many headers", &"A: b\r\n".repeat(2001)).gives(Critical, "message head is too large"),
        requires("query that is not decoded", " /?a=%22b%22 ").url("http://ADDRESS/?a=\"b\""),
        presents("issued with CA:TRUE", WithCaFlag).gives(Critical, "issue it again with CA:FALSE)"),
    ]
}
