//! External dependencies of a Raft node: blocking threads, the wall clock, connections and the async runtime.
//!
//! Everything else in a node is determined by these, its requests and its disk. Keeping them in
//! one place lets a test replace them with a single-threaded simulation (`tests/simulation`) whose
//! whole run follows from one seed. Other builds contain the real implementations only.

use std::io;

use lictor_base::time::Time;
use lictor_proto::client::Connector;
use tonic::transport::{Channel, Endpoint};

#[cfg(test)]
use super::tests::simulation;

/// The async runtime of openraft.
#[cfg(not(test))]
pub(crate) type Runtime = openraft::impls::TokioRuntime;
#[cfg(test)]
pub(crate) type Runtime = simulation::runtime::SeededRuntime;

/// A real connection of the type `S`, or a simulated one.
#[cfg(not(test))]
pub(super) type Stream<S> = S;
#[cfg(test)]
pub(super) type Stream<S> = tokio_util::either::Either<S, turmoil::net::TcpStream>;

/// Runs blocking work on a thread for blocking tasks and returns its result.
///
/// # Errors
/// If the work panics or the runtime is shutting down.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    #[cfg(test)]
    if simulation::shared_state::is_active() {
        return Ok(simulation::shared_state::blocking(work).await);
    }
    // One type for all work, because the runtime's code is compiled for each.
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

/// Runs slow work on a blocking thread without waiting for it.
pub(super) fn spawn_detached(work: impl FnOnce() + Send + 'static) {
    #[cfg(test)]
    if simulation::shared_state::is_active() {
        return work();
    }
    let work: Box<dyn FnOnce() + Send> = Box::new(work);
    drop(tokio::task::spawn_blocking(work));
}

/// The wall clock. A leader stamps its proposals with it.
pub(super) fn now() -> Time {
    #[cfg(test)]
    if simulation::shared_state::is_active() {
        return simulation::shared_state::now();
    }
    Time::now()
}

/// Connects to a port of another server, and closes the connection.
///
/// # Errors
/// As `TcpStream::connect`.
pub(super) async fn connect(address: &str) -> io::Result<()> {
    #[cfg(test)]
    if simulation::shared_state::is_active() {
        return simulation::network::connect(address).await;
    }
    lictor_net::peers::connect_to(address).await.map(drop)
}

/// A direct connection to another server. Outside a simulation, `open` makes it.
pub(super) async fn stream<'a, S, F: Future<Output = io::Result<S>>>(
    address: &'a str,
    open: impl FnOnce(&'a str) -> F,
) -> io::Result<Stream<S>> {
    #[cfg(test)]
    return match simulation::shared_state::is_active() {
        true => turmoil::net::TcpStream::connect(address).await.map(Stream::Right),
        false => open(address).await.map(Stream::Left),
    };
    #[cfg(not(test))]
    open(address).await
}

/// A lazy connection to another server: it is established on first use.
pub(super) fn channel(endpoint: &Endpoint, connector: Connector) -> Channel {
    #[cfg(test)]
    if simulation::shared_state::is_active() {
        return simulation::network::channel(endpoint, connector.silence_limit);
    }
    connector.into_channel(endpoint)
}
