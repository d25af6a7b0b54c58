//! A server and a sidecar of `dc1`, a server of `dc2`, and the applications that they know.

use std::{
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener},
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    thread,
    time::Duration,
};

use async_trait::async_trait;
use lictor_acl::{Authority, Credential, OwnTokens};
use lictor_backend::{Fetch, FetchHandler, Fetched, fake::Fake};
use lictor_base::tasks::Tasks;
use lictor_config::service_proxy::{ProxyPort, ServiceProxy};
use lictor_dns::{DnsInterface, DnsServer, LoadedSettings};
use lictor_grpc::{Applications, GrpcServer};
use lictor_http::{Context, HttpInterface, fixture::Fixture};
use lictor_net::listeners::Listeners;
use lictor_proxy::Proxy;
use lictor_reads::RemoteService;
use lictor_registry::{
    command::{AccessCommand, Command, Registration},
    model::{Check, CheckTag, Key, Locality, MAINTENANCE, Meta, Node, Origin, SERF_HEALTH, Secret, Service, Status},
    state::{
        Hints, HostCondition, HostHint, NameDigest, Protection, Requester, RoleDigest, RoleHint, State, UnlistedNames,
    },
    view::{self, Reader, Writer},
};
use lictor_test_support::ReservedPort;
use lictor_tests::http;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

const MANAGEMENT: &str = "aaaaaaaa-0000-4000-8000-000000000001";
pub const MAX_STALE: Duration = Duration::from_secs(3600);
/// Instance number `N` runs on the node `nN`. The agents consider themselves the node `n0`, in the zone of the even ones.
pub const INSTANCES: usize = 6;

/// The port of each instance. It answers every request with its number.
pub static PORTS: LazyLock<[u16; INSTANCES]> = LazyLock::new(|| std::array::from_fn(start_instance));

fn start_instance(number: usize) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            if BufReader::new(&stream).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                _ = write!(&stream, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\n{number}");
            }
        }
    });
    port
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Passing,
    Warning,
    Critical,
    Drained,
    /// Its node has failed.
    Vanished,
}

/// The settings of all agents.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub has_access_control: bool,
    pub has_protection: bool,
    /// Whether the sidecar has `dc2:web` in `cache.remote`.
    pub has_copy: bool,
    pub max_stale: Duration,
}

impl Default for Setup {
    fn default() -> Self {
        Self { has_access_control: false, has_protection: false, has_copy: false, max_stale: MAX_STALE }
    }
}

/// A node with all interfaces.
pub struct Agent {
    pub backend: Arc<Fake>,
    pub context: Arc<Context>,
    pub http: SocketAddr,
    pub dns: SocketAddr,
    pub grpc: SocketAddr,
    pub proxy: SocketAddr,
    _proxy: Proxy,
    _listeners: Listeners,
}

impl Agent {
    /// A sidecar has a view that is not that of its backend.
    async fn start(datacenter: &str, setup: Setup, view: Option<Reader>, tasks: &Tasks) -> Self {
        let backend = Fake::new();
        let mut fixture = Fixture::default();
        fixture.http.identity.datacenter = datacenter.into();
        fixture.reads.max_stale = setup.max_stale;
        fixture.reads.host.requester = Requester::new("n0", Locality::new("r", "0").as_deref(), &Meta::new());
        fixture.reads.host.protection =
            setup.has_protection.then_some(Protection { threshold: 0.5, window: MAX_STALE });
        if view.is_some() {
            fixture.http.identity.server_address = None;
            let copied = RemoteService { datacenter: "dc2".into(), service: "web".into() };
            fixture.reads.cached_services.extend(setup.has_copy.then_some(copied));
        }

        let reader = view.unwrap_or_else(|| backend.reader());
        let enabled = setup.has_access_control;
        let access = lictor_acl::Settings {
            enabled,
            allows_by_default: !enabled,
            datacenter: datacenter.into(),
            primary_datacenter: datacenter.into(),
            ..lictor_acl::Settings::default()
        };
        let authority = Arc::new(Authority::new(access, OwnTokens::default(), reader.clone()));
        backend.set_authority(authority.clone());
        let started = fixture.start(reader, backend.clone(), authority, tasks).await;
        Self::with_other_interfaces(backend, started.context, started.address, tasks).await
    }

    async fn with_other_interfaces(backend: Arc<Fake>, context: Arc<Context>, http: SocketAddr, tasks: &Tasks) -> Self {
        let reads = &context.reads;
        let mut listeners = Listeners::default();
        let settings = lictor_config::dns::Settings {
            datacenter: reads.settings.datacenter.as_str().into(),
            host: reads.settings.host.clone(),
            udp_answer_limit: INSTANCES,
            ..Default::default()
        };
        let responder =
            DnsInterface::start(LoadedSettings::read(settings), Vec::new(), tasks).with_catalog(reads.clone());
        let bound = lictor_dns::bind("127.0.0.1:0".parse().unwrap(), &mut listeners).await.unwrap();
        let dns = bound.address();
        DnsServer::new(responder.clone()).serve(bound);

        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let grpc = listener.local_addr().unwrap();
        let applications = Applications {
            domain: "consul".into(),
            reads: reads.clone(),
            interface: None,
            mesh: None,
            tasks: tasks.clone(),
            connections: Default::default(),
            streams_per_client: 1000,
            memory_per_client: 1 << 30,
        };
        GrpcServer::start(applications).serve(listener, None, lictor_grpc::KeyGuard::default());

        let mut proxy = Proxy::new(lictor_proxy::Node {
            reads: reads.clone(),
            resolver: responder,
            http: Box::new(HttpInterface::new(context.clone(), tasks.stopping())),
            tasks: tasks.clone(),
            memory_per_client: 1 << 30,
            max_connections: lictor_proxy::max_connections(false),
        });
        let port = ReservedPort::free();
        let mut settings = ServiceProxy::default();
        settings.ports.insert(port.address, ProxyPort::Http);
        proxy.apply(&settings, &mut listeners);
        proxy.serve(lictor_proxy::bind(port.address, &mut listeners).await.unwrap(), &mut listeners).unwrap();

        Self { backend, context, http, dns, grpc, proxy: port.address, _proxy: proxy, _listeners: listeners }
    }

    /// Registers an instance at a server.
    pub fn register(&self, service: &str, number: usize, health: Health, tags: &[&str], meta: &[(&str, &str)]) {
        let check = |id: &str, service_id: &str, status| Check {
            id: id.into(),
            service_id: service_id.into(),
            status,
            ..Check::default()
        };
        let own = match health {
            Health::Passing | Health::Vanished => check(service, service, Status::Passing),
            Health::Warning => check(service, service, Status::Warning),
            Health::Critical => check(service, service, Status::Critical),
            Health::Drained => Check { kind: MAINTENANCE.into(), ..check(service, service, Status::Critical) },
        };
        let of_node =
            check(SERF_HEALTH, "", if health == Health::Vanished { Status::Critical } else { Status::Passing });

        let locality = Locality::new("r", (number % 2).to_string());
        let node = Node { name: format!("n{number}").into(), address: "127.0.0.1".into(), locality, ..Node::default() };
        let service = Service {
            id: service.into(),
            name: service.into(),
            port: PORTS[number],
            tags: tags.iter().map(|tag| (*tag).into()).collect(),
            meta: meta.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
            ..Service::default()
        };
        let registration =
            Registration { node, service: Some(service), checks: vec![own, of_node], skip_node_update: false };
        assert!(self.backend.apply(&Command::Register(Box::new(registration))).outcome.is_done());
    }

    /// Registers the instances of `web`, from number 0 on.
    pub fn register_web(&self, all: &[Health], meta: &[(&str, &str)]) {
        all.iter().enumerate().for_each(|(number, health)| self.register("web", number, *health, &[], meta));
    }

    /// Gives a registered instance of `web` a check that its agent runs, and that decides about the tag `primary`.
    pub fn offer_role(&self, number: usize, result: Status) {
        let tag = Some(Box::new(CheckTag { name: "primary".into(), result: Some(result) }));
        let check = Check { id: "role".into(), service_id: "web".into(), status: Status::Passing, ..Check::default() };
        let registration = Registration {
            node: Node { name: format!("n{number}").into(), ..Node::default() },
            service: None,
            checks: vec![Check { tag, origin: Origin::Agent, ..check }],
            skip_node_update: true,
        };
        assert!(self.backend.apply(&Command::Register(Box::new(registration))).outcome.is_done());
    }

    /// Lets gossip say that only these instances of `web` are its primary, and that hosts run these services.
    pub fn hear(&self, primaries: &[usize], services: &[&str]) {
        let copy = self.context.reader.base();
        let roles = copy.instances("web").enumerate().map(|(number, instance)| {
            let held =
                primaries.contains(&number).then(|| RoleDigest::of(&instance.node, &instance.service, "primary"));
            (instance.node.name.key(), RoleHint { held: held.into_iter().collect(), may_give: true })
        });
        let digests = services.iter().map(|name| NameDigest::of_service(&Key::new(name))).collect();
        let unlisted = UnlistedNames { digests, is_incomplete: false };
        self.context.reader.set_hints(Hints { roles: roles.collect(), unlisted, ..Hints::default() });
    }

    /// Sends a request with the management token.
    pub fn manage(&self, method: &str, path: &str, body: &Value) -> Value {
        let headers = [("X-Consul-Token", MANAGEMENT)];
        let answer = http::Client::at(self.http).send(method, path, &headers, body.to_string().as_bytes()).unwrap();
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
        serde_json::from_str(&answer.text()).unwrap()
    }

    /// Lets gossip say that these hosts are gone.
    pub fn doubt(&self, numbers: &[usize]) {
        let gone = HostHint { address: "127.0.0.1".parse().unwrap(), condition: HostCondition::Gone };
        let hosts = numbers.iter().map(|number| (Key::new(&format!("n{number}")), gone.clone())).collect();
        self.context.reader.set_hints(Hints { hosts, ..Hints::default() });
    }

    /// Sets the token of all callers, which present none.
    pub fn use_token(&self, token: &Token) {
        self.context.authority.set_own(OwnTokens { default: Credential::new(&token.secret), ..OwnTokens::default() });
    }
}

pub struct Token {
    pub accessor: String,
    pub secret: String,
}

/// The way from the sidecar to its server.
struct Link {
    server: HttpInterface,
    is_up: Arc<AtomicBool>,
}

#[async_trait]
impl FetchHandler for Link {
    async fn fetch(&self, fetch: Fetch) -> Option<Fetched> {
        if self.is_up.load(SeqCst) { self.server.fetch(fetch).await } else { None }
    }
}

pub struct World {
    pub server: Agent,
    pub sidecar: Agent,
    pub remote: Agent,
    /// Of the sidecar's view.
    writer: Writer,
    is_up: Arc<AtomicBool>,
    tasks: Tasks,
    pub runtime: Runtime,
}

impl World {
    pub fn start(setup: Setup) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let tasks = Tasks::new();
        let (writer, view) = view::new();
        let (server, remote) = runtime.block_on(async {
            (Agent::start("dc1", setup, None, &tasks).await, Agent::start("dc2", setup, None, &tasks).await)
        });
        for agent in [&server, &remote] {
            let management = Some(Secret::new(MANAGEMENT));
            let servers = Secret::new("s".repeat(72));
            let accessor = uuid::Uuid::from_u128(1);
            agent.backend.apply(&Command::Access(AccessCommand::Initialise { management, accessor, servers }));
        }

        let sidecar = runtime.block_on(Agent::start("dc1", setup, Some(view), &tasks));
        let interface = |agent: &Agent| HttpInterface::new(agent.context.clone(), tasks.stopping());
        let is_up = Arc::new(AtomicBool::new(true));
        sidecar.backend.server().open(Link { server: interface(&server), is_up: is_up.clone() });
        sidecar.backend.remote().open(interface(&remote));
        server.backend.remote().open(interface(&remote));
        Self { server, sidecar, remote, writer, is_up, tasks, runtime }
    }

    /// Gives the sidecar the server's state.
    pub fn sync(&mut self) {
        self.sync_with(State::clone);
    }

    pub fn sync_with(&mut self, copy: impl FnOnce(&State) -> State) {
        self.writer.replace(copy(&self.server.context.reader.load()));
    }

    /// The sidecar has reached no server for this time.
    pub fn lose_servers(&self, silence: Duration) {
        self.is_up.store(false, SeqCst);
        self.sidecar.backend.lose_leader(silence);
        self.sidecar.backend.cut(true);
    }

    /// Creates a token that reads all services, and these nodes.
    pub fn token(&self, nodes: &[usize]) -> Token {
        self.token_for("", nodes)
    }

    /// The same for the services with this prefix.
    pub fn token_for(&self, prefix: &str, nodes: &[usize]) -> Token {
        let mut rules = format!(r#"service_prefix "{prefix}" {{ policy = "read" }}"#);
        rules.extend(nodes.iter().map(|number| format!(r#" node "n{number}" {{ policy = "read" }}"#)));
        let name = uuid::Uuid::new_v4().to_string();
        self.server.manage("PUT", "/v1/acl/policy", &json!({"Name": name, "Rules": rules}));
        let token = self.server.manage("PUT", "/v1/acl/token", &json!({"Policies": [{"Name": name}]}));
        let text = |field: &str| token[field].as_str().unwrap().to_owned();
        Token { accessor: text("AccessorID"), secret: text("SecretID") }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        self.tasks.stopping().cancel();
    }
}
