//! Forwarded ports, `CONNECT`, upgrades and `lictor forward`. Each keeps a half-closed connection open.

use std::{io::ErrorKind, net::TcpStream};

use lictor_tests::{child, command::attempt, process::Process};
use rustix::process::Signal;

use super::*;

#[tier(quick)]
#[test]
fn connect_and_upgrades_lead_to_the_registered_port() {
    let (proxy, agent) = Proxy::of_dev_agent();
    register(&agent, "db", Instance::echo("db").port, json!({}));
    let mut client = Peer::connect(proxy.0);
    assert_has(&client.send("CONNECT db.service.consul:443 HTTP/1.1\n\nearly").head().unwrap(), &["200 ok"]);
    assert_eq!(client.send(" and late").finish(), "db: early and late");

    let socket = Instance::start(|peer| {
        assert_has(&peer.head().unwrap(), &["connection: upgrade", "upgrade: websocket"]);
        let received =
            peer.send("HTTP/1.1 101 Switching Protocols\nConnection: Upgrade\nUpgrade: websocket\n\nhello ").rest();
        peer.send(&received);
    });
    register(&agent, "chat", socket.port, json!({}));
    let mut client = Peer::connect(proxy.0);
    client.send("GET / HTTP/1.1\nHost: chat.localhost\nConnection: keep-alive, Upgrade\nUpgrade: websocket\n\n");
    assert_has(&client.head().unwrap(), &["101 switching", "connection: upgrade", "upgrade: websocket"]);
    assert_eq!(client.send("frames").finish(), "hello frames");
}

#[test]
fn a_reload_changes_all_forwarded_ports_or_none() {
    let mut agent = Agent::dev("host").with_config_directory().started();
    let [primary, replica] = ["primary", "replica"].map(Instance::echo);
    register(&agent, "db", primary.port, json!({"Tags": ["primary"]}));
    register(&agent, "db", replica.port, json!({"Tags": ["replica"]}));
    let reload = |entries: &[(u16, &str)]| {
        let entries: Vec<_> = entries.iter().map(|(port, name)| format!(r#""127.0.0.1:{port}" = "{name}""#)).collect();
        agent.write_file("ports.hcl", &format!("service_proxy {{ forward {{ {} }} }}", entries.join("\n")));
        agent.http().put("/v1/agent/reload", &Value::Null).map(drop)
    };
    let is_closed = |port: u16| wait::ensure(TcpStream::connect(("127.0.0.1", port)).is_err(), || port.to_string());

    let [port, added] = [ports::free(), ports::free()];
    reload(&[(port, "primary.db.service.consul")]).unwrap();
    let mut open = Peer::connect(port);
    let error = reload(&[(port, "replica.db"), (added, "db"), (replica.port, "db")]).unwrap_err();
    assert_has(&error, &[&format!("cannot listen on 127.0.0.1:{}", replica.port)]);
    assert_eq!(Peer::connect(port).send("a").finish(), "primary: a");
    is_closed(added).unwrap();

    reload(&[(port, "replica.db")]).unwrap();
    assert_eq!(Peer::connect(port).send("b").finish(), "replica: b");
    reload(&[(added, "absent")]).unwrap();
    wait::until("the port is closed", LIMIT, || is_closed(port));
    assert_eq!(open.send("c").finish(), "primary: c");

    drop(TcpStream::connect(("127.0.0.1", added)));
    agent.wait_for_log("absent.service.consul has no instance", LIMIT);
    assert!(agent.terminate().success());
}

#[test]
fn the_command_forwards_a_port() {
    let (proxy, agent) = Proxy::of_dev_agent();
    let port = ports::free();
    let forward = |proxy: u16| {
        let mut command = child::command(binary::path("lictor"));
        command.args(["forward", &format!("-proxy-addr={proxy}"), &port.to_string(), "primary.db"]);
        command
    };
    assert_has(&attempt(&mut forward(ports::free())).unwrap_err(), &["service_proxy { enabled = true }"]);
    assert_has(&attempt(&mut forward(agent.ports.http)).unwrap_err(), &["check -proxy-addr"]);

    let mut running = Process::start("forward", agent.directory(), &mut forward(proxy.0));
    wait::until("it listens", LIMIT, || wait::ensure(running.output().contains("Forwarding"), || running.log()));
    assert_has(&running.log(), &["primary.db.service.consul has no instance"]);
    assert_has(&attempt(&mut forward(proxy.0)).unwrap_err(), &["Cannot listen on"]);

    register(&agent, "db", port, json!({"Tags": ["primary"]}));
    let refused = TcpStream::connect(("127.0.0.1", port)).and_then(|stream| stream.peek(&mut [0]));
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::ConnectionReset);
    register(&agent, "db", Instance::echo("db").port, json!({"Tags": ["primary"]}));
    assert_eq!(Peer::connect(port).send("query").finish(), "db: query");

    running.signal(Signal::INT);
    assert!(running.wait(LIMIT).success());
    assert_has(&running.log(), &["a port of the proxy itself"]);
}
