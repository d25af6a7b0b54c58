//! Forwarded ports, `CONNECT` and upgrades.

use super::*;

#[derive(Clone, Copy, Debug)]
enum Way {
    Port(SocketAddr),
    Connect,
    Upgrade,
}

/// Returns the ends of the client and of the instance.
async fn open(setup: &Setup, listener: &TcpListener, way: Way) -> [Wire; 2] {
    let upgrade = "Connection: upgrade\nUpgrade: other\n\n";
    let mut client = match way {
        Way::Port(address) => return [Wire::new(connect(address).await), Wire::accept(listener).await],
        Way::Connect => setup.client("CONNECT db:1 HTTP/1.1\nUser-Agent: Mozilla/5.0\n\n").await,
        Way::Upgrade => setup.client(&format!("GET / HTTP/1.1\nHost: db\n{upgrade}")).await,
    };
    let mut instance = Wire::accept(listener).await;
    if let Way::Upgrade = way {
        instance.head().await;
        instance.send(&format!("HTTP/1.1 101 Switching\n{upgrade}")).await;
    }
    client.head().await;
    [client, instance]
}

#[tokio::test]
async fn a_close_and_a_reset_arrive_as_on_a_direct_connection() {
    let mut setup = Setup::start().await;
    let listener = setup.instance("db", false).await;
    let forwarded = setup.open(ReservedPort::free(), ProxyPort::Forward("db".into())).await;

    for way in [Way::Port(listener.local_addr().unwrap()), Way::Port(forwarded), Way::Connect, Way::Upgrade] {
        for (side, is_reset) in [(0, false), (0, true), (1, false), (1, true)] {
            let mut ends = open(&setup, &listener, way).await;
            ends.rotate_left(side);
            let [mut first, mut second] = ends;
            first.send("a <half>\n").await;
            assert_eq!(second.until("\n").await.unwrap(), "a <half>\n");

            if is_reset {
                first.reset();
                assert_eq!(second.rest().await, Err(io::ErrorKind::ConnectionReset), "{way:?} {side}");
            } else {
                first.0.shutdown().await.unwrap();
                assert_eq!(second.rest().await.as_deref(), Ok(""), "{way:?} {side}");
                second.send("answer").await;
                drop(second);
                assert_eq!(first.rest().await.as_deref(), Ok("answer"), "{way:?} {side}");
            }
        }
    }
}

#[tokio::test]
async fn a_browser_opens_no_websocket_for_another_site() {
    let setup = Setup::start().await;
    let listener = setup.instance("db", false).await;
    let request = |origin: &str| format!("GET / HTTP/1.1\nHost: db\nOrigin: {origin}\n\nframe\n");

    let [mut client, mut instance] = open(&setup, &listener, Way::Connect).await;
    client.send(&request("http://db")).await;
    assert_eq!(instance.until("frame\n").await.unwrap(), request("http://db"));

    let [mut client, mut instance] = open(&setup, &listener, Way::Connect).await;
    client.send(&request("http://other.example")).await;
    assert_has(&client.head().await, &[" 403 "]);
    assert!(instance.until("\n").await.is_err());
}
