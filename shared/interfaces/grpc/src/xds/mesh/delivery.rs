//! Compares the resources of a proxy with the versions that its client has.

use std::collections::BTreeMap;

use tonic::Status;

use super::config::{Config, KINDS, Resources};
use crate::xds::{
    request::{NamedResource, Update, XdsRequest},
    resources::ResourceType,
    subscription::{Subscription, Version},
};

#[derive(Default)]
pub(super) struct Delivery {
    subscriptions: BTreeMap<ResourceType, Subscription>,
    /// The number of comparisons. Each may have other names.
    rounds: u64,
    responses: u64,
}

impl Delivery {
    /// # Errors
    /// The names are too many or too long.
    pub fn apply(&mut self, kind: ResourceType, request: &XdsRequest) -> Result<(), Status> {
        let is_first = !self.subscriptions.contains_key(&kind);
        self.subscriptions.entry(kind).or_default().apply(request, is_first, |_| None)
    }

    /// The names that the client has sent.
    pub fn requested(&self) -> impl Iterator<Item = &String> {
        self.subscriptions.values().flat_map(Subscription::requested)
    }

    /// The responses that bring the client up to date, in order.
    pub fn updates(&mut self, config: &Config, is_incremental: bool, index: u64) -> Vec<Update> {
        // A cluster is removed after the listeners that lead to it.
        let steps =
            KINDS.into_iter().map(|kind| (kind, kind != ResourceType::Cluster)).chain([(ResourceType::Cluster, true)]);
        let mut updates = Vec::new();
        for (kind, removes) in steps {
            let (Some(subscription), Some(resources)) = (self.subscriptions.get_mut(&kind), config.resources(kind))
            else {
                continue;
            };
            self.rounds += 1;
            subscription.expand_wildcard(self.rounds, || resources.keys().map(|name| (name.clone(), None)).collect());

            // In the other variant, a response must have all clusters or listeners.
            let needs_all = !is_incremental && matches!(kind, ResourceType::Cluster | ResourceType::Listener);
            if needs_all && resources.values().any(Option::is_none) {
                continue;
            }
            let (mut changed, removed) = changes(subscription, resources, removes || needs_all);
            if changed.is_empty() && removed.is_empty() && !subscription.must_answer {
                continue;
            }
            if needs_all {
                changed = subscription.items.keys().filter_map(|name| named(resources, name)).collect();
            }

            self.responses += 1;
            subscription.must_answer = false;
            subscription.nonce = self.responses.to_string();
            let update = Update { kind, nonce: subscription.nonce.clone(), index, resources: changed, removed };
            // A client that receives a cluster waits for its endpoints.
            if let (ResourceType::Cluster, Some(endpoints)) =
                (kind, self.subscriptions.get_mut(&ResourceType::Endpoints))
            {
                update.resources.iter().for_each(|cluster| endpoints.send_again(&cluster.name));
            }
            updates.push(update);
        }
        updates
    }
}

/// The resources to send, and the names to remove. The subscription counts them as sent.
fn changes(subscription: &mut Subscription, resources: &Resources, removes: bool) -> (Vec<NamedResource>, Vec<String>) {
    let mut removed = if removes { subscription.remove_gone() } else { Vec::new() };
    let mut changed = Vec::new();
    for (name, item) in subscription.items.iter_mut().filter(|(name, _)| !subscription.gone.contains(*name)) {
        let version = match resources.get(name) {
            Some(Some(known)) => Version::Sent(known.version),
            Some(None) => continue,
            None => Version::Missing,
        };
        if std::mem::replace(&mut item.version, version) == version {
            continue;
        }
        match named(resources, name) {
            Some(resource) => changed.push(resource),
            None => removed.push(name.clone()),
        }
    }
    (changed, removed)
}

fn named(resources: &Resources, name: &str) -> Option<NamedResource> {
    let known = resources.get(name)?.as_ref()?;
    Some(NamedResource { name: name.to_owned(), version: known.version, resource: known.resource.clone() })
}
