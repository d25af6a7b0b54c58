//! Partial states: in a large registry, a sidecar copies only the services and nodes that its host uses.
//!
//! [`State::part`] computes the changes of a service or a node since an earlier state, and [`State::absorb_parts`]
//! applies them to a copy. For every copied topic, the copy has the same rows, order and index as the whole state.
//! Prepared queries, access control, the mesh and the autopilot configuration are always copied ([`State::common_part`]).
//!
//! A copied service has rows in `names`, `instances` and `addressed` only, because an instance contains its node and
//! checks. A copied node has rows in `nodes`, `services` and `checks` only. The copied proxies of a service are rows in
//! `proxies`, and answer questions once the services that they name are copied too.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use imbl::OrdMap;

use super::{
    ChangedTopics, CommonPart, Indexes, NodeEntry, NodePart, Part, Queries, ServiceEntry, ServicePart, State, Topic,
    UseMarks, access::AccessTables, mesh::MeshTables, tables::CommonTables,
};
use crate::{
    lineage::Position,
    model::{Index, Key, Status},
};

/// The copied topics. Each has a mark that is set when the topic is used.
pub(super) type CopiedTopics = OrdMap<Topic, Arc<AtomicBool>>;

/// Updating copies.
impl State {
    /// A copy of only these topics of this state.
    pub fn restricted_to(&self, topics: impl IntoIterator<Item = Topic>) -> Self {
        let parts = topics.into_iter().filter_map(|topic| self.part(&topic, None));
        let parts: Vec<Part> = parts.chain(self.common_part(None).map(Part::Common)).collect();
        let mut copy = Self { copied: Some(CopiedTopics::new()), ..Self::default() };
        copy.absorb_parts(&parts, self.position(), self.indexes);
        copy
    }

    /// Applies everything that has changed about the copied topics up to `position`, where the whole state has these
    /// `indexes`. The topics of new parts are copied from then on.
    pub fn absorb_parts(&mut self, parts: &[Part], position: Position, indexes: Indexes) -> ChangedTopics {
        self.move_to(position);
        let mut touched = self.touched_tables(&indexes);
        for part in parts {
            let topic = part.topic();
            // The copy may have been evicted in the meantime.
            if !part.is_whole() && topic.as_ref().is_some_and(|topic| self.lacks_rows(topic)) {
                continue;
            }
            match part {
                Part::Service(part) => {
                    self.put_service_part(part);
                    touched.extend(self.lists_with(&part.key));
                }
                Part::Node(part) => self.put_node_part(part),
                Part::Proxies(part) => {
                    self.remove_proxies_copy(&part.key);
                    let rows = part.names.iter().map(|(name, count)| ((part.key.clone(), name.clone()), *count));
                    self.proxies.extend(rows);
                }
                Part::Common(part) => self.put_common_part(part, &mut touched),
            }

            let Some(topic) = topic else { continue };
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
            self.remove_instance_row(&(key.clone(), node.clone(), id.clone()));
        }
        for instance in &part.instances {
            let (node, id) = instance.node_and_id();
            self.insert_instance_row((key.clone(), node, id), instance.clone());
        }
        match &part.entry {
            Some(entry) => _ = self.names.insert(key.clone(), entry.clone()),
            None => _ = self.names.remove(key),
        }
    }

    fn put_node_part(&mut self, part: &NodePart) {
        let key = &part.key;
        if part.is_whole {
            self.remove_node_copy(key);
        } else {
            self.remove_node_row(key);
        }
        part.removed_services.iter().for_each(|id| _ = self.services.remove(&[key.as_str(), id.as_str()]));
        part.removed_checks.iter().for_each(|id| _ = self.remove_check_row(key.as_str(), id.as_str()));

        let Some((node, index)) = &part.node else { return };
        self.nodes.insert(key.clone(), NodeEntry { node: node.clone(), index: *index });
        if let Some(id) = node.id {
            self.ids.insert(id, key.clone());
        }
        part.services.iter().for_each(|service| self.services.put(service.clone()));
        part.checks.iter().for_each(|check| _ = self.insert_check_row(check));
    }

    fn put_common_part(&mut self, part: &CommonPart, touched: &mut ChangedTopics) {
        for group in CommonTables::all().filter(|_| part.is_whole) {
            touched.extend(group.topic());
            match group {
                CommonTables::Queries => {
                    touched.extend(self.queries().map(|query| Topic::Query(query.id)));
                    self.queries = Queries::default();
                }
                CommonTables::Access => {
                    touched.insert(Topic::AnyToken);
                    self.access = AccessTables::default();
                }
                CommonTables::Mesh => {
                    touched.insert(Topic::Roots);
                    self.mesh = MeshTables::default();
                }
                CommonTables::Autopilot => self.autopilot = None,
            }
        }
        part.rows.iter().for_each(|row| self.put(row, touched));
    }

    /// The lists of proxies that have this name. A partial state has only those that its host uses.
    fn lists_with<'a>(&'a self, name: &'a Key) -> impl Iterator<Item = Topic> + 'a {
        self.proxies.keys().filter(move |(_, own)| own == name).map(|(service, _)| Topic::Proxies(service.clone()))
    }

    /// Removes the copy of a topic.
    pub fn forget_copy(&mut self, topic: &Topic) {
        match topic {
            Topic::Service(key) => self.remove_service_copy(key),
            Topic::Node(key) => self.remove_node_copy(key),
            Topic::Proxies(key) => self.remove_proxies_copy(key),
            _ => return,
        }
        if let Some(copied) = &mut self.copied {
            copied.remove(topic);
        }
    }

    fn remove_service_copy(&mut self, key: &Key) {
        let ids: Vec<_> = self.instances(key.as_str()).map(|instance| instance.node_and_id()).collect();
        ids.into_iter().for_each(|(node, id)| self.remove_instance_row(&(key.clone(), node, id)));
        self.names.remove(key);
    }

    fn remove_proxies_copy(&mut self, key: &Key) {
        let names: Vec<_> = self.proxy_names(key).cloned().collect();
        names.into_iter().for_each(|name| _ = self.proxies.remove(&(key.clone(), name)));
    }

    fn remove_node_row(&mut self, key: &Key) {
        let id = self.nodes.remove(key).and_then(|entry| entry.node.id);
        // If the node was renamed, the ID may already belong to the copy of its new name.
        if let Some(id) = id.filter(|id| self.ids.get(id) == Some(key)) {
            self.ids.remove(&id);
        }
    }

    fn remove_node_copy(&mut self, key: &Key) {
        self.remove_node_row(key);
        let services: Vec<_> = self.node_services(key.as_str()).cloned().collect();
        services.iter().for_each(|service| self.services.remove_row(service));
        let checks: Vec<_> = self.node_checks(key.as_str()).cloned().collect();
        checks.iter().for_each(|check| _ = self.remove_check_row(&check.node, &check.id));
    }
}

/// Answering without servers.
impl State {
    /// Lets the instances on the copied nodes stand for all instances of services that are not copied. Use it while no
    /// server can be reached: a host then still knows its own services.
    pub fn stand_alone(&mut self) -> ChangedTopics {
        let own = self.services.iter().filter(|own| self.lacks(&Topic::Service(own.name.key())));
        let mut touched = ChangedTopics::default();
        for service in own.cloned().collect::<Vec<_>>() {
            let key = service.name.key();
            let node = service.node.key();
            let id = service.id.key();
            let empty = ServiceEntry { name: service.name.clone(), index: Index(0), instances: 0 };
            let mut entry = self.names.get(&key).cloned().unwrap_or(empty);
            self.refresh_instance(&node, &id, &mut touched);
            let Some(instance) = self.instances.get(&(key.clone(), node, id)) else { continue };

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
            return ChangedTopics::default();
        }
        let lacking: ChangedTopics =
            self.names.keys().cloned().map(Topic::Service).filter(|topic| self.lacks(topic)).collect();
        lacking.iter().for_each(|topic| self.forget_copy(topic));
        lacking
    }

    /// This state as if nothing existed besides its copies, for a search that no server can answer.
    pub fn assume_whole(&self) -> Self {
        Self { copied: None, use_marks: None, ..self.clone() }
    }

    /// Whether instances on the copied nodes stand for this service. Other nodes may then have more.
    pub fn has_own_only(&self, topic: &Topic) -> bool {
        self.is_alone
            && matches!(topic, Topic::Service(key) if self.names.contains_key(key))
            && self.copied.as_ref().is_some_and(|copied| !copied.contains_key(topic))
    }
}

/// Coverage and use of topics.
impl State {
    /// Whether this state has only some services and nodes.
    pub fn is_partial(&self) -> bool {
        self.copied.is_some()
    }

    /// Whether this state has everything about a topic, to answer a question. Marks the topic as used.
    pub fn covers(&self, topic: &Topic) -> bool {
        // No short circuit, so that all are marked.
        self.further_topics(topic).fold(self.covers_rows(topic), |all, further| self.covers_rows(&further) & all)
    }

    /// What a question about the topic needs in addition, as far as this state can tell.
    pub fn further_topics<'a>(&'a self, topic: &'a Topic) -> impl Iterator<Item = Topic> + 'a {
        let service = if let Topic::Proxies(service) = topic { Some(service) } else { None };
        service.into_iter().flat_map(|service| self.proxy_names(service)).cloned().map(Topic::Service)
    }

    fn covers_rows(&self, topic: &Topic) -> bool {
        let Some(copied) = &self.copied else {
            self.use_marks.iter().for_each(|marks| marks.set(topic));
            return true;
        };
        if let Some(used) = copied.get(topic) {
            used.store(true, Relaxed);
            return true;
        }
        match topic {
            Topic::Queries
            | Topic::Query(_)
            | Topic::Access
            | Topic::Token(_)
            | Topic::AnyToken
            | Topic::Mesh
            | Topic::Intentions(_)
            | Topic::Roots => true,
            Topic::Service(_) => self.has_own_only(topic),
            Topic::Nodes
            | Topic::Timeline
            | Topic::Node(_)
            | Topic::Services
            | Topic::Proxies(_)
            | Topic::Checks
            | Topic::Status(_)
            | Topic::Coordinates
            | Topic::Key(_)
            | Topic::Prefix(_)
            | Topic::Sessions
            | Topic::Session(_)
            | Topic::SessionsOf(_) => false,
        }
    }

    /// Whether the state lacks this service, node or list of proxies. The index of a missing topic is 0.
    pub(super) fn lacks(&self, topic: &Topic) -> bool {
        self.is_partial() && (self.lacks_rows(topic) || self.further_topics(topic).any(|own| self.lacks_rows(&own)))
    }

    fn lacks_rows(&self, topic: &Topic) -> bool {
        let Some(copied) = &self.copied else { return false };
        topic.can_be_copied() && !copied.contains_key(topic) && !self.has_own_only(topic)
    }

    /// Records the use of this state, while it is whole.
    pub fn record_uses(&mut self, marks: Arc<UseMarks>) {
        self.use_marks = Some(marks);
    }

    /// The services and nodes used since the last call.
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
