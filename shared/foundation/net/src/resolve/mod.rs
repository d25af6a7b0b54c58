//! Resolves host names for this process: [`lookup`] for a name, [`addresses`] for a member to join.
//!
//! It reads the same files as other programs on the host (`host_files`, `hosts`), and asks their name servers with `hickory-resolver`
//! (`name_servers`). So a lookup needs no thread, and a silent name delays no other. Where the files name this agent, its DNS interface
//! is called directly (`own_dns`). The C library gets only the names that it alone may know (`system`). Nothing is cached.
//!
//! On macOS and Windows, the system gets all host names.

mod host_files;
mod hosts;
mod name_servers;
mod own_dns;
mod scoped_address;
mod system;

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
};

use futures_util::future::{BoxFuture, join_all};
use hickory_resolver::{
    net::NetError,
    proto::rr::{RData, RecordType},
};
use lictor_sys::resolver::FOLLOWS_FILES;
use tokio::net::UdpSocket;

use self::host_files::HostFiles;
pub use self::{
    host_files::{DNS_PORT, RESOLVER_FILE, listed_servers, read_text, read_text_bytes},
    hosts::{Hosts, InvalidHostsLine},
    own_dns::{OwnDns, is_served_by, set_own_dns},
    scoped_address::ScopedAddress,
};
use crate::shortages;

/// The addresses of `localhost` and of the names below it (RFC 6761, section 6.3).
pub const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];
/// Limit on the records of one type that are used of a name.
const MAX_RECORDS: usize = 16;

/// Why a name has no address.
#[derive(Debug, thiserror::Error)]
pub enum ResolveError {
    /// In Go's wording, which people search for.
    #[error("no such host")]
    NoSuchHost,
    #[error("no answer in time")]
    Timeout,
    #[error("name server {0}: {1}")]
    Server(IpAddr, Box<NetError>),
    #[error(transparent)]
    System(#[from] io::Error),
}

/// Why the text of an address leads to no socket.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    #[error("{0:?} has no host")]
    NoHost(String),
    #[error("{text}: {port:?} is not a port (1 to 65535)")]
    InvalidPort { text: String, port: String },
    #[error("Failed to resolve {text}: {cause}")]
    Unresolved { text: String, cause: ResolveError },
}

/// Returns the addresses of a host name.
pub fn lookup(name: &str) -> BoxFuture<'_, Result<Vec<IpAddr>, ResolveError>> {
    Box::pin(async move {
        let files = if FOLLOWS_FILES { HostFiles::current() } else { Arc::default() };
        if let Some(addresses) = files.hosts.addresses(name) {
            return Ok(addresses.to_vec());
        }

        let last_label = name.trim_end_matches('.').rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
        match last_label.as_str() {
            "localhost" => return Ok(LOOPBACK.to_vec()),
            "invalid" => return Err(ResolveError::NoSuchHost),
            _ => {}
        }

        // Such as `127.1` or `fe80::1%eth0`.
        let is_address = name.contains(':') || last_label.parse::<u32>().is_ok();
        let Some(servers) = files.servers.as_ref().filter(|_| !is_address) else {
            return system::DEFAULT.lookup(name).await;
        };

        match servers.search(name, &[RecordType::A, RecordType::AAAA]).await {
            Ok(records) => Ok(records.iter().filter_map(RData::ip_addr).collect()),
            Err(error) if files.has_other_sources => {
                let threads =
                    if matches!(error, ResolveError::Timeout) { &system::AFTER_TIMEOUT } else { &system::DEFAULT };
                threads.lookup(name).await.or(Err(error))
            }
            Err(error) => Err(error),
        }
    })
}

/// Resolves `text`: an IP address or a host name with an optional port, or the name of SRV records, such as `_lictor._tcp.example`.
pub fn addresses(text: &str, default_port: u16) -> BoxFuture<'_, Result<Vec<SocketAddr>, AddressError>> {
    Box::pin(async move {
        let (host, port) = split(text, default_port)?;
        let found = match host.parse() {
            Ok(ip) => Ok(vec![SocketAddr::new(ip, port)]),
            Err(_) if host.starts_with('_') && host.contains("._") => {
                srv_targets(host, (host != text).then_some(port)).await
            }
            Err(_) => with_port(host, port).await,
        };
        found.map_err(|cause| AddressError::Unresolved { text: text.into(), cause })
    })
}

async fn with_port(host: &str, port: u16) -> Result<Vec<SocketAddr>, ResolveError> {
    Ok(lookup(host).await?.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}

/// The addresses of all targets that have any. `port` replaces the ports of the records.
async fn srv_targets(name: &str, port: Option<u16>) -> Result<Vec<SocketAddr>, ResolveError> {
    let files = HostFiles::current();
    let records = files.servers.as_ref().ok_or(ResolveError::NoSuchHost)?.search(name, &[RecordType::SRV]).await?;
    let resolve = |record| async move {
        match record {
            RData::SRV(srv) => with_port(&srv.target.to_ascii(), port.unwrap_or(srv.port)).await,
            _ => Err(ResolveError::NoSuchHost),
        }
    };
    merged(join_all(records.into_iter().map(resolve)).await)
}

/// A socket with a random port, which receives only from `server`.
pub async fn connected_socket(server: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await.inspect_err(shortages::note)?;
    socket.connect(server).await?;
    Ok(socket)
}

/// The items of all results. Without any, the most specific error.
fn merged<T>(results: Vec<Result<Vec<T>, ResolveError>>) -> Result<Vec<T>, ResolveError> {
    let mut items = Vec::new();
    let mut failure = ResolveError::NoSuchHost;
    for result in results {
        match result {
            Ok(found) => items.extend(found),
            Err(ResolveError::NoSuchHost) => {}
            Err(error) => failure = error,
        }
    }
    if items.is_empty() { Err(failure) } else { Ok(items) }
}

fn split(text: &str, default_port: u16) -> Result<(&str, u16), AddressError> {
    if text.parse::<IpAddr>().is_ok() {
        return Ok((text, default_port));
    }
    let (host, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, rest)) => (host, rest.strip_prefix(':')),
        None => text.rsplit_once(':').map_or((text, None), |(host, port)| (host, Some(port))),
    };
    let port = match port {
        None => default_port,
        Some(port) => port.parse().map_err(|_| AddressError::InvalidPort { text: text.into(), port: port.into() })?,
    };
    if host.is_empty() { Err(AddressError::NoHost(text.into())) } else { Ok((host, port)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unknown_names_are_reported_in_the_usual_words() {
        assert_eq!(lookup("a..invalid").await.unwrap_err().to_string(), "no such host");
    }

    #[tokio::test]
    async fn some_names_need_no_name_server() {
        for name in ["App.LOCALHOST.", "127.1"] {
            assert_eq!(lookup(name).await.unwrap()[0], Ipv4Addr::LOCALHOST, "{name}");
        }
    }

    #[test]
    fn hosts_and_ports() {
        for (text, expected) in [
            ("10.0.0.1", Ok(("10.0.0.1", 8301))),
            ("10.0.0.1:9", Ok(("10.0.0.1", 9))),
            ("fd00::1", Ok(("fd00::1", 8301))),
            ("[fd00::1]", Ok(("fd00::1", 8301))),
            ("[fd00::1]:9", Ok(("fd00::1", 9))),
            ("server-1.example", Ok(("server-1.example", 8301))),
            ("server-1:9", Ok(("server-1", 9))),
            ("server-1:http", Err("server-1:http: \"http\" is not a port (1 to 65535)")),
            (":9", Err("\":9\" has no host")),
            ("", Err("\"\" has no host")),
        ] {
            assert_eq!(split(text, 8301).map_err(|error| error.to_string()), expected.map_err(String::from), "{text}");
        }
    }

    #[tokio::test]
    async fn names_of_the_hosts_file_are_known() {
        let found = addresses("localhost:7", 8301).await.unwrap();
        assert!(found.iter().all(|address| address.ip().is_loopback() && address.port() == 7), "{found:?}");
    }
}
