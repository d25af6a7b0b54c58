//! The resources of one type that a client wants, and its versions of them.

use std::collections::{BTreeMap, BTreeSet};

use lictor_reads::ServiceSettings;
use lictor_registry::model::Index;
use tonic::Status;

use super::{
    cluster_name::ClusterName,
    request::{Names, Update, XdsRequest},
};

/// The name that stands for all.
const ALL: &str = "*";
/// The most names of one kind in requests.
pub(super) const MAX_NAMES: usize = 20_000;
/// Their greatest total length, in bytes.
const MAX_NAMES_BYTES: usize = 2 << 20;
/// The memory for a resource that `*` selects, without its name, in bytes.
const SELECTED_BYTES: usize = 384;

/// The subscription to one kind of resources.
#[derive(Debug, Default)]
pub(super) struct Subscription {
    /// Whether the client wants all resources of this kind.
    pub wants_all: bool,
    /// Whether the client has ever sent a name. From then on, no names mean none, not all.
    has_named: bool,
    /// The resources by name.
    pub items: BTreeMap<String, Item>,
    /// Those of them that no longer exist, until the client is notified.
    pub gone: BTreeSet<String>,
    /// Whether the client waits for a response, even if nothing has changed.
    pub must_answer: bool,
    /// The number of the last response.
    pub nonce: String,
    /// The version of the list of services that `items` was last compared with; `None`: it must be compared.
    listed: Option<u64>,
}

/// A resource that the client wants.
#[derive(Debug)]
pub(super) struct Item {
    /// Whether the client named it, so that it stays when the service has no instances.
    pub is_named: bool,
    /// What the name selects; `None` if it is not that of a cluster.
    pub cluster: Option<ClusterName>,
    /// The data with which the client's version was last compared.
    pub compared_with: Option<Basis>,
    /// The last known settings of its service; `None` if it has none that the client may read.
    pub settings: Option<ServiceSettings>,
    /// What the client has.
    pub version: Version,
}

/// Identifies the data that a resource is made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Basis {
    /// Only the client's settings and permissions.
    Client,
    /// The list of services with this version.
    Services(u64),
    /// The service in the cluster's name.
    Service(Index),
    /// The service that has the whole name of the cluster.
    WholeName(Index),
    /// A subscription with this version.
    Remote(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Version {
    /// The client waits for it.
    Unsent,
    /// There is no such resource, and the client knows that.
    Missing,
    Sent(u64),
}

impl Subscription {
    /// Applies a request. `is_first` marks the first request for this type.
    ///
    /// # Errors
    /// The names are too many or too long.
    pub fn apply(
        &mut self,
        request: &XdsRequest,
        is_first: bool,
        parse: impl Fn(&str) -> Option<ClusterName>,
    ) -> Result<(), Status> {
        // The client has not seen the last response yet, and sends all names again when it has. Changes are sent only once.
        if matches!(request.names, Names::All(_))
            && !is_first
            && !request.nonce.is_empty()
            && request.nonce != self.nonce
        {
            return Ok(());
        }

        let wanted_all = self.wants_all;
        let (added, removed): (Vec<&String>, Vec<String>) = match &request.names {
            Names::All(names) => {
                self.has_named |= !names.is_empty();
                self.wants_all = !self.has_named || names.iter().any(|name| name == ALL);
                let names: BTreeSet<&String> = names.iter().collect();
                let named = self.items.iter().filter(|(_, item)| item.is_named).map(|(name, _)| name);
                let removed = named.filter(|name| !names.contains(name)).cloned().collect();
                let has = |name: &str| self.items.get(name).is_some_and(|item| item.is_named);
                (names.into_iter().filter(|name| !has(name)).collect(), removed)
            }
            Names::Changes { added, removed } => {
                self.wants_all |= added.iter().any(|name| name == ALL) || is_first && added.is_empty();
                self.wants_all &= removed.iter().all(|name| name != ALL);
                (added.iter().collect(), removed.clone())
            }
        };
        let added: Vec<&String> = added.into_iter().filter(|name| *name != ALL).collect();
        self.must_answer |= is_first || !added.is_empty() || !removed.is_empty() || self.wants_all != wanted_all;

        if wanted_all && !self.wants_all {
            self.items.retain(|_, item| item.is_named);
        }
        for name in removed {
            if let Some(item) = self.items.remove(&name).filter(|_| self.wants_all) {
                // The client cannot know whether `*` includes it, so it gets the resource again, or its removal.
                self.items.insert(name, Item { version: Version::Sent(0), ..Item::new(item.cluster, false) });
            }
        }
        for name in added {
            // A client that asks again has lost the resource.
            self.items.insert(name.clone(), Item::new(parse(name), true));
        }
        // The protocol has versions only in the first request, whose size limits their number.
        for (name, version) in request.versions.iter().filter(|_| is_first) {
            let item = self.items.entry(name.clone()).or_insert_with(|| Item::new(parse(name), false));
            item.version = u64::from_str_radix(version, 16).map_or(Version::Unsent, Version::Sent);
        }

        self.listed = None;
        self.check_limits()
    }

    /// The names that the client has sent.
    pub fn requested(&self) -> impl Iterator<Item = &String> {
        self.items.iter().filter(|(_, item)| item.is_named || !self.wants_all).map(|(name, _)| name)
    }

    /// The memory for the other resources, in bytes.
    pub fn selected_bytes(&self) -> usize {
        let selected = self.items.iter().filter(|(_, item)| !item.is_named && self.wants_all);
        selected.map(|(name, _)| SELECTED_BYTES + name.len()).sum()
    }

    /// The resources that only `*` selects do not count, because the catalog limits them.
    fn check_limits(&self) -> Result<(), Status> {
        let (count, bytes) = self.requested().fold((0, 0), |(count, bytes), name| (count + 1, bytes + name.len()));
        if count > MAX_NAMES {
            let reason = format!("{count} names of one kind: at most {MAX_NAMES} are possible");
            return Err(Status::invalid_argument(reason));
        }
        if bytes > MAX_NAMES_BYTES {
            let reason = format!("{bytes} bytes of names of one kind: at most {MAX_NAMES_BYTES} are possible");
            return Err(Status::invalid_argument(reason));
        }
        Ok(())
    }

    /// Updates the resources that `*` selects, if the list of services has changed.
    pub fn expand_wildcard(&mut self, version: u64, all: impl FnOnce() -> BTreeMap<String, Option<ClusterName>>) {
        if !self.wants_all || self.listed.replace(version) == Some(version) {
            return;
        }
        let all = all();
        let is_gone = |(name, item): &(&String, &Item)| !item.is_named && !all.contains_key(*name);
        self.gone = self.items.iter().filter(is_gone).map(|(name, _)| name.clone()).collect();
        for (name, cluster) in all {
            self.items.entry(name).or_insert_with(|| Item::new(cluster, false));
        }
    }

    /// Removes the resources that no longer exist. Returns those that the client has.
    pub fn remove_gone(&mut self) -> Vec<String> {
        let gone = std::mem::take(&mut self.gone).into_iter();
        gone.filter(|name| self.items.remove(name).is_some_and(|item| matches!(item.version, Version::Sent(_))))
            .collect()
    }

    /// Notes that a response was not sent, so that the next comparison finds its content again.
    pub fn retract(&mut self, update: Update) {
        self.must_answer = true;
        for name in update.resources.into_iter().map(|resource| resource.name).chain(update.removed) {
            let item = self.items.entry(name).or_insert_with_key(|name| {
                self.gone.insert(name.clone());
                Item::new(None, false)
            });
            // The client may have an older version, and must learn of its removal.
            item.version = Version::Sent(0);
            item.compared_with = None;
        }
    }

    /// Sends a resource again, even if it does not change.
    pub fn send_again(&mut self, name: &str) {
        if let Some(item) = self.items.get_mut(name) {
            item.version = Version::Unsent;
        }
    }
}

impl Item {
    fn new(cluster: Option<ClusterName>, is_named: bool) -> Self {
        Self { is_named, cluster, compared_with: None, settings: None, version: Version::Unsent }
    }
}
