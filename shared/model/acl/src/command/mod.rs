//! The permissions that each write requires (Consul's documentation lists them for each endpoint). A server checks them
//! for every command before proposing it, whatever interface the command came through.
//!
//! `catalog` has the rules for nodes, services and checks, which an agent applies to its own table, too. Rules see stored rows only through
//! `facts`, which turns each of their questions into a premise of the command.

mod catalog;
mod facts;
#[cfg(test)]
mod races;
#[cfg(test)]
mod tests;

use lictor_registry::{
    command::{
        CatalogName, CatalogRow, Command, Deregistration, DrainCommand, KeyCommand, MeshCommand, Operation, OwnedRow,
        Premise, QueryCommand, SessionCommand, TimelineCommand,
    },
    state::State,
};
use uuid::Uuid;

use self::facts::Facts;
pub use self::{
    catalog::{affects_whole_node, authorize_service},
    facts::Rows,
};
use super::{Denial, Level, Resource, Rights};

/// Checks whether these permissions allow a command on this state. Returns what a later state must still fulfil for that.
pub fn authorize(rights: &Rights, state: &State, command: &Command) -> Result<Vec<Premise>, Denial> {
    let mut authorizer = Authorizer::new(rights, state);
    authorizer.command(command)?;
    Ok(authorizer.facts.into_premises())
}

/// Each method requires the permissions for one kind of write, and returns the first missing one.
pub struct Authorizer<'a> {
    rights: &'a Rights,
    facts: Facts<'a>,
}

impl<'a> Authorizer<'a> {
    pub fn new(rights: &'a Rights, rows: &'a dyn Rows) -> Self {
        Self { rights, facts: Facts::new(rows) }
    }

    fn command(&mut self, command: &Command) -> Result<(), Denial> {
        match command {
            Command::Register(registration) => self.register(registration),
            Command::Deregister(Deregistration::Node(node)) => self.node(node),
            Command::Deregister(Deregistration::Service(node, id)) => self.change_service(node, id),
            Command::Deregister(Deregistration::Check(node, id)) => self.change_check(node, id),
            Command::UpdateCoordinates(updates) => updates.iter().try_for_each(|update| self.node(&update.node)),
            Command::SetAutopilot { .. } | Command::Mesh(MeshCommand::SetCa { .. } | MeshCommand::Copy { .. }) => {
                self.write(Resource::Operator, "")
            }
            Command::Mesh(MeshCommand::SetEntry { id, .. }) => self.rights.require_entry(Level::Write, id),
            Command::Once(_, command) | Command::By(_, command) | Command::Assuming(_, command) => {
                self.command(command)
            }
            Command::Timeline(TimelineCommand::Purge(scope)) if scope.is_prefix => self.tree(Level::Write, &scope.key),
            Command::Timeline(TimelineCommand::Purge(scope)) => self.write(Resource::Key, &scope.key),
            Command::Drain(DrainCommand::Begin(drain)) => self.service(&drain.selector.service),
            Command::Drain(DrainCommand::End(selector)) => self.service(&selector.service),
            Command::Key(command) => self.key(command),
            Command::Session(SessionCommand::Create(session)) => self.write(Resource::Session, &session.node),
            Command::Session(SessionCommand::Destroy(id)) => self.end_session(*id),
            Command::Query(command) => self.query(command),
            Command::Transaction(operations) => operations.iter().try_for_each(|operation| self.operation(operation)),
            // A server decides whether bootstrapping is allowed, based on a file on its disk, and
            // executes that with its own credential.
            Command::Access(_)
            | Command::Host(_)
            | Command::Restore(_)
            | Command::Identify(_)
            | Command::RaiseLevel(_)
            | Command::Timeline(_)
            | Command::Drain(DrainCommand::Expire) => self.write(Resource::Acl, ""),
        }
    }

    /// An operation of a transaction, which may be a read or a write.
    pub fn operation(&mut self, operation: &Operation) -> Result<(), Denial> {
        match operation {
            Operation::Key(command) => self.key(command),
            Operation::GetKey(key)
            | Operation::GetKeyOrEmpty(key)
            | Operation::CheckIndex(key, _)
            | Operation::CheckSession(key, _)
            | Operation::CheckAbsent(key) => self.read(Resource::Key, key),
            Operation::GetTree(prefix) => self.tree(Level::Read, prefix),
            Operation::Put(CatalogRow::Node(node), _) => self.put_node(node),
            Operation::Put(CatalogRow::Service(service), _) => self.put_service(&service.node, service),
            Operation::Put(CatalogRow::Check(check), _) => {
                self.put_check(&check.node, &check.id, &check.service_id, None)
            }
            Operation::Get(CatalogName::Node(node)) => self.read(Resource::Node, node),
            Operation::Get(CatalogName::Service(node, id)) => self.read_service(node, id),
            Operation::Get(CatalogName::Check(node, id)) => self.read_check(node, id),
            Operation::Remove(CatalogName::Node(node), _) => self.node(node),
            Operation::Remove(CatalogName::Service(node, id), _) => self.change_service(node, id),
            Operation::Remove(CatalogName::Check(node, id), _) => self.change_check(node, id),
            Operation::DestroySession(id) => self.end_session(*id),
        }
    }

    fn read(&self, resource: Resource, name: &str) -> Result<(), Denial> {
        self.rights.require(resource, Level::Read, name)
    }

    fn write(&self, resource: Resource, name: &str) -> Result<(), Denial> {
        self.rights.require(resource, Level::Write, name)
    }

    fn key(&self, command: &KeyCommand) -> Result<(), Denial> {
        match command {
            KeyCommand::Set(entry)
            | KeyCommand::Cas(entry, _)
            | KeyCommand::Acquire(entry, _)
            | KeyCommand::Release(entry, _) => self.write(Resource::Key, &entry.key),
            KeyCommand::Delete(key) | KeyCommand::DeleteCas(key, _) => self.write(Resource::Key, key),
            KeyCommand::DeleteTree(prefix) => self.tree(Level::Write, prefix),
        }
    }

    fn tree(&self, level: Level, prefix: &str) -> Result<(), Denial> {
        if self.rights.allow_all_below(Resource::Key, level, prefix) {
            return Ok(());
        }
        Err(Denial::missing(Resource::Key, level, prefix))
    }

    /// Destroying a session that does not exist requires no permission.
    fn end_session(&mut self, id: Uuid) -> Result<(), Denial> {
        let node = self.facts.owner(OwnedRow::Session(id), None);
        node.map_or(Ok(()), |node| self.write(Resource::Session, node))
    }

    fn query(&mut self, command: &QueryCommand) -> Result<(), Denial> {
        let names = match command {
            QueryCommand::Create(query) => [None, query.protected_name()],
            QueryCommand::Update(query) => {
                let new = query.protected_name();
                [self.facts.owner(OwnedRow::Query(query.id), new), new]
            }
            QueryCommand::Delete(id) => [self.facts.owner(OwnedRow::Query(*id), None), None],
        };
        names.into_iter().flatten().try_for_each(|name| self.write(Resource::Query, name))
    }
}
