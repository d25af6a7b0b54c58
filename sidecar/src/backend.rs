//! The backend of a sidecar: forwards requests to the leader, or to any server that knows the leader.
//!
//! `lictor_backend::forward` finds the leader, holds requests and retries; this module provides
//! the list of servers. Lookups are answered from the view and never come here.

use std::{net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use futures_util::stream::{BoxStream, StreamExt};
use lictor_acl::Credential;
use lictor_backend::{
    PoolSize, Request, Response,
    forward::{AskError, ServerCondition, Servers},
};
use lictor_proto::client::{Client, SparseView};
use lictor_registry::view::Contact;
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;

use crate::{Connect, contact::ServerContact};

/// The servers that a sidecar knows from gossip and from the heartbeats of the server that it follows.
pub struct KnownServers {
    alive: watch::Receiver<Vec<SocketAddr>>,
    contact: Arc<ServerContact>,
    pool_size: PoolSize,
    client: Client,
    /// Uses separate connections, so that long requests do not use up the streams for writes.
    long_requests: Client,
}

impl KnownServers {
    /// Creates the list from the RPC addresses in `alive`. `connect` creates the clients.
    pub fn new(
        alive: watch::Receiver<Vec<SocketAddr>>,
        contact: Arc<ServerContact>,
        pool_size: PoolSize,
        connect: &Connect,
    ) -> Self {
        let view = SparseView::default();
        let connect = || connect().relayed().with_sparse_view(view.clone());
        Self { alive, contact, pool_size, client: connect(), long_requests: connect() }
    }
}

#[async_trait]
impl Servers for KnownServers {
    fn leader(&self) -> Option<String> {
        self.contact.leader()
    }

    fn leader_changes(&self) -> BoxStream<'static, ()> {
        WatchStream::new(self.contact.leader_changes()).map(drop).boxed()
    }

    async fn condition_of(&self, server: &str) -> Result<ServerCondition, AskError> {
        Ok(self.client.describe(server).await?.into())
    }

    fn is_relayed(&self) -> bool {
        true
    }

    fn pool_size(&self) -> usize {
        self.pool_size.get()
    }

    fn close_all_except(&self, target: &str) {
        self.client.close_all_except(target);
        self.long_requests.close_all_except(target);
    }

    fn candidates(&self) -> Vec<String> {
        self.alive.borrow().iter().map(ToString::to_string).collect()
    }

    fn peers(&self) -> Vec<String> {
        let voters = self.contact.peers();
        if voters.is_empty() { self.candidates() } else { voters }
    }

    fn contact(&self) -> Contact {
        self.contact.contact()
    }

    async fn send_to(&self, server: &str, request: &mut Request, by: &Credential) -> Result<Response, AskError> {
        let client = if request.is_long() { &self.long_requests } else { &self.client };
        client.send(server, request, by).await
    }
}
