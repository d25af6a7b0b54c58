//! Hosts that vanish without a reset, beside hosts that are only slow.

use std::{
    io::{ErrorKind, Read, Write},
    net::{Ipv4Addr, TcpListener},
    thread,
    time::Instant,
};

use lictor_tests::namespaces;

use super::*;

const PORT: u16 = 9000;
/// Well below the time without the registry's help.
const SECONDS: Duration = Duration::from_secs(20);

/// An instance at an address of its own.
struct Host {
    address: Ipv4Addr,
    listener: TcpListener,
}

impl Host {
    fn register(agent: &Agent, service: &str, number: u8) -> Self {
        let address = Ipv4Addr::new(127, 0, 77, number);
        let check = json!({"TTL": "1h", "Status": "passing"});
        register(agent, service, PORT, json!({"ID": service, "Address": address, "Check": check}));
        Self { address, listener: TcpListener::bind((address, PORT)).unwrap() }
    }

    /// Returns the ends of the client and of the instance.
    fn open(&self, proxy: Proxy, request: &str) -> (Peer, Peer) {
        let mut client = Peer::connect(proxy.0);
        client.0.get_ref().set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        client.send(request);
        if request.starts_with("CONNECT") {
            assert_has(&client.head().unwrap(), &["200 ok"]);
        }
        (client, Peer::new(self.listener.accept().unwrap().0))
    }

    /// Its packets are lost from now on, so it acknowledges nothing.
    fn vanish(&self) {
        namespaces::drop_on_loopback(&format!("from {}", self.address));
    }
}

fn is_reset(peer: &mut Peer) -> bool {
    peer.0.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::ConnectionReset)
}

#[test]
fn only_connections_to_vanished_hosts_end() {
    const UPLOAD_BYTES: usize = 50 << 20;

    if !namespaces::enter_test() {
        return;
    }
    let (proxy, agent) = Proxy::of_dev_agent();
    let tunnel = |name: &str| format!("CONNECT {name}.localhost:1 HTTP/1.1\n\n");
    let change = |path: &str| put(&agent, &format!("/v1/agent/{path}"), &Value::Null);

    // This instance is gone from the registry, and reads nothing for the whole test.
    let slow = Host::register(&agent, "slow", 1);
    let (mut uploader, mut slow_reader) = slow.open(proxy, &tunnel("slow"));
    uploader.0.get_ref().set_write_timeout(None).unwrap();
    let upload = thread::spawn(move || uploader.0.get_mut().write_all(&vec![b'x'; UPLOAD_BYTES]));
    change("service/deregister/slow");

    // This client reads its response only long after the proxy has closed the connection.
    let large = Host::register(&agent, "large", 4);
    let (mut late_reader, mut end) = large.open(proxy, "GET / HTTP/1.0\nHost: large.localhost\n\n");
    let download = "x".repeat(1 << 20);
    end.respond(&download);

    let listed = Host::register(&agent, "listed", 2);
    let (mut sending, _end) = listed.open(proxy, &tunnel("listed"));
    let (mut idle, _end) = listed.open(proxy, &tunnel("listed"));
    let failed = Host::register(&agent, "failed", 3);
    let (mut get, _end) = failed.open(proxy, "GET / HTTP/1.1\nHost: failed.localhost\n\n");
    let (mut post, mut end) = failed.open(proxy, "POST / HTTP/1.1\nHost: failed.localhost\n\n");
    end.head().unwrap();
    let (mut raw, _end) = failed.open(proxy, &tunnel("failed"));
    register(&agent, "failed", Instance::named("spare").port, json!({}));

    let begun = Instant::now();
    listed.vanish();
    failed.vanish();
    sending.send("unacknowledged");
    change("service/maintenance/listed?enable=true");
    change("check/fail/service:failed");

    assert_has(&get.message().unwrap(), &["200 ok", "spare"]);
    assert_has(&post.message().unwrap(), &["502 bad gateway", "answers no packet"]);
    assert!(is_reset(&mut raw) && begun.elapsed() < SECONDS, "{:?}", begun.elapsed());
    assert!(is_reset(&mut sending) && begun.elapsed() > SECONDS, "{:?}", begun.elapsed());
    assert!(is_reset(&mut idle) && begun.elapsed().as_secs() < 60, "{:?}", begun.elapsed());

    assert_eq!(slow_reader.rest().len(), UPLOAD_BYTES);
    assert!(late_reader.rest().ends_with(&download));
    upload.join().unwrap().unwrap();
}
