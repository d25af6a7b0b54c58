//! The permissions for nodes, services and checks.
//!
//! Writing a node requires `node:write`, and writing a service `service:write`. A proxy receives the traffic of its destination, so it also
//! requires `service:write` for that. In the registry, `node:write` also allows writing the node's services, if they keep their names and
//! destinations.

use lictor_registry::{
    command::{OwnedRow, Registration},
    model::{CheckId, NODE_MAINTENANCE, Node, NodeName, SERF_HEALTH, SERVICE_MAINTENANCE, Service, ServiceId},
};

use super::Authorizer;
use crate::{Denial, Level, Resource, Rights};

/// Checks whether these permissions allow registering a service whose ID is free.
pub fn authorize_service(rights: &Rights, service: &Service) -> Result<(), Denial> {
    rights.require(Resource::Service, Level::Write, &service.name)?;
    match service.proxied() {
        Some(_) => rights.require(Resource::Service, Level::Write, &service.mesh.destination),
        None => Ok(()),
    }
}

/// Whether a check with this ID affects the node, whichever service it names.
pub fn affects_whole_node(id: &CheckId) -> bool {
    let id = id.key();
    [SERF_HEALTH, NODE_MAINTENANCE].iter().any(|reserved| id.as_str().eq_ignore_ascii_case(reserved))
}

/// Whether writing `node` would leave the `existing` row as it is. Registrations of a service often do that.
fn repeats(node: &Node, existing: &Node) -> bool {
    (node.id.is_none() || node.id == existing.id)
        // Another letter case would rename the node.
        && node.name.as_str() == existing.name.as_str()
        && node.address == existing.address
        && node.meta == existing.meta
        && node.tagged_addresses == existing.tagged_addresses
        && node.locality == existing.locality
}

impl<'a> Authorizer<'a> {
    pub(super) fn node(&self, name: &str) -> Result<(), Denial> {
        self.write(Resource::Node, name)
    }

    pub(super) fn service(&self, name: &str) -> Result<(), Denial> {
        self.write(Resource::Service, name)
    }

    fn writes_services_of(&self, node: &NodeName) -> bool {
        self.facts.node_includes_services() && self.rights.allow(Resource::Node, Level::Write, node)
    }

    /// The name of an instance's service. If it does not exist, its ID is checked like a name.
    fn service_name<'b>(&mut self, node: &NodeName, id: &'b str) -> &'b str
    where
        'a: 'b,
    {
        self.facts.owner(OwnedRow::Service(node.clone(), id.into()), Some(id)).unwrap_or(id)
    }

    /// The ID of a check's instance. `None` for a check of the node, and for one that does not exist.
    fn instance_of(&mut self, node: &NodeName, check: &CheckId) -> Option<&'a str> {
        self.facts.owner(OwnedRow::Check(node.clone(), check.clone()), Some("")).filter(|id| !id.is_empty())
    }

    pub(super) fn register(&mut self, registration: &Registration) -> Result<(), Denial> {
        let Registration { node, skip_node_update, service, checks } = registration;
        if let Err(denial) = self.put_node(node) {
            let keeps_node = match skip_node_update {
                true => self.facts.has_node(&node.name),
                false => self.facts.node(&node.name).is_some_and(|existing| repeats(node, existing)),
            };
            if !keeps_node {
                return Err(denial);
            }
        }

        if let Some(service) = service {
            self.put_service(&node.name, service)?;
        }
        checks.iter().try_for_each(|check| self.put_check(&node.name, &check.id, &check.service_id, service.as_ref()))
    }

    pub(super) fn put_node(&mut self, node: &Node) -> Result<(), Denial> {
        self.node(&node.name)?;
        // A node with the ID of another one replaces that one.
        let replaced = node.id.and_then(|id| self.facts.owner(OwnedRow::NodeId(id), Some(&node.name)));
        replaced.map_or(Ok(()), |name| self.node(name))
    }

    /// Registers an instance, which replaces the one with its ID.
    pub fn put_service(&mut self, node: &NodeName, service: &Service) -> Result<(), Denial> {
        let row = || OwnedRow::Service(node.clone(), service.id.clone());
        if !self.writes_services_of(node) {
            if let Some(replaced) = self.facts.owner(row(), Some(&service.name)) {
                self.service(replaced)?;
            }
            return authorize_service(self.rights, service);
        }

        let Err(denial) = authorize_service(self.rights, service) else { return Ok(()) };
        if !self.facts.has_owner(row(), service.name.key()) {
            return Err(denial);
        }
        let Some(destination) = service.proxied() else { return Ok(()) };
        if self.facts.has_owner(OwnedRow::Proxy(node.clone(), service.id.clone()), destination) {
            return Ok(());
        }
        self.service(&service.mesh.destination)
    }

    /// Registers a check, which replaces the one with its ID. Its `instance` may be a `new_service` of the same command.
    pub fn put_check(
        &mut self,
        node: &NodeName,
        id: &CheckId,
        instance: &ServiceId,
        new_service: Option<&Service>,
    ) -> Result<(), Denial> {
        // The registry refuses the check of an instance that does not exist.
        if self.writes_services_of(node) {
            return Ok(());
        }
        if affects_whole_node(id) {
            self.node(node)?;
        }
        // This ID affects the instance in it, whichever one the check names.
        if let Some(maintained) = id.key().as_str().strip_prefix(SERVICE_MAINTENANCE).map(ServiceId::from)
            && maintained.key() != instance.key()
            && self.facts.owner(OwnedRow::Service(node.clone(), maintained.clone()), None).is_some()
        {
            self.checks_of(node, &maintained, new_service)?;
        }

        let replaced = self.facts.owner(OwnedRow::Check(node.clone(), id.clone()), Some(instance)).map(ServiceId::from);
        if let Some(other) = replaced.filter(|other| other.key() != instance.key()) {
            self.checks_of(node, &other, None)?;
        }
        self.checks_of(node, instance, new_service)
    }

    /// Writes checks of an instance, or of the node if `instance` is empty.
    fn checks_of(
        &mut self,
        node: &NodeName,
        instance: &ServiceId,
        new_service: Option<&Service>,
    ) -> Result<(), Denial> {
        if instance.is_empty() {
            return self.node(node);
        }
        let new_name = new_service.filter(|new| new.id.key() == instance.key()).map(|new| new.name.as_str());
        let expected = new_name.unwrap_or(instance);
        let existing = self.facts.owner(OwnedRow::Service(node.clone(), instance.clone()), Some(expected));
        self.service(new_name.or(existing).unwrap_or(instance))
    }

    /// Removes an instance, or changes it within its service.
    pub fn change_service(&mut self, node: &NodeName, id: &str) -> Result<(), Denial> {
        if self.writes_services_of(node) {
            return Ok(());
        }
        let name = self.service_name(node, id);
        self.service(name)
    }

    /// Removes a check, or changes its status.
    pub fn change_check(&mut self, node: &NodeName, id: &CheckId) -> Result<(), Denial> {
        if self.writes_services_of(node) {
            return Ok(());
        }
        match self.instance_of(node, id) {
            Some(instance) => self.change_service(node, instance),
            None => self.node(node),
        }
    }

    pub(super) fn read_service(&mut self, node: &NodeName, id: &str) -> Result<(), Denial> {
        let name = self.service_name(node, id);
        self.read(Resource::Service, name)
    }

    pub(super) fn read_check(&mut self, node: &NodeName, id: &CheckId) -> Result<(), Denial> {
        match self.instance_of(node, id) {
            Some(instance) => self.read_service(node, instance),
            None => self.read(Resource::Node, node),
        }
    }
}
