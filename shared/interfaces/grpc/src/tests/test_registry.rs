//! A registry that consists of one view, without servers.

use std::{sync::Arc, time::Duration};

use lictor_acl::{Authority, Credential, OwnTokens, Settings};
use lictor_backend::{Backend, BackendError, Request, Response};
use lictor_base::{tasks::Tasks, time::Time};
use lictor_reads::{Reads, Usage};
use lictor_registry::{
    command::{Command, Deregistration, Registration},
    model::{Check, Index, Node, Service, Status},
    model::{Locality, Meta},
    state::Requester,
    state::{StateWithKeys, Topic},
    view::{self, Contact, Reader, Writer},
};

use crate::RegistryService;

/// A backend that knows a leader but rejects all requests.
struct Silent;

#[tonic::async_trait]
impl Backend for Silent {
    async fn send(&self, _: Request, _: &Credential) -> Result<Response, BackendError> {
        Err(BackendError::NoLeader)
    }

    fn contact(&self) -> Contact {
        Contact::new(true, Duration::from_millis(7))
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn peers(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A view, its writer and the service that answers from it.
pub struct World {
    pub writer: Writer,
    pub reader: Reader,
    pub reads: Arc<Reads>,
    pub service: RegistryService,
    pub tasks: Tasks,
    next: u64,
}

impl World {
    /// Creates a view without content.
    pub fn new() -> Self {
        Self::with(Settings::default())
    }

    /// The same with access control, which allows nothing.
    pub fn denying() -> Self {
        Self::with(Settings { enabled: true, allows_by_default: false, ..Settings::default() })
    }

    fn with(settings: Settings) -> Self {
        let (writer, reader) = view::new();
        let authority = Arc::new(Authority::new(settings, OwnTokens::default(), reader.clone()));
        let backend: Arc<dyn Backend> = Arc::new(Silent);
        let tasks = Tasks::new();
        let requester = Requester::new("n1", Locality::new("r", "near").as_deref(), &Meta::new());
        let mut own = lictor_reads::Settings::new("n1", "dc1");
        own.host.requester = requester;
        let usage = Usage::new(true, reader.clone());
        let reads = Reads::start(own, reader.clone(), backend, authority, None, usage, &tasks);
        let service = RegistryService::new(&reads, usize::MAX, &tasks);
        Self { writer, reader, reads, service, tasks, next: 10 }
    }

    /// Applies a command as servers and sidecars do. Returns its index.
    pub fn apply(&mut self, command: &Command) -> u64 {
        let mut state = StateWithKeys::clone(&self.writer.state());
        self.next += 1;
        let applied = state.apply(Index(self.next), Time(self.next * 1000), command);
        self.writer.publish(state, &applied.touched);
        self.next
    }

    /// Keeps only the copies of these topics in the view. Returns the whole state.
    pub fn restrict_to(&mut self, topics: impl IntoIterator<Item = Topic>) -> StateWithKeys {
        let whole = StateWithKeys::clone(&self.writer.state());
        self.writer.replace(whole.restricted_to(topics));
        whole
    }

    /// Replaces the view with the result of `commands` on an empty registry. The new registry has a higher index.
    pub fn replace(&mut self, commands: &[Command]) {
        let mut state = StateWithKeys::default();
        for (command, index) in commands.iter().zip(1..) {
            state.apply(Index(index), Time(index), command);
        }
        self.next += 1;
        state.apply(Index(self.next), Time(self.next), &register_node("other", Status::Passing));
        self.writer.replace(state);
    }

    /// Replaces the view with a new cluster's, which has applied one command.
    pub fn replace_lineage(&mut self, command: &Command) {
        let mut state = StateWithKeys::default();
        self.next = 1;
        state.apply(Index(self.next), Time(self.next), command);
        self.writer.replace_lineage(state);
    }
}

pub fn register(node: &str, id: &str, name: &str, tags: &[&str], port: u16, status: Status) -> Command {
    let service = Service {
        id: id.into(),
        name: name.into(),
        tags: tags.iter().map(|tag| (*tag).into()).collect(),
        port,
        ..Service::default()
    };
    let check = Check { id: format!("{id}-check").as_str().into(), service_id: id.into(), status, ..Check::default() };
    Command::Register(Box::new(Registration {
        node: node_of(node),
        service: Some(service),
        checks: vec![check],
        ..Registration::default()
    }))
}

pub fn register_node(node: &str, status: Status) -> Command {
    let check = Check { id: "serfHealth".into(), status, ..Check::default() };
    Command::Register(Box::new(Registration { node: node_of(node), checks: vec![check], ..Registration::default() }))
}

fn node_of(name: &str) -> Node {
    Node { name: name.into(), address: "10.0.0.1".into(), ..Node::default() }
}

pub fn deregister(node: &str, id: &str) -> Command {
    Command::Deregister(Deregistration::Service(node.into(), id.into()))
}

pub fn deregister_node(node: &str) -> Command {
    Command::Deregister(Deregistration::Node(node.into()))
}
