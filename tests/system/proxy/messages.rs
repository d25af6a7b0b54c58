//! What the proxy passes on, changes and refuses in HTTP messages.

use std::{
    io::{self, Read, Write},
    thread,
};

use super::*;

#[tier(quick)]
#[test]
fn headers_of_one_hop_end_at_the_proxy() {
    let (proxy, agent) = Proxy::of_dev_agent();
    let web = Instance::named("web");
    register(&agent, "web", web.port, json!({}));

    let response = proxy.send(
        "POST http://Web.service.consul/a%2Fb/../c?d HTTP/1.1\nHost: secret\nConnection: X-Hop, Upgrade, Host\nX-Hop: secret\n\
         Upgrade: h2c\nProxy-Authorization: secret\nKeep-Alive: secret\nAuthorization: kept\nContent-Length: 4\n\nbody",
    );
    assert_has(
        &response,
        &["post /a%2fb/../c?d http/1.1\n", "host: web.service.consul\n", "authorization: kept", "\n\nbody"],
    );
    assert!(!response.contains("secret") && !response.contains("h2c"), "{response}");
    assert_eq!(response.matches("via: 1.1 lictor-").count(), 2, "{response}");

    assert_has(
        &proxy.send("OPTIONS * HTTP/1.1\nHost: web.localhost\nMax-Forwards: 2\n\n"),
        &["options * ", "max-forwards: 1"],
    );
    assert_has(&proxy.send("GET http://web.localhost?a HTTP/1.0\n\n"), &["get /?a http/1.1", "via: 1.0 "]);
    assert_eq!(proxy.answers("web.localhost", 50)["web"], 50);
    assert!(web.connections() < 10, "{} connections", web.connections());

    let chunked = Instance::start(|peer| {
        let request = peer.head().unwrap() + &peer.head().unwrap();
        peer.respond(&request);
    });
    register(&agent, "chunked", chunked.port, json!({}));
    let response = proxy.send("GET / HTTP/1.1\nHost: chunked.localhost\nTransfer-Encoding: chunked\n\n4\nbody\n0\n\n");
    assert_has(&response, &["transfer-encoding: chunked", "4\nbody\n0\n"]);
}

#[tier(quick)]
#[test]
fn it_is_no_open_proxy() {
    let (proxy, agent) = Proxy::of_dev_agent();
    let web = Instance::named("web");
    register(&agent, "web", web.port, json!({}));

    let port = web.port;
    let to_web = "POST / HTTP/1.1\nHost: web.localhost";
    for (request, status) in [
        (format!("GET http://127.0.0.1:{port}/ HTTP/1.1\nHost: web.localhost"), 403),
        (format!("GET http://host.node.consul:{port}/ HTTP/1.1"), 403),
        (format!("CONNECT localhost:{port} HTTP/1.1"), 403),
        (format!("CONNECT 7f000001.addr.consul:{port} HTTP/1.1"), 403),
        (format!("{to_web}\nSec-Fetch-Site: cross-site"), 403),
        (format!("{to_web}\nOrigin: http://other.example"), 403),
        (format!("{to_web}\nHost: other.localhost"), 400),
        (format!("{to_web}\nContent-Length: 5\nTransfer-Encoding: chunked\n\n0"), 400),
        (format!("{to_web}\nTransfer-Encoding: gzip, chunked\n\n0"), 400),
        (format!("{to_web}\nContent-Length: 0\nContent-Length: 1"), 400),
        ("GET https://web.localhost/ HTTP/1.1".into(), 400),
        ("GET / HTTP/1.1".into(), 400),
    ] {
        let response = proxy.send(&format!("{request}\n\n"));
        assert!(response.starts_with(&format!("http/1.1 {status} ")), "{request}: {response}");
    }
    assert_eq!(web.connections(), 0);
    assert_has(&proxy.send(&format!("{to_web}\nOrigin: http://web.localhost\n\n")), &["200 ok"]);

    let ambiguous = Instance::start(|peer| {
        peer.head();
        peer.send("HTTP/1.1 200 OK\nContent-Length: 1\nTransfer-Encoding: chunked\n\n0\n\n");
    });
    register(&agent, "ambiguous", ambiguous.port, json!({}));
    assert_has(&proxy.get("ambiguous.localhost"), &["502 bad gateway"]);
}

#[test]
fn loops_end() {
    let [(one, first), (other, second)] = [Proxy::of_dev_agent(), Proxy::of_dev_agent()];
    register(&first, "own", one.0, json!({}));
    assert_has(&one.get("own.localhost"), &["502 bad gateway", "a port of the proxy itself"]);

    register(&first, "round", other.0, json!({}));
    register(&second, "round", one.0, json!({}));
    assert_has(&one.get("round.localhost"), &["508 loop detected"]);
}

#[test]
fn a_gigabyte_passes_to_slow_readers_in_constant_memory() {
    const BYTES: u64 = 1 << 30;
    const PIECE_BYTES: u64 = 1 << 20;

    fn write(peer: &mut Peer) {
        let piece = vec![7; PIECE_BYTES as usize];
        (0..BYTES / PIECE_BYTES).for_each(|_| peer.0.get_mut().write_all(&piece).unwrap());
    }
    // Without backpressure, the sender would get hundreds of megabytes ahead.
    fn read_slowly(peer: &mut Peer) -> io::Result<()> {
        let mut piece = vec![0; PIECE_BYTES as usize];
        (0..BYTES / PIECE_BYTES).try_for_each(|number| {
            thread::sleep(Duration::from_millis(if number < 20 { 100 } else { 0 }));
            peer.0.read_exact(&mut piece)
        })
    }

    let (proxy, agent) = Proxy::of_dev_agent();
    let large = Instance::start(|peer| {
        peer.head();
        read_slowly(peer).unwrap();
        write(peer.send(&format!("HTTP/1.1 200 OK\nContent-Length: {BYTES}\n\n")));
    });
    register(&agent, "large", large.port, json!({}));
    let before = agent.memory().peak;

    let mut client = Peer::connect(proxy.0);
    write(client.send(&format!("PUT / HTTP/1.1\nHost: large.localhost\nContent-Length: {BYTES}\n\n")));
    assert_has(&client.head().unwrap(), &["200 ok"]);
    read_slowly(&mut client).unwrap();

    let growth = agent.memory().peak - before;
    assert!(growth < 32 << 20, "{growth} bytes");
}

#[tier(quick)]
#[test]
fn a_response_arrives_although_one_direction_has_ended() {
    let (proxy, agent) = Proxy::of_dev_agent();
    register(&agent, "web", Instance::named("web").port, json!({}));
    assert_has(&Peer::connect(proxy.0).send("GET / HTTP/1.1\nHost: web.localhost\n\n").finish(), &["200 OK"]);

    let refusing = Instance::start(|peer| {
        peer.head().unwrap();
        peer.0.read_exact(&mut [0; 300_000]).unwrap();
        peer.respond("too large");
    });
    register(&agent, "small", refusing.port, json!({}));
    for is_tunnel in [false, true].repeat(10) {
        let mut client = Peer::connect(proxy.0);
        if is_tunnel {
            client.send("CONNECT small.localhost:80 HTTP/1.1\n\n").head().unwrap();
        }
        client.send("POST / HTTP/1.1\nHost: small.localhost\nContent-Length: 20000000\n\n");
        let mut upload = client.0.get_ref().try_clone().unwrap();
        thread::spawn(move || upload.write_all(&vec![0; 20_000_000]));
        assert_has(&client.message().unwrap(), &["too large"]);
    }
}
