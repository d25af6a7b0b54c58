//! The proxies of each service in a service mesh, for `connect` lookups.
//!
//! The table is derived from the services' rows, so snapshots do not contain it. The index of a service's proxies is
//! the highest index of the services to which the proxies belong. Removing a proxy changes the index like removing a
//! service's last instance.

use std::sync::Arc;

use super::{ChangedTopics, Instance, State, Topic};
use crate::model::{Index, Key, Service};

impl State {
    /// The instances through which mesh clients reach a service, by node and ID: its proxies, and its own instances
    /// that do not need a proxy.
    pub fn connect_instances(&self, name: &str) -> Vec<&Arc<Instance>> {
        let service = Key::new(name);
        let mut found: Vec<_> = self.instances(name).filter(|instance| instance.service.mesh.is_native).collect();
        for proxy in self.proxy_names(&service) {
            let proxies = self.instances(proxy.as_str());
            found.extend(proxies.filter(|instance| instance.service.proxied().as_ref() == Some(&service)));
        }
        found.sort_by_cached_key(|instance| (instance.node.name.key(), instance.service.id.key()));
        found
    }

    /// The names of the services whose instances are its proxies.
    pub(super) fn proxy_names<'a>(&'a self, service: &'a Key) -> impl Iterator<Item = &'a Key> {
        self.proxy_counts(service).map(|(name, _)| name)
    }

    /// These names, each with the number of its instances that are such proxies.
    pub(super) fn proxy_counts<'a>(&'a self, service: &'a Key) -> impl Iterator<Item = (&'a Key, usize)> {
        let rest = self.proxies.range((service.clone(), Key::default())..);
        rest.take_while(move |((of, _), _)| of == service).map(|((_, name), count)| (name, *count))
    }

    /// Whether a service has proxies.
    pub(super) fn has_proxies(&self, service: &Key) -> bool {
        self.proxy_names(service).next().is_some()
    }

    pub(super) fn index_of_proxies(&self, service: &Key) -> Index {
        let indexes = self.proxy_names(service).map(|name| self.index_of(&Topic::Service(name.clone())));
        indexes.max().unwrap_or_default().max(self.indexes.services_gone)
    }

    /// Adds an instance that has been inserted into the tables.
    pub(super) fn add_proxy(&mut self, service: &Service) {
        if let Some(proxied) = service.proxied() {
            *self.proxies.entry((proxied, service.name.key())).or_default() += 1;
        }
    }

    /// Removes an instance that has been removed from the tables or replaced.
    pub(super) fn remove_proxy(&mut self, service: &Service, touched: &mut ChangedTopics) {
        let Some(proxied) = service.proxied() else { return };
        touched.insert(Topic::Proxies(proxied.clone()));
        let names = (proxied, service.name.key());
        if let Some(instances) = self.proxies.get_mut(&names) {
            *instances -= 1;
            if *instances == 0 {
                self.proxies.remove(&names);
                self.indexes.services_gone = self.index;
            }
        }
    }
}
