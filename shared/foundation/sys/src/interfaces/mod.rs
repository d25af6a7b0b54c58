//! The addresses, flags and indexes of network interfaces.

mod default_route;
#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

use std::net::IpAddr;

pub use self::{default_route::default_interface, system::*};

/// Whether an interface of this host has the address.
pub fn has_address(address: IpAddr) -> bool {
    if_addrs::get_if_addrs().is_ok_and(|all| all.iter().any(|own| own.ip() == address))
}

/// The properties of an interface that address templates can select.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(u8);

impl Flags {
    pub const UP: Self = Self(1);
    pub const BROADCAST: Self = Self(2);
    pub const LOOPBACK: Self = Self(4);
    pub const POINT_TO_POINT: Self = Self(8);
    pub const MULTICAST: Self = Self(16);

    /// Returns whether all flags of `others` are set.
    pub fn has(self, others: Self) -> bool {
        self.0 & others.0 == others.0
    }

    /// Adds flags.
    pub fn with(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }
}
