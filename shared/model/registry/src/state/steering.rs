//! Lookup policies: which instances of a service a lookup returns, beyond their health.
//!
//! The policies are metadata of the instances. These may differ while a service is updated, so the last registration
//! decides. `lictor_reads` applies them.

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

    pub fn is_near(&self, instance: &Instance, vicinity: Vicinity) -> bool {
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
    /// The policies in the last registration among these instances.
    pub fn of<'i>(instances: impl Iterator<Item = &'i Instance>) -> Self {
        let mut policies = Self::default();
        let Some(latest) = instances.max_by_key(|instance| instance.service.modify_index) else { return policies };
        let meta = &latest.service.meta;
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
