//! The backend of a server: proposes writes locally if it is the leader, otherwise forwards them to the leader.
//!
//! `lictor_backend::forward` finds the leader, holds requests and retries. This module provides
//! the list of servers and answers requests to the server itself without a network connection.

use std::sync::Arc;

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use lictor_acl::Credential;
use lictor_backend::{
    Request, Response,
    datacenters::Datacenters,
    forward::{AskError, Forward, ServerCondition, Servers, Timeouts},
};
use lictor_base::tasks::Tasks;
use lictor_proto::client::Client;
use lictor_registry::view::{Contact, Reader};

use crate::execute::Executor;

pub type ServerBackend = Forward<ClusterServers>;

/// The local parts of a server.
pub struct LocalServer {
    /// Executes requests on this server.
    pub executor: Arc<Executor>,
    /// This server's RPC address, `ip:port`, as other servers know it.
    pub address: String,
    /// Forwards requests to other datacenters.
    pub datacenters: Datacenters,
    /// How long its requests wait.
    pub timeouts: Timeouts,
}

/// Creates the backend from the server's own parts, its view (`reader`), and a client for the other servers.
pub fn server_backend(own: LocalServer, client: Client, reader: Reader, tasks: &Tasks) -> ServerBackend {
    let timeouts = own.timeouts;
    Forward::new(ClusterServers { own, client }, timeouts, reader, tasks)
}

/// The servers of the cluster, as seen by this server.
pub struct ClusterServers {
    own: LocalServer,
    client: Client,
}

impl ClusterServers {
    /// Whether another server is known to lead.
    pub fn follows(&self) -> bool {
        self.leader().is_some_and(|leader| leader != self.own.address)
    }
}

#[async_trait]
impl Servers for ClusterServers {
    fn leader(&self) -> Option<String> {
        self.own.executor.consensus.leader()
    }

    fn leader_changes(&self) -> BoxStream<'static, ()> {
        self.own.executor.consensus.leader_changes()
    }

    async fn condition_of(&self, server: &str) -> Result<ServerCondition, AskError> {
        if server == self.own.address {
            return Ok(ServerCondition { leader: self.leader(), age: self.contact().age });
        }
        Ok(self.client.describe(server).await?.into())
    }

    fn is_relayed(&self) -> bool {
        false
    }

    /// Only this server: no other one knows more about the leader than Raft reports here, unless that is stuck.
    fn candidates(&self) -> Vec<String> {
        let consensus = &self.own.executor.consensus;
        if consensus.is_stuck() && consensus.leader().is_none() {
            return consensus.servers();
        }
        vec![self.own.address.clone()]
    }

    fn peers(&self) -> Vec<String> {
        self.own.executor.consensus.servers()
    }

    fn contact(&self) -> Contact {
        self.own.executor.consensus.contact()
    }

    async fn send_to(&self, server: &str, request: &mut Request, by: &Credential) -> Result<Response, AskError> {
        if server == self.own.address {
            return self.own.executor.execute(request, by).await;
        }
        self.client.send(server, request, by).await
    }

    fn datacenters(&self) -> Option<&Datacenters> {
        Some(&self.own.datacenters)
    }
}
