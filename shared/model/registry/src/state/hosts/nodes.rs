//! Connects hosts with the catalog's nodes. A host's token writes any node of its name, so it ends when another node takes that.

use std::sync::Arc;

use lictor_base::time::Time;
use uuid::Uuid;

use super::{HostError, admission::RESERVATION_MS};
use crate::{
    command::{Applicant, Registration},
    model::{
        Host, HostStatus, Node, SERF_HEALTH, SERVER_SERVICE,
        timeline::{Author, Cause},
    },
    state::{State, apply::Changes},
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

    /// Fails for the ID of a host that has ended.
    pub fn check_node_id(&self, name: &str, node_id: Option<Uuid>) -> Result<(), HostError> {
        self.check_not_ended(&Applicant { name: name.into(), node_id, ..Applicant::default() }, None)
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

        let host = self.current_host(&node.name);
        let is_author = |host: &Host| host.tokens.iter().any(|token| Some(token.accessor) == author.token);
        if host.is_some_and(|host| host.has_node_id(node.id) || is_author(host)) {
            return Ok(Registrant::Host);
        }
        let takes_name = match existing {
            None => true,
            Some(existing) if node.id.is_some() && node.id != existing.id => true,
            // An agent that runs corrects its address.
            Some(existing) => node.address != existing.address && !self.is_alive(&node.name),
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
        match author.cause {
            // The host may have a token of the operator, and nothing tells it from another agent.
            Cause::Agent if host.node_id.is_none() => Ok(Registrant::Host),
            // The host may have a new ID. The token of its node decides that, and not the token of a service.
            Cause::Agent if service.is_some() => Err(HostError::NameOfHost(node.name.clone())),
            Cause::Agent => Ok(Registrant::Other),
            // A deployment or a mirror may write the host's node while that reboots.
            _ if host.has_address_of(node) => Ok(Registrant::Undecided),
            // Until it is a member, a mirror takes the node for an outdated copy.
            _ if self.is_becoming_member(host, now) => Err(HostError::NameOfHost(node.name.clone())),
            _ => Ok(Registrant::Other),
        }
    }

    /// Whether a new host has registered its node before gossip has.
    fn is_becoming_member(&self, host: &Host, now: Time) -> bool {
        let is_new = now.0.saturating_sub(host.id.admitted.0) < RESERVATION_MS;
        is_new && self.node_of_host(host).is_some() && !self.is_present(host)
    }
}
