//! Inserts rows into the tables and removes them, one by one (changes) or all together (snapshots).
//!
//! [`State::put`] is the only function that modifies the catalog of a whole state. `apply` calls it on a server,
//! `absorb` on a sidecar, and the [`Loader`] after a restart, so all three maintain the same indexes.

use std::sync::Arc;

use imbl::Vector;
use lictor_base::time::Time;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{
    AccessRow, ChangedTopics, CoordinationIndexes, Indexes, Instance, MeshRow, NodeEntry, ServiceEntry, State,
    StateWithKeys, Topic,
};
use crate::{
    level::LevelRise,
    lineage::{Lineage, Position},
    model::{
        Autopilot, CaKey, Check, CheckId, ConsulRecord, Drain, Host, Index, Key, KeyValue, Node, NodeCoordinate,
        NodeName, PreparedQuery, SESSION, Service, ServiceId, ServiceName, Session, Status,
        timeline::{Block, Head, Mark, Scope, Series},
    },
};

/// One row of a change. `...Gone` removes a row; its dependent rows are removed earlier in the same change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Row {
    Node(Arc<Node>),
    /// A removed node. Its services and checks were removed before.
    NodeGone(NodeName),
    Service(Arc<Service>),
    /// A removed instance. Its checks were removed before.
    ServiceGone(NodeName, ServiceId),
    Check(Arc<Check>),
    CheckGone(NodeName, CheckId),
    Coordinate(Arc<NodeCoordinate>),
    CoordinateGone(NodeName),
    Autopilot(Arc<Autopilot>),
    /// A new or changed prepared query. In a change, it has no token.
    Query(Arc<PreparedQuery>),
    QueryGone(Uuid),
    /// A row of the access control tables. In a change, it has no secrets.
    Access(AccessRow),
    Mesh(MeshRow),
}

/// The effects of one command, sufficient to repeat them on another node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    /// The position of the state after the command.
    pub position: Position,
    /// The changed rows in order; empty if nothing changed.
    pub rows: Vec<Row>,
}

/// A part of a complete state, in a snapshot or at the start of a watch stream. [`Table`](super::Table) defines which
/// records sidecars and archives get.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// A node with the index of the last change on it.
    Node(Arc<Node>, Index),
    Service(Arc<Service>),
    Check(Arc<Check>),
    /// A service with the index of its last change.
    ServiceIndex(ServiceName, Index),
    Coordinate(Arc<NodeCoordinate>),
    Autopilot(Arc<Autopilot>),
    Query(Arc<PreparedQuery>),
    /// A row of the access control tables. Only the last parts of a restore have removals.
    Access(AccessRow),
    /// The catalog's indexes that do not belong to a row.
    Indexes(Indexes),
    /// The cluster and the epochs. Archives do not have it, because a restore does not change them.
    Lineage(Lineage),
    Level(Arc<LevelRise>),
    Key(Arc<KeyValue>),
    /// A deleted key with the index of its deletion and its expiry time.
    KeyGone(SmolStr, Index, Time),
    /// A lock that cannot be acquired before this time.
    LockDelay(SmolStr, Time),
    Session(Arc<Session>),
    /// The indexes of keys and sessions that do not belong to a row.
    CoordinationIndexes(CoordinationIndexes),
    /// A record of a restored Consul archive that Lictor does not use.
    Consul(Arc<ConsulRecord>),
    /// A restore in progress, and when its last part was received.
    Restoring(Uuid, Time),
    /// A received part of that restore.
    Staged(Arc<[Record]>),
    /// The last write of a writer.
    LastWrite(Arc<super::LastWrite>),
    /// The index of the latest write whose writer was forgotten.
    WritesForgotten(Index),
    /// The settings and bounds of the timeline.
    TimelineHead(Head),
    /// Entries of the timeline.
    Timeline(Block),
    /// Keys whose versions were removed, and when.
    Purge(Scope, Mark),
    /// The recent changes of a check, by its node and ID, and when their series ends.
    Series(SmolStr, Series, Time),
    Drain(Arc<Drain>),
    Host(Arc<Host>),
    /// A config entry or the mesh's CA. Likewise, only a restore has removals.
    Mesh(MeshRow),
    CaKey(Arc<CaKey>),
    Revocation(Arc<super::Revocation>),
}

impl StateWithKeys {
    /// The complete state in an order that a [`Loader`] accepts, for snapshots on a server.
    pub fn records(&self) -> impl Iterator<Item = Record> {
        self.records_of(|_| true)
    }
}

impl State {
    /// Applies a change from a server.
    pub fn absorb(&mut self, change: &Change) -> ChangedTopics {
        let mut touched = ChangedTopics::default();
        self.move_to(change.position);
        for row in &change.rows {
            self.put(row, &mut touched);
        }
        touched
    }

    /// The indexes of keys and sessions that do not belong to a row.
    pub(super) fn coordination_indexes(&self) -> CoordinationIndexes {
        CoordinationIndexes {
            keys: self.keys.index,
            keys_forgotten: self.keys.forgotten,
            sessions: self.sessions.index,
            sessions_gone: self.sessions.gone,
            ahead: self.ahead,
        }
    }

    /// Inserts or removes one row, at the state's current index.
    pub(super) fn put(&mut self, row: &Row, touched: &mut ChangedTopics) {
        match row {
            Row::Node(node) => self.put_node(node, touched),
            Row::NodeGone(name) => self.remove_node(&name.key(), touched),
            Row::Service(service) => self.put_service(service, touched),
            Row::ServiceGone(node, id) => self.remove_service(node.key(), id.key(), touched),
            Row::Check(check) => self.put_check(check, touched),
            Row::CheckGone(node, id) => self.remove_check(node.key(), id.key(), touched),
            Row::Coordinate(coordinate) => {
                self.coordinates.insert(coordinate.node.key(), coordinate.clone());
                self.touch_coordinates(touched);
            }
            Row::CoordinateGone(node) => {
                self.coordinates.remove(&node.key());
                self.touch_coordinates(touched);
            }
            Row::Autopilot(autopilot) => self.autopilot = Some(autopilot.clone()),
            Row::Query(query) => self.put_query(query, touched),
            Row::QueryGone(id) => self.remove_query(*id, touched),
            Row::Access(row) => self.put_access(row, touched),
            Row::Mesh(row) => self.put_mesh(row, touched),
        }
    }

    fn put_node(&mut self, node: &Arc<Node>, touched: &mut ChangedTopics) {
        let key = node.name.key();
        let old = self.nodes.insert(key.clone(), NodeEntry { node: node.clone(), index: self.index });
        if let Some(id) = old.and_then(|entry| entry.node.id) {
            self.ids.remove(&id);
        }
        if let Some(id) = node.id {
            self.ids.insert(id, key.clone());
        }

        self.indexes.nodes = self.index;
        touched.insert(Topic::Nodes);
        touched.insert(Topic::Node(key.clone()));
        self.refresh_node(&key, touched);
    }

    fn remove_node(&mut self, key: &Key, touched: &mut ChangedTopics) {
        let Some(old) = self.nodes.remove(key) else { return };
        if let Some(id) = old.node.id
            && self.ids.get(&id) == Some(key)
        {
            self.ids.remove(&id);
        }

        self.indexes.nodes = self.index;
        self.indexes.nodes_gone = self.index;
        touched.insert(Topic::Nodes);
        touched.insert(Topic::Node(key.clone()));
    }

    fn put_service(&mut self, service: &Arc<Service>, touched: &mut ChangedTopics) {
        let node = service.node.key();
        let id = service.id.key();
        let name = service.name.key();
        let old = self.services.insert(service.clone());

        // Add before removing, so that the count of a re-registered proxy never drops to 0.
        self.add_proxy(service);
        if let Some(old) = &old {
            self.remove_proxy(old, touched);
        }

        let same_name = old.as_ref().is_some_and(|old| old.name.key() == name);
        if !same_name {
            if let Some(old) = old {
                self.remove_instance(old.name.key(), &node, &id, touched);
            }
            let new_entry = || ServiceEntry { name: service.name.clone(), index: self.index, instances: 0 };
            self.names.entry(name).or_insert_with(new_entry).instances += 1;
        }

        self.touch_services(&node, touched);
        self.refresh_service(service, &node, touched);
    }

    fn remove_service(&mut self, node: Key, id: Key, touched: &mut ChangedTopics) {
        let Some(old) = self.services.remove(&[node.as_str(), id.as_str()]) else { return };
        self.remove_proxy(&old, touched);
        self.remove_instance(old.name.key(), &node, &id, touched);
        self.touch_services(&node, touched);
    }

    fn touch_services(&mut self, node: &Key, touched: &mut ChangedTopics) {
        self.indexes.services = self.index;
        touched.insert(Topic::Services);
        self.touch_node(node, touched);
    }

    fn remove_instance(&mut self, name: Key, node: &Key, id: &Key, touched: &mut ChangedTopics) {
        self.remove_instance_row(&(name.clone(), node.clone(), id.clone()));
        if let Some(entry) = self.names.get_mut(&name) {
            entry.instances -= 1;
            entry.index = self.index;
            if entry.instances == 0 {
                self.names.remove(&name);
                self.indexes.services_gone = self.index;
            }
        }
        touched.insert(Topic::Service(name));
    }

    /// Inserts an instance into its table and the index of addresses.
    pub(super) fn insert_instance_row(&mut self, key: (Key, Key, Key), instance: Arc<Instance>) {
        let service = instance.service.clone();
        match self.instances.insert(key, instance) {
            Some(old) if Arc::ptr_eq(&old.service, &service) => return,
            Some(old) => self.remove_address(&old.service),
            None => {}
        }
        if !service.address.is_empty() {
            self.addressed.put(service);
        }
    }

    /// Removes an instance from its table and the index of addresses.
    pub(super) fn remove_instance_row(&mut self, key: &(Key, Key, Key)) {
        if let Some(old) = self.instances.remove(key) {
            self.remove_address(&old.service);
        }
    }

    fn remove_address(&mut self, service: &Arc<Service>) {
        // In a partial state, a renamed instance may arrive under its new name first.
        let indexed = self.addressed.get(&[&service.address, &service.node, &service.id]);
        if indexed.is_some_and(|row| Arc::ptr_eq(row, service)) {
            self.addressed.remove_row(service);
        }
    }

    fn put_check(&mut self, check: &Arc<Check>, touched: &mut ChangedTopics) {
        let node = check.node.key();
        let service_id = check.service_id.key();
        if let Some(old) = self.insert_check_row(check) {
            self.touch_check(&old, touched);
            let old_service_id = old.service_id.key();
            if old_service_id != service_id {
                self.refresh_checked_instances(&node, &old_service_id, touched);
            }
        }
        self.touch_check(check, touched);
        self.refresh_checked_instances(&node, &service_id, touched);
    }

    fn remove_check(&mut self, node: Key, id: Key, touched: &mut ChangedTopics) {
        let Some(old) = self.remove_check_row(node.as_str(), id.as_str()) else { return };
        self.touch_check(&old, touched);
        self.refresh_checked_instances(&node, &old.service_id.key(), touched);
    }

    /// Inserts a check into its table and the secondary indexes. Returns the row that it replaces.
    pub(super) fn insert_check_row(&mut self, check: &Arc<Check>) -> Option<Arc<Check>> {
        let old = self.checks.insert(check.clone());
        if let Some(old) = old.as_ref().filter(|old| Key::compare(&old.service_id, &check.service_id).is_ne()) {
            self.bound.remove_row(old);
        }
        self.bound.put(check.clone());
        if check.status == Status::Critical {
            self.critical.put(check.clone());
        } else if old.as_ref().is_some_and(|old| old.status == Status::Critical) {
            self.critical.remove_row(check);
        }

        if let Some(old) = old.as_ref().filter(|old| old.kind == SESSION) {
            self.session_checks.remove_row(old);
        }
        if check.kind == SESSION {
            self.session_checks.put(check.clone());
        }
        old
    }

    /// Removes a check from its table and the secondary indexes.
    pub(super) fn remove_check_row(&mut self, node: &str, id: &str) -> Option<Arc<Check>> {
        let old = self.checks.remove(&[node, id])?;
        self.bound.remove_row(&old);
        self.critical.remove_row(&old);
        self.session_checks.remove_row(&old);
        Some(old)
    }

    fn touch_check(&mut self, check: &Check, touched: &mut ChangedTopics) {
        self.indexes.checks = self.index;
        self.indexes.by_status[check.status as usize] = self.index;
        touched.insert(Topic::Checks);
        touched.insert(Topic::Status(check.status));
        self.touch_node(&check.node.key(), touched);
    }

    fn touch_coordinates(&mut self, touched: &mut ChangedTopics) {
        self.indexes.coordinates = self.index;
        touched.insert(Topic::Coordinates);
    }

    fn touch_node(&mut self, node: &Key, touched: &mut ChangedTopics) {
        if let Some(entry) = self.nodes.get_mut(node) {
            entry.index = self.index;
            touched.insert(Topic::Node(node.clone()));
        }
    }

    /// Rebuilds the instances that a check concerns: that of one service, or all on the node.
    fn refresh_checked_instances(&mut self, node: &Key, service_id: &Key, touched: &mut ChangedTopics) {
        if service_id.as_str().is_empty() {
            self.refresh_node(node, touched);
        } else {
            self.refresh_instance(node, service_id, touched);
        }
    }

    fn refresh_node(&mut self, node: &Key, touched: &mut ChangedTopics) {
        let ids: Vec<Key> = self.node_services(node.as_str()).map(|service| service.id.key()).collect();
        for id in ids {
            self.refresh_instance(node, &id, touched);
        }
    }

    pub(super) fn refresh_instance(&mut self, node_key: &Key, id: &Key, touched: &mut ChangedTopics) {
        if let Some(service) = self.services.get(&[node_key.as_str(), id.as_str()]).cloned() {
            self.refresh_service(&service, node_key, touched);
        }
    }

    /// Rebuilds the [`Instance`] of a service from its node and checks.
    fn refresh_service(&mut self, service: &Arc<Service>, node_key: &Key, touched: &mut ChangedTopics) {
        let Some(entry) = self.nodes.get(node_key) else { return };
        let no_service = Key::default();
        let id = service.id.key();
        let checks =
            self.checks_about(node_key, &no_service).chain(self.checks_about(node_key, &id)).cloned().collect();
        let instance = Instance { node: entry.node.clone(), service: service.clone(), checks, hint: None };
        let name = service.name.key();
        if let Some(proxied) = service.proxied() {
            touched.insert(Topic::Proxies(proxied));
        }

        self.insert_instance_row((name.clone(), node_key.clone(), id), Arc::new(instance));
        if let Some(entry) = self.names.get_mut(&name) {
            entry.index = self.index;
        }
        touched.insert(Topic::Service(name));
    }
}

/// Builds a state incrementally from the records of another. A clone is as cheap as that of a state.
#[derive(Clone, Debug, Default)]
pub struct Loader {
    state: State,
    touched: ChangedTopics,
    /// Loading a row overwrites indexes, so the saved ones are set at the end.
    node_indexes: Vector<(Key, Index)>,
    service_indexes: Vector<(ServiceName, Index)>,
    indexes: Indexes,
    lineage: Lineage,
}

impl Loader {
    /// Loads one record. Nodes must come before their services and checks. If checks come before their services, each
    /// instance is built only once.
    pub fn push(&mut self, record: Record) {
        match record {
            Record::Node(node, index) => {
                self.node_indexes.push_back((node.name.key(), index));
                self.state.put(&Row::Node(node), &mut self.touched);
            }
            Record::Service(service) => self.state.put(&Row::Service(service), &mut self.touched),
            Record::Check(check) => self.state.put(&Row::Check(check), &mut self.touched),
            Record::Coordinate(coordinate) => self.state.put(&Row::Coordinate(coordinate), &mut self.touched),
            Record::Autopilot(autopilot) => self.state.put(&Row::Autopilot(autopilot), &mut self.touched),
            Record::Query(query) => self.state.put(&Row::Query(query), &mut self.touched),
            Record::Access(row) => self.state.put(&Row::Access(row), &mut self.touched),
            Record::Mesh(row) => self.state.put(&Row::Mesh(row), &mut self.touched),
            Record::CaKey(key) => self.state.mesh.key = Some(key),
            Record::ServiceIndex(name, index) => self.service_indexes.push_back((name, index)),
            Record::Indexes(indexes) => self.indexes = indexes,
            Record::Lineage(lineage) => self.lineage = lineage,
            Record::Level(rise) => self.state.rise = Some(rise),
            Record::Key(row) => {
                let keys = &mut self.state.keys;
                let former_holder = keys.rows.get(&row.key).and_then(|former| former.session);
                keys.put(row, former_holder, Index(0));
            }
            Record::KeyGone(key, index, due) => self.state.keys.put_tombstone(key, index, due),
            Record::LockDelay(key, due) => self.state.keys.put_delay(key, due),
            Record::Session(session) => self.state.sessions.put(session),
            Record::CoordinationIndexes(indexes) => {
                let state = &mut self.state;
                state.keys.index = indexes.keys;
                state.keys.forgotten = indexes.keys_forgotten;
                state.sessions.index = indexes.sessions;
                state.sessions.gone = indexes.sessions_gone;
                state.ahead = indexes.ahead;
            }
            Record::Consul(record) => self.state.consul.push_back(record),
            Record::Restoring(id, time) => self.state.begin_restore(id, time),
            Record::Staged(records) => self.state.stage(records),
            Record::LastWrite(write) => self.state.writers.put(write),
            Record::WritesForgotten(index) => self.state.writers.forgotten = index,
            Record::TimelineHead(head) => self.state.timeline.head = head,
            Record::Timeline(block) => self.state.timeline.logs.load(&block),
            Record::Purge(scope, mark) => _ = self.state.timeline.purges.insert(scope, mark),
            Record::Drain(drain) => _ = self.state.drains.insert(drain.selector.key(), drain),
            Record::Host(host) => self.state.hosts.put(host),
            Record::Revocation(row) => self.state.revocations.put(row),
            Record::Series(check, series, end) => self.state.timeline.series.insert(check, end, series),
        }
        self.touched.clear();
    }

    /// Returns the complete state of a server at this log index.
    #[must_use]
    pub fn finish_at(self, log_index: u64) -> StateWithKeys {
        let index = Index(log_index.saturating_add(self.state.ahead));
        self.finish(index)
    }

    /// Returns the complete state at `index`.
    #[must_use]
    pub fn finish(self, index: Index) -> StateWithKeys {
        let mut state = self.state;
        for (node, index) in self.node_indexes {
            if let Some(entry) = state.nodes.get_mut(&node) {
                entry.index = index;
            }
        }
        for (name, index) in self.service_indexes {
            if let Some(entry) = state.names.get_mut(&name.key()) {
                entry.index = index;
                entry.name = name;
            }
        }

        state.indexes = self.indexes;
        state.index = index;
        state.keys.rows.loaded = index;
        state.timeline.logs.loaded = index;
        state.load_lineage(self.lineage);
        StateWithKeys(state)
    }
}
