//! Free ports on loopback.
//!
//! They are below the kernel's ephemeral range (32768 and up on Linux), not chosen by binding port 0. A client could
//! take a port of the ephemeral range as its local port while the agent restarts.

use std::{
    net::{Ipv4Addr, TcpListener, UdpSocket},
    process,
    sync::atomic::{AtomicU16, Ordering},
};

const FIRST: u16 = 15_000;
const COUNT: u16 = 17_000;

/// The ports of one agent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    /// HTTP API.
    pub http: u16,
    /// DNS, UDP and TCP.
    pub dns: u16,
    /// LAN gossip, UDP and TCP.
    pub serf_lan: u16,
    /// WAN gossip between servers of all datacenters, UDP and TCP.
    pub serf_wan: u16,
    /// Server RPC.
    pub server: u16,
    /// gRPC for applications.
    pub grpc: u16,
}

impl Ports {
    /// Finds six free ports.
    #[must_use]
    pub fn free() -> Self {
        Self { http: free(), dns: free(), serf_lan: free(), serf_wan: free(), server: free(), grpc: free() }
    }

    /// Each port with its name in configuration files.
    #[must_use]
    pub fn named(&self) -> [(&'static str, u16); 6] {
        [
            ("http", self.http),
            ("dns", self.dns),
            ("serf_lan", self.serf_lan),
            ("serf_wan", self.serf_wan),
            ("server", self.server),
            ("grpc", self.grpc),
        ]
    }

    /// The command-line flags that set the ports.
    #[must_use]
    pub fn flags(&self) -> Vec<String> {
        self.named().iter().map(|(name, port)| format!("-{}-port={port}", name.replace('_', "-"))).collect()
    }
}

/// A port that is free for TCP and UDP and that this process has not returned before.
///
/// # Panics
/// All ports are in use.
#[must_use]
pub fn free() -> u16 {
    bound().0
}

/// As [`free`], with the port's sockets, for a server in this process. It could not bind the port again at once: a child
/// that another test is starting has copies of all descriptors.
///
/// # Panics
/// All ports are in use.
#[must_use]
pub fn bound() -> (u16, TcpListener, UdpSocket) {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Concurrent test programs start at different offsets.
    let start = u16::try_from(process::id().wrapping_mul(97) % u32::from(COUNT)).unwrap_or(0);
    for _ in 0..COUNT {
        let offset = (u32::from(start) + u32::from(NEXT.fetch_add(1, Ordering::Relaxed))) % u32::from(COUNT);
        let port = FIRST + u16::try_from(offset).unwrap_or(0);
        if let Some((tcp, udp)) = bind(port) {
            return (port, tcp, udp);
        }
    }
    panic!("no free port between {FIRST} and {}", FIRST + COUNT)
}

/// Whether `port` can be bound on loopback by TCP and by UDP.
#[must_use]
pub fn is_free(port: u16) -> bool {
    bind(port).is_some()
}

fn bind(port: u16) -> Option<(TcpListener, UdpSocket)> {
    let address = (Ipv4Addr::LOCALHOST, port);
    Some((TcpListener::bind(address).ok()?, UdpSocket::bind(address).ok()?))
}
