//! Connects hosts with the catalog's nodes. A host's token writes any node of its name, so it ends when another node claims that.

use std::sync::Arc;

use lictor_base::time::Time;
use uuid::Uuid;

use super::{HostError, admission::RESERVATION_MS};
use crate::{
    command::{Applicant, Registration},
    model::{
        Host, HostStatus, Key, Node, SERF_HEALTH, SERVER_SERVICE,
        timeline::{Author, Cause},
    },
    state::{State, apply::Changes, replay::Rule},
};

/// Whose node a registration describes.
enum Registrant {
    /// That of the name's current host.
    Host,
    Other,
    /// The registration does not change which node has the name, or proves nothing.
    Undecided,
}

impl State {
    /// The node with the host's name, unless it is another one's.
    pub fn node_of_host(&self, host: &Host) -> Option<&Arc<Node>> {
        let node = self.node(&host.id.name)?;
        let is_own = match host.node_id {
            Some(id) => node.id == Some(id),
            None => self.node_check(&node.name, SERF_HEALTH).is_some(),
        };
        (is_own && !self.is_server(&node.name)).then_some(node)
    }

    /// The node that a removal of this current host takes with it: the one of its name, also if others have written it.
    pub fn node_ending_with(&self, host: &Host) -> Option<&Arc<Node>> {
        if self.predates(Rule::ExplicitClaims) {
            return self.node_of_host(host);
        }
        let node = self.node(&host.id.name)?;
        // A claim would have ended the host, unless it is older than the admission.
        (host.status != HostStatus::Expected || self.may_be_node_of(host, node)).then_some(node)
    }

    /// Whether a node that has had the host's name in an archive, or before the admission, may describe its machine.
    pub(super) fn may_be_node_of(&self, host: &Host, node: &Node) -> bool {
        let is_unclaimed = !self.predates(Rule::ExplicitClaims) && !host.is_claimed_by(node);
        is_unclaimed || self.node_of_host(host).is_some() || host.has_address_of(node)
    }

    /// Whether the catalog announces this node as a server.
    pub fn is_server(&self, name: &str) -> bool {
        // A program may register an instance with this ID too.
        let service = self.node_service(name, SERVER_SERVICE);
        if !service.is_some_and(|own| own.name.as_str() == SERVER_SERVICE && own.meta.contains_key("raft_version")) {
            return false;
        }
        // It may even imitate the metadata. But the announcement of a real server would have ended the host.
        self.current_host(name).is_none() || self.predates(Rule::ExplicitClaims)
    }

    /// Whether the catalog has the host as a member of the pool, alive or failed.
    pub fn is_present(&self, host: &Host) -> bool {
        self.node_of_host(host).is_some() && self.node_check(&host.id.name, SERF_HEALTH).is_some()
    }

    /// Whether gossip alone may add this sidecar to the catalog.
    pub fn admits_member(&self, name: &str, id: Option<Uuid>) -> bool {
        let holder = self.current_host(name).and_then(|host| host.node_id);
        holder.is_none_or(|holder| Some(holder) == id)
            && self.check_node_id(name, id).is_ok()
            && !self.is_removed_without_id(name)
    }

    /// Whether any agent of this name may be a removed host. Then only a token for the node itself adds it.
    fn is_removed_without_id(&self, name: &str) -> bool {
        let latest = self.hosts_named(name).next();
        latest.is_some_and(|host| host.node_id.is_none() && matches!(host.status, HostStatus::Removed(_)))
    }

    /// Fails for the ID of a host that has ended, or that has another name.
    pub fn check_node_id(&self, name: &str, node_id: Option<Uuid>) -> Result<(), HostError> {
        self.check_not_reserved(name, node_id)?;
        self.check_not_ended(&Applicant { name: name.into(), node_id, ..Applicant::default() }, None)
    }

    fn check_not_reserved(&self, name: &str, node_id: Option<Uuid>) -> Result<(), HostError> {
        self.other_host_with_id(name, node_id).map_or(Ok(()), |host| Err(HostError::IdOfHost(host.id.name.clone())))
    }

    /// The current host of another name for which a node ID is reserved, whether it runs or not.
    pub(super) fn other_host_with_id(&self, name: &str, node_id: Option<Uuid>) -> Option<&Arc<Host>> {
        let id = node_id.filter(|_| !self.predates(Rule::ExplicitClaims))?;
        let other = self.hosts.with_node_id(id).find(|host| host.id.name.key() != Key::new(name))?;
        // A host may have been renamed before the cluster had that rule.
        let has_it_already = self.current_host(name).is_some_and(|host| host.has_node_id(node_id))
            || self.node(name).is_some_and(|node| node.id == node_id);
        (!has_it_already).then_some(other)
    }

    /// Binds the name's host to the node that is about to be registered, or ends it. Changes nothing if it fails.
    pub(in crate::state) fn update_host_of_node(
        &mut self,
        registration: &Registration,
        changes: &mut Changes,
    ) -> Result<(), HostError> {
        if self.hosts.rows.is_empty() {
            return Ok(());
        }
        let registrant = self.registrant(registration, &changes.author, changes.time)?;
        let Some(host) = self.current_host(&registration.node.name).cloned() else { return Ok(()) };
        match registrant {
            Registrant::Host => {
                let node_id = registration.node.id.or(host.node_id);
                let node_address = registration.node.address.clone();
                self.hosts.put(Arc::new(Host {
                    node_id,
                    node_address,
                    status: HostStatus::Joined,
                    ..Host::clone(&host)
                }));
            }
            Registrant::Other => self.end_host(&host, HostStatus::Replaced(changes.time), changes),
            Registrant::Undecided => {}
        }
        Ok(())
    }

    fn registrant(&self, registration: &Registration, author: &Author, now: Time) -> Result<Registrant, HostError> {
        let Registration { node, skip_node_update, service, .. } = registration;
        let is_gossip = author.cause == Cause::Gossip && author.token.is_none();
        // The leader announces only proven servers.
        if is_gossip && service.as_ref().is_some_and(|service| service.id.as_str() == SERVER_SERVICE) {
            return Ok(Registrant::Other);
        }
        let existing = self.node(&node.name);
        if *skip_node_update && existing.is_some() {
            return Ok(Registrant::Undecided);
        }

        self.check_not_reserved(&node.name, node.id)?;

        let needs_claim = !self.predates(Rule::ExplicitClaims);
        let host = self.current_host(&node.name);
        if host.is_some_and(|host| host.tokens.iter().any(|token| Some(token.accessor) == author.token)) {
            return Ok(Registrant::Host);
        }
        if host.is_some_and(|host| host.has_node_id(node.id)) {
            // A deployment may copy the ID, which is no sign of life.
            let is_from_host = is_gossip || author.cause == Cause::Agent;
            return Ok(if is_from_host || !needs_claim { Registrant::Host } else { Registrant::Undecided });
        }

        let takes_name = match existing {
            None => true,
            Some(existing) if node.id.is_some() && node.id != existing.id => true,
            // An agent that runs corrects its node.
            Some(_) if self.is_alive(&node.name) => false,
            Some(existing) if needs_claim && node.is_external() && !existing.is_external() => true,
            Some(existing) => node.address != existing.address,
        };
        if !takes_name {
            return Ok(Registrant::Undecided);
        }

        // The tokens of its programs must not bring an ended host back.
        self.check_node_id(&node.name, node.id)?;
        if author.cause == Cause::Agent && service.is_some() && self.is_removed_without_id(&node.name) {
            return Err(HostError::Removed(node.name.clone()));
        }

        let Some(host) = host.filter(|_| !is_gossip) else { return Ok(Registrant::Undecided) };
        let claimant = if needs_claim && !host.is_claimed_by(node) { Registrant::Undecided } else { Registrant::Other };
        match author.cause {
            // The host may have a token of the operator, and nothing tells it from another agent.
            Cause::Agent if host.node_id.is_none() => Ok(Registrant::Host),
            // The host may have a new ID. The token of its node decides that, and not the token of a service.
            Cause::Agent if service.is_some() => Err(HostError::NameOfHost(node.name.clone())),
            Cause::Agent => Ok(claimant),
            // A deployment or a mirror may write the host's node while that reboots.
            _ if host.has_address_of(node) => Ok(Registrant::Undecided),
            // Until it is a member, a mirror takes the node for an outdated copy.
            _ if self.is_becoming_member(host, now) => Err(HostError::NameOfHost(node.name.clone())),
            _ => Ok(claimant),
        }
    }

    /// Whether a new host has registered its node before gossip has.
    fn is_becoming_member(&self, host: &Host, now: Time) -> bool {
        let is_new = now.0.saturating_sub(host.id.admitted.0) < RESERVATION_MS;
        is_new && self.node_of_host(host).is_some() && !self.is_present(host)
    }
}
