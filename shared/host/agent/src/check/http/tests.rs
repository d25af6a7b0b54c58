//! HTTP checks against servers on this machine.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use lictor_net::outbound::Stream;
use smol_str::SmolStr;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket},
    sync::oneshot,
};

use super::*;

/// Longer than any test runs.
const LIMIT: Duration = Duration::from_hours(1);
/// Deadline for events that should happen immediately.
const PATIENCE: Duration = Duration::from_secs(30);
const FINE: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nfine\n";

type Requests = Arc<Mutex<Vec<String>>>;

/// Starts a server that answers each request with `answer(path)`. Returns its address and the requests in lower case.
async fn serve(ip: &str, answer: impl Fn(&str) -> String + Send + 'static) -> (String, Requests) {
    let listener = TcpListener::bind((ip, 0)).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let requests = Requests::default();
    let seen = requests.clone();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let request = read_request(&mut stream).await;
            let answer = answer(request.split(' ').nth(1).unwrap());
            seen.lock().unwrap().push(request.to_ascii_lowercase());
            stream.write_all(answer.as_bytes()).await.unwrap();
        }
    });
    (address, requests)
}

/// Reads a request's head, and its body if the head has its length.
pub(super) async fn read_request(stream: &mut impl Stream) -> String {
    let mut request = String::new();
    loop {
        let mut piece = [0; 4096];
        let length = stream.read(&mut piece).await.unwrap();
        assert!(length > 0, "{request}");
        request.push_str(&String::from_utf8_lossy(&piece[..length]));
        let Some((head, body)) = request.split_once("\r\n\r\n") else { continue };
        let length = head
            .to_ascii_lowercase()
            .split("content-length: ")
            .nth(1)
            .map_or(0, |rest| rest.lines().next().unwrap().parse().unwrap());
        if body.len() >= length {
            return request;
        }
    }
}

pub(super) fn redirect(status: u16, location: &str) -> String {
    format!("HTTP/1.1 {status} Moved\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n")
}

fn asks(url: String, headers: &[(&str, &str)]) -> CheckDefinition {
    let header: BTreeMap<SmolStr, Vec<SmolStr>> =
        headers.iter().map(|(name, value)| (SmolStr::new(name), vec![SmolStr::new(value)])).collect();
    CheckDefinition { http: url.into(), header, ..CheckDefinition::default() }
}

async fn run(definition: &CheckDefinition) -> (Status, String) {
    probe(definition, false, LIMIT, &Outbound::default(), &BodySearch::default()).await
}

#[tokio::test]
async fn the_user_of_a_url_is_sent_as_authorization_and_the_password_not_shown() {
    let (address, requests) = serve("127.0.0.1", |_| FINE.into()).await;
    let url = format!("http://user:p%40ss@{address}/health");
    let expected = format!("HTTP GET http://user:***@{address}/health: 200 OK Output: fine\n");
    assert_eq!(run(&asks(url.clone(), &[])).await, (Status::Passing, expected.clone()));
    assert_eq!(run(&asks(url, &[("authorization", "Bearer abc")])).await, (Status::Passing, expected));
    let requests = requests.lock().unwrap();
    // user:p@ss
    for (request, authorization) in requests.iter().zip(["basic dxnlcjpwqhnz", "bearer abc"]) {
        assert!(request.starts_with("get /health http/1.1\r\n"), "{request}");
        assert!(request.contains(&format!("\r\nhost: {address}\r\n")), "{request}");
        assert_eq!(request.matches("authorization: ").count(), 1, "{request}");
        assert!(request.contains(&format!("\r\nauthorization: {authorization}\r\n")), "{request}");
    }
}

#[tokio::test]
async fn a_response_must_be_what_the_check_expects() {
    use Status::{Critical, Passing, Warning};
    let (address, _) = serve("127.0.0.1", |path| {
        let (status, body) = match path {
            "/moved" => return redirect(302, "/200/UP"),
            "/cut" => return "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nUP".into(),
            "/early" => ("200", format!("{}UP", ".".repeat(expectations::SEARCHED_BYTES - 2))),
            "/late" => ("200", format!("{}UP", ".".repeat(expectations::SEARCHED_BYTES - 1))),
            "/marked" => ("200", "\u{feff}UP\r\n".into()),
            _ => path[1..].split_once('/').map(|(status, body)| (status, format!("{body}\n"))).unwrap(),
        };
        format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len())
    })
    .await;
    for (path, codes, body, expected, text) in [
        ("/401/no", &[204, 401][..], "", Passing, "401 X Output: no"),
        ("/200/UP", &[204, 401], "", Critical, "200 X (expected the status 204 or 401) Output: UP"),
        ("/429/UP", &[200], "", Critical, "429 X (expected the status 200)"),
        ("/429/UP", &[], "UP", Warning, "429 X Output"),
        ("/500/UP", &[], "UP", Critical, "500 X (expected the status 2xx)"),
        ("/503/UP", &[503], "^UP$", Passing, "503 X Output"),
        ("/200/DOWN", &[], "^UP$", Critical, "200 X (expected a body that matches `^UP$`) Output: DOWN"),
        ("/200/UP", &[], r"UP\n", Passing, ""),
        ("/marked", &[], "^UP$", Passing, ""),
        ("/early", &[], "UP", Passing, ""),
        ("/late", &[], "UP", Critical, "(expected a body that matches `UP` in its first 262144 bytes)"),
        ("/cut", &[], "^UP", Passing, ""),
        ("/cut", &[], "^UP$", Critical, "in its first 2 bytes"),
        ("/moved", &[302], "", Passing, "302 Moved"),
        ("/moved", &[200], "UP", Passing, "200 X"),
    ] {
        let plain = asks(format!("http://{address}{path}"), &[]);
        let (status, output) =
            run(&CheckDefinition { expect_status: codes.into(), expect_body: body.into(), ..plain }).await;
        assert!(status == expected && output.contains(text), "{path} {codes:?} {body}: {status} {output:.200}");
    }
}

#[tokio::test]
async fn failures_read_like_gos_and_hide_the_password() {
    // Bound, but not listening.
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = closed.local_addr().unwrap();
    let (silent, _) = serve("127.0.0.1", |_| String::new()).await;
    for (url, expected) in [
        (
            format!("http://user:secret@{address}"),
            format!("Get \"http://user:***@{address}\": dial tcp {address}: connect: connection refused"),
        ),
        (format!("http://{silent}/"), format!("Get \"http://{silent}/\": EOF")),
        ("http://user:sec/ret@a/".into(), "parse \"http://user:***@a/\": ".into()),
        ("user:secret@a/".into(), "parse \"user:***@a/\": missing protocol scheme".into()),
    ] {
        let (status, output) = run(&asks(url, &[])).await;
        assert_eq!(status, Status::Critical);
        assert!(output.starts_with(&expected), "{output}");
    }
    let (status, output) = run(&asks(format!("http://{address}"), &[("X-Key", "secret\n")])).await;
    assert_eq!((status, output.as_str()), (Status::Critical, "net/http: invalid header field value for \"X-Key\""));
}

#[tokio::test]
async fn the_values_of_a_query_are_sent_and_not_shown() {
    let (address, requests) = serve("127.0.0.1", |target| match target.split_once('?').unwrap() {
        ("/fine", _) => FINE.into(),
        ("/loop", _) => redirect(302, target),
        ("/moved", query) => redirect(302, &format!("/silent?{query}")),
        ("/invalid", query) => redirect(302, &format!("ftp://a/?{query}")),
        ("/silent", _) => String::new(),
        _ => format!("HTTP/1.1 404 Not Found\r\n\r\nCannot GET {target}"),
    })
    .await;
    for (path, expected) in [
        ("fine", "/fine?key=***: 200 OK"),
        ("loop", "/loop?key=***\": stopped after 10 redirects"),
        ("moved", "/silent?key=***\": EOF"),
        ("invalid", "parse \"ftp://a/?key=***\""),
        ("absent", "Output: Cannot GET /absent?key=***"),
    ] {
        let (_, output) = run(&asks(format!("http://{address}/{path}?key=my secret"), &[])).await;
        assert!(output.contains(expected) && !output.contains("secret"), "{output}");
    }
    assert!(requests.lock().unwrap().iter().all(|request| request.contains("?key=my%20secret http/1.1")));
}

#[tokio::test]
async fn redirects_change_the_method_as_their_status_says() {
    let (address, requests) = serve("127.0.0.1", |path| match path[1..].parse() {
        Ok(status) => redirect(status, "/there"),
        Err(_) => FINE.into(),
    })
    .await;
    for (status, method, expected) in [
        (301, "POST", "get"),
        (302, "PUT", "get"),
        (303, "POST", "get"),
        (302, "HEAD", "head"),
        (307, "POST", "post"),
        (308, "PUT", "put"),
    ] {
        let definition = CheckDefinition {
            method: method.into(),
            body: "ping".into(),
            ..asks(format!("http://{address}/{status}"), &[("Content-Type", "text/plain")])
        };
        let (found, output) = run(&definition).await;
        assert_eq!(found, Status::Passing);
        assert!(output.starts_with(&format!("HTTP {method} http://{address}/{status}: 200 OK Output: ")), "{output}");
        let request = requests.lock().unwrap().pop().unwrap();
        assert!(request.starts_with(&format!("{expected} /there http/1.1\r\n")), "{request}");
        let keeps_body = status > 303;
        assert_eq!(request.ends_with("\r\n\r\nping"), keeps_body, "{request}");
        assert_eq!(request.contains("content-type: "), keeps_body, "{request}");
    }
}

#[tokio::test]
async fn credentials_are_not_sent_to_another_host() {
    let (other, at_other) = serve("127.0.0.2", |_| FINE.into()).await;
    let elsewhere = format!("http://{other}/there");
    let (address, requests) = serve("127.0.0.1", move |path| match path {
        "/elsewhere" => redirect(302, &elsewhere),
        "/here" => redirect(302, "/there"),
        _ => FINE.into(),
    })
    .await;
    let authorization = ("Authorization", "Bearer abc");
    let others = [("Cookie", "a=b"), ("Proxy-Authorization", "Basic abc"), ("Host", "web.test"), ("X-Probe", "yes")];
    for (user, headers) in [("", &[&[authorization], &others[..]].concat()), ("user:secret@", &others.to_vec())] {
        for (path, seen, expected) in [("elsewhere", &at_other, false), ("here", &requests, true)] {
            let url = format!("http://{user}{address}/{path}");
            assert_eq!(run(&asks(url, headers)).await.0, Status::Passing);
            let request = seen.lock().unwrap().pop().unwrap();
            assert!(request.starts_with("get /there ") && request.contains("x-probe: yes"), "{request}");
            for name in ["authorization: ", "cookie: ", "proxy-authorization: ", "host: web.test"] {
                assert_eq!(request.contains(&format!("\r\n{name}")), expected, "{name}: {request}");
            }
        }
    }
}

#[tokio::test]
async fn a_redirect_loop_ends() {
    let (address, requests) = serve("127.0.0.1", |_| redirect(302, "/loop")).await;
    let (status, output) = run(&asks(format!("http://{address}/"), &[])).await;
    assert_eq!(status, Status::Critical);
    assert_eq!(output, format!("Get \"http://{address}/loop\": stopped after 10 redirects"));
    assert_eq!(requests.lock().unwrap().len(), 11);
    let definition = CheckDefinition { disable_redirects: true, ..asks(format!("http://{address}/"), &[]) };
    let (status, output) = run(&definition).await;
    assert_eq!((status, output), (Status::Critical, format!("HTTP GET http://{address}/: 302 Moved Output: ")));
}

#[tokio::test]
async fn a_peer_that_sends_without_end_is_left() {
    for (head, piece, expected) in [
        ("HTTP/1.1 200 OK\r\n\r\n", "0123456789", Status::Passing),
        ("HTTP/1.1 200 OK\r\n", "X-More: 0123456789\r\n", Status::Critical),
        ("HTTP/1.1 200 OK\r\nX-More: ", "0123456789", Status::Critical),
        ("", "0123456789", Status::Critical),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let (left, was_left) = oneshot::channel();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_request(&mut stream).await;
            let piece = piece.repeat(1000);
            let _ = stream.write_all(head.as_bytes()).await;
            while stream.write_all(piece.as_bytes()).await.is_ok() {}
            let _ = left.send(());
        });
        let definition = CheckDefinition { output_max_size: 20, ..asks(url.clone(), &[]) };
        let (status, output) = tokio::time::timeout(PATIENCE, run(&definition)).await.unwrap();
        assert_eq!(status, expected, "{output}");
        assert!(output.len() < 200, "{output}");
        if status == Status::Passing {
            assert!(output.starts_with(&format!("HTTP GET {url}: 200 OK Output: ")), "{output}");
        }
        tokio::time::timeout(PATIENCE, was_left).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn the_end_of_a_body_is_kept() {
    let (address, _) = serve("127.0.0.1", |_| "HTTP/1.1 200 Well done\r\n\r\n0123456789".into()).await;
    let definition = CheckDefinition { output_max_size: 4, ..asks(format!("http://{address}/"), &[]) };
    let expected = format!("HTTP GET http://{address}/: 200 Well done Output: 6789");
    assert_eq!(run(&definition).await, (Status::Passing, expected));
}

#[tokio::test]
async fn the_check_of_a_container_follows_redirects_only_to_itself() {
    let (other, requests) = serve("127.0.0.1", |_| FINE.into()).await;
    let answer = move |path: &str| match path {
        "/app" => redirect(302, "/app/"),
        "/away" => redirect(302, &format!("http://{other}/")),
        _ => FINE.into(),
    };
    let (address, _) = serve("127.0.0.1", answer).await;
    for (path, expected) in [("/app", Status::Passing), ("/away", Status::Critical)] {
        let definition = CheckDefinition { disable_redirects: true, ..asks(format!("http://{address}{path}"), &[]) };
        let (status, _) = probe(&definition, true, LIMIT, &Outbound::default(), &BodySearch::default()).await;
        assert_eq!(status, expected, "{path}");
    }
    assert!(requests.lock().unwrap().is_empty());
}
