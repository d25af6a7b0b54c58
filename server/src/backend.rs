//! The backend of a server: proposes writes locally if it is the leader, otherwise forwards them to the leader.
//!
//! `lictor_backend::forward` finds the leader, holds requests and retries. This module provides
//! the list of servers and answers requests to the server itself without a network connection.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use lictor_acl::Credential;
use lictor_backend::{
    Fetch, Fetched, Request, Response,
    datacenters::{Datacenters, RemoteServers},
    forward::{AskError, Forward, Servers, Timeouts},
};
use lictor_base::tasks::Tasks;
use lictor_catalog::view::{Contact, Reader};
use lictor_net::tls::Tls;
use lictor_proto::client::Client;
use tokio::time::Instant;

use crate::execute::Executor;

/// The backend of a server.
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
#[must_use]
pub fn server_backend(own: LocalServer, client: Client, reader: Reader, tasks: &Tasks) -> ServerBackend {
    let timeouts = own.timeouts;
    Forward::new(
        ClusterServers { own, client, reader: reader.clone(), started: Instant::now() },
        timeouts,
        reader,
        tasks,
    )
}

/// A client for servers of other datacenters, with separate connections.
pub struct RemoteDatacenterClient {
    tls: Arc<Tls>,
    /// One client per datacenter, by lower-case name. The WAN pool limits their number.
    clients: Mutex<HashMap<String, Arc<Client>>>,
}

impl RemoteDatacenterClient {
    /// Creates the client. It uses TLS if this node is configured for it.
    #[must_use]
    pub fn new(tls: Arc<Tls>) -> Self {
        Self { tls, clients: Mutex::default() }
    }

    /// The client for a datacenter, which expects certificates with the datacenter's server name.
    fn client(&self, datacenter: &str) -> Arc<Client> {
        let name = datacenter.to_lowercase();
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        let made = |name: &String| Arc::new(Client::secured(self.tls.clone(), name));
        clients.entry(name).or_insert_with_key(made).clone()
    }
}

#[async_trait]
impl RemoteServers for RemoteDatacenterClient {
    async fn fetch(&self, server: &str, fetch: &Fetch) -> Result<Fetched, AskError> {
        self.client(&fetch.datacenter).fetch(server, fetch).await
    }

    async fn is_there(&self, server: &str, datacenter: &str) -> bool {
        // Any response proves that the server is reachable, whether or not it is the leader.
        match self.client(datacenter).servers(server, false, &Credential::none()).await {
            Ok(_) | Err(AskError::NotLeader { .. } | AskError::Rejected(_) | AskError::Denied(_)) => true,
            Err(AskError::Unsent(_) | AskError::Unknown(_)) => false,
        }
    }
}

/// The servers of the cluster, as seen by this server.
pub struct ClusterServers {
    own: LocalServer,
    client: Client,
    reader: Reader,
    started: Instant,
}

impl ClusterServers {
    /// Whether another server is known to lead.
    #[must_use]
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

    async fn leader_of(&self, _: &str) -> Result<Option<String>, AskError> {
        Ok(self.leader())
    }

    fn is_relayed(&self) -> bool {
        false
    }

    fn applies_once(&self) -> bool {
        self.reader.load().cluster().is_some()
    }

    /// Only this server: no other one knows more about the leader than Raft reports here.
    fn to_ask(&self) -> Vec<String> {
        vec![self.own.address.clone()]
    }

    fn peers(&self) -> Vec<String> {
        self.own.executor.consensus.servers()
    }

    fn contact(&self) -> Contact {
        let (known_leader, last) = self.own.executor.consensus.contact();
        Contact { known_leader, last: last.unwrap_or_else(|| self.started.elapsed()) }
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
