//! Parts: the changes of one service or node between two states. Servers send them to sidecars with partial states
//! (`copies`).

use std::{cmp::Ordering, sync::Arc};

use super::{Indexes, Instance, MeshRow, Row, ServiceEntry, State, Topic, tables::CommonTables};
use crate::model::{Check, Index, Key, Node, Service};

/// The changes of one topic for a node that copies it, or the topic's whole content.
#[derive(Clone, Debug)]
pub enum Part {
    Service(ServicePart),
    Node(NodePart),
    Proxies(ProxiesPart),
    Common(CommonPart),
}

/// Changes of a service.
#[derive(Clone, Debug)]
pub struct ServicePart {
    /// The folded name.
    pub key: Key,
    /// The service's row; `None` if it has no instances.
    pub entry: Option<ServiceEntry>,
    /// Whether `instances` is complete. Otherwise, it contains the new and changed instances.
    pub is_whole: bool,
    /// Instances by node and ID.
    pub instances: Vec<Arc<Instance>>,
    /// The nodes and IDs of removed instances.
    pub removed: Vec<(Key, Key)>,
}

/// Changes of a node.
#[derive(Clone, Debug)]
pub struct NodePart {
    /// The folded name.
    pub key: Key,
    /// The node, with the index of the last change on it; `None` if it does not exist.
    pub node: Option<(Arc<Node>, Index)>,
    /// Whether `services` and `checks` are complete. Otherwise, they contain the new and changed rows.
    pub is_whole: bool,
    /// Services by ID.
    pub services: Vec<Arc<Service>>,
    /// Checks by ID.
    pub checks: Vec<Arc<Check>>,
    /// The IDs of removed services.
    pub removed_services: Vec<Key>,
    /// The IDs of removed checks.
    pub removed_checks: Vec<Key>,
}

/// The names of the services whose instances are the proxies of a service. These are copied like any other service.
#[derive(Clone, Debug)]
pub struct ProxiesPart {
    /// The folded name of the service behind them.
    pub key: Key,
    /// Whether the part starts a copy. The names are always complete.
    pub is_whole: bool,
    /// Each with the number of its instances that are such proxies.
    pub names: Vec<(Key, usize)>,
}

/// Changes of the common tables, which every node has (see `tables`).
#[derive(Clone, Debug)]
pub struct CommonPart {
    /// Whether `rows` are all rows. Otherwise, they are changes.
    pub is_whole: bool,
    /// The rows, without secrets.
    pub rows: Vec<Row>,
}

impl Part {
    /// The topic that the part is about; `None` for the common tables.
    pub fn topic(&self) -> Option<Topic> {
        match self {
            Self::Service(part) => Some(Topic::Service(part.key.clone())),
            Self::Node(part) => Some(Topic::Node(part.key.clone())),
            Self::Proxies(part) => Some(Topic::Proxies(part.key.clone())),
            Self::Common(_) => None,
        }
    }

    /// Whether the part replaces a copy, instead of changing it.
    pub fn is_whole(&self) -> bool {
        match self {
            Self::Service(part) => part.is_whole,
            Self::Node(part) => part.is_whole,
            Self::Proxies(part) => part.is_whole,
            Self::Common(part) => part.is_whole,
        }
    }
}

impl Instance {
    /// Identifies the instance within its service.
    pub fn node_and_id(&self) -> (Key, Key) {
        (self.node.name.key(), self.service.id.key())
    }
}

impl Topic {
    /// Whether a partial state can have this topic without others of its kind.
    pub fn can_be_copied(&self) -> bool {
        matches!(self, Self::Service(_) | Self::Node(_) | Self::Proxies(_))
    }
}

impl State {
    /// Whether the servers of this state send the topic. Those of a cluster without a mesh may not know lists of proxies.
    pub fn can_copy(&self, topic: &Topic) -> bool {
        topic.can_be_copied() && (self.mesh_ca().is_some() || !matches!(topic, Topic::Proxies(_)))
    }

    /// Whether no restore lies between an earlier state and this one. Only then do equal indexes mean equal rows.
    pub fn continues(&self, earlier: &Self) -> bool {
        earlier.indexes.restored == self.indexes.restored
    }

    /// The changes of a topic that can be copied since an earlier state, or its whole content. `None` if nothing has
    /// changed, and for other topics.
    pub fn part(&self, topic: &Topic, since: Option<&Self>) -> Option<Part> {
        let since = since.filter(|since| self.continues(since));
        match topic {
            Topic::Service(key) => self.service_part(key, since).map(Part::Service),
            Topic::Node(key) => self.node_part(key, since).map(Part::Node),
            Topic::Proxies(key) => self.proxies_part(key, since).map(Part::Proxies),
            _ => None,
        }
    }

    fn service_part(&self, key: &Key, since: Option<&Self>) -> Option<ServicePart> {
        let entry = self.names.get(key);
        if since.is_some_and(|since| since.names.get(key) == entry) {
            return None;
        }
        let before = since.into_iter().flat_map(|since| since.instances(key.as_str()));
        let (instances, removed) = diff(before, self.instances(key.as_str()), Instance::node_and_id);
        Some(ServicePart { key: key.clone(), entry: entry.cloned(), is_whole: since.is_none(), instances, removed })
    }

    fn node_part(&self, key: &Key, since: Option<&Self>) -> Option<NodePart> {
        let entry = self.nodes.get(key);
        if since.is_some_and(|since| since.nodes.get(key) == entry) {
            return None;
        }

        let name = key.as_str();
        let before = since.into_iter().flat_map(|since| since.node_services(name));
        let (services, removed_services) = diff(before, self.node_services(name), |service| service.id.key());
        let before = since.into_iter().flat_map(|since| since.node_checks(name));
        let (checks, removed_checks) = diff(before, self.node_checks(name), |check| check.id.key());

        let node = entry.map(|entry| (entry.node.clone(), entry.index));
        let is_whole = since.is_none();
        Some(NodePart { key: key.clone(), node, is_whole, services, checks, removed_services, removed_checks })
    }

    fn proxies_part(&self, key: &Key, since: Option<&Self>) -> Option<ProxiesPart> {
        if since.is_some_and(|since| since.proxy_counts(key).eq(self.proxy_counts(key))) {
            return None;
        }
        let names = self.proxy_counts(key).map(|(name, count)| (name.clone(), count)).collect();
        Some(ProxiesPart { key: key.clone(), is_whole: since.is_none(), names })
    }

    /// The changes of the common tables since an earlier state, or all their rows. `None` if nothing has
    /// changed.
    pub fn common_part(&self, since: Option<&Self>) -> Option<CommonPart> {
        let since = since.filter(|since| self.continues(since));
        if since.is_some_and(|since| since.common_index() == self.common_index()) {
            return None;
        }

        let rows = self.common_changes(&since.cloned().unwrap_or_default());
        (since.is_none() || !rows.is_empty()).then_some(CommonPart { is_whole: since.is_none(), rows })
    }

    /// The rows that turn the common tables of any other state into these. No row removes the mesh's CA.
    pub fn common_changes(&self, before: &Self) -> Vec<Row> {
        let mut rows = Vec::new();
        for group in CommonTables::all() {
            match group {
                CommonTables::Queries => rows.extend(self.changed_queries(before)),
                CommonTables::Access => {
                    rows.extend(
                        self.access.changes(&before.access).filter_map(|row| row.for_sidecars().map(Row::Access)),
                    );
                }
                CommonTables::Mesh => rows.extend(self.mesh.changes(&before.mesh).map(Row::Mesh)),
                CommonTables::Autopilot => rows
                    .extend(self.autopilot.clone().filter(|_| self.autopilot != before.autopilot).map(Row::Autopilot)),
            }
        }
        rows
    }

    /// Whether the roots, the default policy or the config entries differ from those of any other state.
    pub fn changes_mesh_since(&self, earlier: &Self) -> bool {
        let [trust, former_trust] =
            [self, earlier].map(|state| state.mesh_ca().map(|ca| (ca.id, &ca.active, &ca.retired, ca.default_policy)));
        trust != former_trust || self.mesh.changes(&earlier.mesh).any(|row| !matches!(row, MeshRow::Ca(_)))
    }

    /// Whether this state may refuse something that any other one allows.
    pub fn may_revoke_since(&self, earlier: &Self) -> bool {
        self.revokes_access_since(earlier) || self.changes_mesh_since(earlier)
    }

    /// A state with only the common tables, which shares their memory.
    #[must_use]
    pub fn only_common_tables(&self) -> Self {
        Self {
            queries: self.queries.clone(),
            access: self.access.clone(),
            mesh: self.mesh.clone(),
            autopilot: self.autopilot.clone(),
            indexes: self.indexes,
            ..Self::default()
        }
    }

    /// An index that grows with every change of the common tables.
    pub fn common_index(&self) -> Index {
        let index = |group| match group {
            CommonTables::Queries => self.indexes.queries.max(self.indexes.queries_gone),
            CommonTables::Access => self.indexes.access,
            CommonTables::Mesh => self.indexes.mesh,
            CommonTables::Autopilot => self.autopilot.as_ref().map_or_default(|autopilot| autopilot.modify_index),
        };
        CommonTables::all().map(index).fold(self.indexes.restored, Index::max)
    }

    /// The indexes that do not belong to a row.
    pub fn indexes(&self) -> Indexes {
        self.indexes
    }
}

/// Compares two versions of a list that is sorted by `id`. Returns the new and changed rows, and the IDs of removed
/// rows.
fn diff<'a, R: 'a, Id: Ord>(
    before: impl Iterator<Item = &'a Arc<R>>,
    after: impl Iterator<Item = &'a Arc<R>>,
    id: impl Fn(&R) -> Id,
) -> (Vec<Arc<R>>, Vec<Id>) {
    let mut changed = Vec::new();
    let mut removed = Vec::new();
    let mut before = before.peekable();
    let mut after = after.peekable();
    while let (Some(old), Some(new)) = (before.peek(), after.peek()) {
        // Most rows are shared. Their IDs are not read, which would be a cache miss each.
        if Arc::ptr_eq(old, new) {
            before.next();
            after.next();
            continue;
        }
        match id(old).cmp(&id(new)) {
            Ordering::Less => removed.extend(before.next().map(|row| id(row))),
            Ordering::Equal => changed.extend(before.next().and(after.next()).cloned()),
            Ordering::Greater => changed.extend(after.next().cloned()),
        }
    }

    removed.extend(before.map(|row| id(row)));
    changed.extend(after.cloned());
    (changed, removed)
}
