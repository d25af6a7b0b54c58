//! The objects of a cluster, and which instances their changes concern. No I/O.
//!
//! Several Services may have the same name in the catalog, and then share IDs. So changes are recorded by that name.
//!
//! A name belongs to the namespace of its oldest Service, and of the other namespaces only trusted ones share it. Even default names
//! collide: `api-eu-shop` is that of both `shop/api-eu` and `eu-shop/api`.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use serde::de::DeserializeOwned;

use super::objects::{Endpoint, EndpointSlice, Metadata, Node, ObjectName, Service};
use crate::{
    arguments::Selection,
    mapping::{
        annotations::TRUST_REMEDY,
        instances::{self, Instances, Scope},
        merge::{Merged, merge},
        node_port::NodeAddresses,
        template::{Addresses, Template},
    },
};

#[derive(Default)]
pub struct Inventory {
    selection: Selection,
    /// Of the Services that are synced.
    templates: BTreeMap<ObjectName, Template>,
    /// By the name in lower case, as the catalog compares it.
    claims: Groups<String>,
    slices: BTreeMap<ObjectName, EndpointSlice>,
    slices_by_service: Groups<ObjectName>,
    node_addresses: NodeAddresses,
    /// The invalid annotations of each Service that has any.
    pub problems: BTreeMap<ObjectName, String>,
    /// What Services with the same name lose, by the name in the catalog. `None` after a change.
    conflicts: BTreeMap<String, Option<BTreeSet<String>>>,
    changes: BTreeMap<String, Scope>,
}

impl Inventory {
    pub fn new(selection: Selection) -> Self {
        Self { selection, ..Self::default() }
    }

    /// The instances of a service that belong into the catalog.
    pub fn instances(&self, name: &str, scope: &Scope) -> Instances {
        self.merged(name, scope).instances
    }

    /// The namespace that has a name in this cluster, unless it is trusted. Others may still have the name in the catalog.
    pub fn untrusted_owner(&self, name: &str) -> Option<String> {
        let oldest = self.oldest_claim(name).filter(|oldest| !oldest.is_trusted)?;
        Some(oldest.source.namespace.clone())
    }

    fn claims(&self, name: &str) -> impl Iterator<Item = &Template> + use<'_> {
        self.claims.0.get(&name.to_lowercase()).into_iter().flatten().map(|service| &self.templates[service])
    }

    fn oldest_claim(&self, name: &str) -> Option<&Template> {
        self.claims(name).min_by_key(|template| &template.created)
    }

    /// Marks all spellings of a name, because its owner may have changed.
    fn mark_name(&mut self, name: String) {
        let spellings = Vec::from_iter(self.claims(&name).map(|template| template.name.clone()));
        self.changes.extend(spellings.into_iter().chain([name]).map(|name| (name, Scope::All)));
    }

    fn merged(&self, name: &str, scope: &Scope) -> Merged {
        let Some(Template { source: owner, .. }) = self.oldest_claim(name) else { return Merged::default() };
        let (admitted, refused): (Vec<_>, Vec<_>) = self
            .claims(name)
            .filter(|template| template.name == name)
            .partition(|template| template.is_trusted || template.source.namespace == owner.namespace);

        let mut merged = merge(admitted.into_iter().map(|template| {
            let slices = self.slices_by_service.0.get(&template.source).into_iter().flatten();
            let slices: Vec<_> = slices.map(|slice| &self.slices[slice]).collect();
            (template, instances::of_service(template, &slices, &self.node_addresses, scope))
        }));
        merged.conflicts.extend(refused.into_iter().map(|Template { source, .. }| {
            format!("Service {source}: the name {name:?} belongs to the older Service {owner} (rename it, or {TRUST_REMEDY})")
        }));
        merged
    }

    /// A message for each Service that loses its name or a value to another one. It follows the changes that were taken.
    pub fn conflicts(&mut self) -> Vec<String> {
        let mut conflicts = mem::take(&mut self.conflicts);
        let mut messages = Vec::new();
        for (name, known) in &mut conflicts {
            messages.extend(known.get_or_insert_with(|| self.merged(name, &Scope::All).conflicts).iter().cloned());
        }
        self.conflicts = conflicts;
        messages
    }

    /// What may have changed since the last call, by the name in the catalog.
    pub fn take_changes(&mut self) -> BTreeMap<String, Scope> {
        for name in self.changes.keys() {
            if self.claims(name).count() > 1 {
                self.conflicts.insert(name.clone(), None);
            } else {
                self.conflicts.remove(name);
            }
        }
        mem::take(&mut self.changes)
    }

    /// The names of all wanted services.
    pub fn service_names(&self) -> impl Iterator<Item = &String> {
        BTreeSet::from_iter(self.templates.values().map(|template| &template.name)).into_iter()
    }

    fn mark_endpoints<'a>(&mut self, service: &ObjectName, endpoints: impl IntoIterator<Item = &'a Endpoint>) {
        let Some(template) = self.templates.get(service) else { return };
        let scope = self.changes.entry(template.name.clone()).or_insert_with(|| Scope::Addresses(BTreeSet::new()));
        let Scope::Addresses(changed) = scope else { return };
        match &template.addresses {
            Addresses::Fixed(addresses) => changed.extend(addresses.iter().cloned()),
            Addresses::Pods | Addresses::Nodes => {
                changed.extend(endpoints.into_iter().flat_map(|endpoint| endpoint.addresses.iter().cloned()));
            }
        }

        // The instance of a pod's IPv6 endpoint depends on its IPv4 endpoint.
        if template.addresses == Addresses::Nodes {
            let slices = self.slices_by_service.0.get(service).into_iter().flatten();
            let endpoints = slices.filter_map(|slice| self.slices.get(slice)).flat_map(|slice| &slice.endpoints);
            let ipv6 = endpoints.filter(|endpoint| endpoint.is_ipv6());
            changed.extend(ipv6.flat_map(|endpoint| endpoint.addresses.iter().cloned()));
        }
    }
}

/// A kind of objects in the inventory.
pub trait Object: DeserializeOwned {
    /// In the plural.
    const KIND: &'static str;
    const PATH: &'static str;

    fn metadata(&self) -> &Metadata;

    fn names(inventory: &Inventory) -> BTreeSet<ObjectName>;

    /// Adds, replaces or removes an object.
    fn set(inventory: &mut Inventory, name: ObjectName, object: Option<Self>);
}

impl Object for Service {
    const KIND: &'static str = "Services";
    const PATH: &'static str = "/api/v1/services";

    fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    fn names(inventory: &Inventory) -> BTreeSet<ObjectName> {
        inventory.templates.keys().chain(inventory.problems.keys()).cloned().collect()
    }

    fn set(inventory: &mut Inventory, name: ObjectName, service: Option<Self>) {
        let mut problems = Vec::new();
        let template = service.and_then(|service| Template::of(service, &inventory.selection, &mut problems));
        if problems.is_empty() {
            inventory.problems.remove(&name);
        } else {
            inventory.problems.insert(name.clone(), format!("Service {name}: {}", problems.join("; ")));
        }
        if inventory.templates.get(&name) == template.as_ref() {
            return;
        }

        if let Some(old) = inventory.templates.remove(&name) {
            inventory.claims.remove(&old.name.to_lowercase(), &name);
            inventory.mark_name(old.name);
        }
        if let Some(new) = template {
            let claimed = new.name.clone();
            inventory.claims.insert(claimed.to_lowercase(), name.clone());
            inventory.templates.insert(name, new);
            inventory.mark_name(claimed);
        }
    }
}

impl Object for EndpointSlice {
    const KIND: &'static str = "EndpointSlices";
    const PATH: &'static str = "/apis/discovery.k8s.io/v1/endpointslices";

    fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    fn names(inventory: &Inventory) -> BTreeSet<ObjectName> {
        inventory.slices.keys().cloned().collect()
    }

    fn set(inventory: &mut Inventory, name: ObjectName, new: Option<Self>) {
        let old = inventory.slices.remove(&name);
        match (&old, &new) {
            (Some(old), Some(new)) if old.service() == new.service() && old.ports == new.ports => {
                let [before, after] = [old, new].map(|slice| BTreeSet::from_iter(&slice.endpoints));
                inventory.mark_endpoints(&new.service(), before.symmetric_difference(&after).copied());
            }
            _ => old.iter().chain(&new).for_each(|slice| inventory.mark_endpoints(&slice.service(), &slice.endpoints)),
        }

        if let Some(old) = old {
            inventory.slices_by_service.remove(&old.service(), &name);
        }
        if let Some(new) = new {
            inventory.slices_by_service.insert(new.service(), name.clone());
            inventory.slices.insert(name, new);
        }
    }
}

impl Object for Node {
    const KIND: &'static str = "Nodes";
    const PATH: &'static str = "/api/v1/nodes";

    fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    fn names(inventory: &Inventory) -> BTreeSet<ObjectName> {
        inventory.node_addresses.keys().map(|name| ObjectName { name: name.clone(), ..ObjectName::default() }).collect()
    }

    fn set(inventory: &mut Inventory, ObjectName { name, .. }: ObjectName, node: Option<Self>) {
        let new = node.map(|node| node.addresses(inventory.selection.node_port_sync_type));
        let old = match &new {
            Some(addresses) => inventory.node_addresses.insert(name, addresses.clone()),
            None => inventory.node_addresses.remove(&name),
        };
        if old != new {
            let on_nodes = inventory.templates.values().filter(|template| template.addresses == Addresses::Nodes);
            inventory.changes.extend(on_nodes.map(|template| (template.name.clone(), Scope::All)));
        }
    }
}

/// Objects by a key. No group is empty.
#[derive(Default)]
struct Groups<K>(BTreeMap<K, BTreeSet<ObjectName>>);

impl<K: Ord> Groups<K> {
    fn insert(&mut self, key: K, member: ObjectName) {
        self.0.entry(key).or_default().insert(member);
    }

    fn remove(&mut self, key: &K, member: &ObjectName) {
        let Some(group) = self.0.get_mut(key) else { return };
        group.remove(member);
        if group.is_empty() {
            self.0.remove(key);
        }
    }
}
