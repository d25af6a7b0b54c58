//! The sockets of the HTTP interface: TCP, or a unix socket (`addresses.http = "unix:///path"`).

use std::{
    fs, io,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
};

use lictor_config::http::Ownership;
use lictor_net::{
    listeners::{Listeners, Owner},
    sources::Gate,
    tls::{IncomingConnection, Port, Tls},
};
use lictor_sys::timed_files;
use lictor_sys::unix_sockets::{self, UnixListener, UnixStream};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::either::Either;
use uuid::Uuid;

/// Why a socket could not be bound.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// Another process uses the address.
    #[error("HTTP: {0} is in use by another process (choose another port with -http-port or ports.http)")]
    InUse(SocketAddr),
    /// Binding the address failed for another reason.
    #[error("HTTP: cannot listen on {address}")]
    Failed { address: SocketAddr, source: io::Error },
    /// Another process listens on the unix socket.
    #[error("HTTP: {0:?} is in use by another process (choose another path in addresses.http)")]
    PathInUse(PathBuf),
    /// The path exists and is not a socket.
    #[error("HTTP: {0:?} exists and is not a socket (remove it, or choose another path in addresses.http)")]
    NoSocket(PathBuf),
    /// Binding the path failed for another reason.
    #[error("HTTP: cannot listen on {path:?} with the owner and mode of unix_sockets")]
    PathFailed { path: PathBuf, source: io::Error },
}

/// Binds a TCP socket.
pub async fn bind(address: SocketAddr, listeners: &mut Listeners) -> Result<TcpListener, BindError> {
    listeners.tcp(address).await.map_err(|source| match source.kind() {
        io::ErrorKind::AddrInUse => BindError::InUse(address),
        _ => BindError::Failed { address, source },
    })
}

/// Binds a unix socket. An unused socket file, left by a crashed process, is replaced.
pub async fn bind_path(
    path: &Path,
    ownership: Ownership,
    listeners: &mut Listeners,
) -> Result<UnixListener, BindError> {
    let failed = |source| BindError::PathFailed { path: path.into(), source };
    let inherited = listeners.inherited(path);
    match timed_files::access(path, |path| fs::symlink_metadata(path)) {
        Ok(_) if inherited.is_some() => {}
        Ok(found) if !unix_sockets::is_socket(&found) => return Err(BindError::NoSocket(path.into())),
        Ok(_) if unix_sockets::is_served(path) => return Err(BindError::PathInUse(path.into())),
        Ok(_) => fs::remove_file(path).map_err(failed)?,
        Err(error) if error.kind() == io::ErrorKind::TimedOut => return Err(failed(error)),
        Err(_) => {}
    }

    let socket = listeners.unix(path).await.map_err(failed)?;
    if let Err(error) = set_ownership(path, ownership, inherited) {
        listeners.close_unix(path);
        return Err(failed(error));
    }
    Ok(socket)
}

fn set_ownership(path: &Path, ownership: Ownership, inherited: Option<Owner>) -> io::Result<()> {
    // The previous process may have had other settings.
    let ownership = if inherited == Some(Owner::Agent) { with_defaults(ownership, path)? } else { ownership };
    unix_sockets::set_ownership(path, ownership)
}

/// Completes the settings with what a new socket at this path would get from the process and its directory.
fn with_defaults(given: Ownership, path: &Path) -> io::Result<Ownership> {
    let probe = path.with_file_name(format!(".lictor-{}", Uuid::new_v4()));
    let new = unix_sockets::default_ownership(&probe)?;
    Ok(Ownership { user: given.user.or(new.user), group: given.group.or(new.group), mode: given.mode.or(new.mode) })
}

/// A listening socket, and who may connect to it.
#[derive(Debug)]
pub struct Listener {
    socket: Socket,
    pub(super) gate: Gate,
}

#[derive(Debug)]
enum Socket {
    Tcp(TcpListener),
    Unix(UnixListener),
    /// TCP with TLS.
    Tls(TcpListener, Arc<Tls>),
}

impl From<TcpListener> for Listener {
    fn from(listener: TcpListener) -> Self {
        Self { socket: Socket::Tcp(listener), gate: Gate::default() }
    }
}

impl From<UnixListener> for Listener {
    fn from(socket: UnixListener) -> Self {
        Self { socket: Socket::Unix(socket), gate: Gate::default() }
    }
}

/// A connection of any type.
pub(crate) type Stream = Either<Either<TcpStream, UnixStream>, Box<IncomingConnection>>;

impl Listener {
    pub fn with_tls(listener: TcpListener, tls: Arc<Tls>) -> Self {
        Self { socket: Socket::Tls(listener, tls), gate: Gate::default() }
    }

    #[must_use]
    pub fn behind(self, gate: Gate) -> Self {
        Self { gate, ..self }
    }

    /// Accepts the next connection. Returns the client's address, which is `None` on a unix socket.
    pub(crate) async fn accept(&self) -> io::Result<(Stream, Option<IpAddr>)> {
        match &self.socket {
            Socket::Tcp(listener) => {
                let (stream, peer) = accept_tcp(listener).await?;
                Ok((Either::Left(Either::Left(stream)), Some(peer)))
            }
            Socket::Tls(listener, tls) => {
                let (stream, peer) = accept_tcp(listener).await?;
                Ok((Either::Right(Box::new(IncomingConnection::new(stream, tls.clone(), Port::Https))), Some(peer)))
            }
            Socket::Unix(socket) => {
                let (stream, _) = socket.accept().await?;
                Ok((Either::Left(Either::Right(stream)), None))
            }
        }
    }
}

async fn accept_tcp(listener: &TcpListener) -> io::Result<(TcpStream, IpAddr)> {
    let (stream, peer) = listener.accept().await?;
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "TCP_NODELAY");
    }
    Ok((stream, peer.ip()))
}
