//! The registry: an immutable state with structural sharing, changed only by [`StateWithKeys::apply`] and
//! [`State::absorb`].
//!
//! No I/O, clock, randomness or async: replaying a log gives identical rows and indexes on every server, and a sidecar
//! that absorbs the servers' changes has the same state as they have.
//!
//! All tables are ordered by folded name, so that every list has the same stable order on every node:
//!
//! | table | key | row |
//! |---|---|---|
//! | `nodes` | node | the node and the index of the last change on it |
//! | `services` | node, service ID | the instance as registered |
//! | `checks` | node, check ID | the check |
//! | `bound` | node, service ID (empty: the node's own), check ID | the same check, indexed by its subject |
//! | `critical` | node, check ID | the same check, if it is critical |
//! | `session_checks` | node, session name, check ID | the same check, if it follows sessions |
//! | `names` | service name | its number of instances and the index of its last change |
//! | `proxies` | service name, name of its proxies' service | how many instances these are |
//! | `coordinates` | node | the node's network coordinate |
//! | `instances` | service name, node, service ID | node, service and checks combined, for answering queries |
//! | `addressed` | address, node, service ID | the service of such an instance, if it has its own address |
//!
//! The state also contains the autopilot configuration. Separate modules hold the tables of prepared queries
//! (`queries`), tokens and policies (`access`), the mesh (`mesh`), keys (`keys`), sessions (`sessions`), drains (`drains`), admitted hosts
//! (`hosts`), `revocations` and past changes (`timeline`); sidecars do not have the last six. `transaction` covers all tables, `restore` replaces the
//! whole state, and `lineage` identifies the state and its registry.
//!
//! A clone costs a few reference counts. The main modules:
//!
//! - `tables` defines where each table goes, `rows` inserts and removes rows, and `apply` executes commands.
//! - `replay` has the former effects of commands, for the logs of earlier releases.
//! - `with_keys` has the only type that reads keys and the timeline.
//! - `row_set` orders rows by names in them, so that large tables need no keys.
//! - `topic` defines what a reader can wait for, and `minimum_index` handles changes without a log index.
//! - `check_tags` gives instances the tags that their checks decide about, and `roles` finds those that no instance has.
//! - `steering`, `protection` and `hints` decide which instances a lookup returns, beyond their health.
//! - `difference` compares two states, and `stored` lists the edits with which a database follows a state.
//! - `copies` handles states with only some services and nodes, `parts` computes their changes, and `use_marks` records
//!   which of them a sidecar uses.

mod access;
mod apply;
mod check_tags;
mod copies;
mod difference;
mod disclosure;
mod distance;
mod drains;
mod hints;
mod hosts;
mod keys;
mod level;
mod lineage;
mod mesh;
mod minimum_index;
mod parts;
mod premises;
mod protection;
mod proxies;
mod queries;
mod replay;
mod restore;
mod revocations;
mod roles;
mod row_set;
mod rows;
mod sessions;
mod steering;
mod stored;
mod tables;
#[cfg(test)]
pub(crate) mod tests;
mod timeline;
mod topic;
mod transaction;
mod use_marks;
mod with_keys;
mod writers;

use std::sync::Arc;

use imbl::{OrdMap, Vector};
use uuid::Uuid;

pub(crate) use self::hints::{Marks, UncertainNames};
pub use self::{
    access::AccessRow,
    apply::Applied,
    difference::Difference,
    drains::LastInstances,
    hints::{
        Endpoint, Hint, HintCounts, Hints, HostCondition, HostHint, InstanceDigest, NameDigest, RoleDigest, RoleHint,
        UnlistedNames,
    },
    hosts::{HostError, check_host_name},
    keys::HeldLock,
    keys::rows::{StoredKeys, after_prefix},
    mesh::MeshRow,
    parts::{CommonPart, NodePart, Part, ProxiesPart, ServicePart},
    protection::{Protected, Protection},
    queries::template::{PlaceholderError, TemplateError, check as check_template},
    queries::{IsTemplate, MAX_QUERY_NAME_BYTES},
    replay::describes_membership,
    restore::{MAX_SAVED_INDEX, RESTORE_LIMIT},
    revocations::{Revocation, Revoked},
    rows::{Change, Loader, Record, Row},
    steering::{PREFER, Policies, Requester, Vicinity, WHEN_UNHEALTHY},
    stored::Edit,
    tables::Table,
    timeline::{
        AllKeys, Gap, GapReason, GrowthMark, Incomplete, InstanceHealth, KeyDifference, KeyPage, PageLimits, Point,
        Retention, Slot, StoredTimeline, VisibleKeys,
    },
    topic::{ChangedTopics, CoordinationIndexes, Indexes, Topic, common_prefix, for_each_woken},
    use_marks::UseMarks,
    with_keys::StateWithKeys,
    writers::LastWrite,
};
use self::{
    access::AccessTables,
    copies::CopiedTopics,
    keys::Keys,
    minimum_index::Floors,
    queries::Queries,
    restore::Staged,
    row_set::{ByAddress, ByNode, BySession, BySubject, RowSet},
    sessions::Sessions,
};
use crate::{
    level::LevelRise,
    lineage::Lineage,
    model::{Autopilot, Check, ConsulRecord, Index, Key, Node, NodeCoordinate, NodeName, Service, ServiceName, Status},
};

lictor_sys::thread_safe! {
    /// The registry at one index. Its keys and its timeline are read through [`StateWithKeys`].
    #[derive(Clone, Debug, Default)]
    pub struct State {
        index: Index,
        nodes: OrdMap<Key, NodeEntry>,
        ids: OrdMap<Uuid, Key>,
        services: RowSet<Service, ByNode>,
        checks: RowSet<Check, ByNode>,
        bound: RowSet<Check, BySubject>,
        critical: RowSet<Check, ByNode>,
        session_checks: RowSet<Check, BySession>,
        names: OrdMap<Key, ServiceEntry>,
        instances: OrdMap<(Key, Key, Key), Arc<Instance>>,
        addressed: RowSet<Service, ByAddress>,
        proxies: OrdMap<(Key, Key), usize>,
        coordinates: OrdMap<Key, Arc<NodeCoordinate>>,
        autopilot: Option<Arc<Autopilot>>,
        queries: Queries,
        access: AccessTables,
        mesh: mesh::MeshTables,
        keys: Keys,
        sessions: Sessions,
        /// Empty on sidecars.
        drains: drains::Drains,
        /// Empty on sidecars.
        hosts: hosts::Hosts,
        /// Empty on sidecars.
        revocations: revocations::Revocations,
        /// Empty on sidecars.
        writers: writers::Writers,
        /// Empty on sidecars.
        timeline: timeline::Timeline,
        /// The unused records of a restored Consul archive; empty on sidecars.
        consul: Vector<Arc<ConsulRecord>>,
        indexes: Indexes,
        /// The cluster and the epochs. Its indexes are not kept up to date: see [`State::lineage`].
        lineage: Lineage,
        rise: Option<Arc<LevelRise>>,
        /// Difference between the registry's index and the log's (see `restore`); 0 on sidecars.
        ahead: u64,
        /// A restore in progress.
        staged: Option<Arc<Staged>>,
        /// The minimum indexes of topics; usually `None`.
        floors: Option<Arc<Floors>>,
        /// The services and nodes that a partial state has; `None`: the state is whole (see `copies`).
        copied: Option<CopiedTopics>,
        /// Records the use of a whole state, on sidecars that may copy less later.
        use_marks: Option<Arc<UseMarks>>,
        /// Whether a partial state is used without servers.
        is_alone: bool,
        /// Only in the visible state of a view, and usually `None`.
        uncertain: Option<Arc<UncertainNames>>,
        /// The instances of the base, in a visible state that may have others.
        recorded: Option<OrdMap<(Key, Key, Key), Arc<Instance>>>,
        /// See [`State::replacements`].
        pub(crate) replacements: u64,
    }
}

#[derive(Clone, Debug, PartialEq)]
struct NodeEntry {
    node: Arc<Node>,
    index: Index,
}

/// A service with at least one instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceEntry {
    /// The name, in the letter case of the first instance.
    pub name: ServiceName,
    /// The index of the last change of an instance, or of its node or checks.
    pub index: Index,
    /// The number of instances.
    pub instances: usize,
}

/// A service instance with everything that queries return about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    pub node: Arc<Node>,
    /// The instance as registered.
    pub service: Arc<Service>,
    /// The node's own checks, then those of the service, each sorted by ID.
    pub checks: Arc<[Arc<Check>]>,
    /// Set only in the visible state of a view.
    pub hint: Option<Hint>,
}

impl Instance {
    /// The worst status of its checks; passing without checks.
    pub fn status(&self) -> Status {
        self.checks.iter().map(|c| c.status).max().unwrap_or(Status::Passing)
    }

    /// The service's address or, if that is empty, the node's.
    pub fn address(&self) -> &str {
        if self.service.address.is_empty() { &self.node.address } else { &self.service.address }
    }

    /// The service's locality, or else the node's.
    pub fn locality(&self) -> Option<&crate::model::Locality> {
        self.service.locality.as_deref().or(self.node.locality.as_deref())
    }

    /// The weight for the current status.
    pub fn weight(&self) -> u32 {
        match self.status() {
            Status::Passing => self.service.effective_weights().passing,
            Status::Warning => self.service.effective_weights().warning,
            Status::Critical => 0,
        }
    }

    /// Whether the instance has this tag, in any letter case.
    pub fn has_tag(&self, tag: &str) -> bool {
        self.service.tags.iter().any(|t| t.eq_ignore_ascii_case(tag))
    }
}

impl State {
    /// The index of the last command or change applied.
    pub fn index(&self) -> Index {
        self.index
    }

    /// The unused records of a restored Consul archive, in its order.
    pub fn consul_records(&self) -> impl Iterator<Item = &Arc<ConsulRecord>> {
        self.consul.iter()
    }

    /// All nodes, by name.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes.values().map(|entry| &entry.node)
    }

    /// The folded names of all nodes, in order.
    pub fn node_names(&self) -> impl Iterator<Item = &Key> {
        self.nodes.keys()
    }

    /// The node with this name, in any letter case.
    pub fn node(&self, name: &str) -> Option<&Arc<Node>> {
        self.nodes.get(&Key::new(name)).map(|entry| &entry.node)
    }

    pub fn node_by_id(&self, id: Uuid) -> Option<&Arc<Node>> {
        self.ids.get(&id).and_then(|key| self.nodes.get(key)).map(|entry| &entry.node)
    }

    /// The services on a node, by ID; empty if the node is unknown.
    pub fn node_services(&self, node: &str) -> impl Iterator<Item = &Arc<Service>> {
        self.services.below([node])
    }

    pub fn node_service(&self, node: &str, id: &str) -> Option<&Arc<Service>> {
        self.services.get(&[node, id])
    }

    /// The checks on a node, including those of its services, by ID.
    pub fn node_checks(&self, node: &str) -> impl Iterator<Item = &Arc<Check>> {
        self.checks.below([node])
    }

    pub fn node_check(&self, node: &str, id: &str) -> Option<&Arc<Check>> {
        self.checks.get(&[node, id])
    }

    /// All checks, by node and ID.
    pub fn checks(&self) -> impl Iterator<Item = &Arc<Check>> {
        self.checks.iter()
    }

    /// The critical checks, by node and ID. The cost does not depend on the number of other checks.
    pub fn critical_checks(&self) -> impl Iterator<Item = &Arc<Check>> {
        self.critical.iter()
    }

    /// All services with instances, by name.
    pub fn services(&self) -> impl Iterator<Item = &ServiceEntry> {
        self.names.values()
    }

    /// The service with this name, in any letter case; `None` if it has no instance.
    pub fn service(&self, name: &str) -> Option<&ServiceEntry> {
        self.names.get(&Key::new(name))
    }

    /// The instances of a service by node and ID, which is the order of every list of instances.
    pub fn instances(&self, name: &str) -> impl Iterator<Item = &Arc<Instance>> {
        let name = Key::new(name);
        self.instances
            .range((name.clone(), Key::default(), Key::default())..)
            .take_while(move |((n, _, _), _)| *n == name)
            .map(|(_, instance)| instance)
    }

    /// All instances, by service name, node and ID.
    pub fn all_instances(&self) -> impl Iterator<Item = &Arc<Instance>> {
        self.instances.values()
    }

    /// The instances with this service address (not the node's), in any letter case. The cost does not depend on the
    /// number of other instances.
    pub fn instances_at(&self, address: &str) -> impl Iterator<Item = &Arc<Instance>> {
        let services = self.addressed.below([address]);
        services.filter_map(|service| self.instances.get(&(service.name.key(), service.node.key(), service.id.key())))
    }

    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// The number of instances of all services.
    pub fn instance_count(&self) -> usize {
        self.instances.len()
    }

    /// The folded names of the services with instances that begin with `prefix`, in any letter case.
    pub fn service_names_below(&self, prefix: &str) -> impl Iterator<Item = &Key> {
        let prefix = Key::new(prefix);
        let names = self.names.range(prefix.clone()..).map(|(name, _)| name);
        names.take_while(move |name| name.as_str().starts_with(prefix.as_str()))
    }

    /// All coordinates, by node.
    pub fn coordinates(&self) -> impl Iterator<Item = &Arc<NodeCoordinate>> {
        self.coordinates.values()
    }

    /// The coordinate of the node with this name, in any letter case.
    pub fn coordinate(&self, node: &str) -> Option<&Arc<NodeCoordinate>> {
        self.coordinates.get(&Key::new(node))
    }

    /// The autopilot configuration; `None` until the first leader has written it.
    pub fn autopilot(&self) -> Option<&Arc<Autopilot>> {
        self.autopilot.as_ref()
    }

    /// The index of the topic's last change. It is never 0, so that clients can pass it to a blocking query, and never
    /// decreases among the states of a view (see `minimum_index`). Only if a partial state does not have the
    /// topic, it is 0.
    ///
    /// In a state without its keys, every key and prefix has the index of the last change of any key.
    pub fn index_of(&self, topic: &Topic) -> Index {
        if self.lacks(topic) { Index(0) } else { self.index_of_rows(topic).max(self.floor_of(topic)) }
    }

    /// The index of a topic without its floor.
    fn index_of_rows(&self, topic: &Topic) -> Index {
        let index = match topic {
            Topic::Nodes => self.indexes.nodes,
            Topic::Node(key) => self.nodes.get(key).map_or(self.indexes.nodes_gone, |entry| entry.index),
            Topic::Services => self.indexes.services,
            Topic::Service(key) => self.names.get(key).map_or(self.indexes.services_gone, |entry| entry.index),
            Topic::Proxies(key) => self.index_of_proxies(key),
            Topic::Checks => self.indexes.checks,
            Topic::Status(status) => self.indexes.by_status[*status as usize],
            Topic::Coordinates => self.indexes.coordinates,
            // Without the rows, any change of a key may concern this topic.
            Topic::Key(_) | Topic::Prefix(_) if self.keys.rows.is_detached => self.keys.index,
            Topic::Key(key) => self.index_of_key(key),
            Topic::Prefix(prefix) => self.index_of_prefix(prefix),
            Topic::Sessions => self.sessions.index,
            Topic::Session(id) => self.sessions.index_of(*id),
            Topic::SessionsOf(node) => self.sessions.index_on(node),
            Topic::Queries => self.indexes.queries,
            Topic::Access | Topic::Token(_) | Topic::AnyToken => self.indexes.access,
            Topic::Mesh | Topic::Intentions(_) => self.indexes.mesh,
            Topic::Roots => self.mesh_ca().map_or(Index(0), |ca| ca.modify_index),
            Topic::Timeline => self.timeline.head.last_event,
            Topic::Query(id) => self.query(*id).map_or(self.indexes.queries_gone, |query| query.modify_index),
        };
        index.max(self.indexes.restored).max(Index(1))
    }

    /// The checks of one service on a node, or (empty ID) of the node itself, by ID.
    pub fn checks_about<'a>(&'a self, node: &'a Key, service_id: &'a Key) -> impl Iterator<Item = &'a Arc<Check>> {
        self.bound.below([node.as_str(), service_id.as_str()])
    }

    fn is_alive(&self, node: &NodeName) -> bool {
        self.node_check(node, crate::model::SERF_HEALTH).is_some_and(|check| check.status != Status::Critical)
    }
}
