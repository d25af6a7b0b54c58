//! Reports to mock servers on loopback.

use lictor_telemetry::metrics::Reading;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::{TcpListener, UdpSocket, UnixDatagram},
    task::JoinHandle,
};

use super::*;

fn sink(address: Address) -> Sink {
    Sink { name: "test", address, dialect: Dialect::Plain }
}

/// Starts reporting one gauge.
fn start(sinks: Vec<Sink>) -> JoinHandle<!> {
    let pace = Pace { interval: Duration::from_millis(10), retry: Duration::from_millis(50) };
    tokio::spawn(report_at(pace, sinks, Naming::default(), || vec![Series::gauge("consul.g", "G.", 7.0)]))
}

async fn packet(socket: &UdpSocket) -> String {
    let mut buffer = [0; 2048];
    let length = socket.recv(&mut buffer).await.unwrap();
    String::from_utf8(buffer[..length].to_vec()).unwrap()
}

#[tokio::test]
async fn every_kind_of_sink_receives_the_metrics() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dogstatsd");
    let udp = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let unix = UnixDatagram::bind(&path).unwrap();
    let reporting = start(vec![
        sink(Address::Udp(udp.local_addr().unwrap().to_string())),
        sink(Address::Tcp(tcp.local_addr().unwrap().to_string())),
        sink(Address::Unix(path.display().to_string())),
    ]);
    assert_eq!(packet(&udp).await, "consul.g:7|g\n");
    let mut line = String::new();
    BufReader::new(tcp.accept().await.unwrap().0).read_line(&mut line).await.unwrap();
    assert_eq!(line, "consul.g:7|g\n");
    let mut buffer = [0; 64];
    let length = unix.recv(&mut buffer).await.unwrap();
    assert_eq!(&buffer[..length], b"consul.g:7|g\n");
    reporting.abort();
}

#[tokio::test]
async fn a_lost_sink_is_retried_and_does_not_affect_the_others() {
    let works = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    // The port is closed until it is bound below.
    let reserved = lictor_test_support::ReservedPort::free();
    let port = reserved.address;
    let lost = |expected| matches!(UNREACHABLE_SINKS.read().reading, Reading::Gauge(count) if count == expected);
    let reporting =
        start(vec![sink(Address::Tcp(port.to_string())), sink(Address::Udp(works.local_addr().unwrap().to_string()))]);
    while !lost(1.0) {
        packet(&works).await;
    }
    let listener = TcpListener::bind(port).await.unwrap();
    let mut lines = BufReader::new(listener.accept().await.unwrap().0);
    let mut line = String::new();
    lines.read_line(&mut line).await.unwrap();
    assert_eq!(line, "consul.g:7|g\n");
    while !lost(0.0) {
        packet(&works).await;
    }
    reporting.abort();
}
