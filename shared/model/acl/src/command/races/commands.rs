//! Random commands about so few rows that they often concern the same ones.

use std::{sync::Arc, time::Duration};

use lictor_base::coordinate::Coordinate;
use lictor_registry::{
    command::{
        AccessCommand, CatalogName, CatalogRow, Command, Deregistration, DrainCommand, KeyCommand, KeyEntry,
        MeshCommand, NewDrain, Operation, QueryCommand, Registration, SessionCommand, TimelineCommand,
    },
    model::{
        Check, EntryId, EntryKind, MeshFields, Node, NodeCoordinate, NodeName, PreparedQuery, Selector, Service,
        Session, Status, mesh::CONNECT_PROXY, timeline::Scope,
    },
    state::AccessRow,
};
use rand::{RngExt, rngs::StdRng};
use uuid::Uuid;

/// The number of values that [`kind`] returns.
pub(super) const KINDS: usize = 12;

/// A new command does not compile before it has a kind here, and [`Generator::command`] must then create it.
pub(super) fn kind(command: &Command) -> Option<usize> {
    Some(match command {
        Command::Register(_) => 0,
        Command::Deregister(_) => 1,
        Command::Transaction(_) => 2,
        Command::Session(_) => 3,
        Command::Query(_) => 4,
        Command::Drain(_) => 5,
        Command::Key(_) => 6,
        Command::UpdateCoordinates(_) => 7,
        Command::SetAutopilot { .. } => 8,
        Command::Timeline(_) => 9,
        Command::Mesh(_) => 11,
        // These share one rule.
        Command::Access(_) | Command::Host(_) | Command::Restore(_) | Command::Identify(_) | Command::RaiseLevel(_) => {
            10
        }
        Command::Once(..) | Command::By(..) | Command::Assuming(..) => return None,
    })
}

pub(super) struct Generator(pub StdRng);

impl Generator {
    pub fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len())]
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.0.random_range(0..limit)
    }

    pub fn command(&mut self) -> Command {
        // Most rules are about the catalog.
        let wanted = self.below(KINDS + 10).saturating_sub(5);
        match if wanted < KINDS { wanted } else { wanted % 3 } {
            0 => Command::Register(Box::new(self.registration())),
            1 => Command::Deregister(match self.name() {
                CatalogName::Node(node) => Deregistration::Node(node),
                CatalogName::Service(node, id) => Deregistration::Service(node, id),
                CatalogName::Check(node, id) => Deregistration::Check(node, id),
            }),
            2 => Command::Transaction((0..=self.below(2)).map(|_| self.operation()).collect()),
            3 if self.pick(&[true, false]) => Command::Session(SessionCommand::Destroy(self.id())),
            3 => {
                let session = Session { id: self.id(), node: self.node_name(), ..Session::default() };
                Command::Session(SessionCommand::Create(Box::new(session)))
            }
            4 => Command::Query(self.query()),
            5 => Command::Drain(self.drain()),
            6 => Command::Key(self.key()),
            7 => Command::UpdateCoordinates(vec![NodeCoordinate {
                node: self.node_name(),
                coordinate: Coordinate::default(),
            }]),
            8 => Command::SetAutopilot { autopilot: Box::default(), expected: None },
            9 => Command::Timeline(TimelineCommand::Purge(Scope { key: self.service_name().into(), is_prefix: false })),
            11 => {
                let id = EntryId::new(self.pick(&EntryKind::ALL), self.service_name());
                Command::Mesh(MeshCommand::SetEntry {
                    id,
                    content: self.pick(&[None, Some("{}")]).map(Into::into),
                    expected: None,
                })
            }
            _ => Command::Access(AccessCommand::Replicate(vec![AccessRow::Role(Arc::default())])),
        }
    }

    fn id(&mut self) -> Uuid {
        Uuid::from_u128(self.pick(&[1, 2]))
    }

    fn node_name(&mut self) -> NodeName {
        self.pick(&["a", "a", "b"]).into()
    }

    fn service_name(&mut self) -> &'static str {
        self.pick(&["web", "db"])
    }

    fn service_id(&mut self) -> &'static str {
        self.pick(&["web", "x"])
    }

    fn check_id(&mut self) -> &'static str {
        self.pick(&["c", "c", "c", "serfHealth", "_service_maintenance:x"])
    }

    fn node(&mut self) -> Node {
        let id = self.pick(&[true, false]).then(|| self.id());
        Node { name: self.node_name(), id, address: self.pick(&["1", "1", "2"]).into(), ..Node::default() }
    }

    fn service(&mut self) -> Service {
        let mut service = Service {
            node: self.node_name(),
            id: self.service_id().into(),
            name: self.service_name().into(),
            port: self.pick(&[1, 2]),
            ..Service::default()
        };
        if self.below(3) == 0 {
            let destination = self.service_name().into();
            service.mesh = MeshFields { kind: CONNECT_PROXY.into(), destination, ..MeshFields::default() }.into();
        }
        service
    }

    fn check(&mut self) -> Check {
        Check {
            node: self.node_name(),
            id: self.check_id().into(),
            service_id: self.pick(&["", "web", "x"]).into(),
            status: self.pick(&[Status::Passing, Status::Critical]),
            ..Check::default()
        }
    }

    fn registration(&mut self) -> Registration {
        Registration {
            node: self.node(),
            skip_node_update: self.pick(&[true, false]),
            service: self.pick(&[true, false]).then(|| self.service()),
            checks: (0..self.below(2)).map(|_| self.check()).collect(),
        }
    }

    fn name(&mut self) -> CatalogName {
        match self.below(3) {
            0 => CatalogName::Node(self.node_name()),
            1 => CatalogName::Service(self.node_name(), self.service_id().into()),
            _ => CatalogName::Check(self.node_name(), self.check_id().into()),
        }
    }

    fn operation(&mut self) -> Operation {
        match self.below(7) {
            0 => Operation::Put(CatalogRow::Node(Box::new(self.node())), None),
            1 => Operation::Put(CatalogRow::Service(Box::new(self.service())), None),
            2 => Operation::Put(CatalogRow::Check(Box::new(self.check())), None),
            3 => Operation::Remove(self.name(), None),
            4 => Operation::Get(self.name()),
            5 => Operation::DestroySession(self.id()),
            _ => Operation::Key(self.key()),
        }
    }

    fn key(&mut self) -> KeyCommand {
        let key = self.service_name().into();
        match self.below(3) {
            0 => KeyCommand::Delete(key),
            1 => KeyCommand::Acquire(KeyEntry { key, ..KeyEntry::default() }, self.id()),
            _ => KeyCommand::Set(KeyEntry { key, flags: self.pick(&[1, 2]), ..KeyEntry::default() }),
        }
    }

    fn query(&mut self) -> QueryCommand {
        let mut query =
            PreparedQuery { id: self.id(), name: self.pick(&["", "web", "db"]).into(), ..PreparedQuery::default() };
        query.service.service = self.service_name().into();
        match self.below(3) {
            0 => QueryCommand::Create(Box::new(query)),
            1 => QueryCommand::Update(Box::new(query)),
            _ => QueryCommand::Delete(query.id),
        }
    }

    fn drain(&mut self) -> DrainCommand {
        let selector = Selector { service: self.service_name().into(), ..Selector::default() };
        if self.pick(&[true, false]) {
            return DrainCommand::End(selector);
        }
        let duration = Duration::from_secs(60);
        DrainCommand::Begin(Box::new(NewDrain { selector, duration, is_forced: true, ..NewDrain::default() }))
    }
}
