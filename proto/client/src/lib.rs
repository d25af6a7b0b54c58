//! Live endpoints of services for applications, from the Lictor agent on the same host.
//!
//! With three lines, calls are balanced across the healthy instances, while these come and go:
//!
//! ```no_run
//! # async fn example() {
//! use lictor_client::{Agent, Service, balanced};
//!
//! let agent = Agent::local();
//! let endpoints = agent.watch(Service::named("hello"));
//! let channel = balanced(endpoints); // for any tonic client: HelloClient::new(channel)
//! # }
//! ```
//!
//! For your own load balancing, or for protocols other than gRPC, read the set directly:
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! # use lictor_client::{Agent, Service};
//! let mut endpoints = Agent::local().watch(Service::named("hello").tagged("v2").passing());
//! loop {
//!     for instance in &endpoints.borrow_and_update().instances {
//!         eprintln!("{} port {}", instance.address, instance.port);
//!     }
//!     endpoints.changed().await?;
//! }
//! # }
//! ```
//!
//! [`discover`] provides the same instances as a stream of changes for tower's balancers.
//!
//! All watches of an agent share one connection. While the agent is unreachable, the last set
//! remains and [`Endpoints::trouble`] contains the reason; the watch resumes as soon as the
//! agent is back. A watch ends when its last receiver is dropped.
//!
//! [`Agent::registry`] provides the rest of `lictor.v1`. `instance_set` assembles sets from messages,
//! `follow` keeps a stream open, and `balance` feeds balancers.

#![warn(missing_docs)]

mod balance;
mod endpoints;
mod follow;
mod instance_set;
mod service;

use std::time::Duration;

use lictor_proto::v1::registry_client::RegistryClient;
use tokio::sync::watch;
use tonic::transport::{Channel, Endpoint};

pub use self::{
    balance::{Discover, balanced, discover},
    endpoints::{Endpoints, InstanceKey, State},
    service::Service,
};
/// The messages of `lictor.v1`.
pub use lictor_proto::v1;

/// The default address of an agent.
pub const LOCAL_AGENT: &str = "http://127.0.0.1:8502";

const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// The connection to an agent that has disappeared is closed after the sum of these two times.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_LIMIT: Duration = Duration::from_secs(5);

/// The address of an agent is invalid.
#[derive(Debug, thiserror::Error)]
#[error("invalid agent address {address:?} (example: {LOCAL_AGENT})")]
pub struct InvalidAddress {
    address: String,
    source: tonic::transport::Error,
}

/// The agent on this host. Clones share one connection, which is established on first use.
#[derive(Clone, Debug)]
pub struct Agent {
    channel: Channel,
}

impl Agent {
    /// The agent at [`LOCAL_AGENT`]. Must be called within a Tokio runtime.
    #[must_use]
    pub fn local() -> Self {
        Self::from_endpoint(Endpoint::from_static(LOCAL_AGENT))
    }

    /// The agent whose gRPC API is at `address`, for example `http://127.0.0.1:8502`. Must be
    /// called within a Tokio runtime.
    ///
    /// # Errors
    /// If the address is invalid. The agent is not contacted.
    pub fn at(address: &str) -> Result<Self, InvalidAddress> {
        let endpoint = Endpoint::from_shared(address.to_owned());
        let endpoint = endpoint.map_err(|source| InvalidAddress { address: address.to_owned(), source })?;
        Ok(Self::from_endpoint(endpoint))
    }

    fn from_endpoint(endpoint: Endpoint) -> Self {
        let endpoint = endpoint
            .connect_timeout(CONNECT_LIMIT)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_LIMIT)
            .keep_alive_while_idle(true);
        Self { channel: endpoint.connect_lazy() }
    }

    /// The generated client for the whole API.
    #[must_use]
    pub fn registry(&self) -> RegistryClient<Channel> {
        RegistryClient::new(self.channel.clone())
    }

    /// Watches the instances of a service. The set is empty, with the state unknown, until the agent has answered.
    #[must_use]
    pub fn watch(&self, service: Service) -> watch::Receiver<Endpoints> {
        let (sender, receiver) = watch::channel(Endpoints::default());
        tokio::spawn(follow::follow(self.registry(), service, sender));
        receiver
    }
}
