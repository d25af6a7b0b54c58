//! The addresses of servers.

use std::{
    fmt,
    net::{IpAddr, Ipv4Addr},
};

use anyhow::{Context, bail, ensure};

/// The ports of gossip.
pub const LAN_PORT: u16 = 8301;
pub const WAN_PORT: u16 = 8302;
/// The most servers. Each of them slows writes down.
const MAX_SERVERS: usize = 15;

/// Where a server is reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Ip(IpAddr),
    /// A host name, in lower case.
    Name(String),
}

impl Address {
    /// Whether only its own machine reaches it.
    pub fn is_loopback(&self) -> bool {
        matches!(self, Self::Ip(ip) if ip.is_loopback())
    }

    /// The server's `bind_addr`.
    pub fn bind(&self) -> IpAddr {
        match self {
            Self::Ip(ip) => *ip,
            Self::Name(_) => Ipv4Addr::UNSPECIFIED.into(),
        }
    }

    /// Its `client_addr`. Servers on loopback share a machine, and so cannot all use 127.0.0.1.
    pub fn client(&self) -> IpAddr {
        if self.is_loopback() { self.bind() } else { Ipv4Addr::LOCALHOST.into() }
    }

    /// The address as it precedes a port.
    pub fn host(&self) -> String {
        match self {
            Self::Ip(IpAddr::V6(ip)) => format!("[{ip}]"),
            other => other.to_string(),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(ip) => ip.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

/// The `node_name` of the server with this number.
pub fn node_name(number: usize) -> String {
    format!("server-{number}")
}

/// The items of a list such as `retry_join`.
pub fn join_list<'a>(servers: impl IntoIterator<Item = &'a Address>, port: u16) -> String {
    let items: Vec<String> = servers.into_iter().map(|server| format!("\"{}:{port}\"", server.host())).collect();
    items.join(", ")
}

/// Reads a list of different addresses.
pub fn parse(text: &str) -> anyhow::Result<Vec<Address>> {
    let mut servers = Vec::new();
    for word in text.split(|c: char| c == ',' || c.is_whitespace()).filter(|word| !word.is_empty()) {
        let server = address(word).context("-servers")?;
        ensure!(!servers.contains(&server), "-servers: {word:?} is given twice (each server needs its own address)");
        servers.push(server);
    }

    let count = servers.len();
    ensure!(
        (1..=MAX_SERVERS).contains(&count),
        "-servers: {count} addresses (give 1 to {MAX_SERVERS}, usually 3 or 5)"
    );
    ensure!(
        servers.iter().all(|server| server.is_loopback() == servers[0].is_loopback()),
        "-servers: other hosts cannot reach a loopback address (give only loopback addresses, or none)"
    );
    Ok(servers)
}

/// Reads one address.
pub fn address(word: &str) -> anyhow::Result<Address> {
    let name = word.trim_end_matches('.').to_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
            && label.trim_matches('-') == label
    };
    // A name that ends with a number is a mistyped IP address.
    let is_name =
        name.split('.').all(is_label) && name.rsplit('.').next().is_some_and(|last| last.parse::<u64>().is_err());

    match word.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() || ip.is_multicast() => {
            bail!("{word} is not the address of one host (give the one at which other hosts reach it)")
        }
        Ok(ip) => Ok(Address::Ip(ip)),
        Err(_) if name == "localhost" => Ok(Address::Ip([127, 0, 0, 1].into())),
        Err(_) if is_name => Ok(Address::Name(name)),
        Err(_) => bail!("invalid address {word:?} (give IP addresses or host names, without ports)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_normalized_or_refused() {
        for (text, expected) in [
            ("10.0.0.1, A.Example. [2001:DB8::1],", Ok("10.0.0.1 a.example [2001:db8::1]")),
            ("localhost,127.0.0.2", Ok("127.0.0.1 127.0.0.2")),
            ("", Err("0 addresses")),
            ("a,A", Err("\"A\" is given twice")),
            ("10.0.0.1:8300", Err("without ports")),
            ("10.0.0.256", Err("invalid address")),
            ("../a", Err("invalid address")),
            ("a\"b", Err("invalid address")),
            ("0.0.0.0", Err("not the address of one host")),
            ("127.0.0.1,10.0.0.1", Err("loopback")),
        ] {
            let hosts = parse(text).map(|servers| servers.iter().map(Address::host).collect::<Vec<_>>().join(" "));
            match (hosts, expected) {
                (Ok(hosts), Ok(expected)) => assert_eq!(hosts, expected),
                (Err(error), Err(part)) if format!("{error:#}").contains(part) => {}
                (other, _) => panic!("{text}: {other:?}"),
            }
        }
    }
}
