//! Roles: the tags that checks give. A service offers a role while one of its instances has such a check.
//!
//! Clients look up `primary.db` as they look up a service. So a role without a healthy instance is an outage, and drains
//! protect its last one.

use std::collections::BTreeMap;

use super::{Hint, Instance, State, Topic};
use crate::model::{Key, Status};

impl Instance {
    /// The roles that its checks can give it, whatever their results are.
    pub fn offered_roles(&self) -> impl Iterator<Item = &str> {
        let own = self.checks.iter().filter(|check| !check.service_id.is_empty());
        own.filter_map(|check| Some(check.tag.as_ref()?.name.as_str()))
    }

    /// A drain is a critical check, and an instance that gossip doubts counts as failing.
    fn fills(&self, role: &str) -> bool {
        let is_doubted = matches!(self.hint, Some(Hint::HostGone | Hint::Reported));
        self.has_tag(role) && self.status() != Status::Critical && !is_doubted
    }
}

impl State {
    /// The roles that these instances offer and that no healthy instance has, by service.
    ///
    /// All instances of a service count as holders, so a caller that may read only a replica gets no false alarm. For the
    /// same reason, a partial state judges only the services that it has completely.
    pub fn vacant_roles<'a>(&self, instances: impl Iterator<Item = &'a Instance>) -> BTreeMap<Key, Vec<&'a str>> {
        let mut offered: BTreeMap<(Key, Key), &str> = BTreeMap::new();
        for instance in instances {
            for role in instance.offered_roles() {
                offered.entry((instance.service.name.key(), Key::new(role))).or_insert(role);
            }
        }

        let mut vacant: BTreeMap<Key, Vec<&str>> = BTreeMap::new();
        for ((service, _), role) in offered {
            let topic = Topic::Service(service.clone());
            let is_complete = !self.lacks(&topic) && !self.has_own_only(&topic);
            if is_complete && !self.instances(service.as_str()).any(|instance| instance.fills(role)) {
                vacant.entry(service).or_default().push(role);
            }
        }
        vacant
    }
}
