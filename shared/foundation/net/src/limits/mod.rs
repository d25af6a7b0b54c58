//! Resource limits: the share of a [`Claimant`] ([`Capacity`]), the order in which claimants wait ([`Turns`]), requests
//! per second ([`Buckets`]), memory ([`Budget`]), and file descriptors per port ([`share`]). `docs/pools.md` lists their uses.
//!
//! All data structures here have a bounded size. Limits are not shared between nodes: each protects its own process.
//! The ports (`http`, `dns`, gRPC) define how they report an exceeded limit to clients.

mod acceptor;
mod buckets;
mod budget;
mod capacity;
mod claimant;
mod descriptors;
mod paced;
pub mod resets;
mod turns;
mod unsent;

use std::{
    net::{IpAddr, Ipv6Addr},
    time::Duration,
};

pub(crate) use self::claimant::digest;
pub use self::{
    acceptor::{Acceptor, ConnectionPermit, Proof},
    buckets::{Buckets, RateLimiter},
    budget::{Budget, cache_bytes},
    capacity::{Capacity, Exhausted, Lease},
    claimant::{Claimant, Duty},
    descriptors::{Port, open_files, raise_descriptors, share},
    paced::Paced,
    turns::{Turn, Turns},
    unsent::keeping,
};

/// A rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// The average time between two events; not zero.
    pub interval: Duration,
    /// The maximum number of consecutive events after a pause; 1 or more.
    pub burst: u32,
}

impl Rate {
    /// Creates a limit of `per_second` events, of which `burst` may occur without delay. Returns `None`, meaning no
    /// limit, if the rate is not positive.
    pub fn per_second(per_second: f64, burst: u32) -> Option<Self> {
        if !per_second.is_finite() || per_second <= 0.0 {
            return None;
        }
        let interval = Duration::try_from_secs_f64(per_second.recip()).unwrap_or(Duration::MAX);
        Some(Self { interval: interval.max(Duration::from_nanos(1)), burst: burst.max(1) })
    }
}

/// The limits on connections to one port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Connections {
    /// Concurrent connections of one client.
    pub per_client: usize,
    /// Timeout for the first data of a peer.
    pub first_data_timeout: Duration,
}

impl Default for Connections {
    /// No limit per client.
    fn default() -> Self {
        Self { per_client: usize::MAX, first_data_timeout: Duration::from_secs(5) }
    }
}

/// The address under which a client is counted: for IPv4 the address itself, also if it is mapped to IPv6; for IPv6 the
/// first 64 bits, because a host can use all addresses of its /64 network (RFC 4291, section 2.5.4).
pub fn client(address: IpAddr) -> IpAddr {
    masked(address, 32, 64)
}

/// Masks an address to its first bits, whose number depends on the address family.
pub fn masked(address: IpAddr, v4_bits: u32, v6_bits: u32) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V4(v4) => {
            let mask = u32::MAX.checked_shl(32_u32.saturating_sub(v4_bits)).unwrap_or(0);
            IpAddr::V4((v4.to_bits() & mask).into())
        }
        IpAddr::V6(v6) => {
            let mask = u128::MAX.checked_shl(128_u32.saturating_sub(v6_bits)).unwrap_or(0);
            IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & mask))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_grouped_by_client() {
        for (one, other, together) in [
            ("10.0.0.1", "10.0.0.1", true),
            ("10.0.0.1", "10.0.0.2", false),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("2001:db8::1", "2001:db8::ffff:0:0:1", true),
            ("2001:db8::1", "2001:db8:0:1::1", false),
        ] {
            let [first, second] = [one, other].map(|text| client(text.parse().unwrap()));
            assert_eq!(first == second, together, "{one} {other}");
        }
        assert_eq!(masked("10.1.2.3".parse().unwrap(), 24, 56).to_string(), "10.1.2.0");
        assert_eq!(masked("2001:db8:0:1ff::1".parse().unwrap(), 24, 56).to_string(), "2001:db8:0:100::");
        assert_eq!(masked("10.1.2.3".parse().unwrap(), 0, 0).to_string(), "0.0.0.0");
    }

    #[test]
    fn zero_rate_means_unlimited() {
        for nothing in [0.0, -1.0, f64::INFINITY, f64::NAN] {
            assert_eq!(Rate::per_second(nothing, 1), None);
        }
        let rate = Rate::per_second(0.5, 0).unwrap();
        assert_eq!((rate.interval, rate.burst), (Duration::from_secs(2), 1));
        assert!(Rate::per_second(1e300, 1).unwrap().interval > Duration::ZERO);
    }
}
