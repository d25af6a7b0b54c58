//! Authorizes the changes that clients make to the local table.
//!
//! The agent later writes them with other tokens, so it applies the servers' rules first. It does so while it holds the table's lock,
//! so that no other client changes a row between the check and the write.

use std::sync::Arc;

use lictor_acl::{Authorizer, Denial, Rights, Rows};
use lictor_registry::{
    command::OwnedRow,
    model::{CheckId, Key, Node, NodeName},
};

use crate::{
    Agent,
    definition::{CheckRegistration, ServiceDefinition},
    local_table::LocalTable,
};

impl Rows for LocalTable {
    fn owner_of(&self, row: &OwnedRow) -> Option<&str> {
        match row {
            OwnedRow::Service(_, id) => Some(&self.services.get(&id.key())?.name),
            OwnedRow::Check(_, id) => Some(&self.checks.get(&id.key())?.row.service_id),
            // Only the rules for the registry ask for these.
            OwnedRow::Proxy(..) | OwnedRow::NodeId(_) | OwnedRow::Session(_) | OwnedRow::Query(_) => None,
        }
    }

    fn node(&self, _: &str) -> Option<&Node> {
        Some(&self.node)
    }

    /// As in Consul.
    fn node_includes_services(&self) -> bool {
        false
    }
}

/// A change of the local table. One that concerns an unknown row needs no permission, because it fails or has no effect.
#[derive(Clone, Copy)]
pub enum LocalChange<'a> {
    RegisterService(&'a ServiceDefinition),
    RegisterCheck(&'a CheckRegistration),
    /// Removes the service with this ID, or sets its maintenance mode.
    Service(&'a str),
    /// Removes the check with this ID, or reports its status.
    Check(&'a str),
}

impl LocalTable {
    fn authorize(&self, rights: &Rights, change: LocalChange<'_>) -> Result<(), Denial> {
        let mut authorizer = Authorizer::new(rights, self);
        let node = &self.node.name;
        let has_service = |id: &str| self.services.contains_key(&Key::new(id));
        match change {
            LocalChange::RegisterService(definition) => {
                definition.with_sidecar().try_for_each(|definition| put_service(&mut authorizer, node, definition))
            }
            LocalChange::RegisterCheck(check) if check.service_id.is_empty() || has_service(&check.service_id) => {
                authorizer.put_check(node, &check.id, &check.service_id, None)
            }
            LocalChange::Service(id) if has_service(id) => authorizer.change_service(node, id),
            LocalChange::Check(id) if self.checks.contains_key(&Key::new(id)) => {
                authorizer.change_check(node, &CheckId::from(id))
            }
            LocalChange::RegisterCheck(_) | LocalChange::Service(_) | LocalChange::Check(_) => Ok(()),
        }
    }
}

fn put_service(authorizer: &mut Authorizer<'_>, node: &NodeName, definition: &ServiceDefinition) -> Result<(), Denial> {
    let service = &definition.service;
    authorizer.put_service(node, service)?;
    definition.checks.iter().try_for_each(|check| authorizer.put_check(node, &check.id, &service.id, Some(service)))
}

impl Agent {
    /// The same agent, which refuses the changes that these permissions do not allow.
    #[must_use]
    pub fn for_caller(&self, rights: &Arc<Rights>) -> Self {
        Self { inner: self.inner.clone(), caller: Some(rights.clone()) }
    }

    pub(super) fn without_caller(&self) -> Self {
        Self { inner: self.inner.clone(), caller: None }
    }

    /// Checks whether the caller may make a change now.
    pub fn authorize(&self, change: LocalChange<'_>) -> Result<(), Denial> {
        self.authorize_in(&self.inner.local(), change)
    }

    pub(super) fn authorize_in(&self, local: &LocalTable, change: LocalChange<'_>) -> Result<(), Denial> {
        self.caller.as_ref().map_or(Ok(()), |rights| local.authorize(rights, change))
    }
}
