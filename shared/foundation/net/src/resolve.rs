//! Resolves host names with the system's resolver, like other programs on the host: [`lookup`] for a name, [`addresses`]
//! for the address of a member to join, such as `10.0.0.1`, `[fd00::1]:8301` or `server-1.example`.

use std::{
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    time::Duration,
};

use tokio::{sync::Semaphore, task::spawn_blocking, time::timeout};

/// Timeout of a lookup.
const LOOKUP_LIMIT: Duration = Duration::from_secs(5);
/// Limit on the addresses used of one name.
const ADDRESSES: usize = 16;
/// Limits concurrent lookups: each blocks a thread until the system's resolver gives up, even after the timeout.
static LOOKUPS: Semaphore = Semaphore::const_new(32);
/// What the C libraries say if a name has no address.
const UNKNOWN: [&str; 4] =
    ["Name or service not known", "No address associated", "Name does not resolve", "Name has no usable address"];

/// Returns the addresses of a host name, at most 16. The system decides whether they are cached.
///
/// # Errors
/// The reason why no address was found.
pub async fn lookup(name: &str) -> Result<Vec<IpAddr>, String> {
    let name = name.to_owned();
    let found = async {
        let permit = LOOKUPS.acquire().await.map_err(io::Error::other)?;
        let resolve = move || {
            let _permit = permit;
            Ok((name.as_str(), 0).to_socket_addrs()?.map(|address| address.ip()).take(ADDRESSES).collect())
        };
        spawn_blocking(resolve).await?
    };
    let found = timeout(LOOKUP_LIMIT, found).await.map_err(|_| "no answer in time")?;
    found.map_err(|error: io::Error| {
        let reason = error.to_string();
        // Go's wording, which people search for.
        if UNKNOWN.iter().any(|unknown| reason.contains(unknown)) { "no such host".into() } else { reason }
    })
}

/// Resolves `text`, an IP address or a host name with an optional port.
///
/// # Errors
/// The text is invalid or cannot be resolved.
pub async fn addresses(text: &str, default_port: u16) -> Result<Vec<SocketAddr>, String> {
    let (host, port) = split(text, default_port)?;
    let found = match host.parse() {
        Ok(ip) => vec![ip],
        Err(_) => lookup(host).await.map_err(|reason| format!("Failed to resolve {text}: {reason}"))?,
    };
    Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}

fn split(text: &str, default_port: u16) -> Result<(&str, u16), String> {
    if text.parse::<IpAddr>().is_ok() {
        return Ok((text, default_port));
    }
    let (host, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, rest)) => (host, rest.strip_prefix(':')),
        None => text.rsplit_once(':').map_or((text, None), |(host, port)| (host, Some(port))),
    };
    let port = match port {
        None => default_port,
        Some(port) => port.parse().map_err(|_| format!("{text}: {port:?} is not a port (1 to 65535)"))?,
    };
    if host.is_empty() { Err(format!("{text:?} has no host")) } else { Ok((host, port)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unknown_names_are_reported_in_the_usual_words() {
        // A name with an empty label is refused without a query.
        assert_eq!(lookup("a..invalid").await, Err("no such host".into()));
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
            assert_eq!(split(text, 8301), expected.map_err(String::from), "{text}");
        }
    }

    #[tokio::test]
    async fn names_of_the_hosts_file_are_known() {
        let found = addresses("localhost:7", 8301).await.unwrap();
        assert!(found.iter().all(|address| address.ip().is_loopback() && address.port() == 7), "{found:?}");
    }
}
