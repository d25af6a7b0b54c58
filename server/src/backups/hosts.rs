//! Warnings about the hosts and services that a restore admits or cuts off.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use lictor_base::time::Time;
use lictor_registry::{
    model::{AccessToken, Grants, Key, SERF_HEALTH},
    state::State,
};
use smol_str::SmolStr;
use uuid::Uuid;

/// The most hosts that a warning names. It has to fit into an HTTP header.
const MAX_NAMES: usize = 20;

/// The grants of the tokens that an operator has created after the archive.
fn lost_grants<'a>(archived: &[Arc<AccessToken>], present: &'a State) -> impl Iterator<Item = &'a Grants> {
    let remaining: HashSet<_> = archived.iter().map(|token| token.secret.digest()).collect();
    let tokens = present.access_tokens().filter(|token| !present.is_membership(token.accessor));
    tokens.filter(move |token| !remaining.contains(&token.secret.digest())).map(|token| &token.grants)
}

/// A warning that names the registered services whose identity is in a token created after the archive.
pub fn services_without_token(archived: &[Arc<AccessToken>], present: &State) -> Option<String> {
    let identities = lost_grants(archived, present).flat_map(|grants| &grants.services);
    let services = identities.map(|identity| identity.service.as_str());
    let names = list_names(&services.filter(|service| present.instances(service).next().is_some()).collect())?;
    Some(format!(
        "the snapshot lacks a token of these services: {names}. Register the instances that use it again, with another one"
    ))
}

/// The accessor IDs of the archived tokens that `present` lacks.
pub fn archived_only(archived: &[Arc<AccessToken>], present: &State) -> Vec<Uuid> {
    archived.iter().map(|token| token.accessor).filter(|id| present.access_token(*id).is_none()).collect()
}

/// A warning that names the hosts which these tokens admit after the restore. A new cluster cannot know which were excluded since.
pub fn readmitted(archived_only: &[Uuid], restored: &State) -> Option<String> {
    let new = archived_only.iter().filter_map(|id| restored.access_token(*id));
    let valid = new.filter(|token| token.is_valid_at(Time::now()));
    let holders = valid.filter_map(|token| match restored.host_of_token(token.accessor) {
        Some(host) => Some(host.id.name.as_str()),
        None => token.invitee.as_ref().map(|_| "(open invitations)"),
    });
    let names = list_names(&holders.collect())?;
    Some(format!(
        "the snapshot admits these hosts again: {names}. Repeat the exclusions since the snapshot. In a minute, `lictor doctor` \
         names newer hosts, which need an invitation"
    ))
}

/// A warning that names the agents whose node identity is in a token that an operator has created after the archive.
pub fn nodes_without_token(archived: &[Arc<AccessToken>], present: &State, datacenter: &str) -> Option<String> {
    let identities = lost_grants(archived, present).flat_map(|grants| &grants.nodes);
    let nodes = identities.filter(|identity| identity.datacenter.eq_ignore_ascii_case(datacenter));
    let nodes = nodes.map(|identity| identity.node.as_str());
    let names = list_names(&nodes.filter(|node| present.node_check(node, SERF_HEALTH).is_some()).collect())?;
    Some(format!(
        "the snapshot lacks a token of these nodes: {names}. An agent that uses it answers lookups from its last copy until it gets \
         another one"
    ))
}

/// A warning that names the agents in the pool that have never registered, and for which the archive has no node either. In a new
/// cluster, they are those that have joined the former one after the archive.
pub fn unknown_nodes(archived_nodes: &HashMap<Key, SmolStr>, present: &State) -> Option<String> {
    let members = present.nodes().filter(|node| present.node_check(&node.name, SERF_HEALTH).is_some());
    let refused = members.filter(|node| present.is_unregistered(node));
    let unknown = refused.filter(|node| !archived_nodes.contains_key(&node.name.key()));
    let names = list_names(&unknown.map(|node| node.name.as_str()).collect())?;
    Some(format!(
        "these nodes have not registered, and the snapshot lacks them: {names}. They may need a new token, or an invitation from \
         `lictor invite -node=NAME`"
    ))
}

fn list_names(nodes: &BTreeSet<&str>) -> Option<String> {
    let first = nodes.iter().copied().take(MAX_NAMES).collect::<Vec<_>>().join(", ");
    match nodes.len() {
        0 => None,
        1..=MAX_NAMES => Some(first),
        all => Some(format!("{first} and {} more", all - MAX_NAMES)),
    }
}
