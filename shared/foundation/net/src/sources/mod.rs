//! The rule for all ports: one without a protection of its own accepts only private addresses, and the networks in `allowed_cidrs`.
//!
//! `lictor_node::exposure` says what protects each port. Each interface tells a [`Stranger`] the reason in its own protocol.

mod explanations;
mod gate;

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use lictor_base::network::Network;
use lictor_telemetry::{log_interval::LogInterval, metrics::ExceededLimit};

pub use self::{explanations::Explanations, gate::Gate};

pub const LOOPBACK: [Network; 2] = [v4([127, 0, 0], 8), Network::new(IpAddr::V6(Ipv6Addr::LOCALHOST), 128)];
/// The other networks that count as private. The internet routes none of them.
pub const PRIVATE: [Network; 10] = [
    // Private (RFC 1918, 4193).
    v4([10, 0, 0], 8),
    v4([172, 16, 0], 12),
    v4([192, 168, 0], 16),
    v6(0xfc00, 7),
    // Shared (RFC 6598) and link-local (RFC 3927, 4291).
    v4([100, 64, 0], 10),
    v4([169, 254, 0], 16),
    v6(0xfe80, 10),
    // Consul also takes these for a host's private address. Virtual machines and laboratories have them (RFC 6890).
    v4([192, 0, 0], 24),
    v4([192, 0, 2], 24),
    v4([198, 18, 0], 15),
];

const fn v4([first, second, third]: [u8; 3], bits: u8) -> Network {
    Network::new(IpAddr::V4(Ipv4Addr::new(first, second, third, 0)), bits)
}

const fn v6(first: u16, bits: u8) -> Network {
    Network::new(IpAddr::V6(Ipv6Addr::new(first, 0, 0, 0, 0, 0, 0, 0)), bits)
}

/// Whether `http_config.allow_write_http_from` lets a client write, by HTTP or gRPC. `client` is `None` on a unix socket.
pub fn may_write(allowed: &[Network], client: Option<IpAddr>) -> bool {
    let has_client = |network: &Network| client.is_some_and(|client| network.contains(client.to_canonical()));
    allowed.is_empty() || allowed.iter().any(has_client)
}

/// Whether the address is in [`LOOPBACK`] or [`PRIVATE`]. Every DNS query asks this, so it does not search the lists.
#[inline]
pub fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => matches!(
            address.octets(),
            [127 | 10, ..]
                | [172, 16..32, ..]
                | [192, 168, ..]
                | [100, 64..128, ..]
                | [169, 254, ..]
                | [192, 0, 0 | 2, _]
                | [198, 18 | 19, ..]
        ),
        IpAddr::V6(address) => address.is_loopback() || address.is_unique_local() || address.is_unicast_link_local(),
    }
}

/// The addresses that a port without a protection accepts. By default, these are the private ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sources {
    listed: Vec<Network>,
}

impl Sources {
    /// Adds networks.
    #[must_use]
    pub fn with(&self, networks: &[Network]) -> Self {
        Self { listed: [&self.listed, networks].concat() }
    }

    #[inline]
    pub fn admits(&self, address: IpAddr) -> bool {
        is_private(address) || self.listed.iter().any(|network| network.contains(address))
    }

    /// Counts and logs a refusal. `missing` would open the port to all addresses.
    pub fn check(&self, address: IpAddr, missing: Protection) -> Result<(), Stranger> {
        if self.admits(address) { Ok(()) } else { Err(Stranger::report(address, missing)) }
    }
}

/// What lets a port accept all addresses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protection {
    GossipKey,
    /// Certificates at the servers' port.
    NodeCertificates,
    /// Tokens, or a client certificate.
    AccessControl,
    /// The port serves all of its clients with the agent's own permissions.
    #[default]
    Unavailable,
}

/// Both remedies, as a sentence without its subject.
impl fmt::Display for Protection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("list the trusted networks in allowed_cidrs, or ")?;
        formatter.write_str(match self {
            Self::GossipKey => "give all agents a gossip key (encrypt, with encrypt_verify_incoming)",
            Self::NodeCertificates => {
                "require certificates (tls.internal_rpc.verify_incoming; if the servers issue them, also ACLs that deny by default)"
            }
            Self::AccessControl => {
                "enable ACLs with default_policy = \"deny\", without acl.tokens.default and down_policy = \"allow\""
            }
            Self::Unavailable => "use a private address for this port",
        })
    }
}

/// A refused peer. The text is for the peer and for the operator of the port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the port has no protection, so it refuses the public address {address} ({missing})")]
pub struct Stranger {
    address: IpAddr,
    missing: Protection,
}

impl Stranger {
    pub fn new(address: IpAddr, missing: Protection) -> Self {
        Self { address: address.to_canonical(), missing }
    }

    /// As [`Self::new`], and counts and logs the refusal.
    pub fn report(address: IpAddr, missing: Protection) -> Self {
        let stranger = Self::new(address, missing);
        report_refusal(&stranger);
        stranger
    }
}

/// Counts a peer that is refused for its address, and logs it unless another one was logged within a minute.
pub fn report_refusal(reason: &dyn fmt::Display) {
    static INTERVAL: LogInterval = LogInterval::seconds(60);

    ExceededLimit::Sources.count();
    if INTERVAL.is_over() {
        tracing::warn!(%reason, "address refused");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_private_and_listed_addresses_are_admitted() {
        let private = "127.0.0.1 127.255.0.9 10.255.255.255 172.16.0.0 172.31.255.255 192.168.7.7 100.64.0.0 100.127.255.255 \
                       169.254.1.1 192.0.0.4 192.0.2.2 198.18.0.0 198.19.255.255 ::1 fc00::1 fdff::1 fe80::1 febf::1 ::ffff:10.0.0.1 ::ffff:127.0.0.1";
        let listed = "203.0.113.9 ::ffff:203.0.113.9 2001:db8:1::9";
        let public = "9.255.255.255 11.0.0.0 172.15.255.255 172.32.0.0 192.169.0.0 100.63.255.255 100.128.0.0 169.255.0.0 0.0.0.0 \
                      192.0.1.1 198.20.0.0 198.51.100.1 :: 2001:db8:2::9 fec0::1 fe00::1 ::ffff:198.51.100.1 ::10.0.0.1 2002:a00:1:: 64:ff9b::10.0.0.1";
        let sources = Sources::default().with(&["203.0.113.0/24", "2001:db8:1::/48"].map(|text| text.parse().unwrap()));

        for (addresses, expected) in [(private, (true, true)), (listed, (false, true)), (public, (false, false))] {
            for address in addresses.split_whitespace().map(|text| text.parse().unwrap()) {
                assert_eq!((Sources::default().admits(address), sources.admits(address)), expected, "{address}");
                let is_in_lists = LOOPBACK.iter().chain(&PRIVATE).any(|network| network.contains(address));
                assert_eq!(is_in_lists, expected.0, "{address}");
            }
        }
    }
}
