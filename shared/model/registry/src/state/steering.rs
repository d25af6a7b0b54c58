//! Lookup policies: which instances of a service DNS, `lictor.v1` and xDS return, beyond their health.
//!
//! The policies are metadata of the instances. These may differ while a service is updated, so the last registration
//! decides. A pure function of the instances and of the asking agent, so it needs no server.

use smol_str::SmolStr;

use super::Instance;
use crate::model::{Key, Locality, Meta, NodeName, Status};

/// The metadata that prefers nearby instances.
pub const PREFER: &str = "lookup-prefer";
/// The metadata that applies if no instance is healthy.
pub const WHEN_UNHEALTHY: &str = "lookup-when-unhealthy";

/// The agent that answers a lookup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requester {
    pub node: NodeName,
    /// The region and the zone; empty if unknown.
    pub place: [SmolStr; 2],
}

impl Requester {
    /// The agent of a node with this locality and metadata.
    pub fn new(node: &str, locality: Option<&Locality>, meta: &Meta) -> Self {
        Self { node: node.into(), place: Locality::or_in_meta(locality, meta).map(SmolStr::new) }
    }

    pub fn has_zone(&self) -> bool {
        !self.place[1].is_empty()
    }

    fn is_near(&self, instance: &Instance, vicinity: Vicinity) -> bool {
        match vicinity {
            Vicinity::Node => Key::compare(&self.node, &instance.node.name).is_eq(),
            Vicinity::Zone => self.has_zone() && instance.place().iter().eq(&self.place),
        }
    }
}

/// What counts as nearby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vicinity {
    Node,
    Zone,
}

/// The policies of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policies {
    pub prefer: Option<Vicinity>,
    /// Whether unhealthy instances are served if there is no healthy one.
    pub has_last_resort: bool,
    /// A key with a value that has no meaning, and the value. It counts as missing.
    pub invalid: Option<(&'static str, SmolStr)>,
}

impl Policies {
    fn of(meta: &Meta) -> Self {
        let mut policies = Self::default();
        for (key, value) in [PREFER, WHEN_UNHEALTHY].into_iter().filter_map(|key| Some((key, meta.get(key)?))) {
            match (key, value.as_str()) {
                (PREFER, "node") => policies.prefer = Some(Vicinity::Node),
                (PREFER, "zone") => policies.prefer = Some(Vicinity::Zone),
                (WHEN_UNHEALTHY, "all") => policies.has_last_resort = true,
                (_, "" | "none") => {}
                _ => policies.invalid = Some((key, value.clone())),
            }
        }
        policies
    }
}

/// What a lookup does with an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Served,
    /// It is unhealthy, and served because all are.
    LastResort,
    Unhealthy,
    /// It is healthy, but nearby instances are served instead.
    Distant,
}

impl Verdict {
    #[must_use]
    pub fn is_served(self) -> bool {
        matches!(self, Self::Served | Self::LastResort)
    }
}

/// The effect of a service's policies on one lookup.
#[derive(Clone, Debug, Default)]
pub struct Steering<'a> {
    pub policies: Policies,
    /// Set if only nearby instances are served.
    only_near: Option<(&'a Requester, Vicinity)>,
    serves_unhealthy: bool,
    /// Whether doubted instances count as unhealthy. They do not if no other instance is healthy.
    follows_hints: bool,
}

impl<'a> Steering<'a> {
    /// `candidates` are the instances that match the lookup, each with whether it is healthy. Nearby instances are
    /// preferred while at least half of them are healthy. Without a `requester`, as in another datacenter, none is
    /// nearby.
    pub fn of<'i>(
        candidates: impl IntoIterator<Item = (&'i Instance, bool)>,
        requester: Option<&'a Requester>,
    ) -> Self {
        let mut candidates: Vec<_> = candidates.into_iter().collect();
        let follows_hints = candidates.iter().any(|(instance, is_healthy)| *is_healthy && !instance.is_doubted());
        if follows_hints {
            candidates.iter_mut().for_each(|(instance, is_healthy)| *is_healthy &= !instance.is_doubted());
        }

        let latest = candidates.iter().map(|(instance, _)| &instance.service).max_by_key(|row| row.modify_index);
        let policies = latest.map(|service| Policies::of(&service.meta)).unwrap_or_default();

        let only_near = requester.zip(policies.prefer).filter(|(requester, vicinity)| {
            let near = || candidates.iter().filter(|(instance, _)| requester.is_near(instance, *vicinity));
            // `discovery_protection` calls critical instances healthy. They must not displace distant ones that are.
            let healthy = near().filter(|(own, is_healthy)| *is_healthy && own.status() != Status::Critical).count();
            healthy > 0 && 2 * healthy >= near().count()
        });

        let serves_unhealthy = policies.has_last_resort && candidates.iter().all(|(_, is_healthy)| !is_healthy);
        Self { policies, only_near, serves_unhealthy, follows_hints }
    }

    /// The verdict on a candidate.
    pub fn verdict(&self, instance: &Instance, is_healthy: bool) -> Verdict {
        match is_healthy {
            true if self.follows_hints && instance.is_doubted() => Verdict::Unhealthy,
            true if self.is_distant(instance) => Verdict::Distant,
            true => Verdict::Served,
            false if self.serves_unhealthy && !instance.is_in_maintenance() => Verdict::LastResort,
            false => Verdict::Unhealthy,
        }
    }

    fn is_distant(&self, instance: &Instance) -> bool {
        self.only_near.is_some_and(|(requester, vicinity)| !requester.is_near(instance, vicinity))
    }
}

impl Instance {
    /// The region and the zone; see [`Locality::or_in_meta`].
    pub fn place(&self) -> [&str; 2] {
        Locality::or_in_meta(self.locality(), &self.node.meta)
    }

    /// Whether it is drained, or it or its node is in maintenance mode.
    pub fn is_in_maintenance(&self) -> bool {
        self.checks.iter().any(|check| check.status == Status::Critical && check.is_maintenance())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::model::{Check, Index, MAINTENANCE, Node, Service};

    /// `NODE:ZONE:HEALTH`, where the health is `+`, `-`, or `m` for maintenance.
    fn instance(text: &str, meta: &Meta, index: u64) -> Instance {
        let [name, zone, health] = text.split(':').collect::<Vec<_>>()[..] else { panic!("{text}") };
        let node = Node { name: name.into(), locality: Locality::new("r", zone), ..Node::default() };
        let status = if health == "+" { Status::Passing } else { Status::Critical };
        let check = Check { status, kind: if health == "m" { MAINTENANCE } else { "" }.into(), ..Check::default() };
        let service = Service { meta: meta.clone(), modify_index: Index(index), ..Service::default() };
        Instance { node: Arc::new(node), service: Arc::new(service), checks: [Arc::new(check)].into(), hint: None }
    }

    fn served(instances: &[Instance], requester: Option<&Requester>) -> String {
        let all = || instances.iter().map(|instance| (instance, instance.status() == Status::Passing));
        let steering = Steering::of(all(), requester);
        let served = all().filter(|(instance, is_healthy)| steering.verdict(instance, *is_healthy).is_served());
        served.map(|(instance, _)| instance.node.name.as_str()).collect()
    }

    fn meta(prefer: &str, when_unhealthy: &str) -> Meta {
        [(PREFER.into(), prefer.into()), (WHEN_UNHEALTHY.into(), when_unhealthy.into())].into()
    }

    #[test]
    fn policies_select_instances() {
        let requester = Requester::new("A", Locality::new("r", "1").as_deref(), &Meta::new());
        for (prefer, when_unhealthy, instances, expected) in [
            ("", "", "a:1:+ b:1:- c:2:+", "ac"),
            ("zone", "", "a:1:+ b:1:+ c:2:+", "ab"),
            ("zone", "", "a:1:+ b:1:- c:2:+", "a"),
            ("zone", "", "a:1:+ b:1:- d:1:m c:2:+", "ac"),
            ("zone", "", "b:2:+ c:3:+", "bc"),
            ("node", "", "a:1:+ b:1:+", "a"),
            ("node", "", "a:1:- b:1:+ c:2:+", "bc"),
            ("rack", "", "a:1:+ c:2:+", "ac"),
            ("", "", "a:1:- b:1:-", ""),
            ("", "all", "a:1:- b:1:m c:2:-", "ac"),
            ("", "all", "a:1:- c:2:+", "c"),
            ("zone", "all", "a:1:- c:2:-", "ac"),
        ] {
            let rows: Vec<_> =
                instances.split(' ').map(|text| instance(text, &meta(prefer, when_unhealthy), 1)).collect();
            assert_eq!(served(&rows, Some(&requester)), expected, "{prefer} {when_unhealthy} {instances}");
        }
    }

    #[test]
    fn nothing_is_near_an_agent_without_a_zone() {
        let rows = ["a::+", "b:2:+"].map(|text| instance(text, &meta("zone", ""), 1));
        let requester = Requester::new("a", Locality::new("r", "").as_deref(), &Meta::new());
        assert_eq!([served(&rows, Some(&requester)), served(&rows, None)], ["ab", "ab"]);
    }

    #[test]
    fn protected_instances_do_not_displace_distant_ones() {
        let rows = ["a:1:-", "b:1:-", "c:2:+"].map(|text| instance(text, &meta("zone", ""), 1));
        let requester = Requester::new("x", Locality::new("r", "1").as_deref(), &Meta::new());
        let steering = Steering::of(rows.iter().map(|row| (row, true)), Some(&requester));
        assert_eq!(rows.each_ref().map(|row| steering.verdict(row, true)), [Verdict::Served; 3]);
    }

    #[test]
    fn the_last_registration_decides() {
        let requester = Requester::new("a", None, &Meta::new());
        for (index, expected) in [(1, "ab"), (3, "a")] {
            let rows = [instance("a:1:+", &meta("node", ""), index), instance("b:1:+", &Meta::new(), 2)];
            assert_eq!(served(&rows, Some(&requester)), expected);
        }
    }
}
