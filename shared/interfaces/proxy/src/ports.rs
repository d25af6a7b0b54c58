//! Opens, serves and closes the ports of the proxy. Open connections outlast the removal of their port.

use std::{
    collections::BTreeMap,
    future::ready,
    io,
    net::{self, SocketAddr},
    sync::{Arc, Weak},
    time::Duration,
};

use hyper::{Response, StatusCode, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use lictor_base::{
    reason::system_reason,
    tasks::{background_threads, run_with_grace},
    threads::Threads,
};
use lictor_config::service_proxy::{ProxyPort, ServiceProxy};
use lictor_net::{
    limits::Claimant,
    listeners::Listeners,
    sources::{Explanations, Protection, Stranger},
};
use lictor_sys::sockets::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::DropGuard;

use crate::{Node, Shared, Socket, client, pool::IDLE_LIMIT, tunnel, watchdog};

/// How often unused routes and connections are dropped.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Why a port cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum PortError {
    #[error("service_proxy: cannot listen on {0}: {reason} (choose another address)", reason = system_reason(.1))]
    Bind(SocketAddr, io::Error),
    #[error("service_proxy: cannot start its threads: {0}")]
    Threads(io::Error),
}

/// A port that is open, and not served yet.
pub struct Bound {
    address: SocketAddr,
    socket: net::TcpListener,
}

/// Opens a port, or takes it from the node's previous process.
pub async fn bind(address: SocketAddr, listeners: &mut Listeners) -> Result<Bound, PortError> {
    let socket = listeners.tcp(address).await.and_then(TcpListener::into_std);
    Ok(Bound { address, socket: socket.map_err(|error| PortError::Bind(address, error))? })
}

pub(crate) fn listen(socket: net::TcpListener) -> io::Result<TcpListener> {
    // The longest queue that the system allows.
    SockRef::from(&socket).listen(i32::MAX)?;
    TcpListener::from_std(socket)
}

/// The proxy of a node.
pub struct Proxy {
    shared: Arc<Shared>,
    /// Each guard ends the task of its port.
    ports: BTreeMap<SocketAddr, DropGuard>,
    /// A proxy that has never had a port has none.
    threads: Option<Threads>,
}

impl Proxy {
    /// Creates a proxy without ports.
    pub fn new(node: Node) -> Self {
        Self { shared: Arc::new(Shared::new(node)), ports: BTreeMap::new(), threads: None }
    }

    /// Applies these settings to further connections, and closes the ports that they lack.
    pub fn apply(&mut self, settings: &ServiceProxy, listeners: &mut Listeners) {
        let former = self.shared.settings.swap(Arc::new(settings.clone()));
        if former.token != settings.token {
            self.shared.routes.clear();
        }
        for address in former.ports.keys().filter(|address| !settings.ports.contains_key(address)) {
            if self.ports.remove(address).is_some() {
                listeners.close_tcp(*address);
            }
        }
    }

    /// Serves a port of the applied settings. Closes it after an error.
    pub fn serve(&mut self, bound: Bound, listeners: &mut Listeners) -> Result<(), PortError> {
        let address = bound.address;
        self.start_accepting(bound).inspect_err(|_| listeners.close_tcp(address))
    }

    fn start_accepting(&mut self, Bound { address, socket }: Bound) -> Result<(), PortError> {
        let threads = match &mut self.threads {
            Some(threads) => threads,
            none => none.insert(start_threads(&self.shared).map_err(PortError::Threads)?),
        };
        let _entered = threads.enter();
        let socket = listen(socket).map_err(|error| PortError::Bind(address, error))?;

        follow_forwarded(&self.shared);
        tracing::info!(service_proxy = %address, "listening");
        let tasks = &self.shared.node.tasks;
        let closing = tasks.stopping().child_token();
        let accepting = closing.clone().run_until_cancelled_owned(accept(self.shared.clone(), address, socket));
        tasks.spawn_short(async { accepting.await.unwrap_or_default() });
        self.ports.insert(address, closing.drop_guard());
        Ok(())
    }
}

fn start_threads(shared: &Arc<Shared>) -> io::Result<Threads> {
    let threads = Threads::start("proxy", background_threads())?;
    let entered = threads.enter();
    shared.node.tasks.spawn_loop("the service proxy", sweep(shared.clone()));
    shared.node.tasks.spawn_loop("the watchdog of the service proxy", watchdog::run(shared.clone()));
    drop(entered);
    Ok(threads)
}

async fn accept(shared: Arc<Shared>, address: SocketAddr, socket: TcpListener) {
    let tasks = &shared.node.tasks;
    let explanations = Explanations::default();
    loop {
        let (stream, permit) = shared.acceptor.next(&socket).await;
        let Some(port) = shared.settings.load().ports.get(&address).cloned() else { continue };
        let Ok(peer) = stream.peer_addr() else { continue };
        if let Err(stranger) = shared.settings.load().sources.check(peer.ip(), Protection::Unavailable) {
            // The protocol of a forwarded port is unknown, so only the log has the reason.
            if port == ProxyPort::Http
                && let Some(explanation) = explanations.admit(peer.ip(), refuse(stream, stranger))
            {
                tasks.spawn_short(explanation);
            }
            continue;
        }

        let claimant = Claimant::client(peer.ip());
        let Ok(stream) = Socket::new(stream) else { continue };
        shared.watchdog.watch(&stream, Weak::new());

        let shared = shared.clone();
        match port {
            ProxyPort::Http => tasks.spawn_short(client::serve(shared, stream, claimant, permit)),
            ProxyPort::Forward(host) => tasks.spawn_short(async move {
                run_with_grace(&shared.node.tasks.stopping(), tunnel::forward(&shared, stream, &host)).await;
                drop(permit);
            }),
        }
    }
}

async fn refuse(stream: TcpStream, stranger: Stranger) -> hyper::Result<()> {
    let respond =
        |_| ready(Response::builder().status(StatusCode::FORBIDDEN).body(format!("Address refused: {stranger}\n")));
    http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service_fn(respond)).await
}

async fn sweep(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        shared.routes.sweep(&shared.node.reads.reader.load());
        shared.endpoints.sweep(IDLE_LIMIT);
        follow_forwarded(&shared);
    }
}

/// Resolves the names of the forwarded ports in advance, so that their first use needs no server.
fn follow_forwarded(shared: &Arc<Shared>) {
    for (_, host) in shared.settings.load().forwarded() {
        if let Ok(route) = shared.routes.get(shared, host) {
            route.follow(shared);
        }
    }
}
