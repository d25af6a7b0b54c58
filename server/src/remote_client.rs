//! The client for servers of other datacenters.
//!
//! Each request names the cluster that the WAN pool knows at the server's address. If another cluster has taken that address, it
//! refuses the request, so that its tokens and services are never taken for those of the datacenter.

use std::{collections::HashMap, sync::Arc};

use async_trait::async_trait;
use lictor_acl::Credential;
use lictor_backend::{Fetch, Fetched, datacenters::RemoteServers, forward::AskError};
use lictor_base::cluster::{ClusterId, OwnCluster};
use lictor_gossip::{Member, MemberStatus, Pool, tags};
use lictor_net::tls::Tls;
use lictor_proto::{client::Client, origin::Origin};
use parking_lot::Mutex;

/// A datacenter's name in lower case, and its cluster, if the WAN pool knows that.
type Destination = (String, Option<ClusterId>);

/// A client for servers of other datacenters, with separate connections.
pub struct RemoteDatacenterClient {
    tls: Arc<Tls>,
    wan: Option<Pool>,
    /// The WAN pool limits their number.
    clients: Mutex<HashMap<Destination, Arc<Client>>>,
}

impl RemoteDatacenterClient {
    /// Creates the client for the members of `wan`. It uses TLS if this node is configured for it.
    pub fn new(tls: Arc<Tls>, wan: Option<Pool>) -> Self {
        Self { tls, wan, clients: Mutex::default() }
    }

    /// The client for a server, which expects certificates with the datacenter's server name.
    fn client(&self, server: &str, datacenter: &str) -> Arc<Client> {
        let members = self.wan.as_ref().map_or_default(Pool::members);
        let cluster = cluster_at(&members, server, datacenter);
        let destination = (datacenter.to_lowercase(), cluster);
        let mut clients = self.clients.lock();
        if !clients.contains_key(&destination) {
            let is_known = |cluster: ClusterId| members.iter().any(|member| tags::cluster(member) == Some(cluster));
            clients.retain(|(_, cluster), _| cluster.is_none_or(is_known));
        }
        let new_client = |(name, id): &Destination| {
            let cluster = OwnCluster::default();
            if let Some(id) = id {
                cluster.set(*id);
            }
            Arc::new(Client::secured(self.tls.clone(), name).with_origin(Origin { cluster, view: None }))
        };
        clients.entry(destination).or_insert_with_key(new_client).clone()
    }
}

/// The cluster of the datacenter's member with this RPC address. A member that is alive may have succeeded a failed one.
fn cluster_at(members: &[Member], server: &str, datacenter: &str) -> Option<ClusterId> {
    let server = server.parse().ok()?;
    let has_address = |member: &&Member| {
        let name = tags::datacenter(member).filter(|name| name.eq_ignore_ascii_case(datacenter));
        name.and_then(|name| tags::server_address(member, name)) == Some(server)
    };
    tags::cluster(members.iter().filter(has_address).max_by_key(|member| member.status == MemberStatus::Alive)?)
}

#[async_trait]
impl RemoteServers for RemoteDatacenterClient {
    async fn fetch(&self, server: &str, fetch: &Fetch) -> Result<Fetched, AskError> {
        self.client(server, &fetch.datacenter).fetch(server, fetch).await
    }

    async fn is_reachable(&self, server: &str, datacenter: &str) -> bool {
        let client = self.client(server, datacenter);
        // Any response proves that the server is reachable, whether or not it is the leader.
        match client.servers(server, false, &Credential::none()).await {
            Ok(_)
            | Err(
                AskError::NotLeader { .. }
                | AskError::Rejected(_)
                | AskError::Harmful(_)
                | AskError::Denied(..)
                | AskError::Behind
                | AskError::Shed,
            ) => true,
            Err(AskError::Unsent(_) | AskError::Unknown(_)) => false,
        }
    }
}
