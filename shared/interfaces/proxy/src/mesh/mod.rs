//! The proxy of the service mesh: mutual TLS between services whose programs speak plain TCP.
//!
//! It knows its agent only through Consul's HTTP API, so `lictor connect proxy` and an agent with `mesh.proxy_for` run the same code.
//!
//! - `api` is the way to the agent, and a `follower` repeats one blocking query. `documents` has the responses.
//! - `service` runs the proxy of one service. It merges the registration and the config entries into a plan, and opens its `ports`.
//! - `inbound` serves the public port, and gets `decisions` from the agent. Each `upstream` serves a local port.
//! - `credentials` follows the leaf and the roots, `tls` makes connections with them, and the `verifier` identifies their peers.
//! - `problems` has what fails at the moment, for the log and for `doctor`.

mod api;
mod credentials;
mod decisions;
mod documents;
mod follower;
mod inbound;
mod ports;
mod problems;
mod service;
mod tls;
mod upstream;
mod verifier;

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use lictor_base::tasks::{GRACE, Tasks};
use lictor_mesh::proxy::Registration;
use lictor_net::{limits::Capacity, sources::Sources};
use lictor_telemetry::metrics::ExceededLimit;
use tokio::{runtime::Handle, sync::watch};
use tokio_util::task::AbortOnDropHandle;

use self::{api::Agent, problems::Problems};
pub use self::{
    api::{Api, ApiError, Reply},
    problems::{Problem, ProblemKind},
};
use crate::watchdog::Watchdog;

/// Where a proxy gets its ports.
pub enum Source {
    /// The ID of its registration at the agent. Changes apply while it runs.
    Registered(String),
    Fixed(Box<Registration>),
}

/// What the proxies of one process share. Their traffic runs on the threads that call [`Engine::start_watchdog`] and [`Engine::start`].
pub struct Engine {
    /// Requests to the agent and lookups of names run here, so that no connection of a node depends on the proxy's threads.
    control_threads: Handle,
    tasks: Tasks,
    watchdog: Watchdog,
    problems: Problems,
    /// Remote callers that are not admitted yet, by address.
    handshakes: Capacity,
    /// Remote callers, by identity.
    inbound: Capacity,
    /// Local callers, by upstream.
    outbound: Capacity,
    /// Who may use the ports of upstreams, which lend the service's identity to every caller.
    sources: Sources,
}

/// What a connection counts in the memory budget: the buffers of its relay and of TLS.
const CONNECTION_BYTES: usize = 128 << 10;

/// A running proxy. Dropping it closes its ports, and its connections after [`GRACE`].
pub struct RunningProxy {
    _task: AbortOnDropHandle<()>,
}

impl Engine {
    /// Each of the `max_connections` takes two descriptors. Requests to the agent will run on the current threads.
    pub fn new(max_connections: usize, sources: Sources) -> Arc<Self> {
        let eighths = |count: usize| {
            let connections = (max_connections * count).div_ceil(8);
            Capacity::new(ExceededLimit::ProxyConnections, connections, connections).weighing(CONNECTION_BYTES)
        };
        Arc::new(Self {
            control_threads: Handle::current(),
            tasks: Tasks::new(),
            watchdog: Watchdog::default(),
            problems: Problems::default(),
            // These have only one descriptor.
            handshakes: eighths(2),
            inbound: eighths(4),
            outbound: eighths(3),
            sources,
        })
    }

    /// Starts the task that ends the connections to vanished hosts.
    pub fn start_watchdog(self: &Arc<Self>) {
        let engine = self.clone();
        self.tasks.spawn_cancellable(async move { engine.watchdog.run(|| ()).await });
    }

    /// Starts a proxy. It retries whatever fails.
    pub fn start(self: &Arc<Self>, api: Arc<dyn Api>, source: Source) -> RunningProxy {
        let agent = Agent::new(api, self.control_threads.clone());
        let (registrations, id) = match source {
            Source::Registered(id) => (watch::Sender::new(None), Some(id)),
            Source::Fixed(registration) => (watch::Sender::new(Some(*registration)), None),
        };
        let running = service::follow_registration(self.clone(), agent, id, registrations);
        RunningProxy { _task: spawn(running) }
    }

    /// The problems of all proxies that have lasted this long.
    pub fn problems(&self, min_age: Duration) -> Vec<Problem> {
        self.problems.older_than(min_age)
    }

    /// Waits for the connections of the dropped proxies to end.
    pub async fn shutdown(&self) {
        self.tasks.shutdown(2 * GRACE).await;
    }
}

/// Starts a task that ends with its handle.
fn spawn(task: impl Future<Output = ()> + Send + 'static) -> AbortOnDropHandle<()> {
    let task: BoxFuture<'static, ()> = Box::pin(task);
    AbortOnDropHandle::new(tokio::spawn(task))
}
