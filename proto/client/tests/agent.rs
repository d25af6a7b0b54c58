//! Tests an application with an agent's gRPC API and two instances. The instances and the agent
//! come and go while the application makes calls.

#![allow(clippy::unwrap_used, reason = "a test, also where it is not in a test function")]

use std::{net::SocketAddr, sync::Arc, time::Duration};

use lictor_acl::{Authority, Credential};
use lictor_backend::{Backend, BackendError, Request, Response};
use lictor_base::{tasks::Tasks, time::Time};
use lictor_client::{Agent, Endpoints, Service, State, balanced};
use lictor_grpc::Applications;
use lictor_net::limits::Connections;
use lictor_reads::{Reads, Settings};
use lictor_registry::{
    command::{Command, Deregistration, Registration},
    model::{Check, Index, Node, Service as Instance, Status},
    state as catalog,
    view::{self, Contact, Reader, Writer},
};
use lictor_test_support::ReservedPort;
use tokio::{net::TcpListener, sync::watch, time::timeout};
use tonic::{
    Code,
    transport::{Channel, Server, server::TcpIncoming},
};
use tonic_health::{
    ServingStatus,
    pb::{HealthCheckRequest, health_client::HealthClient},
};

/// The time limit for each step.
const LIMIT: Duration = Duration::from_secs(30);

/// A backend without servers. The agent answers from its view.
struct OfflineBackend;

#[tonic::async_trait]
impl Backend for OfflineBackend {
    async fn send(&self, _: Request, _: &Credential) -> Result<Response, BackendError> {
        Err(BackendError::NoServers)
    }

    fn contact(&self) -> Contact {
        Contact::new(false, Duration::ZERO)
    }

    fn leader(&self) -> Option<String> {
        None
    }

    fn peers(&self) -> Vec<String> {
        Vec::new()
    }
}

struct Registry {
    writer: Writer,
    reader: Reader,
    next: u64,
}

impl Registry {
    fn new() -> Self {
        let (writer, reader) = view::new();
        Self { writer, reader, next: 10 }
    }

    fn apply(&mut self, command: &Command) {
        let mut state = catalog::StateWithKeys::clone(&self.writer.state());
        self.next += 1;
        let applied = state.apply(Index(self.next), Time(self.next), command);
        self.writer.publish(state, &applied.touched);
    }

    fn register(&mut self, id: &str, address: SocketAddr, status: Status) {
        let ip = address.ip().to_string();
        let port = address.port();
        let service = Instance { id: id.into(), name: "web".into(), address: ip.into(), port, ..Instance::default() };
        let check = Check { id: id.into(), service_id: id.into(), status, ..Check::default() };
        let node = Node { name: "n".into(), address: "127.0.0.1".into(), ..Node::default() };
        let registration =
            Registration { node, service: Some(service), checks: vec![check], ..Registration::default() };
        self.apply(&Command::Register(Box::new(registration)));
    }

    /// Serves applications on `listener` until the tasks stop.
    fn serve(&self, listener: TcpListener) -> Tasks {
        let tasks = Tasks::new();
        let settings = Settings::new("n", "dc1");
        let authority = Arc::new(Authority::open(self.reader.clone()));
        let reads = Reads::start(
            settings,
            self.reader.clone(),
            Arc::new(OfflineBackend),
            authority,
            None,
            lictor_reads::Usage::new(false, self.reader.clone()),
            &tasks,
        );
        lictor_grpc::GrpcServer::start(Applications {
            domain: "consul".into(),
            interface: None,
            mesh: None,
            reads,
            tasks: tasks.clone(),
            connections: Connections::default(),
            streams_per_client: usize::MAX,
            memory_per_client: usize::MAX,
        })
        .serve(listener, None, lictor_grpc::KeyGuard::default());
        tasks
    }
}

/// Starts an instance whose gRPC health service knows only the service with the instance's name.
async fn instance(name: &'static str) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (reporter, service) = tonic_health::server::health_reporter();
    reporter.set_service_status(name, ServingStatus::Serving).await;
    tokio::spawn(Server::builder().add_service(service).serve_with_incoming(TcpIncoming::from(listener)));
    address
}

async fn until(endpoints: &mut watch::Receiver<Endpoints>, condition: impl FnMut(&Endpoints) -> bool) -> Endpoints {
    timeout(LIMIT, endpoints.wait_for(condition)).await.expect("in time").unwrap().clone()
}

/// Makes calls until `calls` in a row were answered by instances in `names`, and each of them has answered.
async fn calls_reach(channel: &Channel, names: &[&str], calls: usize) {
    let mut client = HealthClient::new(channel.clone());
    let reach = async {
        let mut in_a_row = 0;
        let mut reached = std::collections::BTreeSet::new();
        while in_a_row < calls || reached.len() < names.len() {
            let asked = names[in_a_row % names.len()];
            match client.check(HealthCheckRequest { service: asked.into() }).await {
                Ok(_) => drop(reached.insert(asked)),
                // Another instance has answered, which is fine if it is one of several in `names`.
                Err(status) if status.code() == Code::NotFound && names.len() > 1 => {}
                Err(_) => in_a_row = 0,
            }
            in_a_row += 1;
        }
    };
    timeout(LIMIT, reach).await.unwrap_or_else(|_| panic!("calls do not reach {names:?}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_follow_the_instances_and_go_on_without_the_agent() {
    let a = instance("a").await;
    let b = instance("b").await;
    let mut registry = Registry::new();
    registry.register("a", a, Status::Passing);
    registry.register("b", b, Status::Passing);
    let port = ReservedPort::free();
    let address = port.address;
    let tasks = registry.serve(TcpListener::bind(address).await.unwrap());

    let agent = Agent::at(&format!("http://{address}")).unwrap();
    let mut endpoints = agent.watch(Service::named("web"));
    let first = until(&mut endpoints, |published| published.instances.len() == 2).await;
    assert_eq!((first.state, first.trouble, first.index), (State::Available, None, 12));
    let channel = balanced(endpoints.clone());
    calls_reach(&channel, &["a", "b"], 20).await;

    registry.register("a", a, Status::Critical);
    until(&mut endpoints, |published| published.instances.len() == 1).await;
    calls_reach(&channel, &["b"], 20).await;

    // The agent stops: the last set remains and calls continue.
    assert!(tasks.shutdown(LIMIT).await);
    let kept = until(&mut endpoints, |published| published.trouble.is_some()).await;
    assert_eq!((kept.instances.len(), kept.state), (1, State::Available));
    calls_reach(&channel, &["b"], 20).await;

    // The watcher receives the changes made in the meantime when the agent is back.
    registry.register("a", a, Status::Passing);
    registry.apply(&Command::Deregister(Deregistration::Service("n".into(), "b".into())));
    let tasks = registry.serve(TcpListener::bind(address).await.unwrap());
    let back = until(&mut endpoints, |published| published.trouble.is_none()).await;
    assert_eq!(back.instances[0].id.as_ref().unwrap().instance, "a");
    calls_reach(&channel, &["a"], 20).await;

    // Nothing has changed in the meantime: the watch resumes.
    assert!(tasks.shutdown(LIMIT).await);
    until(&mut endpoints, |published| published.trouble.is_some()).await;
    let _tasks = registry.serve(TcpListener::bind(address).await.unwrap());
    let resumed = until(&mut endpoints, |published| published.trouble.is_none()).await;
    assert_eq!(resumed.instances, back.instances);

    registry.apply(&Command::Deregister(Deregistration::Node("n".into())));
    until(&mut endpoints, |published| published.state == State::NoSuchService && published.instances.is_empty()).await;
}

#[tokio::test]
async fn a_request_that_is_refused_says_why() {
    let registry = Registry::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let agent = Agent::at(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
    let _tasks = registry.serve(listener);
    let mut endpoints = agent.watch(Service::named("web").filtered("no such language"));
    let published = until(&mut endpoints, |published| published.trouble.is_some()).await;
    assert!(published.trouble.unwrap().contains("filter: "));
    assert!(Agent::at("not an address").is_err());
}
