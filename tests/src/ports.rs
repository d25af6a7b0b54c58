//! The ports of an agent.

pub use lictor_test_support::ports::{bound, free, free_address, is_free};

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
    /// The ports of an agent that sets none.
    pub const DEFAULT: Self = Self { http: 8500, dns: 8600, serf_lan: 8301, serf_wan: 8302, server: 8300, grpc: 8502 };

    /// Finds six free ports.
    pub fn free() -> Self {
        Self { http: free(), dns: free(), serf_lan: free(), serf_wan: free(), server: free(), grpc: free() }
    }

    /// Each port with its name in configuration files.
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
    pub fn flags(&self) -> Vec<String> {
        self.named().iter().map(|(name, port)| format!("-{}-port={port}", name.replace('_', "-"))).collect()
    }
}
