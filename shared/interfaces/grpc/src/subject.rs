//! The three kinds of subject and how each is listed from a snapshot: the instances of a service,
//! all services, and a node with its instances. Pure functions of the snapshot and the previous
//! rows, which are reused if they have not changed. The order is the same on every node.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use lictor_proto::v1;
use lictor_registry::{
    model::Key,
    state::{Instance, State, Topic},
};
use prost::Message;

/// Identifies a row: node and instance ID, or the name of a service.
pub type Identity = (Key, Key);

/// The message for one instance or service.
pub trait Row: Message + Clone + PartialEq + Default + 'static {
    /// The ID that is sent when the row is removed.
    type Id: Send + 'static;

    fn id(&self) -> Self::Id;
}

impl Row for v1::Instance {
    type Id = v1::InstanceId;

    fn id(&self) -> v1::InstanceId {
        self.id.clone().unwrap_or_default()
    }
}

impl Row for v1::ServiceName {
    type Id = String;

    fn id(&self) -> String {
        self.name.clone()
    }
}

/// A row, shared by all streams.
#[derive(Debug)]
pub struct Entry<R> {
    /// The identity, by which entries are sorted.
    pub identity: Identity,
    /// The message.
    pub row: R,
    /// The digest of the row's bytes.
    pub digest: u64,
    /// The size of the encoded row.
    pub bytes: usize,
    /// The instance that the row was made from, if any.
    pub instance: Option<Arc<Instance>>,
}

impl<R: Row> Entry<R> {
    fn new(identity: Identity, row: R, instance: Option<Arc<Instance>>) -> Self {
        Self { identity, digest: digest(&row), bytes: row.encoded_len(), row, instance }
    }
}

/// A digest of the message's content. It may differ between versions of Lictor.
pub fn digest(message: &impl Message) -> u64 {
    let mut hasher = DefaultHasher::new();
    message.encode_to_vec().hash(&mut hasher);
    hasher.finish()
}

/// The whole content of a subject.
#[derive(Debug)]
pub struct Content<R> {
    /// The node, if a node is watched and exists.
    pub node: Option<v1::Node>,
    /// The rows, sorted by identity.
    pub entries: Vec<Arc<Entry<R>>>,
}

impl<R> Default for Content<R> {
    fn default() -> Self {
        Self { node: None, entries: Vec::new() }
    }
}

impl<R> Content<R> {
    /// Whether two contents are equal, if one was made from the other.
    pub fn is_same(&self, other: &Self) -> bool {
        let same = |(a, b): (&Arc<Entry<R>>, &Arc<Entry<R>>)| Arc::ptr_eq(a, b);
        self.node == other.node
            && self.entries.len() == other.entries.len()
            && self.entries.iter().zip(&other.entries).all(same)
    }
}

/// Something that can be watched.
pub trait Subject: Send + Sync + 'static {
    /// The message for each part of the subject.
    type Row: Row;

    /// The topic that is touched when the subject changes.
    fn topic(&self) -> Topic;

    /// Lists the subject's content in `state`. Reuses unchanged entries of `previous`.
    fn list(&self, state: &State, previous: &Content<Self::Row>) -> Content<Self::Row>;
}

/// Iterates over the previous entries by identity.
struct Previous<'a, R> {
    entries: &'a [Arc<Entry<R>>],
}

impl<'a, R> Previous<'a, R> {
    /// The entry with this identity. Must be called in ascending order.
    fn find(&mut self, identity: &Identity) -> Option<&'a Arc<Entry<R>>> {
        let behind = self.entries.iter().take_while(|entry| entry.identity < *identity).count();
        self.entries = &self.entries[behind..];
        self.entries.first().filter(|entry| entry.identity == *identity)
    }
}

/// The instances of the service with this name.
pub struct ServiceSubject(pub Key);

impl Subject for ServiceSubject {
    type Row = v1::Instance;

    fn topic(&self) -> Topic {
        Topic::Service(self.0.clone())
    }

    fn list(&self, state: &State, previous: &Content<v1::Instance>) -> Content<v1::Instance> {
        Content::of_instances(state.instances(self.0.as_str()), previous)
    }
}

impl Content<v1::Instance> {
    /// The rows of instances that are sorted by node and ID. Reuses unchanged entries of `previous`.
    pub fn of_instances<'a>(instances: impl Iterator<Item = &'a Arc<Instance>>, previous: &Self) -> Self {
        let mut previous = Previous { entries: &previous.entries };
        let entry = |instance: &Arc<Instance>| {
            let identity = (instance.node.name.key(), instance.service.id.key());
            match previous.find(&identity) {
                Some(entry) if entry.instance.as_ref().is_some_and(|made_from| Arc::ptr_eq(made_from, instance)) => {
                    entry.clone()
                }
                _ => Arc::new(Entry::new(identity, (&**instance).into(), Some(instance.clone()))),
            }
        };
        Self { node: None, entries: instances.map(entry).collect() }
    }
}

/// All services.
pub struct NamesSubject;

impl Subject for NamesSubject {
    type Row = v1::ServiceName;

    fn topic(&self) -> Topic {
        Topic::Services
    }

    fn list(&self, state: &State, previous: &Content<v1::ServiceName>) -> Content<v1::ServiceName> {
        let mut previous = Previous { entries: &previous.entries };
        let mut instances = state.all_instances().peekable();
        let entry = |service: &lictor_registry::state::ServiceEntry| {
            let name = service.name.key();
            let mut tags = BTreeSet::new();
            let mut count = 0;
            // Both iterators are sorted by name.
            while let Some(instance) = instances.next_if(|instance| instance.service.name.key() <= name) {
                count += 1;
                tags.extend(&instance.service.tags);
            }
            let tags = tags.into_iter().map(ToString::to_string).collect();
            let row = v1::ServiceName { name: service.name.to_string(), tags, instances: count };
            reuse_or_create(&mut previous, (name, Key::default()), row)
        };
        Content { node: None, entries: state.services().map(entry).collect() }
    }
}

/// The node with this name and all its instances.
pub struct NodeSubject(pub Key);

impl Subject for NodeSubject {
    type Row = v1::Instance;

    fn topic(&self) -> Topic {
        Topic::Node(self.0.clone())
    }

    fn list(&self, state: &State, previous: &Content<v1::Instance>) -> Content<v1::Instance> {
        let name = self.0.as_str();
        let of_node = Key::default();
        let Some(node) = state.node(name) else { return Content::default() };
        let mut previous = Previous { entries: &previous.entries };
        let entry = |service: &Arc<lictor_registry::model::Service>| {
            let id = service.id.key();
            let checks = state.checks_about(&self.0, &of_node).chain(state.checks_about(&self.0, &id)).cloned();
            let instance =
                Instance { node: node.clone(), service: service.clone(), checks: checks.collect(), hint: None };
            reuse_or_create(&mut previous, (self.0.clone(), id), (&instance).into())
        };
        let entries = state.node_services(name).map(entry).collect();
        Content { node: Some(v1::Node::new(node, state.checks_about(&self.0, &of_node))), entries }
    }
}

/// Reuses the previous entry if the row has not changed.
fn reuse_or_create<R: Row>(previous: &mut Previous<'_, R>, identity: Identity, row: R) -> Arc<Entry<R>> {
    match previous.find(&identity) {
        Some(entry) if entry.row == row => entry.clone(),
        _ => Arc::new(Entry::new(identity, row, None)),
    }
}
