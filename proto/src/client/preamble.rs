//! Lets a server exchange messages with another one before their connection carries anything else.

use std::{fmt::Debug, io};

use futures_util::future::BoxFuture;
use lictor_net::tls::TlsStream;
use tokio::net::TcpStream;
use tokio_util::either::Either;

/// A connection to a server. With TLS, the server has shown its certificate.
pub type Socket = Either<TcpStream, TlsStream<TcpStream>>;

/// The first messages of a connection.
pub trait Preamble: Debug + Send + Sync {
    /// Exchanges them with the server at `address`. An error forbids the use of this server.
    fn exchange<'a>(&'a self, socket: &'a mut Socket, address: &'a str) -> BoxFuture<'a, io::Result<Exchange>>;
}

/// How a preamble has ended.
// COMPAT(0.5.0): only its servers lack the preamble. Delete this type, and the second connection in `open`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exchange {
    Complete,
    /// The server does not know the preamble, and may be used without it. The connection is lost.
    Unsupported,
}

/// Opens a connection that is ready for requests. `connect` opens a new socket.
///
/// # Errors
/// Those of `connect` and of the preamble.
pub async fn open<F: Future<Output = io::Result<Socket>>>(
    preamble: Option<&dyn Preamble>,
    address: &str,
    connect: impl Fn() -> F,
) -> io::Result<Socket> {
    let mut socket = connect().await?;
    let Some(preamble) = preamble else { return Ok(socket) };
    match preamble.exchange(&mut socket, address).await? {
        Exchange::Complete => Ok(socket),
        Exchange::Unsupported => connect().await,
    }
}
