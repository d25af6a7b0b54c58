//! Counts the permits that each client holds for a resource, such as connections or watches.
//!
//! The table has an entry only for clients with permits, so its size is limited by the number of permits.

use std::{collections::HashMap, net::IpAddr, sync::Arc};

use lictor_telemetry::metrics::Sizes;
use parking_lot::{Mutex, MutexGuard};

use super::client;

/// The number of permits per client. Callers without an address (on unix sockets) count as
/// one client. Clones share the counts.
#[derive(Clone, Debug, Default)]
pub struct PermitsByClient {
    counts: Arc<Mutex<HashMap<Option<IpAddr>, usize>>>,
    /// Metric for the distribution of the counts.
    sizes: Option<&'static Sizes>,
}

/// One permit of a client, released when dropped.
#[derive(Debug)]
#[must_use = "it is given back when it is dropped"]
pub struct ClientPermit {
    clients: PermitsByClient,
    client: Option<IpAddr>,
}

impl PermitsByClient {
    /// Creates an empty table whose counts are exported to `sizes`.
    #[must_use]
    pub fn measured(sizes: &'static Sizes) -> Self {
        Self { sizes: Some(sizes), ..Self::default() }
    }

    /// Acquires a permit for the client at `address`, unless it already has `limit` of them.
    #[must_use]
    pub fn enter(&self, address: Option<IpAddr>, limit: usize) -> Option<ClientPermit> {
        let client = address.map(client);
        let mut counts = self.lock();
        let count = counts.get(&client).copied().unwrap_or(0);
        if count >= limit {
            return None;
        }
        counts.insert(client, count + 1);
        self.measure(count, count + 1);
        Some(ClientPermit { clients: self.clone(), client })
    }

    fn measure(&self, before: usize, after: usize) {
        if let Some(sizes) = self.sizes {
            sizes.change(before, after);
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Option<IpAddr>, usize>> {
        self.counts.lock()
    }
}

impl Drop for ClientPermit {
    fn drop(&mut self) {
        let mut counts = self.clients.lock();
        let Some(count) = counts.get_mut(&self.client) else { return };
        let before = *count;
        *count -= 1;
        if *count == 0 {
            counts.remove(&self.client);
        }
        self.clients.measure(before, before - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_limited_per_client() {
        let clients = PermitsByClient::default();
        let [one, same, other] = ["2001:db8::1", "2001:db8::2", "10.0.0.1"].map(|text| text.parse().ok());
        let held = [clients.enter(one, 2).unwrap(), clients.enter(same, 2).unwrap()];
        assert!(clients.enter(one, 2).is_none() && clients.enter(same, 2).is_none());
        let of_other = clients.enter(other, 2).unwrap();
        drop(held);
        let again = clients.enter(one, 2).unwrap();
        assert!(clients.enter(None, 0).is_none(), "not even one");
        drop((of_other, again));
        assert!(clients.lock().is_empty());
    }
}
