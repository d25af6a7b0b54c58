//! Executes a prepared query on one snapshot. Pure, except that the caller provides the random
//! generator. HTTP and DNS both use this module.
//!
//! Instances are returned in random order. If the query or the caller names a node to measure from, they are sorted by
//! distance, and those on that node itself come first.
//!
//! If no instance is found, `lictor_reads` may ask other datacenters.

use std::{net::IpAddr, sync::Arc, time::Duration};

use lictor_acl::Rights;
use lictor_base::duration;
use lictor_registry::{
    model::{Check, Key, Meta, PreparedQuery, SERF_HEALTH, ServiceQuery, Status},
    state::{Hint, Instance, Protection, State, leave_out_doubted},
};
use rand::{Rng, seq::SliceRandom};
use smol_str::SmolStr;

/// The value of `near` that means the node of the agent that received the query.
pub const OWN_NODE: &str = "_agent";
/// The value of `near` that means the node with the client's address.
pub const ASKER: &str = "_ip";
/// Followed by an address, the value of `near` that means the node with that address.
const ADDRESS: &str = "_ip:";

/// The parameters of an execution that are not part of the query.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExecutionOptions<'a> {
    /// The node to measure distances from, which overrides the query's setting; empty: use the query's setting.
    pub near: &'a str,
    /// The node of the agent that received the query.
    pub own_node: &'a str,
    /// The client's address, if known.
    pub requester: Option<IpAddr>,
    /// Return passing instances only, whatever the query says.
    pub passing: bool,
    /// Return the service's mesh proxies and the instances that need none, whatever the query says.
    pub connect: bool,
    /// Limit on the number of instances; 0: no limit.
    pub limit: usize,
    /// When the instances of vanished nodes are served nevertheless.
    pub protection: Option<Protection>,
    /// The caller's permissions; `None`: no restriction.
    pub rights: Option<&'a Rights>,
}

/// Returns the instances that match the query, in order.
pub fn execute<'s>(
    state: &'s State,
    query: &PreparedQuery,
    options: &ExecutionOptions<'_>,
    random: &mut impl Rng,
) -> Vec<&'s Arc<Instance>> {
    let service = &query.service;
    let mut instances = healthy(state, service, options);
    let tags = Tags::new(&service.tags);
    let has = |pairs: &Meta, wanted: &Meta| wanted.iter().all(|(key, value)| pairs.get(key) == Some(value));
    instances.retain(|instance| {
        tags.match_those_of(instance)
            && has(&instance.node.meta, &service.node_meta)
            && has(&instance.service.meta, &service.service_meta)
            && options.rights.is_none_or(|rights| rights.sees_instance(&instance.node.name, &instance.service.name))
    });
    leave_out_doubted(&mut instances, |instance| is_doubted(instance, service));

    instances.shuffle(random);
    let near = if options.near.is_empty() { &service.near } else { options.near };
    if let Some(node) = reference_node(state, near, options) {
        instances = sorted(state, &node, instances);
    }
    if options.limit > 0 {
        instances.truncate(options.limit);
    }
    instances
}

/// The TTL of DNS records for this query, if it sets one.
pub fn dns_ttl(query: &PreparedQuery) -> Option<Duration> {
    if query.dns_ttl.is_empty() { None } else { duration::parse(&query.dns_ttl).ok() }
}

/// Whether the result depends on the client's address.
pub fn depends_on_requester(query: &PreparedQuery) -> bool {
    query.service.near == ASKER
}

/// The value of `near` that stands for [`ASKER`] in a forwarded request, whose receiver does not know the client.
pub fn near_address(requester: IpAddr) -> String {
    format!("{ADDRESS}{requester}")
}

fn healthy<'s>(state: &'s State, service: &ServiceQuery, options: &ExecutionOptions<'_>) -> Vec<&'s Arc<Instance>> {
    let worst = if options.passing || service.only_passing { Status::Passing } else { Status::Warning };
    let counts = |check: &&Arc<Check>| service.ignored_checks.iter().all(|ignored| ignored.key() != check.id.key());
    if options.connect || service.connect {
        let mut instances = state.connect_instances(&service.service);
        instances.retain(|instance| instance.checks.iter().filter(counts).all(|check| check.status <= worst));
        return instances;
    }

    let served = state.served(&service.service, worst, options.protection);
    if service.ignored_checks.is_empty() {
        return served;
    }
    let mut served = served.into_iter().peekable();
    let instances = state.instances(&service.service).filter(|instance| {
        // Both iterators have the same order.
        let is_served = served.next_if(|next| Arc::ptr_eq(next, instance)).is_some();
        is_served || instance.checks.iter().filter(counts).all(|check| check.status <= worst)
    });
    instances.collect()
}

/// Whether there is a hint against an instance that cannot stem from an ignored check. A report does not name its check.
fn is_doubted(instance: &Instance, service: &ServiceQuery) -> bool {
    let mut ignored = service.ignored_checks.iter().map(|id| id.key());
    match instance.hint {
        Some(Hint::HostGone) => ignored.all(|id| id != Key::new(SERF_HEALTH)),
        Some(Hint::Reported) => {
            let is_own = |id: Key| id != Key::new(SERF_HEALTH) && instance.checks.iter().any(|own| own.id.key() == id);
            !ignored.any(is_own)
        }
        Some(Hint::Reachable) | None => false,
    }
}

/// The required and the excluded tags of a query.
struct Tags<'q> {
    wanted: Vec<&'q str>,
    unwanted: Vec<&'q str>,
}

impl<'q> Tags<'q> {
    fn new(tags: &'q [SmolStr]) -> Self {
        let mut wanted = Vec::new();
        let mut unwanted = Vec::new();
        for tag in tags {
            match tag.strip_prefix('!') {
                Some(tag) => unwanted.push(tag),
                None => wanted.push(tag.as_str()),
            }
        }
        Self { wanted, unwanted }
    }

    fn match_those_of(&self, instance: &Instance) -> bool {
        self.wanted.iter().all(|tag| instance.has_tag(tag)) && !self.unwanted.iter().any(|tag| instance.has_tag(tag))
    }
}

/// The node to measure distances from.
fn reference_node(state: &State, near: &str, options: &ExecutionOptions<'_>) -> Option<Key> {
    let node_at = |address: IpAddr| {
        let address = address.to_canonical().to_string();
        state.nodes().find(|node| node.address == address).map(|node| node.name.key())
    };
    if let Some(address) = near.strip_prefix(ADDRESS) {
        return node_at(address.parse().ok()?);
    }
    match near {
        "" => None,
        OWN_NODE => Some(Key::new(options.own_node)),
        ASKER => node_at(options.requester?),
        name => Some(Key::new(name)),
    }
}

/// Sorts instances by distance from `node`, with those on `node` itself first. The sort is stable.
fn sorted<'s>(state: &State, node: &Key, instances: Vec<&'s Arc<Instance>>) -> Vec<&'s Arc<Instance>> {
    let mut instances = state.nearest_first(node.as_str(), instances, |instance| &instance.node.name);
    instances.sort_by_key(|instance| instance.node.name.key() != *node);
    instances
}

#[cfg(test)]
mod tests;
