//! Live endpoints of services and live copies of keys for applications, from the Lictor agent on the same host.
//!
//! With three lines, calls are balanced across the healthy instances, while these come and go:
//!
//! ```no_run
//! # async fn example() -> Result<(), lictor_client::ConfigError> {
//! use lictor_client::{Agent, Service, balanced};
//!
//! let agent = Agent::from_env()?;
//! let endpoints = agent.watch(Service::named("hello"));
//! let channel = balanced(endpoints); // for any tonic client: HelloClient::new(channel)
//! # Ok(())
//! # }
//! ```
//!
//! For your own load balancing, or for protocols other than gRPC, read the set directly:
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! # use lictor_client::{Agent, Service};
//! let mut endpoints = Agent::from_env()?.watch(Service::named("hello").tagged("v2").passing());
//! loop {
//!     for instance in &endpoints.borrow_and_update().instances {
//!         eprintln!("{} port {}", instance.address, instance.port);
//!     }
//!     endpoints.changed().await?;
//! }
//! # }
//! ```
//!
//! [`Service`] also selects another datacenter or a prepared query. Keys are watched in the same way:
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! # use lictor_client::{Agent, Keys};
//! let mut settings = Agent::from_env()?.watch_keys(Keys::with_prefix("hello/"));
//! loop {
//!     settings.changed().await?;
//!     if let Some(snapshot) = &settings.borrow_and_update().snapshot {
//!         eprintln!("{:?}", snapshot.get("hello/greeting"));
//!     }
//! }
//! # }
//! ```
//!
//! [`KeySnapshot::changes_since`] lists what has changed. [`discover`] provides instances as a stream of changes for
//! tower's balancers. [`Config`] has the address, the token and TLS, and lists the variables.
//!
//! All watches of an agent share one connection. While the agent is unreachable or refuses the token, the last set
//! remains and [`Endpoints::trouble`] contains the reason; the watch resumes as soon as the
//! agent accepts it. A watch ends when its last receiver is dropped.
//!
//! [`Agent::client`] provides the rest of `lictor.v1`. `follow` keeps a stream open, `assembly` collects its messages
//! into steps, `instance_set` and `keys` apply those, and `balance` feeds balancers.

#![warn(missing_docs)]

mod agent;
mod assembly;
mod balance;
mod config;
mod endpoints;
mod error;
mod follow;
mod instance_set;
mod key_snapshot;
mod keys;
mod resets;
mod service;
mod tls;
mod token;

/// The messages of `lictor.v1`. Releases add fields, so end a struct expression with `..Default::default()`.
pub use lictor_proto::v1;

pub use self::{
    agent::{Agent, Client, LOCAL_AGENT},
    balance::{Discover, balanced, discover},
    config::Config,
    endpoints::{Endpoints, InstanceKey, State},
    error::{ConfigError, InvalidAddress},
    key_snapshot::{KeyChange, KeySnapshot},
    keys::{Keys, WatchedKeys},
    service::Service,
    token::TokenInterceptor,
};

/// Compiles the examples of the book.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/src/applications/grpc.md")]
struct Book;
