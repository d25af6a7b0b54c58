//! Limits the connections to one port, in total and per client.

use std::{net::IpAddr, sync::Arc};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{ClientPermit, PermitsByClient};

/// The permits for connections. See the module documentation.
#[derive(Debug)]
pub struct PermitPool {
    all: Arc<Semaphore>,
    clients: PermitsByClient,
    per_client: usize,
}

/// The permit of a connection, released when dropped.
#[derive(Debug)]
pub struct ConnectionPermit {
    _of_all: OwnedSemaphorePermit,
    _of_client: ClientPermit,
}

/// Which limit prevents a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Full {
    /// The total limit.
    All,
    /// The client's limit.
    OfClient,
}

impl PermitPool {
    /// Creates `places` permits. One client gets at most `per_client`, and never more than three quarters, so
    /// that some remain for other clients.
    #[must_use]
    pub fn new(places: usize, per_client: usize) -> Self {
        Self {
            all: Arc::new(Semaphore::new(places)),
            clients: PermitsByClient::default(),
            per_client: per_client.min((places / 4 * 3).max(1)),
        }
    }

    /// Acquires a permit for a connection from `peer`. Connections without an address count as one client.
    ///
    /// # Errors
    /// The limit that is reached.
    pub fn connection_permit(&self, peer: Option<IpAddr>) -> Result<ConnectionPermit, Full> {
        let of_all = self.all.clone().try_acquire_owned().map_err(|_| Full::All)?;
        let of_client = self.clients.enter(peer, self.per_client).ok_or(Full::OfClient)?;
        Ok(ConnectionPermit { _of_all: of_all, _of_client: of_client })
    }
}
