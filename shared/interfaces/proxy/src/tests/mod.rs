//! A proxy in this process, between clients and instances that the tests drive step by step.

mod differential;
mod logins;
mod mesh;
mod messages;
mod peers;
mod streams;
mod tunnels;

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use lictor_acl::Credential;
use lictor_backend::{Fetch, FetchHandler, Fetched, fake::Fake};
use lictor_base::tasks::Tasks;
use lictor_config::service_proxy::{ProxyPort, ServiceProxy};
use lictor_net::listeners::Listeners;
use lictor_reads::{
    Reads, ServiceSettings, Unresolved,
    destination::{Destination, Resolver, Target},
};
use lictor_test_support::ReservedPort;
use lictor_usage::Usage;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use crate::{Node, Proxy, bind};

const LIMIT: Duration = Duration::from_secs(30);
/// How long a test watches for something that must not happen.
const QUIET: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Registry(Mutex<HashMap<String, Destination>>);

#[async_trait]
impl Resolver for Registry {
    fn dns_name(&self, host: &str) -> Option<String> {
        Some(host.into())
    }

    async fn resolve(&self, name: &str, _: &Credential) -> Result<Destination, Unresolved> {
        Ok(self.0.lock().get(name).cloned().unwrap_or_default())
    }

    async fn addresses(self: Arc<Self>, _: &str) -> Vec<IpAddr> {
        vec![Ipv4Addr::LOCALHOST.into()]
    }
}

struct NoReasons;

#[async_trait]
impl FetchHandler for NoReasons {
    async fn fetch(&self, _: Fetch) -> Option<Fetched> {
        None
    }
}

struct Setup {
    /// Of the port for HTTP.
    address: SocketAddr,
    proxy: Proxy,
    settings: ServiceProxy,
    listeners: Listeners,
    registry: Arc<Registry>,
}

impl Setup {
    async fn start() -> Self {
        let servers = Fake::new();
        let tasks = Tasks::new();
        let usage = Usage::new(false, servers.reader());
        let own = lictor_reads::Settings::new("host", "dc1");
        let reads = Reads::start(own, servers.reader(), servers.clone(), servers.authority(), None, usage, &tasks);
        let registry = Arc::<Registry>::default();
        let node = Node {
            reads,
            resolver: registry.clone(),
            http: Box::new(NoReasons),
            tasks,
            memory_per_client: 1 << 30,
            max_connections: crate::max_connections(false),
        };

        let port = ReservedPort::free();
        let mut setup = Self {
            address: port.address,
            proxy: Proxy::new(node),
            settings: ServiceProxy::default(),
            listeners: Listeners::default(),
            registry,
        };
        setup.open(port, ProxyPort::Http).await;
        setup
    }

    async fn open(&mut self, port: ReservedPort, kind: ProxyPort) -> SocketAddr {
        self.settings.ports.insert(port.address, kind);
        self.reload();
        let bound = bind(port.address, &mut self.listeners).await.unwrap();
        self.proxy.serve(bound, &mut self.listeners).unwrap();
        port.address
    }

    fn reload(&mut self) {
        self.proxy.apply(&self.settings, &mut self.listeners);
    }

    /// Registers a name with one instance, whose host name only the agent knows.
    async fn instance_with(&self, name: &str, settings: ServiceSettings) -> TcpListener {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = format!("{name}.invalid").into();
        let targets = vec![Target { host, port: listener.local_addr().unwrap().port(), weight: 1, rank: 0 }];
        let settings = ServiceSettings { connect_timeout: LIMIT, ..settings };
        self.registry.0.lock().insert(name.into(), Destination { targets, settings, ..Destination::default() });
        listener
    }

    async fn instance(&self, name: &str, is_http2: bool) -> TcpListener {
        self.instance_with(name, ServiceSettings { is_http2, ..ServiceSettings::default() }).await
    }

    /// Connects, and sends a text.
    async fn client(&self, text: &str) -> Wire {
        let mut wire = Wire::new(connect(self.address).await);
        wire.send(text).await;
        wire
    }
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    timeout(LIMIT, future).await.expect("it hangs")
}

async fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

async fn accept(listener: &TcpListener) -> TcpStream {
    let (stream, _) = soon(listener.accept()).await.unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

/// A connection with texts in Latin-1, which have a line feed for each CRLF.
struct Wire(BufReader<TcpStream>);

impl Wire {
    fn new(stream: TcpStream) -> Self {
        Self(BufReader::new(stream))
    }

    async fn accept(listener: &TcpListener) -> Self {
        Self::new(accept(listener).await)
    }

    async fn send(&mut self, text: &str) {
        let bytes: Vec<u8> = text.replace('\n', "\r\n").chars().map(|letter| letter as u8).collect();
        soon(self.0.write_all(&bytes)).await.unwrap();
    }

    /// Reads lines until the text has this end.
    async fn until(&mut self, end: &str) -> io::Result<String> {
        let mut bytes = Vec::new();
        while !as_text(&bytes).ends_with(end) {
            if soon(self.0.read_until(b'\n', &mut bytes)).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(as_text(&bytes))
    }

    async fn head(&mut self) -> String {
        self.until("\n\n").await.unwrap()
    }

    async fn rest(&mut self) -> Result<String, io::ErrorKind> {
        let mut bytes = Vec::new();
        soon(self.0.read_to_end(&mut bytes)).await.map_err(|error| error.kind())?;
        Ok(as_text(&bytes))
    }

    async fn is_quiet(&mut self) -> bool {
        timeout(QUIET, self.0.fill_buf()).await.is_err()
    }

    fn reset(self) {
        self.0.get_ref().set_zero_linger().unwrap();
    }
}

fn as_text(bytes: &[u8]) -> String {
    bytes.iter().copied().filter(|byte| *byte != b'\r').map(char::from).collect()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} in {text}");
}
