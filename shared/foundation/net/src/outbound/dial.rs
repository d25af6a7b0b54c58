//! Opens a TCP connection to any address of a host. Attempts overlap (RFC 8305), so an address that drops packets
//! delays the connection only briefly.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::LazyLock,
    time::Duration,
};

use futures_util::{TryFutureExt, future::BoxFuture};
use lictor_base::reason::system_reason;
use lictor_sys::{resolver::services_file, sockets::begin_connect};
use tokio::net::TcpStream;

use crate::{resolve::ScopedAddress, shortages, staggered::first_success};

/// How long an attempt may take before the next one starts in parallel (RFC 8305, section 5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Why no address has accepted a connection, in the wording of Go's client.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// The list of addresses is empty.
    #[error("dial tcp: missing address")]
    NoAddress,
    /// The first address, and its error.
    #[error("dial tcp {0}: connect: {reason}", reason = system_reason(.1))]
    Failed(SocketAddr, io::Error),
}

/// Connects to the address that accepts first. Earlier addresses are preferred. The caller sets the timeout.
pub fn dial(addresses: &[SocketAddr]) -> BoxFuture<'_, Result<TcpStream, DialError>> {
    Box::pin(async move {
        let attempt = |address| connect(address).map_err(move |error| (address, error));
        let attempts = in_order_of_attempts(addresses).into_iter().map(attempt).collect();

        first_success(attempts, ATTEMPT_DELAY).await.map_err(|errors| {
            let first = errors.into_iter().find(|(address, _)| *address == addresses[0]);
            first.map_or(DialError::NoAddress, |(address, error)| DialError::Failed(address, error))
        })
    })
}

/// Alternates between IPv4 and IPv6, because a fault often affects a whole family.
fn in_order_of_attempts(addresses: &[SocketAddr]) -> Vec<SocketAddr> {
    // Services register their listening address. As in Go, `[::]` also reaches them on a host without IPv6.
    if let [SocketAddr::V6(only)] = addresses
        && only.ip().is_unspecified()
    {
        return vec![addresses[0], (Ipv4Addr::UNSPECIFIED, only.port()).into()];
    }

    let (preferred, others): (Vec<SocketAddr>, Vec<SocketAddr>) =
        addresses.iter().partition(|address| address.is_ipv4() == addresses[0].is_ipv4());
    (0..addresses.len()).flat_map(|index| [preferred.get(index), others.get(index)]).flatten().copied().collect()
}

/// As `TcpStream::connect`, but it does not matter how soon the server resets a connection that it has accepted. Its
/// response can still be read.
async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = begin_connect(address).and_then(TcpStream::from_std).inspect_err(shortages::note)?;
    stream.writable().await?;
    if let Some(error) = stream.take_error()?
        && !matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
    {
        return Err(error);
    }

    // The kernel may choose a closed local port as the source, and then connects the socket to itself.
    if stream.peer_addr().ok() == Some(stream.local_addr()?) {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

/// Parses an IPv6 address with the name or the index of an interface, such as `fe80::1%eth0`.
pub(super) fn zoned_address(host: &str, port: u16) -> Option<SocketAddr> {
    ScopedAddress::parse(bare(host), port).filter(|parsed| parsed.interface.is_some())?.destination().ok()
}

/// The IP address of a host that is no name.
pub fn literal_ip(host: &str) -> Option<IpAddr> {
    bare(host).split('%').next()?.parse().ok()
}

/// The host without the brackets of an IPv6 address.
pub(super) fn bare(host: &str) -> &str {
    host.strip_circumfix('[', ']').unwrap_or(host)
}

/// An address is not of the form `host:port`.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PortError {
    #[error("address {0}: missing port in address (HOST:PORT)")]
    Missing(String),
    #[error("address {0}: invalid port (HOST:PORT)")]
    Invalid(String),
}

/// Splits `host:port`. An empty host means `localhost`. The port is a number, or a name in `/etc/services`.
pub fn host_and_port(address: &str) -> Result<(&str, u16), PortError> {
    static SERVICES: LazyLock<String> = LazyLock::new(|| fs::read_to_string(services_file()).unwrap_or_default());

    let (host, port) = address.rsplit_once(':').ok_or_else(|| PortError::Missing(address.into()))?;
    let port = port.parse().ok().or_else(|| named_port(&SERVICES, port));
    let port = port.ok_or_else(|| PortError::Invalid(address.into()))?;
    Ok((if host.is_empty() { "localhost" } else { host }, port))
}

/// Finds a name in lines of the form `NAME PORT/PROTOCOL ALIAS...`.
fn named_port(services: &str, name: &str) -> Option<u16> {
    services.lines().find_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        let service = words.next()?;
        let (port, _) = words.next()?.split_once('/')?;
        words.chain([service]).any(|word| word.eq_ignore_ascii_case(name)).then(|| port.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use lictor_test_support::ReservedPort;
    use tokio::{
        io::AsyncReadExt,
        net::{TcpListener, TcpSocket},
        time::timeout,
    };

    use super::*;

    #[test]
    fn families_alternate() {
        let list = |text: &str| text.split_whitespace().map(|word| word.parse().unwrap()).collect::<Vec<SocketAddr>>();
        for (addresses, expected) in [
            ("[::1]:1 [::2]:1 [::3]:1 127.0.0.1:1", "[::1]:1 127.0.0.1:1 [::2]:1 [::3]:1"),
            ("127.0.0.1:1 127.0.0.2:1 [::1]:1", "127.0.0.1:1 [::1]:1 127.0.0.2:1"),
            ("[::]:1", "[::]:1 0.0.0.0:1"),
            ("", ""),
        ] {
            assert_eq!(in_order_of_attempts(&list(addresses)), list(expected));
        }
    }

    #[tokio::test]
    async fn silent_and_closed_addresses_do_not_hide_a_working_one() {
        // A listener with a full queue drops packets.
        let full = TcpSocket::new_v4().unwrap();
        full.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let full = full.listen(0).unwrap();
        let silent = full.local_addr().unwrap();
        let _queued = TcpStream::connect(silent).await.unwrap();
        let closed = ReservedPort::free();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let working = listener.local_addr().unwrap();

        for addresses in [[silent, silent, working], [closed.address, silent, working], [working, silent, silent]] {
            let stream = timeout(Duration::from_secs(30), dial(&addresses)).await.unwrap().unwrap();
            assert_eq!(stream.peer_addr().unwrap(), working);
        }
    }

    #[tokio::test]
    async fn the_error_is_that_of_the_first_address() {
        let first = ReservedPort::free();
        let second = ReservedPort::free();
        let error = dial(&[first.address, second.address]).await.unwrap_err();
        assert_eq!(error.to_string(), format!("dial tcp {}: connect: connection refused", first.address));
    }

    #[tokio::test]
    async fn a_connection_that_is_reset_at_once_was_accepted() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        // The server blocks the thread, so it has finished before the client looks at its socket.
        let server = async {
            let (mut stream, _) = listener.accept().unwrap();
            io::Write::write_all(&mut stream, b"x").unwrap();
            lictor_sys::sockets::SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
        };
        let (stream, ()) = tokio::join!(biased; connect(listener.local_addr().unwrap()), server);
        assert_eq!(stream.unwrap().read_u8().await.unwrap(), b'x');
    }

    #[test]
    fn zones_are_names_or_indexes() {
        for (host, expected) in [
            ("[fe80::1%lo]", Some("[fe80::1%1]:80")),
            ("[fe80::1%7]", Some("[fe80::1%7]:80")),
            ("[fe80::1%missing]", None),
            ("[::1]", None),
        ] {
            assert_eq!(zoned_address(host, 80), expected.map(|address| address.parse().unwrap()), "{host}");
        }
    }

    #[test]
    fn ports_have_names() {
        let services = "# ssh 1/tcp\n\nssh\t22/tcp\nhttp 80/tcp www # web\n";
        for (name, expected) in [("ssh", Some(22)), ("HTTP", Some(80)), ("www", Some(80)), ("web", None), ("", None)] {
            assert_eq!(named_port(services, name), expected, "{name}");
        }
    }
}
