//! An address that may name its interface, as a link-local one must: `fe80::1%eth0`.

use std::{
    io,
    net::{IpAddr, SocketAddr, SocketAddrV6},
};

use lictor_sys::interfaces;
use smol_str::SmolStr;

/// It keeps the interface's name, because the interface may appear later, or return with another index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScopedAddress {
    pub address: SocketAddr,
    /// A name or an index.
    pub interface: Option<SmolStr>,
}

impl From<SocketAddr> for ScopedAddress {
    fn from(address: SocketAddr) -> Self {
        Self { address, interface: None }
    }
}

impl ScopedAddress {
    /// Parses `IP` or `IPV6%INTERFACE`.
    pub fn parse(host: &str, port: u16) -> Option<Self> {
        match host.split_once('%') {
            None => Some(SocketAddr::new(host.parse().ok()?, port).into()),
            Some((_, "")) => None,
            Some((ip, interface)) => {
                let address = SocketAddr::new(IpAddr::V6(ip.parse().ok()?), port);
                Some(Self { address, interface: Some(interface.into()) })
            }
        }
    }

    /// The address with the interface's current index. Fails if there is no such interface.
    pub fn destination(&self) -> io::Result<SocketAddr> {
        let (SocketAddr::V6(address), Some(interface)) = (self.address, &self.interface) else {
            return Ok(self.address);
        };
        match interface.parse().ok().or_else(|| interfaces::index(interface)) {
            Some(index) => Ok(SocketAddrV6::new(*address.ip(), address.port(), 0, index).into()),
            None => Err(io::Error::other(format!("this host has no interface {interface:?}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interface_is_looked_up_when_it_is_needed() {
        for (text, expected) in [
            ("10.0.0.1", "10.0.0.1:53"),
            ("fe80::1%lo", "[fe80::1%1]:53"),
            ("fe80::1%7", "[fe80::1%7]:53"),
            ("fe80::1%later0", "this host has no interface \"later0\""),
        ] {
            let destination = ScopedAddress::parse(text, 53).unwrap().destination();
            assert_eq!(destination.map_or_else(|error| error.to_string(), |found| found.to_string()), expected);
        }
        assert_eq!(["10.0.0.1%lo", "fe80::1%"].map(|text| ScopedAddress::parse(text, 53)), [None, None]);
    }
}
