//! The host's network interfaces and environment variables, as far as the configuration needs them. Tests replace both.

use std::{fs, io, net::IpAddr};

use super::{address, error::ConfigError, layer::Partial};

/// An address of a network interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    /// The interface's name, such as `eth0`.
    pub name: String,
    pub address: IpAddr,
    /// The length of the network prefix, in bits.
    pub prefix: u8,
    pub flags: Flags,
    /// Whether the default route uses the interface.
    pub is_default: bool,
}

/// Interface flags, with the values of Linux (`IFF_*`, netdevice(7)).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags(u32);

impl Flags {
    pub const UP: Self = Self(0x1);
    pub const BROADCAST: Self = Self(0x2);
    pub const LOOPBACK: Self = Self(0x8);
    pub const POINT_TO_POINT: Self = Self(0x10);
    pub const MULTICAST: Self = Self(0x1000);

    /// Returns whether all flags of `others` are set.
    pub fn has(self, others: Self) -> bool {
        self.0 & others.0 == others.0
    }

    /// Adds flags.
    pub fn with(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }
}

/// Access to the host.
#[derive(Clone, Copy)]
pub struct Host {
    /// Lists the host's addresses.
    pub interfaces: fn() -> io::Result<Vec<Interface>>,
    /// Reads an environment variable.
    pub variable: fn(&str) -> Option<String>,
}

impl Host {
    /// The host that this process runs on.
    pub const THIS: Self = Self { interfaces, variable: |name| std::env::var(name).ok() };

    /// Lists the host's addresses. `setting` is the setting that needs them, for errors.
    pub fn interfaces(&self, setting: &'static str) -> Result<Vec<Interface>, ConfigError> {
        (self.interfaces)()
            .map_err(|error| ConfigError::setting(setting, format!("cannot list the host's addresses: {error}")))
    }

    /// Expands the address templates in `text`. A template without a result expands to an empty string.
    pub fn expand(&self, setting: &'static str, text: &str) -> Result<String, ConfigError> {
        if !text.contains("{{") {
            return Ok(text.into());
        }
        address::expand(text, &self.interfaces(setting)?)
            .map_err(|error| ConfigError::setting(setting, error.to_string()))
    }

    /// Settings from environment variables: the interfaces whose addresses become the
    /// bind and the client address. Flags override them, and they override files.
    pub fn partial(&self) -> Result<Partial, ConfigError> {
        let address_of = |variable: &'static str| {
            let name = (self.variable)(variable).filter(|name| !name.is_empty());
            let first = |name: String| {
                let interfaces = self.interfaces(variable)?;
                let found = interfaces.iter().filter(|interface| interface.name == name);
                let found = found.min_by_key(|interface| interface.address.is_ipv6());
                let problem = || ConfigError::setting(variable, format!("no interface {name:?} with an address"));
                found.map(|interface| interface.address.to_string().into()).ok_or_else(problem)
            };
            name.map(first).transpose()
        };
        Ok(Partial {
            bind_addr: address_of("CONSUL_BIND_INTERFACE")?,
            client_addr: address_of("CONSUL_CLIENT_INTERFACE")?,
            ..Partial::default()
        })
    }
}

fn interfaces() -> io::Result<Vec<Interface>> {
    let default = default_interface(&fs::read_to_string("/proc/net/route").unwrap_or_default());
    let interfaces = if_addrs::get_if_addrs()?;
    let ours = interfaces.into_iter().map(|interface| {
        let prefix = match &interface.addr {
            if_addrs::IfAddr::V4(address) => address.prefixlen,
            if_addrs::IfAddr::V6(address) => address.prefixlen,
        };
        let is_default = default.as_deref() == Some(interface.name.as_str());
        Interface { address: interface.ip(), flags: flags(&interface.name), name: interface.name, prefix, is_default }
    });
    Ok(ours.collect())
}

/// Reads the flags of an interface. Assumes that it is up if they cannot be read.
fn flags(interface: &str) -> Flags {
    // `eth0:1` is an alias of `eth0`.
    let name = interface.split(':').next().unwrap_or_default();
    let text = fs::read_to_string(format!("/sys/class/net/{name}/flags")).unwrap_or_default();
    u32::from_str_radix(text.trim().trim_start_matches("0x"), 16).map_or(Flags::UP, Flags)
}

/// Finds the interface of the default route with the lowest metric in `/proc/net/route`. Column 1 is the interface, 2
/// the destination, 7 the metric and 8 the mask.
fn default_interface(routes: &str) -> Option<String> {
    let default = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [interface, "00000000", _, _, _, _, metric, "00000000", ..] => {
            Some((metric.parse::<u32>().ok()?, interface.to_owned()))
        }
        _ => None,
    };
    routes.lines().filter_map(default).min_by_key(|(metric, _)| *metric).map(|(_, interface)| interface)
}

#[cfg(test)]
impl Interface {
    /// Creates an interface that is up and not used by the default route.
    pub fn up(name: &str, address: impl Into<IpAddr>, prefix: u8) -> Self {
        let address = address.into();
        let flags = if address.is_loopback() { Flags::UP.with(Flags::LOOPBACK) } else { Flags::UP };
        Self { name: name.into(), address, prefix, flags, is_default: false }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_route_with_the_lowest_metric_wins() {
        let routes = "Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT\n\
            wlan0\t00000000\t0101A8C0\t0003\t0\t0\t600\t00000000\t0\t0\t0\n\
            eth0\t00000000\t0100000A\t0003\t0\t0\t100\t00000000\t0\t0\t0\n\
            eth1\t0000000A\t00000000\t0001\t0\t0\t0\t000000FF\t0\t0\t0\n";
        assert_eq!(default_interface(routes).as_deref(), Some("eth0"));
        assert_eq!(default_interface("Iface Destination\n"), None);
    }
}
