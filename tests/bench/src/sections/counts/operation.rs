//! The counted operations, and their callers. These work in rounds, so that batches have repeatable sizes: all send,
//! then all receive.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{Ipv4Addr, TcpStream, UdpSocket},
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

/// Long enough for agents under valgrind.
pub const RESPONSE_LIMIT: Duration = Duration::from_secs(60);

/// Asks for the SRV records of `ten.service.consul`, with EDNS. The first two bytes are the length, for TCP.
const DNS_QUERY: &[u8] =
    b"\0\x2f\0\x01\x01\0\0\x01\0\0\0\0\0\x01\x03ten\x07service\x06consul\0\0\x21\0\x01\0\0\x29\x10\0\0\0\0\0\0\0";
/// The instances of that service.
pub const DNS_INSTANCES: u8 = 10;

/// Numbers the requests, so that each write changes something.
static SERIAL: AtomicUsize = AtomicUsize::new(0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    StaleRead,
    CachedRead,
    Proxied,
    CachedDns,
    UncachedDns,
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
            Kind::CachedDns => "cached DNS answer",
            Kind::UncachedDns => "uncached DNS answer",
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
            Self::StaleRead | Self::CachedRead | Self::Proxied | Self::CachedDns | Self::UncachedDns => false,
            Self::DefaultRead | Self::KeyWrite | Self::Registration => true,
        }
    }

    pub fn is_dns(self) -> bool {
        matches!(self, Self::CachedDns | Self::UncachedDns)
    }

    fn next_request(self) -> Vec<u8> {
        let number = SERIAL.fetch_add(1, Ordering::Relaxed);
        match self {
            Self::CachedDns | Self::UncachedDns => DNS_QUERY.to_vec(),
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

fn get(path: &str) -> Vec<u8> {
    format!("GET {path} HTTP/1.1\r\nHost: web.service.consul\r\n\r\n").into()
}

fn put(path: &str, body: &str) -> Vec<u8> {
    format!("PUT {path} HTTP/1.1\r\nHost: web.service.consul\r\nContent-Length: {}\r\n\r\n{body}", body.len()).into()
}

/// The connections of an operation's callers.
pub struct Rounds {
    kind: Kind,
    connections: Vec<Connection>,
}

/// Only UDP has a cache of DNS responses.
enum Connection {
    Http(BufReader<TcpStream>),
    DnsOverTcp(TcpStream),
    DnsOverUdp(UdpSocket),
}

impl Rounds {
    /// Connects to a port of loopback, and fills the agents' caches with a few rounds.
    pub fn warmed_up(operation: &Operation, port: u16) -> io::Result<Self> {
        let connections = (0..operation.callers).map(|_| Connection::open(operation.kind, port));
        let mut rounds = Self { kind: operation.kind, connections: connections.collect::<io::Result<_>>()? };
        rounds.perform(operation.rounds / 4)?;
        Ok(rounds)
    }

    pub fn perform(&mut self, rounds: usize) -> io::Result<()> {
        for _ in 0..rounds {
            // Formatting between two requests would let the sizes of batches depend on this program's profile.
            let requests: Vec<_> = self.connections.iter().map(|_| self.kind.next_request()).collect();
            for (connection, request) in self.connections.iter_mut().zip(&requests) {
                connection.send(request)?;
            }
            self.connections.iter_mut().try_for_each(Connection::receive)?;
        }
        Ok(())
    }
}

impl Connection {
    fn open(kind: Kind, port: u16) -> io::Result<Self> {
        if kind == Kind::CachedDns {
            let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
            socket.connect((Ipv4Addr::LOCALHOST, port))?;
            socket.set_read_timeout(Some(RESPONSE_LIMIT))?;
            return Ok(Self::DnsOverUdp(socket));
        }
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_read_timeout(Some(RESPONSE_LIMIT))?;
        Ok(if kind.is_dns() { Self::DnsOverTcp(stream) } else { Self::Http(BufReader::new(stream)) })
    }

    fn send(&mut self, request: &[u8]) -> io::Result<()> {
        match self {
            Self::Http(connection) => connection.get_mut().write_all(request),
            Self::DnsOverTcp(stream) => stream.write_all(request),
            Self::DnsOverUdp(socket) => socket.send(&request[2..]).map(drop),
        }
    }

    fn receive(&mut self) -> io::Result<()> {
        let mut message = [0; 4096];
        match self {
            Self::Http(connection) => return receive_http(connection),
            Self::DnsOverUdp(socket) => _ = socket.recv(&mut message)?,
            Self::DnsOverTcp(stream) => {
                let mut length = [0; 2];
                stream.read_exact(&mut length)?;
                stream.read_exact(&mut message[..u16::from_be_bytes(length).into()])?;
            }
        }
        // The number of records in the answer.
        match message[7] {
            DNS_INSTANCES => Ok(()),
            records => Err(io::Error::other(format!("a DNS response has {records} records"))),
        }
    }
}

fn receive_http(connection: &mut BufReader<TcpStream>) -> io::Result<()> {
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
