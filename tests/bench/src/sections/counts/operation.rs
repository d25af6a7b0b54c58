//! The counted operations, and their callers. These work in rounds, so that batches have repeatable sizes: all send,
//! then all receive.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, TcpStream},
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

/// Long enough for agents under valgrind.
pub const RESPONSE_LIMIT: Duration = Duration::from_secs(60);

/// Numbers the requests, so that each write changes something.
static SERIAL: AtomicUsize = AtomicUsize::new(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    StaleRead,
    CachedRead,
    Proxied,
    DefaultRead,
    KeyWrite,
    Registration,
}

/// A load, and the recorded cost of one of its requests.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    pub kind: Kind,
    pub callers: usize,
    /// The rounds that callgrind counts.
    pub rounds: usize,
    pub instructions: u32,
    pub system_calls: f64,
}

impl Operation {
    pub fn name(&self) -> String {
        let kind = match self.kind {
            Kind::StaleRead => "stale health read",
            Kind::CachedRead => "cached health read",
            Kind::Proxied => "proxied request",
            Kind::DefaultRead => "default health read",
            Kind::KeyWrite => "key write",
            Kind::Registration => "registration",
        };
        match self.callers {
            1 => format!("{kind}, one caller"),
            callers => format!("{kind}, {callers} callers"),
        }
    }
}

impl Kind {
    pub fn needs_servers(self) -> bool {
        match self {
            Self::StaleRead | Self::CachedRead | Self::Proxied => false,
            Self::DefaultRead | Self::KeyWrite | Self::Registration => true,
        }
    }

    fn next_request(self) -> String {
        let number = SERIAL.fetch_add(1, Ordering::Relaxed);
        match self {
            Self::StaleRead => get("/v1/health/service/web?passing&stale"),
            Self::CachedRead => get("/v1/health/service/web?passing&cached"),
            Self::Proxied => get("/"),
            Self::DefaultRead => get("/v1/health/service/web?passing"),
            Self::KeyWrite => put(&format!("/v1/kv/counts/{}", number % 64), &format!("{number:0100}")),
            Self::Registration => {
                let service = format!(r#"{{"Service": "s{}", "Port": {}}}"#, number % 16, 10_000 + number % 50_000);
                let body = format!(r#"{{"Node": "n{}", "Address": "127.0.0.1", "Service": {service}}}"#, number % 64);
                put("/v1/catalog/register", &body)
            }
        }
    }
}

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: web.service.consul\r\n\r\n")
}

fn put(path: &str, body: &str) -> String {
    format!("PUT {path} HTTP/1.1\r\nHost: web.service.consul\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

/// The connections of an operation's callers.
pub struct Rounds {
    kind: Kind,
    connections: Vec<BufReader<TcpStream>>,
}

impl Rounds {
    /// Connects to a port of loopback, and fills the agents' caches with a few rounds.
    pub fn warmed_up(operation: &Operation, port: u16) -> io::Result<Self> {
        let mut connections = Vec::new();
        for _ in 0..operation.callers {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
            stream.set_read_timeout(Some(RESPONSE_LIMIT))?;
            connections.push(BufReader::new(stream));
        }

        let mut rounds = Self { kind: operation.kind, connections };
        rounds.perform(operation.rounds / 4)?;
        Ok(rounds)
    }

    pub fn perform(&mut self, rounds: usize) -> io::Result<()> {
        for _ in 0..rounds {
            // Formatting between two requests would let the sizes of batches depend on this program's profile.
            let requests: Vec<String> = self.connections.iter().map(|_| self.kind.next_request()).collect();
            for (connection, request) in self.connections.iter_mut().zip(&requests) {
                connection.get_mut().write_all(request.as_bytes())?;
            }
            self.connections.iter_mut().try_for_each(receive)?;
        }
        Ok(())
    }
}

fn receive(connection: &mut BufReader<TcpStream>) -> io::Result<()> {
    let mut head = String::new();
    while connection.read_line(&mut head)? > "\r\n".len() {}
    head.make_ascii_lowercase();

    // A sidecar without a leader answers from its copy, which would look like a cheap read.
    let is_regular = head.starts_with("http/1.1 200") && !head.contains("knownleader: false");
    match head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok()) {
        Some(length) if is_regular => connection.read_exact(&mut vec![0; length]),
        _ => Err(io::Error::other(format!("unexpected response: {head:?}"))),
    }
}
