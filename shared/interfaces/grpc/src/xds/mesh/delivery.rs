//! Compares the resources of a proxy with the versions that its client has.
//!
//! Envoy accepts or rejects a response as a whole, although it applies what it can. So each listener has a response of its own. One that is
//! rejected is removed, because its former version may lack a denial, and is sent again later, because its port may be free by then.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;
use tonic::Status;

use super::{
    config::{Config, KINDS, Resources},
    listeners::differ_in_mode,
};
use crate::xds::{
    request::{NamedResource, Update, XdsRequest},
    resources::ResourceType,
    subscription::{Subscription, Version},
};

/// How long a listener stays removed after a rejection, or after a change of its socket's mode.
const REST: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Delivery {
    subscriptions: BTreeMap<ResourceType, Subscription>,
    /// The last response with each listener, by the name of that.
    attempts: BTreeMap<String, Attempt>,
    /// The number of comparisons. Each may have other names.
    rounds: u64,
    responses: u64,
}

struct Attempt {
    nonce: String,
    resting_since: Option<Instant>,
}

impl Delivery {
    /// # Errors
    /// The names are too many or too long.
    pub fn apply(&mut self, kind: ResourceType, request: &XdsRequest) -> Result<(), Status> {
        let attempt = self.attempts.values_mut().find(|attempt| attempt.nonce == request.nonce);
        if let Some(attempt) = attempt.filter(|_| request.error.is_some()) {
            attempt.resting_since = Some(Instant::now());
        }
        let is_first = !self.subscriptions.contains_key(&kind);
        self.subscriptions.entry(kind).or_default().apply(request, is_first, |_| None)
    }

    /// The names that the client has sent.
    pub fn requested(&self) -> impl Iterator<Item = &String> {
        self.subscriptions.values().flat_map(Subscription::requested)
    }

    /// The names of the listeners that the client has.
    pub fn listeners(&self) -> impl Iterator<Item = &String> {
        self.subscriptions.get(&ResourceType::Listener).into_iter().flat_map(|listeners| listeners.items.keys())
    }

    /// The responses that bring the client up to date, in order.
    pub fn updates(&mut self, config: &Config, is_incremental: bool, index: u64) -> Vec<Update> {
        // A cluster is removed after the listeners that lead to it.
        let steps = KINDS.into_iter().map(|kind| (kind, kind != ResourceType::Cluster));
        let is_running = self.listeners().next().is_some();
        let mut updates = Vec::new();
        for (kind, removes) in steps.chain([(ResourceType::Cluster, true)]) {
            let Some(resources) = config.resources(kind, is_running) else { continue };
            let Some((changed, removed)) = self.compare(kind, resources, is_incremental, removes) else { continue };
            if kind != ResourceType::Listener || !is_incremental || changed.is_empty() {
                updates.push(self.response(kind, index, changed, removed));
                continue;
            }

            // A new listener may need the port of a removed one.
            if !removed.is_empty() {
                updates.push(self.response(kind, index, Vec::new(), removed.clone()));
            }
            for listener in changed {
                let name = listener.name.clone();
                // Envoy would take the socket of the removed one over, with its mode.
                if removed.iter().any(|former| differ_in_mode(former, &name)) {
                    self.subscriptions.entry(kind).or_default().send_again(&name);
                    self.attempts.insert(name, Attempt { nonce: String::new(), resting_since: Some(Instant::now()) });
                    continue;
                }
                let update = self.response(kind, index, vec![listener], Vec::new());
                self.attempts.insert(name, Attempt { nonce: update.nonce.clone(), resting_since: None });
                updates.push(update);
            }
        }
        updates
    }

    /// The resources to send and the names to remove, which count as sent from then on. `None` if no response is due.
    fn compare(
        &mut self,
        kind: ResourceType,
        resources: &Resources,
        is_incremental: bool,
        removes: bool,
    ) -> Option<(Vec<NamedResource>, Vec<String>)> {
        let subscription = self.subscriptions.get_mut(&kind)?;
        self.rounds += 1;
        subscription.expand_wildcard(self.rounds, || resources.keys().map(|name| (name.clone(), None)).collect());
        if kind == ResourceType::Listener {
            self.attempts.retain(|name, _| resources.contains_key(name));
        }

        // In the other variant, a response must have all clusters or listeners.
        let needs_all = !is_incremental && matches!(kind, ResourceType::Cluster | ResourceType::Listener);
        if needs_all && resources.values().any(Option::is_none) {
            return None;
        }

        let is_resting = |name: &str| {
            let resting_since = self.attempts.get(name).and_then(|attempt| attempt.resting_since);
            kind == ResourceType::Listener && resting_since.is_some_and(|time| time.elapsed() < REST)
        };
        let mut removed = if removes || needs_all { subscription.remove_gone() } else { Vec::new() };
        let mut changed = Vec::new();
        for (name, item) in subscription.items.iter_mut().filter(|(name, _)| !subscription.gone.contains(*name)) {
            let version = match resources.get(name) {
                Some(None) => continue,
                Some(Some(known)) if !is_resting(name) => Version::Sent(known.version),
                _ => Version::Missing,
            };
            match std::mem::replace(&mut item.version, version) {
                former if former == version => {}
                _ if version == Version::Missing => removed.push(name.clone()),
                _ => changed.extend(named(resources, name)),
            }
        }

        if !std::mem::take(&mut subscription.must_answer) && changed.is_empty() && removed.is_empty() {
            return None;
        }
        if needs_all {
            changed = subscription.items.keys().filter_map(|name| named(resources, name)).collect();
        }
        Some((changed, removed))
    }

    fn response(
        &mut self,
        kind: ResourceType,
        index: u64,
        resources: Vec<NamedResource>,
        removed: Vec<String>,
    ) -> Update {
        self.responses += 1;
        let nonce = self.responses.to_string();
        if let Some(subscription) = self.subscriptions.get_mut(&kind) {
            subscription.nonce.clone_from(&nonce);
        }
        // A client that receives a cluster waits for its endpoints.
        if let (ResourceType::Cluster, Some(endpoints)) = (kind, self.subscriptions.get_mut(&ResourceType::Endpoints)) {
            resources.iter().for_each(|cluster| endpoints.send_again(&cluster.name));
        }
        Update { kind, nonce, index, resources, removed }
    }
}

fn named(resources: &Resources, name: &str) -> Option<NamedResource> {
    let known = resources.get(name)?.as_ref()?;
    Some(NamedResource { name: name.to_owned(), version: known.version, resource: known.resource.clone() })
}
