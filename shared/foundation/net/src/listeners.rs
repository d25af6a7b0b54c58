//! The sockets on which a node listens for clients: inherited ones where their address fits, otherwise new ones.
//!
//! A socket stays open while any process has a descriptor of it. The kernel queues its connections and datagrams, so clients
//! wait for the next process and are not refused.

use std::{
    fmt, fs,
    io::{self, ErrorKind},
    net::{SocketAddr, UdpSocket},
    path::{Path, PathBuf},
    time::Duration,
};

use lictor_sys::{
    sockets::{self, Socket, Type},
    timed_files,
    unix_sockets::{self, UnixListener},
};
use tokio::{
    net::TcpListener,
    time::{Instant, sleep},
};

/// How long systemd may take to close its descriptor of a socket that is no longer used.
const RELEASE_LIMIT: Duration = Duration::from_secs(2);
const RELEASE_PAUSE: Duration = Duration::from_millis(10);
/// The queues of a socket that waits for the next process, or for a busy server.
/// `net.core.somaxconn` and `net.core.rmem_max` limit them.
pub(crate) const QUEUED_CONNECTIONS: u16 = 4096;
const QUEUED_BYTES: usize = 2 * 1024 * 1024;

/// Who keeps a socket open for the next process, and removes its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// This process.
    Agent,
    Systemd,
}

/// The sockets of a node. Dropping this value closes its descriptors, and removes the files of the agent's unix sockets.
#[derive(Debug, Default)]
pub struct Listeners {
    sockets: Vec<HeldSocket>,
}

#[derive(Debug)]
struct HeldSocket {
    descriptor: Socket,
    address: Address,
    owner: Owner,
    is_used: bool,
}

impl Drop for HeldSocket {
    fn drop(&mut self) {
        if let (Address::Unix(path), Owner::Agent) = (&self.address, self.owner) {
            // The file may already have been removed.
            let _ = timed_files::access(path, |path| fs::remove_file(path));
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Address {
    Tcp(SocketAddr),
    Udp(SocketAddr),
    Unix(PathBuf),
    /// No socket that listens, or one whose file is gone.
    Unusable,
}

impl Address {
    fn of(socket: &Socket) -> Self {
        let ip = socket.local_addr().ok().and_then(|address| address.as_socket());
        let path = || unix_sockets::path_of(socket).filter(|path| timed_files::metadata(path).is_ok());
        match (socket.r#type(), sockets::is_listening(socket), ip) {
            (Ok(Type::DGRAM), _, Some(address)) => Self::Udp(address),
            (Ok(Type::STREAM), true, Some(address)) => Self::Tcp(address),
            (Ok(Type::STREAM), true, None) => path().map_or(Self::Unusable, Self::Unix),
            _ => Self::Unusable,
        }
    }

    /// Whether a socket at this address can prevent binding the other one.
    fn overlaps(&self, other: &Self) -> bool {
        let ((Self::Tcp(own), Self::Tcp(other)) | (Self::Udp(own), Self::Udp(other))) = (self, other) else {
            return false;
        };
        own.port() == other.port() && (own.ip().is_unspecified() || other.ip().is_unspecified())
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => write!(formatter, "tcp://{address}"),
            Self::Udp(address) => write!(formatter, "udp://{address}"),
            Self::Unix(path) => write!(formatter, "unix://{}", path.display()),
            Self::Unusable => formatter.write_str("none"),
        }
    }
}

impl Listeners {
    /// Adds a socket that another process has opened.
    pub fn inherit(&mut self, descriptor: Socket, owner: Owner) {
        self.sockets.push(HeldSocket { address: Address::of(&descriptor), descriptor, owner, is_used: false });
    }

    pub fn is_empty(&self) -> bool {
        self.sockets.is_empty()
    }

    /// Listens for TCP connections.
    pub async fn tcp(&mut self, address: SocketAddr) -> io::Result<TcpListener> {
        let socket = self.open(Address::Tcp(address), || sockets::listen_tcp(address)).await?;
        socket.set_nonblocking(true)?;
        TcpListener::from_std(socket.into())
    }

    /// Closes the descriptor of a socket that is no longer served.
    pub fn close_tcp(&mut self, address: SocketAddr) {
        self.sockets.retain(|socket| socket.address != Address::Tcp(address));
    }

    /// The same for a unix socket.
    pub fn close_unix(&mut self, path: &Path) {
        self.sockets.retain(|socket| socket.address != Address::Unix(path.into()));
    }

    /// Listens for datagrams. The socket is blocking.
    pub async fn udp(&mut self, address: SocketAddr) -> io::Result<UdpSocket> {
        let socket = self.open(Address::Udp(address), || sockets::bind_udp(address)).await?;
        socket.set_nonblocking(false)?;
        Ok(socket.into())
    }

    /// Listens for connections at a path.
    ///
    /// # Errors
    /// The system's error. Unless its socket is [inherited](Self::inherited), the file must not exist.
    pub async fn unix(&mut self, path: &Path) -> io::Result<UnixListener> {
        let socket = self.open(Address::Unix(path.into()), || unix_sockets::listen(path)).await?;
        unix_sockets::listener(socket)
    }

    /// The owner of an inherited socket at this path, if one is available.
    pub fn inherited(&self, path: &Path) -> Option<Owner> {
        let is_available = |socket: &&HeldSocket| !socket.is_used && socket.address == Address::Unix(path.into());
        self.sockets.iter().find(is_available).map(|socket| socket.owner)
    }

    /// Makes the sockets available again, as if they were inherited. Their clients wait meanwhile.
    pub fn release_all(&mut self) {
        self.sockets.iter_mut().for_each(|socket| socket.is_used = false);
    }

    /// Closes the sockets of the previous process that nothing listens on, so that their clients are refused.
    pub fn close_unused_of_agent(&mut self) {
        self.close_unused_if(|socket| socket.owner == Owner::Agent);
    }

    /// Closes the inherited sockets that nothing listens on.
    pub fn close_unused(&mut self) {
        self.close_unused_if(|_| true);
    }

    /// Enlarges the queues of all sockets, and offers the agent's to `store`, which returns whether systemd has them now.
    pub fn hand_over(&mut self, store: impl FnOnce(&[&Socket]) -> bool) {
        for socket in &self.sockets {
            if let Err(error) = socket.enlarge_queue() {
                tracing::debug!(%error, address = %socket.address, "cannot enlarge the queue of a socket");
            }
        }

        let own = self.sockets.iter().filter(|socket| socket.owner == Owner::Agent);
        let own: Vec<&Socket> = own.map(|socket| &socket.descriptor).collect();
        if !own.is_empty() && store(&own) {
            self.sockets.iter_mut().for_each(|socket| socket.owner = Owner::Systemd);
        }
    }

    async fn open<S: Into<Socket>>(
        &mut self,
        address: Address,
        bind: impl Fn() -> io::Result<S>,
    ) -> io::Result<Socket> {
        if let Some(socket) = self.sockets.iter_mut().find(|socket| !socket.is_used && socket.address == address) {
            socket.is_used = true;
            return sockets::duplicate(&socket.descriptor);
        }

        let is_released = self.close_unused_if(|inherited| inherited.address.overlaps(&address));
        let deadline = Instant::now() + RELEASE_LIMIT;
        let socket: Socket = loop {
            match bind() {
                Err(error) if error.kind() == ErrorKind::AddrInUse && is_released && Instant::now() < deadline => {
                    sleep(RELEASE_PAUSE).await;
                }
                bound => break bound?.into(),
            }
        };

        let descriptor = sockets::duplicate(&socket)?;
        self.sockets.push(HeldSocket { descriptor, address, owner: Owner::Agent, is_used: true });
        Ok(socket)
    }

    /// Returns whether it has closed a socket.
    fn close_unused_if(&mut self, is_selected: impl Fn(&HeldSocket) -> bool) -> bool {
        let unused = self.sockets.extract_if(.., |socket| !socket.is_used && is_selected(socket));
        let unused: Vec<HeldSocket> = unused.collect();
        for HeldSocket { address, owner, .. } in &unused {
            match owner {
                Owner::Agent => tracing::info!(%address, "closing a socket of the previous process"),
                Owner::Systemd => tracing::warn!(%address, "socket from systemd matches no configured address"),
            }
        }
        !unused.is_empty()
    }
}

impl HeldSocket {
    fn enlarge_queue(&self) -> io::Result<()> {
        match self.address {
            Address::Tcp(_) | Address::Unix(_) => self.descriptor.listen(QUEUED_CONNECTIONS.into()),
            Address::Udp(_) if self.descriptor.recv_buffer_size()? < QUEUED_BYTES => {
                self.descriptor.set_recv_buffer_size(QUEUED_BYTES)
            }
            Address::Udp(_) | Address::Unusable => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        net,
        os::{fd::OwnedFd, unix::net as unix},
    };

    use super::*;

    /// The sockets that the next process gets.
    fn handed_over(mut listeners: Listeners) -> Listeners {
        let mut next = Listeners::default();
        listeners.hand_over(|sockets| {
            sockets.iter().for_each(|socket| next.inherit(socket.try_clone().unwrap(), Owner::Agent));
            true
        });
        next
    }

    #[tokio::test]
    async fn clients_wait_for_the_next_process() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("socket");
        let any_port = "127.0.0.1:0".parse().unwrap();
        let mut first = Listeners::default();
        let tcp = first.tcp(any_port).await.unwrap().local_addr().unwrap();
        let udp = first.udp(any_port).await.unwrap().local_addr().unwrap();
        first.unix(&path).await.unwrap();
        let mut next = handed_over(first);

        let _clients = (net::TcpStream::connect(tcp).unwrap(), unix::UnixStream::connect(&path).unwrap());
        UdpSocket::bind(any_port).unwrap().send_to(b"query", udp).unwrap();
        next.tcp(tcp).await.unwrap().accept().await.unwrap();
        next.unix(&path).await.unwrap().accept().await.unwrap();
        assert_eq!(next.udp(udp).await.unwrap().recv(&mut [0; 16]).unwrap(), 5);
        assert_eq!(next.tcp(tcp).await.unwrap_err().kind(), ErrorKind::AddrInUse, "an address is used once");
        drop(next);
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn a_used_socket_outlasts_the_others_and_is_used_again() {
        let any_port = "127.0.0.1:0".parse().unwrap();
        let mut first = Listeners::default();
        let used = first.tcp(any_port).await.unwrap().local_addr().unwrap();
        let unused = first.tcp(any_port).await.unwrap().local_addr().unwrap();
        let mut next = handed_over(first);
        next.tcp(used).await.unwrap();

        next.close_unused_of_agent();
        assert!(net::TcpStream::connect(unused).is_err());
        let _waiting = net::TcpStream::connect(used).unwrap();
        next.release_all();
        next.tcp(used).await.unwrap().accept().await.unwrap();
    }

    #[tokio::test]
    async fn overlapping_address_is_bound_when_systemd_has_closed_the_former_one() {
        let stored = net::TcpListener::bind("127.0.0.1:0").unwrap();
        let wildcard = SocketAddr::from(([0; 4], stored.local_addr().unwrap().port()));
        let mut next = Listeners::default();
        next.inherit(stored.try_clone().unwrap().into(), Owner::Agent);
        let (bound, ()) = tokio::join!(next.tcp(wildcard), async { drop(stored) });
        assert_eq!(bound.unwrap().local_addr().unwrap(), wildcard);
    }

    #[tokio::test]
    async fn sockets_that_cannot_be_used_are_closed_or_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let [unused, removed, of_unit] = ["unused", "removed", "of-unit"].map(|name| directory.path().join(name));
        let mut first = Listeners::default();
        first.unix(&unused).await.unwrap();
        first.unix(&removed).await.unwrap();
        fs::remove_file(&removed).unwrap();
        let mut next = handed_over(first);
        next.inherit(unix::UnixListener::bind(&of_unit).unwrap().into(), Owner::Systemd);
        next.inherit(OwnedFd::from(fs::File::open("/dev/null").unwrap()).into(), Owner::Systemd);

        next.unix(&removed).await.unwrap();
        next.close_unused();
        assert_eq!([unused.exists(), removed.exists(), of_unit.exists()], [false, true, true]);
        assert_eq!(next.sockets.len(), 1);
    }
}
