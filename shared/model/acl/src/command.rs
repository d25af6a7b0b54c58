//! The permissions that each write requires (Consul's documentation lists them for each endpoint). A server checks them
//! for every command before proposing it, whatever interface the command came through.
//!
//! **Registrations.** Writing a node requires `node:write`, writing a service `service:write`. With `node:write` a
//! caller may also write services that already exist on the node, if their names do not change. So a restarted agent
//! can continue with the services that it finds under its node's name, with no token but its own. A proxy receives the
//! traffic of its destination, so it also requires `service:write` for that, with the same exception.

use lictor_registry::{
    command::{
        CatalogName, CatalogRow, Command, Deregistration, DrainCommand, KeyCommand, Operation, QueryCommand,
        Registration, SessionCommand, TimelineCommand,
    },
    model::{
        Check, Key, NODE_MAINTENANCE, Node, NodeName, PreparedQuery, SERF_HEALTH, SERVICE_MAINTENANCE, Service,
        ServiceId,
    },
    state::State,
};

use super::{Denial, Level, Resource, Rights};

/// Checks whether these permissions allow a command on this state.
pub fn authorize(rights: &Rights, state: &State, command: &Command) -> Result<(), Denial> {
    let authorizer = Authorizer { rights, state };
    match command {
        Command::Register(registration) => authorizer.register(registration),
        Command::Deregister(Deregistration::Node(node)) => authorizer.node(node),
        Command::Deregister(Deregistration::Service(node, id)) => authorizer.remove_service(node, id),
        Command::Deregister(Deregistration::Check(node, id)) => authorizer.remove_check(node, id),
        Command::UpdateCoordinates(updates) => updates.iter().try_for_each(|update| authorizer.node(&update.node)),
        Command::SetAutopilot { .. } => rights.require(Resource::Operator, Level::Write, ""),
        Command::Once(_, command) | Command::By(_, command) => authorize(rights, state, command),
        Command::Timeline(TimelineCommand::Purge(scope)) if scope.is_prefix => {
            authorizer.tree(Level::Write, &scope.key)
        }
        Command::Timeline(TimelineCommand::Purge(scope)) => rights.require(Resource::Key, Level::Write, &scope.key),
        Command::Drain(DrainCommand::Begin(drain)) => authorizer.service(&drain.selector.service),
        Command::Drain(DrainCommand::End(selector)) => authorizer.service(&selector.service),
        Command::Key(command) => authorizer.key(command),
        Command::Session(SessionCommand::Create(session)) => authorizer.session(&session.node),
        Command::Session(SessionCommand::Destroy(id)) => authorizer.end_session(*id),
        Command::Query(command) => authorizer.query(command),
        Command::Transaction(operations) => {
            operations.iter().try_for_each(|operation| authorize_operation(rights, state, operation))
        }
        // A server decides whether bootstrapping is allowed, based on a file on its disk, and
        // executes that with its own credential.
        Command::Access(_)
        | Command::Host(_)
        | Command::Restore(_)
        | Command::Identify(_)
        | Command::RaiseLevel(_)
        | Command::Timeline(_)
        | Command::Drain(DrainCommand::Expire) => rights.require(Resource::Acl, Level::Write, ""),
    }
}

/// Checks whether these permissions allow an operation, which may be a read or a write.
pub fn authorize_operation(rights: &Rights, state: &State, operation: &Operation) -> Result<(), Denial> {
    let authorizer = Authorizer { rights, state };
    let reads_key = |key: &str| rights.require(Resource::Key, Level::Read, key);
    match operation {
        Operation::Key(command) => authorizer.key(command),
        Operation::GetKey(key)
        | Operation::GetKeyOrEmpty(key)
        | Operation::CheckIndex(key, _)
        | Operation::CheckSession(key, _)
        | Operation::CheckAbsent(key) => reads_key(key),
        Operation::GetTree(prefix) => authorizer.tree(Level::Read, prefix),
        Operation::Put(CatalogRow::Node(node), _) => {
            authorizer.node(&node.name)?;
            authorizer.replaced(node)
        }
        Operation::Put(CatalogRow::Service(service), _) => authorizer.put_service(&service.node, service),
        Operation::Put(CatalogRow::Check(check), _) => authorizer.put_check(&check.node, check, None),
        Operation::Get(CatalogName::Node(node)) => rights.require(Resource::Node, Level::Read, node),
        Operation::Get(CatalogName::Service(node, id)) => {
            let name = authorizer.service_name(node, id);
            rights.require(Resource::Service, Level::Read, name.unwrap_or(id))
        }
        Operation::Get(CatalogName::Check(node, id)) => {
            let check = state.node_check(node, id).filter(|check| !check.service_id.is_empty());
            match check {
                Some(check) => rights.require(Resource::Service, Level::Read, &check.service_name),
                None => rights.require(Resource::Node, Level::Read, node),
            }
        }
        Operation::Remove(CatalogName::Node(node), _) => authorizer.node(node),
        Operation::Remove(CatalogName::Service(node, id), _) => authorizer.remove_service(node, id),
        Operation::Remove(CatalogName::Check(node, id), _) => authorizer.remove_check(node, id),
        Operation::DestroySession(id) => authorizer.end_session(*id),
    }
}

/// Checks whether these permissions allow writing the destination of a service that is a proxy.
pub fn authorize_destination(rights: &Rights, service: &Service) -> Result<(), Denial> {
    match service.proxied() {
        Some(_) => rights.require(Resource::Service, Level::Write, &service.mesh.destination),
        None => Ok(()),
    }
}

/// Each method requires the permissions for one kind of write, and returns the first missing one.
struct Authorizer<'a> {
    rights: &'a Rights,
    state: &'a State,
}

impl<'a> Authorizer<'a> {
    fn node(&self, node: &NodeName) -> Result<(), Denial> {
        self.rights.require(Resource::Node, Level::Write, node)
    }

    fn writes_node(&self, node: &NodeName) -> bool {
        self.rights.allow(Resource::Node, Level::Write, node)
    }

    fn service(&self, name: &str) -> Result<(), Denial> {
        self.rights.require(Resource::Service, Level::Write, name)
    }

    fn service_name(&self, node: &NodeName, id: &ServiceId) -> Option<&'a str> {
        self.state.node_service(node, id).map(|service| service.name.as_str())
    }

    fn register(&self, registration: &Registration) -> Result<(), Denial> {
        let Registration { node, skip_node_update, service, checks } = registration;
        let existing = self.state.node(&node.name);
        let keeps_node = *skip_node_update && existing.is_some();
        // Registrations of a service often repeat the node unchanged.
        let repeats = existing.is_some_and(|existing| {
            let same_id = node.id.is_none() || node.id == existing.id;
            same_id
                // Another letter case would rename the node.
                && node.name.as_str() == existing.name.as_str()
                && node.address == existing.address
                && node.meta == existing.meta
                && node.tagged_addresses == existing.tagged_addresses
                && node.locality == existing.locality
        });

        if !keeps_node && !repeats {
            self.node(&node.name)?;
        }
        if !keeps_node {
            self.replaced(node)?;
        }
        if let Some(service) = service {
            self.put_service(&node.name, service)?;
        }
        checks.iter().try_for_each(|check| self.put_check(&node.name, check, service.as_ref()))
    }

    /// A node with the ID of another one replaces that one.
    fn replaced(&self, node: &Node) -> Result<(), Denial> {
        match node.id.and_then(|id| self.state.node_by_id(id)) {
            Some(old) if old.name.key() != node.name.key() => self.node(&old.name),
            _ => Ok(()),
        }
    }

    fn put_service(&self, node: &NodeName, service: &Service) -> Result<(), Denial> {
        let old = self.state.node_service(node, &service.id);
        let reregistered = old.filter(|old| old.name.key() == service.name.key() && self.writes_node(node));
        if let Some(old) = old.filter(|_| !self.writes_node(node)) {
            // The service would replace the one with the same ID.
            self.service(&old.name)?;
        }
        if reregistered.is_none() {
            self.service(&service.name)?;
        }
        if reregistered.is_some_and(|old| old.proxied() == service.proxied()) {
            return Ok(());
        }
        authorize_destination(self.rights, service)
    }

    /// Checks the write of a health check. Its service, if any, may be in the same command.
    fn put_check(&self, node: &NodeName, check: &Check, new_service: Option<&Service>) -> Result<(), Denial> {
        // These IDs affect the node or an instance, whichever service the check names.
        let id = check.id.key();
        if [SERF_HEALTH, NODE_MAINTENANCE].into_iter().any(|reserved| id == Key::new(reserved)) {
            self.node(node)?;
        }
        let maintained = id.as_str().strip_prefix(SERVICE_MAINTENANCE).map(ServiceId::from);
        if let Some(service) = maintained.filter(|service| self.service_name(node, service).is_some()) {
            self.check_subject(node, &service, new_service)?;
        }

        // The check would replace the one with the same ID.
        let old = self.state.node_check(node, &check.id);
        if let Some(old) = old.filter(|old| old.service_id.key() != check.service_id.key()) {
            self.check_subject(node, &old.service_id, None)?;
        }
        self.check_subject(node, &check.service_id, new_service)
    }

    /// Requires write access to a health check's service, or to its node if `service` is empty. For a service that
    /// exists, write access to the node suffices.
    fn check_subject(&self, node: &NodeName, service: &ServiceId, new_service: Option<&Service>) -> Result<(), Denial> {
        if service.is_empty() || (self.writes_node(node) && self.service_name(node, service).is_some()) {
            return self.node(node);
        }
        let new_service = new_service
            .filter(|new_service| new_service.id.key() == service.key())
            .map(|new_service| new_service.name.as_str());
        // If the service does not exist, its ID is checked like a service name.
        self.service(new_service.or_else(|| self.service_name(node, service)).unwrap_or(service))
    }

    fn remove_service(&self, node: &NodeName, id: &ServiceId) -> Result<(), Denial> {
        if self.writes_node(node) {
            return Ok(());
        }
        self.service(self.service_name(node, id).unwrap_or(id))
    }

    fn remove_check(&self, node: &NodeName, id: &str) -> Result<(), Denial> {
        if self.writes_node(node) {
            return Ok(());
        }
        match self.state.node_check(node, id).filter(|check| !check.service_id.is_empty()) {
            Some(check) => self.service(&check.service_name),
            None => self.node(node),
        }
    }

    fn key(&self, command: &KeyCommand) -> Result<(), Denial> {
        match command {
            KeyCommand::Set(entry)
            | KeyCommand::Cas(entry, _)
            | KeyCommand::Acquire(entry, _)
            | KeyCommand::Release(entry, _) => self.rights.require(Resource::Key, Level::Write, &entry.key),
            KeyCommand::Delete(key) | KeyCommand::DeleteCas(key, _) => {
                self.rights.require(Resource::Key, Level::Write, key)
            }
            KeyCommand::DeleteTree(prefix) => self.tree(Level::Write, prefix),
        }
    }

    fn tree(&self, level: Level, prefix: &str) -> Result<(), Denial> {
        if self.rights.allow_all_below(Resource::Key, level, prefix) {
            return Ok(());
        }
        Err(Denial::missing(Resource::Key, level, prefix))
    }

    fn session(&self, node: &str) -> Result<(), Denial> {
        self.rights.require(Resource::Session, Level::Write, node)
    }

    /// Destroying a session that does not exist requires no permission.
    fn end_session(&self, id: uuid::Uuid) -> Result<(), Denial> {
        self.state.session(id).map_or(Ok(()), |session| self.session(&session.node))
    }

    fn query(&self, command: &QueryCommand) -> Result<(), Denial> {
        match command {
            QueryCommand::Create(query) => self.named_query(query),
            QueryCommand::Update(query) => {
                if let Some(old) = self.state.query(query.id) {
                    self.named_query(old)?;
                }
                self.named_query(query)
            }
            QueryCommand::Delete(id) => self.state.query(*id).map_or(Ok(()), |query| self.named_query(query)),
        }
    }

    fn named_query(&self, query: &PreparedQuery) -> Result<(), Denial> {
        if query.is_only_known_by_id() {
            return Ok(());
        }
        self.rights.require(Resource::Query, Level::Write, &query.name)
    }
}

#[cfg(test)]
mod tests {
    use lictor_base::time::Time;
    use lictor_registry::model::{Index, MeshFields, mesh::CONNECT_PROXY};
    use lictor_registry::state::StateWithKeys;
    use uuid::Uuid;

    use super::*;
    use crate::Rules;

    fn node(name: &str, id: u128) -> Node {
        Node { name: name.into(), id: Some(Uuid::from_u128(id)), address: "10.0.0.1".into(), ..Node::default() }
    }

    #[test]
    fn node_takeover_requires_write_permission() {
        let mut state = StateWithKeys::default();
        let registration = Registration { node: node("victim", 1), ..Registration::default() };
        state.apply(Index(1), Time(0), &Command::Register(Box::new(registration)));
        let rules = Rules::parse(r#"node "mine" { policy = "write" }"#).unwrap();
        let rights = Rights::new([&rules], false);
        for (id, allowed) in [(1, false), (2, true)] {
            let node = node("mine", id);
            let registration = Registration { node: node.clone(), ..Registration::default() };
            let register = Command::Register(Box::new(registration));
            assert_eq!(authorize(&rights, &state, &register).is_ok(), allowed, "{register:?}");
            let put = Command::Transaction(vec![Operation::Put(CatalogRow::Node(Box::new(node)), None)]);
            assert_eq!(authorize(&rights, &state, &put).is_ok(), allowed, "{put:?}");
        }
    }

    #[test]
    fn another_letter_case_requires_write_permission() {
        let register =
            |name| Command::Register(Box::new(Registration { node: node(name, 1), ..Registration::default() }));
        let mut state = StateWithKeys::default();
        state.apply(Index(1), Time(0), &register("vault"));
        assert_eq!(authorize(&Rights::none(), &state, &register("vault")), Ok(()));
        assert!(authorize(&Rights::none(), &state, &register("VAULT")).is_err());
        assert_eq!(authorize(&Rights::all(), &state, &register("VAULT")), Ok(()));
    }

    #[test]
    fn another_locality_requires_write_permission() {
        let register = |zone| {
            let node = Node { locality: lictor_registry::model::Locality::new("r", zone), ..node("host", 1) };
            Command::Register(Box::new(Registration { node, ..Registration::default() }))
        };
        let mut state = StateWithKeys::default();
        state.apply(Index(1), Time(0), &register("a"));
        assert_eq!(authorize(&Rights::none(), &state, &register("a")), Ok(()));
        assert!(authorize(&Rights::none(), &state, &register("b")).is_err());
    }

    #[test]
    fn a_proxy_requires_write_permission_for_its_destination() {
        let proxy = |destination: &str| {
            let mesh =
                MeshFields { kind: CONNECT_PROXY.into(), destination: destination.into(), ..MeshFields::default() };
            Service {
                node: "host".into(),
                id: "p".into(),
                name: "proxy".into(),
                mesh: mesh.into(),
                ..Service::default()
            }
        };
        let register = |service| {
            let registration =
                Registration { node: node("host", 1), service: Some(service), ..Registration::default() };
            Command::Register(Box::new(registration))
        };
        let mut state = StateWithKeys::default();
        state.apply(Index(1), Time(0), &register(proxy("web")));
        for (rules, destination, allowed) in [
            (r#"service "proxy" { policy = "write" }"#, "web", false),
            (r#"service "proxy" { policy = "write" } service "db" { policy = "read" }"#, "db", false),
            (r#"service "proxy" { policy = "write" } service "db" { policy = "write" }"#, "db", true),
            (r#"node "host" { policy = "write" }"#, "web", true),
            (r#"node "host" { policy = "write" }"#, "db", false),
        ] {
            let rights = Rights::new([&Rules::parse(rules).unwrap()], false);
            let put = Operation::Put(CatalogRow::Service(Box::new(proxy(destination))), None);
            for command in [register(proxy(destination)), Command::Transaction(vec![put])] {
                assert_eq!(authorize(&rights, &state, &command).is_ok(), allowed, "{rules}: {command:?}");
            }
        }
    }
}
