//! Keeps the pools of different clusters apart.
//!
//! Each member publishes its cluster in a tag ([`tags::CLUSTER`]), which is empty until it knows. Within a datacenter, a
//! node takes no record and no table of another cluster. For another datacenter in the WAN pool, and for its own while it
//! knows no cluster, the cluster of the servers that are alive counts instead. So a rebuilt datacenter is accepted once its
//! former servers have failed.
//!
//! An address may have passed to a node that knows no cluster yet. Exchanges that no operator has asked for therefore name
//! their addressee, and another node refuses them.
//!
//! Packets need no mark: foca takes only those that name the receiver's identity, which another pool does not know. If it
//! does, because a member has joined before it knew its cluster, that member is *expelled* and its packets are dropped.

use std::{collections::HashMap, net::SocketAddr, time::Duration};

use foca::{Codec, Member as Update, Timer};
use lictor_base::{
    cluster::{ClusterId, OtherCluster},
    error_phrases::WRONG_CLUSTER,
};
use lictor_telemetry::refusals;

use super::{Presence, Protocol};
use crate::{
    identity::{CheckedCodec, Identity},
    limits::MAX_MEMBERS,
    member::{DepartureFacts, INHERITED, Record},
    tags,
    wire::PoolState,
};

/// Whether a peer has refused this node as a member of another cluster.
pub(crate) fn is_refusal(reason: &str) -> bool {
    WRONG_CLUSTER.begins(reason)
}

/// The generations of expelled members, by address.
#[derive(Debug, Default)]
pub(crate) struct Expelled(HashMap<SocketAddr, u64>);

impl Expelled {
    /// Whether an expelled member has sent this packet of foca.
    pub fn sent(&self, mut packet: &[u8]) -> bool {
        let is_expelled = |sender: Identity| self.0.get(&sender.address) == Some(&sender.generation);
        !self.0.is_empty() && CheckedCodec.decode_header(&mut packet).is_ok_and(|header| is_expelled(header.src))
    }

    /// Accepts the packets from this address again.
    pub fn forget(&mut self, address: SocketAddr) {
        self.0.remove(&address);
    }
}

impl Record {
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.tags.get(tags::CLUSTER).filter(|_| self.revision != INHERITED)?.parse().ok()
    }

    fn datacenter(&self) -> &str {
        self.tags.get(tags::DATACENTER).map_or("", String::as_str)
    }

    /// Whether the member is a server of a cluster, and not known to be down.
    pub(crate) fn is_serving(&self) -> bool {
        // The WAN pool has only the second of these tags, and a new cluster gets it a moment after the first.
        let is_formed = || self.tags.contains_key(tags::FORMED) || self.cluster().is_some();
        !self.facts.down && tags::has_server_role(&self.tags) && is_formed()
    }
}

/// The clusters that a node accepts.
pub(crate) struct KnownClusters {
    datacenter: String,
    own: Option<ClusterId>,
    servers: Vec<AliveServer>,
}

struct AliveServer {
    datacenter: String,
    address: SocketAddr,
    cluster: ClusterId,
}

impl KnownClusters {
    /// Checks that a member belongs to no other cluster.
    pub fn check(&self, record: &Record) -> Result<(), OtherCluster> {
        let datacenter = record.datacenter();
        let address = record.identity.address;
        // The member may have replaced the server at its address.
        let server = || self.servers.iter().find(|server| server.datacenter == datacenter && server.address != address);
        let ours = self.own.filter(|_| datacenter == self.datacenter).or_else(|| server().map(|server| server.cluster));
        OtherCluster::check(ours, record.cluster())
    }
}

impl Protocol {
    pub(crate) fn known_clusters(&self) -> KnownClusters {
        let own = self.own();
        let servers = self.table.all().filter(|record| record.is_serving());
        let server = |record: &Record| {
            Some(AliveServer {
                datacenter: record.datacenter().into(),
                address: record.identity.address,
                cluster: record.cluster()?,
            })
        };
        KnownClusters {
            datacenter: own.datacenter().into(),
            own: own.cluster(),
            servers: servers.filter_map(server).collect(),
        }
    }

    /// Checks that a member belongs to no other cluster.
    pub(crate) fn check_cluster(&self, record: &Record) -> Result<(), OtherCluster> {
        let is_own_or_unknown = record.cluster().is_none_or(|cluster| self.own().cluster() == Some(cluster));
        if is_own_or_unknown { Ok(()) } else { self.known_clusters().check(record) }
    }

    /// Whether a member's address may be in the pool. Reports a refusal.
    pub(crate) fn admits(&self, record: &Record) -> bool {
        self.admission.enforce(record.identity.address.ip()).is_ok()
    }

    /// Whether this node has a cluster in its tags, or will have one.
    fn has_cluster_tag(&self) -> bool {
        self.own().tags.contains_key(tags::CLUSTER)
    }

    /// Whether a server of a cluster is alive in the pool, other than this node.
    pub(crate) fn knows_server(&self) -> bool {
        self.table.all().any(|record| record.is_serving() && record.name != self.name)
    }

    /// The addressee of an exchange that no operator has asked for: the member that had this address. If that is not
    /// known, the empty name stands for any node that knows its cluster, or has joined the sender's.
    pub(crate) fn addressee(&self, address: SocketAddr) -> Option<String> {
        let member = self.table.record_at(address).filter(|_| self.has_cluster_tag());
        member.map(|member| member.name.clone()).or_else(|| self.own().cluster().map(|_| String::new()))
    }

    /// Returns the reason to refuse a peer's table, and reports it.
    pub(crate) fn cluster_refusal_reason(&self, theirs: &PoolState) -> Option<String> {
        let own = self.own();
        let sender = theirs.records.first()?;
        let addressee = theirs.addressee.as_ref().filter(|name| **name != own.name);
        // A node learns its cluster from a server, which can take long after it has joined that cluster's pool.
        let joined = || sender.cluster().filter(|id| self.table.all().any(|member| member.cluster() == Some(*id)));
        let is_expected = addressee.is_none_or(|name| {
            own.cluster()
                .or_else(joined)
                .is_some_and(|id| name.is_empty() || theirs.records.iter().any(|record| record.cluster() == Some(id)))
        });

        let reason = match self.check_cluster(sender) {
            Err(other) => format!("{WRONG_CLUSTER}{other}"),
            Ok(()) if is_expected => return None,
            Ok(()) => format!(
                "{WRONG_CLUSTER}{:?} has the address of a former member of the pool of {:?}; if they belong together, join them",
                own.name, sender.name
            ),
        };
        refusals::report(refusals::Protocol::Gossip, sender.identity.address, &reason);
        Some(reason)
    }

    /// Whether to take a member's description of itself, which this node has requested from an address in its pool.
    pub(crate) fn accepts_description(&mut self, now: Duration, record: &Record) -> bool {
        let address = record.identity.address;
        if !self.admits(record) {
            self.expel(now, record.identity);
            return false;
        }
        if let Err(other) = self.check_cluster(record) {
            refusals::report(refusals::Protocol::Gossip, address, other);
            self.expel(now, record.identity);
            // The member that had this address has ended.
            let former = self.table.record_at(address).map(|former| Update::down(former.identity));
            self.update_foca(former.into_iter().collect());
            return false;
        }
        !self.has_cluster_tag()
            || record.cluster().is_some_and(|cluster| self.own().cluster() == Some(cluster))
            || self.table.record_at(address).is_some_and(|member| member.name == record.name)
            || self.foca_identity(record.identity).is_some()
    }

    /// Makes this node a member of a cluster, and expels the members of others.
    pub fn set_cluster(&mut self, now: Duration, cluster: ClusterId) {
        let mut own = self.own().clone();
        if self.presence != Presence::Present || own.cluster() == Some(cluster) {
            return;
        }

        let had_another = own.cluster().is_some();
        own.tags.insert(tags::CLUSTER.into(), cluster.to_string());
        own.revision = own.revision.saturating_add(1);
        self.announce_own_record(now, own);

        self.expelled = Expelled::default();
        let known = self.known_clusters();
        let others: Vec<_> =
            self.table.all().filter(|record| known.check(record).is_err()).map(|record| record.identity).collect();
        others.iter().for_each(|identity| self.expel(now, *identity));
        if had_another || !others.is_empty() {
            // The former pool knows the present identity, and the new one may have expelled it.
            self.take_generation(now, self.foca.identity().generation + 1);
        }
        self.settle(now);
    }

    /// Removes a process of another cluster without telling the pool, and drops its packets from now on.
    pub(crate) fn expel(&mut self, now: Duration, identity: Identity) {
        if self.expelled.0.len() >= MAX_MEMBERS {
            self.expelled = Expelled::default();
        }
        self.expelled.0.insert(identity.address, identity.generation);
        self.table.remove(identity);

        let Some(in_foca) = self.foca_identity(identity) else { return };
        // A former member at this address is down. The expelled process is not, and may be accepted later.
        let former = self.table.record_at(identity.address).map(|former| former.identity);
        if let Some(former) = former.filter(|former| former.generation < identity.generation) {
            self.table.observe(former, DepartureFacts { down: true, ..DepartureFacts::default() }, now);
        }
        let removed = self.foca.apply_many([Update::down(in_foca)].into_iter(), false, &mut self.foca_output);
        if let Err(error) =
            removed.and_then(|()| self.foca.handle_timer(Timer::RemoveDown(in_foca), &mut self.foca_output))
        {
            tracing::debug!(%error, "cannot remove identity");
        }
    }

    /// The identity under which foca knows this run of a process.
    fn foca_identity(&self, of: Identity) -> Option<Identity> {
        let mut identities = self.foca.iter_membership_state().map(|member| *member.id());
        identities.find(|in_foca| (in_foca.address, in_foca.generation) == (of.address, of.generation))
    }
}
