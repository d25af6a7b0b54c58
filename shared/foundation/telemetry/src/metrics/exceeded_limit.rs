//! The limits that refuse clients. Each has a label in the metrics, a unit, and the setting that changes it.

use std::net::IpAddr;

use super::REFUSED;
use crate::log_interval::LogInterval;

const OPEN_FILES: &str = "LimitNOFILE, up to a fixed maximum";
const MEMORY: &str = "limits.request_memory_per_client";
const FIXED: &str = "no setting raises it";

macro_rules! limits {
    ($($name:ident: $label:literal, $unit:literal, $setting:expr;)*) => {
        /// The limit that caused a refusal.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ExceededLimit {
            $($name,)*
        }

        impl ExceededLimit {
            pub(super) const COUNT: usize = [$($label),*].len();
            pub(super) const LABELS: [&str; Self::COUNT] = [$($label),*];

            /// What the limit counts, in the plural.
            #[must_use]
            pub fn unit(self) -> &'static str {
                [$($unit),*][self as usize]
            }

            /// What an operator changes to raise it.
            #[must_use]
            pub fn setting(self) -> &'static str {
                [$($setting),*][self as usize]
            }
        }
    };
}

limits! {
    HttpConnections: "http_connections", "connections", OPEN_FILES;
    HttpConnectionsOfClient: "http_connections_per_client", "connections", "limits.http_max_conns_per_client";
    HttpRate: "http_rate", "requests", "limits.http_rate_per_client, limits.http_rate_per_token";
    HttpWatches: "http_watches_per_client", "blocking queries", "limits.http_max_watches_per_client";
    HttpBodies: "http_bodies", "bytes for requests with their bodies", MEMORY;
    HttpHead: "http_head", "bytes of headers", "http_config.max_header_bytes";
    RpcConnections: "rpc_connections", "connections", OPEN_FILES;
    RpcConnectionsOfClient: "rpc_connections_per_client", "connections", "limits.rpc_max_conns_per_client";
    GrpcConnections: "grpc_connections", "connections", OPEN_FILES;
    GrpcConnectionsOfClient: "grpc_connections_per_client", "connections", "limits.grpc_max_conns_per_client";
    GrpcStreams: "grpc_streams", "watches", "limits.grpc_max_streams_per_client";
    DnsConnections: "dns_connections", "connections", OPEN_FILES;
    DnsResponses: "dns_responses", "responses", "dns_config.response_rate_limit";
    HttpResponses: "http_responses", "bytes for large responses", ExceededLimit::BUDGET;
    ServerReads: "server_reads", "reads", "limits.request_limits";
    ServerWrites: "server_writes", "writes", "limits.request_limits";
    HttpMemory: "http_memory", "bytes for open requests", MEMORY;
    ForwardedMemory: "forwarded_memory", "bytes for open requests at a server", MEMORY;
    GrpcMemory: "grpc_memory", "bytes for open calls", MEMORY;
    RpcMemory: "rpc_memory", "bytes for open calls at a server", MEMORY;
    RpcAnonymous: "rpc_anonymous", "bytes for calls without a certificate", FIXED;
    RpcStreams: "rpc_streams", "watch streams", FIXED;
    DnsQueries: "dns_queries", "open queries", FIXED;
    GossipConnections: "gossip_connections", "connections", FIXED;
    ProxyConnections: "proxy_connections", "connections", OPEN_FILES;
    ProxyMemory: "proxy_memory", "bytes for open requests at the proxy", MEMORY;
    WatchedKeys: "watched_keys", "bytes for watched keys", FIXED;
    MeshLeaves: "mesh_leaves", "leaves of the mesh", FIXED;
    Sources: "sources", "connections from other networks", "allowed_cidrs";
}

impl ExceededLimit {
    /// The setting that bounds all limits on memory, in addition to their own.
    pub const BUDGET: &str = "limits.memory_budget";

    /// The limit on one client's part of the same resource.
    #[must_use]
    pub fn of_client(self) -> Self {
        match self {
            Self::HttpConnections => Self::HttpConnectionsOfClient,
            Self::RpcConnections => Self::RpcConnectionsOfClient,
            Self::GrpcConnections => Self::GrpcConnectionsOfClient,
            same => same,
        }
    }

    /// Counts an excess without logging it.
    pub fn count(self) {
        REFUSED.count(self as usize);
    }

    /// Counts a refusal, and logs it unless this limit was logged recently.
    pub fn report(self, client: Option<IpAddr>) {
        self.report_with(client, self.setting());
    }

    /// As [`Self::report`], with the setting that has caused this refusal.
    pub fn report_with(self, client: Option<IpAddr>, setting: &str) {
        static INTERVALS: [LogInterval; ExceededLimit::COUNT] =
            [const { LogInterval::seconds(60) }; ExceededLimit::COUNT];

        self.count();
        if !INTERVALS[self as usize].is_over() {
            return;
        }
        tracing::warn!(
            target: "lictor_telemetry::limits",
            from = client.map(|address| address.to_string()),
            limit = Self::LABELS[self as usize],
            "refusing a client: too many {} ({})",
            self.unit(),
            setting
        );
    }
}
