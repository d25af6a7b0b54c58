//! Finds this node's duplicate: another process with the same node ID, as after the copy of a disk. For a new server, it is also
//! another server with its name, as after the copy of its configuration.
//!
//! A refused join proves nothing, because the pool may not have noticed yet that this host has moved. So the node asks the
//! member directly.

use std::net::SocketAddr;

use tokio::sync::watch;

use crate::{
    Pool,
    error::ExchangeError,
    member::{DepartureFacts, Record},
    runtime::Shared,
    tags, transport,
    wire::{PoolState, Request},
};

impl Pool {
    /// The address of this node's duplicate, once it has kept this node out of the pool, and has answered itself.
    pub fn duplicate(&self) -> watch::Receiver<Option<SocketAddr>> {
        self.shared.duplicate.subscribe()
    }
}

impl Shared {
    /// Sends the request of an exchange. If it is refused, looks for a duplicate before it returns.
    pub async fn ask_member(&self, address: SocketAddr, request: &Request) -> Result<PoolState, ExchangeError> {
        let answer = transport::ask(address, &self.envelope, request).await;
        let is_refused = matches!(&answer, Err(error @ ExchangeError::Refused { .. }) if !error.is_other_cluster());
        // A node that knows others has been a member. It may be the original, which a partition has cut off.
        let is_kept_out = is_refused && self.lock().table.all().count() == 1;
        if is_kept_out && let Some(duplicate) = self.find_duplicate(address).await {
            self.duplicate.send_replace(Some(duplicate));
        }
        answer
    }

    async fn find_duplicate(&self, peer: SocketAddr) -> Option<SocketAddr> {
        let own = self.lock().own().clone();
        let id = tags::id(&own.member())?;
        let is_alive = |record: &&Record| record.facts == DepartureFacts::default();
        // A server that has been in a cluster is the original, and waits for its name.
        let is_new_server = tags::has_server_role(&own.tags) && own.cluster().is_none();
        let is_same_server =
            |record: &Record| is_new_server && record.name == own.name && tags::has_server_role(&record.tags);
        let is_duplicate = |record: &&Record| {
            is_alive(record)
                && record.identity.address != own.identity.address
                && (tags::id(&record.member()) == Some(id) || is_same_server(record))
                && tags::datacenter(&record.member()) == tags::datacenter(&own.member())
        };

        let table = transport::ask(peer, &self.envelope, &Request::PushPull(PoolState::default())).await.ok()?;
        let listed = table.records.iter().find(is_duplicate)?;
        let answer = transport::ask(listed.identity.address, &self.envelope, &Request::Describe).await.ok()?;
        let duplicate = answer.records.first().filter(is_duplicate)?;

        // Of two that know only each other, the process that has started first stays.
        let is_duplicate_alone = table.records.iter().filter(is_alive).count() == 1;
        if is_duplicate_alone && own.identity.generation < duplicate.identity.generation {
            return None;
        }
        Some(duplicate.identity.address)
    }
}
