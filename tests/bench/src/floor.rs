//! Baselines for this machine: programs that receive requests
//! and send responses like Lictor, without any work in between.
//!
//! They show the limit set by the kernel, the packets and the HTTP library, which Lictor cannot exceed. Each runs as a
//! separate process of this program, so that its CPU time is measured separately.

use std::{
    env, io,
    net::{TcpStream, UdpSocket},
    path::Path,
    process::Command,
    str::FromStr,
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Response, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use lictor_sys::datagrams::{Batch, Waits};
use lictor_tests::{ports, process::Process};

use crate::{load::wait_for, processor::Processes};

/// Maximum size of a received datagram, in bytes.
const DATAGRAM_BYTES: usize = 4096;
/// Offset and value of the flag that marks a DNS message as a response (RFC 1035, section 4.1.1).
const FLAGS: usize = 2;
const ANSWER: u8 = 0x80;

/// The kind of baseline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Floor {
    /// Returns DNS queries as responses of this many bytes, in batches, but each as a separate message.
    Udp(usize),
    /// Responds to every HTTP request with the same body of this many bytes, and with Lictor's headers in its spelling.
    Http(usize),
}

/// A baseline and its loopback port, as a command-line argument: `udp-BYTES@PORT`, `http-BYTES@PORT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place(Floor, u16);

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let bad = || format!("{text:?} is none of udp-BYTES@PORT, http-BYTES@PORT");
        let (floor, port) = text.split_once('@').ok_or_else(bad)?;
        let (kind, bytes) = floor.split_once('-').ok_or_else(bad)?;
        let bytes = bytes.parse().map_err(|_| bad())?;
        let floor = match kind {
            "udp" => Floor::Udp(bytes),
            "http" => Floor::Http(bytes),
            _ => return Err(bad()),
        };
        Ok(Self(floor, port.parse().map_err(|_| bad())?))
    }
}

/// A running baseline process, killed when dropped.
#[derive(Debug)]
pub struct Running {
    /// Its port on loopback.
    pub port: u16,
    process: Process,
}

impl Running {
    /// Starts a baseline process.
    ///
    /// # Panics
    /// The process does not start.
    pub fn start(floor: Floor, directory: &Path) -> Self {
        let port = ports::free();
        let place = match floor {
            Floor::Udp(bytes) => format!("udp-{bytes}@{port}"),
            Floor::Http(bytes) => format!("http-{bytes}@{port}"),
        };
        let program = env::current_exe().unwrap_or_else(|error| panic!("this program: {error}"));
        let mut process = Process::start("floor", directory, Command::new(program).args(["--floor", &place]));
        wait_for("the floor", &mut process, || match floor {
            Floor::Udp(_) => UdpSocket::bind(("127.0.0.1", port)).is_err(),
            Floor::Http(_) => TcpStream::connect(("127.0.0.1", port)).is_ok(),
        });
        Self { port, process }
    }

    /// The process, to measure its CPU time.
    pub fn processes(&self) -> Processes {
        Processes::one("floor", self.process.id())
    }
}

/// Serves as a baseline until this process is killed.
///
/// # Errors
/// The port is in use, or the socket fails.
pub fn run(Place(floor, port): Place) -> io::Result<()> {
    match floor {
        Floor::Udp(bytes) => udp(&UdpSocket::bind(("127.0.0.1", port))?, bytes),
        Floor::Http(bytes) => {
            tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(http(port, bytes))
        }
    }
}

fn udp(socket: &UdpSocket, bytes: usize) -> io::Result<()> {
    let mut batch = Batch::new(DATAGRAM_BYTES, DATAGRAM_BYTES).without_joining();
    loop {
        batch.receive(socket, Waits::Yes)?;
        for exchange in batch.exchanges() {
            exchange.answer.extend_from_slice(exchange.question);
            exchange.answer.resize(bytes.max(exchange.question.len()), 0);
            if let Some(flags) = exchange.answer.get_mut(FLAGS) {
                *flags |= ANSWER;
            }
        }
        batch.send(socket)?;
    }
}

async fn http(port: u16, bytes: usize) -> io::Result<()> {
    let body = Bytes::from(vec![b'0'; bytes]);
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", port)).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let body = body.clone();
        tokio::spawn(async move {
            let service = service_fn(move |_| {
                let answer = answer(body.clone());
                async move { Ok::<_, !>(answer) }
            });
            // A client that disconnects is not an error.
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .title_case_headers(true)
                .serve_connection(TokioIo::new(stream), service);
            let _ = connection.await;
        });
    }
}

fn answer(body: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body));
    for (name, value) in [
        ("content-type", "application/json"),
        ("vary", "Accept-Encoding"),
        ("x-consul-default-acl-policy", "allow"),
        ("x-consul-effective-consistency", "stale"),
        ("x-consul-index", "1024"),
        ("x-consul-knownleader", "true"),
        ("x-consul-lastcontact", "0"),
        ("x-consul-query-backend", "blocking-query"),
    ] {
        response.headers_mut().insert(name, hyper::header::HeaderValue::from_static(value));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places() {
        for (text, expected) in [
            ("udp-40@53", Some(Place(Floor::Udp(40), 53))),
            ("http-700@80", Some(Place(Floor::Http(700), 80))),
            ("http-@80", None),
            ("tcp-1@80", None),
            ("udp@80", None),
            ("udp-1", None),
            ("udp-1@99999", None),
        ] {
            assert_eq!(text.parse().ok(), expected, "{text}");
        }
    }
}
