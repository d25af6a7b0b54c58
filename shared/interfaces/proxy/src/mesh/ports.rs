//! Keeps the ports of a plan open. A port that cannot be bound is tried again, and open connections outlast their port.

use std::{
    collections::BTreeMap,
    mem,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use arc_swap::ArcSwap;
use lictor_base::{backoff::Backoff, reason::system_reason};
use lictor_local_mesh::plan::{Application, Listen, Plan, PublicPort, Refusal, Role, UpstreamPort};
use lictor_net::{limits::Claimant, sources::Protection};
use lictor_sys::sockets::listen_tcp;
use tokio::{
    net::{TcpListener, TcpStream},
    time::sleep,
};
use tokio_util::task::AbortOnDropHandle;

use super::{inbound::Inbound, problems::ProblemKind, service::Service, spawn, upstream::Upstream};
use crate::{Socket, ports::listen};

const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// The pause after accepting has failed for lack of system resources.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct Ports {
    service: Arc<Service>,
    open: BTreeMap<SocketAddr, OpenPort>,
}

struct OpenPort {
    /// A change keeps the socket, so that no caller is refused meanwhile.
    handler: Arc<ArcSwap<Handler>>,
    check_address: Option<SocketAddr>,
    task: AbortOnDropHandle<()>,
}

/// A port that this proxy can serve.
enum Wanted {
    Public(PublicPort),
    Upstream(UpstreamPort),
}

impl Wanted {
    fn check_address(&self) -> Option<SocketAddr> {
        match self {
            Self::Public(port) => port.check_address,
            Self::Upstream(_) => None,
        }
    }
}

enum Handler {
    Public(Arc<PublicPort>),
    Upstream { followed: Arc<FollowedUpstream>, connect_timeout: Duration },
}

/// Open connections keep it, so that the watchdog learns of their failed instances.
struct FollowedUpstream {
    upstream: Arc<Upstream>,
    _task: AbortOnDropHandle<()>,
}

impl Ports {
    pub fn new(service: Arc<Service>) -> Self {
        Self { service, open: BTreeMap::new() }
    }

    /// Returns why ports are left out.
    pub async fn apply(&mut self, plan: Plan) -> Vec<Refusal> {
        let (wanted, refusals) = supported(plan);

        // These close first, because a new port may overlap with one of them.
        for (address, port) in mem::take(&mut self.open) {
            if wanted.get(&address).is_some_and(|role| role.check_address() == port.check_address) {
                self.open.insert(address, port);
                continue;
            }
            port.task.abort();
            drop(port.task.await);
        }

        for (address, role) in wanted {
            let check_address = role.check_address();
            let handler = Arc::new(self.handler(address, role));
            if let Some(port) = self.open.get(&address) {
                port.handler.store(handler);
                continue;
            }
            let handler = Arc::new(ArcSwap::new(handler));
            let task = spawn(serve(self.service.clone(), address, check_address, handler.clone()));
            self.open.insert(address, OpenPort { handler, check_address, task });
        }
        refusals
    }

    fn handler(&self, address: SocketAddr, role: Wanted) -> Handler {
        let port = match role {
            Wanted::Public(port) => return Handler::Public(Arc::new(port)),
            Wanted::Upstream(port) => port,
        };
        let former = self.open.get(&address).map(|open| open.handler.load_full());
        let followed = match former.as_deref() {
            Some(Handler::Upstream { followed, .. }) if followed.upstream.name == port.name => followed.clone(),
            _ => {
                let upstream = Arc::new(Upstream::new(self.service.clone(), port.name));
                Arc::new(FollowedUpstream { _task: spawn(upstream.clone().follow()), upstream })
            }
        };
        Handler::Upstream { followed, connect_timeout: port.connect_timeout }
    }
}

/// This proxy has neither unix sockets nor exposed paths.
fn supported(Plan { ports, mut refusals }: Plan) -> (BTreeMap<SocketAddr, Wanted>, Vec<Refusal>) {
    let mut wanted = BTreeMap::new();
    for port in ports {
        match port {
            (Listen::Unix { path, .. }, _)
            | (_, Role::Public(PublicPort { application: Some(Application::Unix(path)), .. })) => {
                refusals.push(Refusal::Socket(path));
            }
            (Listen::Tcp(address), Role::Public(port)) => _ = wanted.insert(address, Wanted::Public(port)),
            (Listen::Tcp(address), Role::Upstream(port)) => _ = wanted.insert(address, Wanted::Upstream(port)),
            (_, Role::Exposed(_)) => {}
        }
    }
    (wanted, refusals)
}

async fn serve(
    service: Arc<Service>,
    address: SocketAddr,
    check_address: Option<SocketAddr>,
    handler: Arc<ArcSwap<Handler>>,
) {
    let listener = bind(&service, address).await;
    let serve_check = async {
        if let Some(address) = check_address {
            accept(&service, address, bind(&service, address).await, &handler).await;
        }
    };
    tokio::join!(accept(&service, address, listener, &handler), serve_check);
}

async fn accept(service: &Arc<Service>, address: SocketAddr, listener: TcpListener, handler: &ArcSwap<Handler>) {
    tracing::info!(mesh = service.name, %address, "listening");
    loop {
        match listener.accept().await {
            Ok((stream, from)) => dispatch(service, &handler.load(), stream, from),
            Err(error) => {
                tracing::warn!(%error, %address, "cannot accept connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn bind(service: &Service, address: SocketAddr) -> TcpListener {
    let reporter = service.reporter(format!("cannot listen on {address}"));
    let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
    loop {
        match listen_tcp(address).and_then(listen) {
            Ok(listener) => {
                reporter.clear();
                return listener;
            }
            Err(error) => reporter.set(ProblemKind::Port, system_reason(&error)),
        }
        sleep(backoff.pause()).await;
    }
}

/// Starts the task of a connection, or resets it if there is no room.
fn dispatch(service: &Arc<Service>, handler: &Handler, stream: TcpStream, from: SocketAddr) {
    let engine = &service.engine;
    if matches!(handler, Handler::Upstream { .. }) && engine.sources.check(from.ip(), Protection::Unavailable).is_err()
    {
        return;
    }

    let lease = match handler {
        Handler::Public(_) => engine.handshakes.take(Claimant::client(from.ip()), 1),
        Handler::Upstream { followed, .. } => {
            engine.outbound.take(Claimant::client(None).part((&service.name, &followed.upstream.name)), 1)
        }
    };
    let Ok(socket) = Socket::new(stream) else { return };
    let Ok(lease) = lease else { return socket.reset_unless_shut_down() };

    match handler {
        Handler::Public(port) => {
            let inbound = Inbound { service: service.clone(), port: port.clone(), from };
            service.spawn_connection(inbound.serve(socket, lease));
        }
        Handler::Upstream { followed, connect_timeout } => {
            engine.watchdog.watch(&socket, Weak::new());
            let followed = followed.clone();
            let connect_timeout = *connect_timeout;
            service.spawn_connection(async move {
                followed.upstream.serve(socket, connect_timeout).await;
                drop((lease, followed));
            });
        }
    }
}
