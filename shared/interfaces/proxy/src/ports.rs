//! Opens, serves and closes the ports of the proxy. Open connections outlast the removal of their port.

use std::{
    collections::BTreeMap,
    io,
    net::{self, SocketAddr},
    os::fd::{AsFd, OwnedFd},
    sync::Arc,
    time::Duration,
};

use lictor_base::{
    reason::system_reason,
    tasks::{background_threads, run_with_grace},
    threads::Threads,
};
use lictor_config::service_proxy::{ProxyPort, ServiceProxy};
use lictor_net::listeners::Listeners;
use tokio::net::TcpListener;
use tokio_util::sync::DropGuard;

use crate::{Node, Shared, client, endpoint::configure, tunnel};

/// How often unused routes and connections are dropped.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Why settings cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum PortError {
    #[error("service_proxy: cannot listen on {0}: {reason} (choose another address)", reason = system_reason(.1))]
    Bind(SocketAddr, io::Error),
    #[error("service_proxy: cannot start its threads: {0}")]
    Threads(io::Error),
}

/// Ports that are open, and not served yet.
#[derive(Default)]
pub struct Sockets {
    /// The threads that the sockets belong to. A proxy without ports has none.
    threads: Option<Arc<Threads>>,
    new: Vec<(SocketAddr, TcpListener)>,
    /// Those that [`Listeners`] does not have yet.
    descriptors: Vec<OwnedFd>,
}

impl Sockets {
    /// Opens the ports at the start of a node, or takes them from its previous process.
    pub async fn bind(settings: &ServiceProxy, listeners: &mut Listeners) -> Result<Self, PortError> {
        let mut sockets = Self::default();
        for &address in settings.ports.keys() {
            let socket = listeners.tcp(address).await.and_then(TcpListener::into_std);
            sockets.add(address, socket.map_err(|error| PortError::Bind(address, error))?)?;
        }
        Ok(sockets)
    }

    fn add(&mut self, address: SocketAddr, socket: net::TcpListener) -> Result<(), PortError> {
        let threads = match &mut self.threads {
            Some(threads) => threads,
            none => none.insert(Threads::start("proxy", background_threads()).map_err(PortError::Threads)?.into()),
        };
        let _entered = threads.enter();
        let socket = listen(socket).map_err(|error| PortError::Bind(address, error))?;
        self.new.push((address, socket));
        Ok(())
    }
}

fn listen(socket: net::TcpListener) -> io::Result<TcpListener> {
    // The longest queue that the system allows.
    rustix::net::listen(&socket, i32::MAX)?;
    socket.set_nonblocking(true)?;
    TcpListener::from_std(socket)
}

/// The proxy of a node.
pub struct Proxy {
    shared: Arc<Shared>,
    /// Each guard ends the task of its port.
    ports: BTreeMap<SocketAddr, DropGuard>,
    threads: Option<Arc<Threads>>,
}

impl Proxy {
    /// Creates a proxy without ports.
    pub fn new(node: Node) -> Self {
        Self { shared: Arc::new(Shared::new(node)), ports: BTreeMap::new(), threads: None }
    }

    /// Opens the ports that changed settings add. Nothing changes before [`Self::apply`].
    pub fn bind_new(&self, settings: &ServiceProxy) -> Result<Sockets, PortError> {
        let mut sockets = Sockets { threads: self.threads.clone(), ..Sockets::default() };
        for &address in settings.ports.keys().filter(|address| !self.ports.contains_key(address)) {
            let failed = |error| PortError::Bind(address, error);
            let socket = net::TcpListener::bind(address).map_err(failed)?;
            sockets.descriptors.push(socket.as_fd().try_clone_to_owned().map_err(failed)?);
            sockets.add(address, socket)?;
        }
        Ok(sockets)
    }

    /// Serves the ports of these settings, and closes all others.
    pub fn apply(&mut self, settings: &ServiceProxy, sockets: Sockets, listeners: &mut Listeners) {
        let former = self.shared.settings.swap(Arc::new(settings.clone()));
        if former.token != settings.token {
            self.shared.routes.clear();
        }
        for address in former.ports.keys().filter(|address| !settings.ports.contains_key(address)) {
            self.ports.remove(address);
            listeners.close_tcp(*address);
        }
        sockets.descriptors.into_iter().for_each(|descriptor| listeners.add(descriptor));

        let Some(threads) = sockets.threads else { return };
        let _entered = threads.enter();
        let tasks = &self.shared.node.tasks;
        if self.threads.replace(threads.clone()).is_none() {
            tasks.spawn_loop("the service proxy", sweep(self.shared.clone()));
        }

        for (address, socket) in sockets.new {
            tracing::info!(service_proxy = %address, "listening");
            let closing = tasks.stopping().child_token();
            let accepting = closing.clone().run_until_cancelled_owned(accept(self.shared.clone(), address, socket));
            tasks.spawn_short(async { accepting.await.unwrap_or_default() });
            self.ports.insert(address, closing.drop_guard());
        }
    }
}

async fn accept(shared: Arc<Shared>, address: SocketAddr, socket: TcpListener) {
    let tasks = &shared.node.tasks;
    loop {
        let (stream, permit) = shared.acceptor.next(&socket).await;
        let Some(port) = shared.settings.load().ports.get(&address).cloned() else { continue };
        if configure(&stream).is_err() {
            continue;
        }

        let shared = shared.clone();
        match port {
            ProxyPort::Http => tasks.spawn_short(client::serve(shared, stream, permit)),
            ProxyPort::Forward(host) => tasks.spawn_short(async move {
                run_with_grace(&shared.node.tasks.stopping(), tunnel::forward(&shared, stream, &host)).await;
                drop(permit);
            }),
        }
    }
}

async fn sweep(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        shared.routes.sweep();
        shared.endpoints.sweep();
    }
}
