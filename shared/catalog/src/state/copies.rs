//! Partial states: in a large registry, a sidecar copies only the services and nodes that its host uses.
//!
//! [`State::part`] is what has changed about a service or a node since an earlier state, and [`State::absorb_parts`]
//! applies it to a copy. For every copied topic, the copy has the same rows, order and index as the whole state. Prepared
//! queries, access control and the autopilot configuration are always copied ([`State::common_part`]).
//!
//! A copied service has rows in `names` and `instances` only, because an instance contains its node and checks. A copied
//! node has rows in `nodes`, `services` and `checks` only.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use imbl::OrdMap;

use super::{
    ChangedTopics, Indexes, Instance, NodeEntry, Queries, Row, ServiceEntry, State, Topic, UseMarks,
    access::AccessTables,
};
use crate::model::{Check, Index, Key, Node, Service, Status};

/// The copied topics. Each has a mark that is set when the topic is used.
pub(super) type CopiedTopics = OrdMap<Topic, Arc<AtomicBool>>;

/// The changes of one topic for a node that copies it, or the topic's whole content.
#[derive(Clone, Debug)]
pub enum Part {
    /// Changes of a service.
    Service(ServicePart),
    /// The whole content of a node.
    Node(NodePart),
    /// Changes of the tables that every node has.
    Common(CommonPart),
}

/// Changes of a service.
#[derive(Clone, Debug)]
pub struct ServicePart {
    /// The folded name.
    pub key: Key,
    /// The service's row; `None` if it has no instances.
    pub entry: Option<ServiceEntry>,
    /// Whether `instances` are all instances. Otherwise, they are those that were added or changed.
    pub is_whole: bool,
    /// Instances by node and ID.
    pub instances: Vec<Arc<Instance>>,
    /// The nodes and IDs of removed instances.
    pub removed: Vec<(Key, Key)>,
}

/// The whole content of a node.
#[derive(Clone, Debug)]
pub struct NodePart {
    /// The folded name.
    pub key: Key,
    /// The node, with the index of the last change on it; `None` if it does not exist.
    pub node: Option<(Arc<Node>, Index)>,
    /// Its services, by ID.
    pub services: Vec<Arc<Service>>,
    /// Its checks, by ID.
    pub checks: Vec<Arc<Check>>,
}

/// Changes of prepared queries, access control and the autopilot configuration.
#[derive(Clone, Debug)]
pub struct CommonPart {
    /// Whether `rows` are all rows. Otherwise, they are changes.
    pub is_whole: bool,
    /// The rows, without secrets.
    pub rows: Vec<Row>,
}

impl Part {
    /// The topic that the part is about; `None` for the tables that every node has.
    #[must_use]
    pub fn topic(&self) -> Option<Topic> {
        match self {
            Self::Service(part) => Some(Topic::Service(part.key.clone())),
            Self::Node(part) => Some(Topic::Node(part.key.clone())),
            Self::Common(_) => None,
        }
    }
}

impl Topic {
    /// Whether a partial state can have this topic without others of its kind.
    #[must_use]
    pub fn can_be_copied(&self) -> bool {
        matches!(self, Self::Service(_) | Self::Node(_))
    }
}

/// What servers send.
impl State {
    /// Whether no restore lies between an earlier state and this one. Only then do equal indexes mean equal rows.
    #[must_use]
    pub fn continues(&self, earlier: &Self) -> bool {
        earlier.indexes.restored == self.indexes.restored
    }

    /// What has changed about a service or a node since an earlier state, or everything about it. `None` if nothing has
    /// changed, and for other topics.
    #[must_use]
    pub fn part(&self, topic: &Topic, since: Option<&Self>) -> Option<Part> {
        let since = since.filter(|since| self.continues(since));
        match topic {
            Topic::Service(key) => self.service_part(key, since).map(Part::Service),
            Topic::Node(key) => self.node_part(key, since).map(Part::Node),
            _ => None,
        }
    }

    fn service_part(&self, key: &Key, since: Option<&Self>) -> Option<ServicePart> {
        let entry = self.names.get(key);
        if since.is_some_and(|since| since.names.get(key) == entry) {
            return None;
        }
        let (mut instances, mut removed) = (Vec::new(), Vec::new());
        let mut former = since.into_iter().flat_map(|since| since.instances_by_id(key)).peekable();
        for (id, instance) in self.instances_by_id(key) {
            while let Some((id, _)) = former.next_if(|(former, _)| *former < id) {
                removed.push(id);
            }
            let is_same =
                former.next_if(|(former, _)| *former == id).is_some_and(|(_, former)| Arc::ptr_eq(former, instance));
            if !is_same {
                instances.push(instance.clone());
            }
        }
        removed.extend(former.map(|(id, _)| id));
        let removed = removed.into_iter().map(|(node, id)| (node.clone(), id.clone())).collect();
        Some(ServicePart { key: key.clone(), entry: entry.cloned(), is_whole: since.is_none(), instances, removed })
    }

    /// The instances of a service with their nodes and IDs, in this order.
    fn instances_by_id<'a>(&'a self, name: &'a Key) -> impl Iterator<Item = ((&'a Key, &'a Key), &'a Arc<Instance>)> {
        self.instances
            .range((name.clone(), Key::default(), Key::default())..)
            .take_while(move |((n, _, _), _)| n == name)
            .map(|((_, node, id), instance)| ((node, id), instance))
    }

    fn node_part(&self, key: &Key, since: Option<&Self>) -> Option<NodePart> {
        let entry = self.nodes.get(key);
        if since.is_some_and(|since| since.nodes.get(key) == entry) {
            return None;
        }
        let name = key.as_str();
        Some(NodePart {
            key: key.clone(),
            node: entry.map(|entry| (entry.node.clone(), entry.index)),
            services: self.node_services(name).cloned().collect(),
            checks: self.node_checks(name).cloned().collect(),
        })
    }

    /// What has changed since an earlier state in the tables that every node has, or all their rows. `None` if nothing has
    /// changed.
    #[must_use]
    pub fn common_part(&self, since: Option<&Self>) -> Option<CommonPart> {
        let since = since.filter(|since| self.continues(since));
        if since.is_some_and(|since| since.common_index() == self.common_index()) {
            return None;
        }
        let autopilot =
            self.autopilot.iter().filter(|now| since.is_none_or(|since| since.autopilot.as_ref() != Some(now)));
        let autopilot = autopilot.map(|autopilot| Row::Autopilot(autopilot.clone()));
        let rows: Vec<Row> = match since {
            None => {
                let queries = self.queries().map(|query| Row::Query(query.without_secret()));
                queries
                    .chain(self.access_rows().filter_map(|row| row.without_secret().map(Row::Access)))
                    .chain(autopilot)
                    .collect()
            }
            Some(since) => {
                let queries = self.changed_queries(since);
                let access = self.access.changes(&since.access).filter_map(|row| row.without_secret().map(Row::Access));
                queries.chain(access).chain(autopilot).collect()
            }
        };
        (since.is_none() || !rows.is_empty()).then_some(CommonPart { is_whole: since.is_none(), rows })
    }

    /// An index that grows with every change of the tables that every node has.
    #[must_use]
    pub fn common_index(&self) -> Index {
        let autopilot = self.autopilot.as_ref().map(|autopilot| autopilot.modify_index).unwrap_or_default();
        let Indexes { queries, queries_gone, access, restored, .. } = self.indexes;
        queries.max(queries_gone).max(access).max(restored).max(autopilot)
    }

    /// The indexes that do not belong to a row.
    #[must_use]
    pub fn indexes(&self) -> Indexes {
        self.indexes
    }
}

/// What sidecars do with it.
impl State {
    /// A copy of only these topics of this state.
    #[must_use]
    pub fn restricted_to(&self, topics: impl IntoIterator<Item = Topic>) -> Self {
        let parts = topics.into_iter().filter_map(|topic| self.part(&topic, None));
        let parts: Vec<Part> = parts.chain(self.common_part(None).map(Part::Common)).collect();
        let mut copy = Self { copied: Some(CopiedTopics::new()), ..Self::default() };
        copy.absorb_parts(&parts, self.index, self.indexes);
        copy
    }

    /// Applies everything that has changed about the copied topics up to `index`, where the whole state has these
    /// `indexes`. The topics of new parts are copied from then on.
    pub fn absorb_parts(&mut self, parts: &[Part], index: Index, indexes: Indexes) -> ChangedTopics {
        self.index = index;
        let mut touched = self.touched_tables(&indexes);
        for part in parts {
            match part {
                // Changes of something that was forgotten in the meantime.
                Part::Service(part) if !part.is_whole && self.lacks(&Topic::Service(part.key.clone())) => continue,
                Part::Service(part) => self.put_service_part(part),
                Part::Node(part) => self.put_node_part(part),
                Part::Common(part) => self.put_common_part(part, &mut touched),
            }
            let Some(topic) = part.topic() else { continue };
            if let Some(copied) = &mut self.copied {
                copied.entry(topic.clone()).or_default();
            }
            touched.insert(topic);
        }
        self.indexes = indexes;
        touched
    }

    /// The topics of whole tables that have changed, as their indexes tell.
    fn touched_tables(&self, now: &Indexes) -> ChangedTopics {
        let before = &self.indexes;
        let tables = [
            (Topic::Nodes, before.nodes != now.nodes),
            (Topic::Services, before.services != now.services),
            (Topic::Checks, before.checks != now.checks),
            (Topic::Coordinates, before.coordinates != now.coordinates),
        ];
        let statuses =
            Status::ALL.map(|s| (Topic::Status(s), before.by_status[s as usize] != now.by_status[s as usize]));
        tables.into_iter().chain(statuses).filter(|(_, is_touched)| *is_touched).map(|(topic, _)| topic).collect()
    }

    fn put_service_part(&mut self, part: &ServicePart) {
        let key = &part.key;
        if part.is_whole {
            self.remove_service_copy(key);
        }
        for (node, id) in &part.removed {
            self.instances.remove(&(key.clone(), node.clone(), id.clone()));
        }
        for instance in &part.instances {
            let id = (key.clone(), instance.node.name.key(), instance.service.id.key());
            self.instances.insert(id, instance.clone());
        }
        match &part.entry {
            Some(entry) => _ = self.names.insert(key.clone(), entry.clone()),
            None => _ = self.names.remove(key),
        }
    }

    fn put_node_part(&mut self, part: &NodePart) {
        let key = &part.key;
        self.remove_node_copy(key);
        let Some((node, index)) = &part.node else { return };
        self.nodes.insert(key.clone(), NodeEntry { node: node.clone(), index: *index });
        if let Some(id) = node.id {
            self.ids.insert(id, key.clone());
        }
        for service in &part.services {
            self.services.insert(service.clone());
        }
        part.checks.iter().for_each(|check| _ = self.insert_check_row(check));
    }

    fn put_common_part(&mut self, part: &CommonPart, touched: &mut ChangedTopics) {
        if part.is_whole {
            touched.extend(self.queries().map(|query| Topic::Query(query.id)));
            touched.extend([Topic::Queries, Topic::Access]);
            (self.queries, self.access, self.autopilot) = (Queries::default(), AccessTables::default(), None);
        }
        part.rows.iter().for_each(|row| self.put(row, touched));
    }

    /// Removes the copy of a service or a node.
    pub fn forget_copy(&mut self, topic: &Topic) {
        match topic {
            Topic::Service(key) => self.remove_service_copy(key),
            Topic::Node(key) => self.remove_node_copy(key),
            _ => return,
        }
        if let Some(copied) = &mut self.copied {
            copied.remove(topic);
        }
    }

    fn remove_service_copy(&mut self, key: &Key) {
        let ids: Vec<_> =
            self.instances_by_id(key).map(|((node, id), _)| (key.clone(), node.clone(), id.clone())).collect();
        ids.iter().for_each(|id| _ = self.instances.remove(id));
        self.names.remove(key);
    }

    fn remove_node_copy(&mut self, key: &Key) {
        if let Some(id) = self.nodes.remove(key).and_then(|entry| entry.node.id) {
            self.ids.remove(&id);
        }
        let services: Vec<_> = self.node_services(key.as_str()).cloned().collect();
        services.iter().for_each(|service| self.services.remove_row(service));
        let checks: Vec<_> = self.node_checks(key.as_str()).cloned().collect();
        checks.iter().for_each(|check| _ = self.remove_check_row(&check.node, &check.id));
    }
}

/// What a partial state does without servers.
impl State {
    /// Lets the instances on the copied nodes stand for all instances of services that are not copied. Use it while no
    /// server can be reached: a host then still knows its own services.
    pub fn stand_alone(&mut self) -> ChangedTopics {
        let own = self.services.iter().filter(|own| self.lacks(&Topic::Service(own.name.key())));
        let mut touched = ChangedTopics::new();
        for service in own.cloned().collect::<Vec<_>>() {
            let (key, id) = (service.name.key(), (service.node.key(), service.id.key()));
            let none = ServiceEntry { name: service.name.clone(), index: Index(0), instances: 0 };
            let mut entry = self.names.get(&key).cloned().unwrap_or(none);
            self.refresh_instance(&id.0, &id.1, &mut touched);
            let Some(instance) = self.instances.get(&(key.clone(), id.0, id.1)) else { continue };
            let rows = [instance.node.modify_index, service.modify_index];
            let newest = instance.checks.iter().map(|check| check.modify_index).chain(rows).max().unwrap_or_default();
            // Lower than the servers' index of the service, so that its other instances are a change when they arrive.
            entry.index = entry.index.max(Index(newest.0.saturating_sub(1)));
            entry.instances += 1;
            self.names.insert(key, entry);
        }
        self.is_alone = true;
        touched
    }

    /// Ends [`State::stand_alone`]. Returns the services that the state lacks again.
    pub fn rejoin(&mut self) -> ChangedTopics {
        if !std::mem::take(&mut self.is_alone) {
            return ChangedTopics::new();
        }
        let lacking: ChangedTopics =
            self.names.keys().cloned().map(Topic::Service).filter(|topic| self.lacks(topic)).collect();
        lacking.iter().for_each(|topic| self.forget_copy(topic));
        lacking
    }

    /// Whether instances on the copied nodes stand for this service.
    fn has_own_only(&self, topic: &Topic) -> bool {
        self.is_alone && matches!(topic, Topic::Service(key) if self.names.contains_key(key))
    }
}

/// What a state has.
impl State {
    /// Whether this state has only some services and nodes.
    #[must_use]
    pub fn is_partial(&self) -> bool {
        self.copied.is_some()
    }

    /// Whether this state has everything about a topic, to answer a question. Marks the topic as used.
    #[must_use]
    pub fn covers(&self, topic: &Topic) -> bool {
        let Some(copied) = &self.copied else {
            self.use_marks.iter().for_each(|marks| marks.set(topic));
            return true;
        };
        if let Some(used) = copied.get(topic) {
            used.store(true, Relaxed);
            return true;
        }
        matches!(topic, Topic::Queries | Topic::Query(_) | Topic::Access) || self.has_own_only(topic)
    }

    /// Whether the state lacks this service, node or list of proxies. The index of a missing topic is 0.
    pub(super) fn lacks(&self, topic: &Topic) -> bool {
        let Some(copied) = &self.copied else { return false };
        let can_lack = matches!(topic, Topic::Service(_) | Topic::Node(_) | Topic::Proxies(_));
        can_lack && !copied.contains_key(topic) && !self.has_own_only(topic)
    }

    /// Records the use of this state, as long as it is whole.
    pub fn record_uses(&mut self, marks: Arc<UseMarks>) {
        self.use_marks = Some(marks);
    }

    /// The services and nodes that were used since the last call.
    #[must_use]
    pub fn take_used(&self) -> Vec<Topic> {
        let Some(copied) = &self.copied else {
            return self.use_marks.iter().flat_map(|marks| marks.take(self)).collect();
        };
        copied.iter().filter(|(_, used)| used.swap(false, Relaxed)).map(|(topic, _)| topic.clone()).collect()
    }

    /// The copied services and nodes.
    pub fn copied_topics(&self) -> impl Iterator<Item = &Topic> {
        self.copied.iter().flat_map(OrdMap::keys)
    }
}
