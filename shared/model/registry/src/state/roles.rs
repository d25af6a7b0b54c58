//! Roles: the tags that checks give. A service offers a role while one of its instances has such a check.
//!
//! Clients look up `primary.db` as they look up a service. So a role without a healthy instance is an outage, and drains
//! protect its last one.

use std::collections::{BTreeMap, HashMap};

use super::{Hint, Instance, State, Topic};
use crate::model::{Key, Node, Status};

impl Instance {
    /// The roles that its checks can give it, whatever their results are.
    pub fn offered_roles(&self) -> impl Iterator<Item = &str> {
        let own = self.checks.iter().filter(|check| !check.service_id.is_empty());
        own.filter_map(|check| Some(check.tag.as_ref()?.name.as_str()))
    }

    /// A drain is a critical check, and an instance that gossip doubts counts as failing.
    fn is_available(&self, is_lost: impl Fn(&Node) -> bool) -> bool {
        let is_doubted = match self.hint {
            Some(Hint::HostGone | Hint::Reported) => true,
            Some(Hint::Reachable) => false,
            Some(Hint::Role) | None => is_lost(&self.node),
        };
        self.status() != Status::Critical && !is_doubted
    }
}

/// The instances of one service that have each tag, whatever their health is.
pub(super) struct Holders<'a>(HashMap<String, Vec<&'a Instance>>);

impl<'a> Holders<'a> {
    pub fn new(state: &'a State, service: &str) -> Self {
        let mut holders: HashMap<_, Vec<&Instance>> = HashMap::new();
        for instance in state.instances(service) {
            for tag in &instance.service.tags {
                holders.entry(tag.to_ascii_lowercase()).or_default().push(instance);
            }
        }
        Self(holders)
    }

    /// The letter case does not matter, as in [`Instance::has_tag`].
    pub fn of(&self, role: &str) -> &[&'a Instance] {
        self.0.get(&role.to_ascii_lowercase()).map_or(&[], Vec::as_slice)
    }
}

impl State {
    /// The roles that these instances offer and that no healthy instance has, by service.
    ///
    /// All instances of a service count as holders, so a caller that may read only a replica gets no false alarm. For the
    /// same reason, a partial state judges only the services that it has completely.
    ///
    /// `is_lost` names the nodes that are gone although their instances have no hint.
    pub fn vacant_roles<'a>(
        &self,
        instances: impl Iterator<Item = &'a Instance>,
        is_lost: impl Fn(&Node) -> bool,
    ) -> BTreeMap<Key, Vec<&'a str>> {
        let mut offered: BTreeMap<Key, BTreeMap<Key, &str>> = BTreeMap::new();
        for instance in instances {
            for role in instance.offered_roles() {
                offered.entry(instance.service.name.key()).or_default().entry(Key::new(role)).or_insert(role);
            }
        }

        let mut vacant = BTreeMap::new();
        for (service, roles) in offered {
            let topic = Topic::Service(service.clone());
            if self.lacks(&topic) || self.has_own_only(&topic) {
                continue;
            }
            let holders = Holders::new(self, service.as_str());
            let is_filled = |role: &str| holders.of(role).iter().any(|holder| holder.is_available(&is_lost));
            let roles: Vec<&str> = roles.into_values().filter(|role| !is_filled(role)).collect();
            if !roles.is_empty() {
                vacant.insert(service, roles);
            }
        }
        vacant
    }
}
