//! Consul's JSON about agents and servers. The rows of the registry are in [`lictor_consul_json`].
//!
//! `agent`, `agent_self`, `host` and `metrics` have the responses about this agent, its pool and its host, `operator`
//! those about the servers, `history` those about past changes, `why` the explanation of a DNS answer, and `ui` and `outage` those
//! of the web UI, with the states of `health`.
//! `registration` and `txn` have the bodies that register services. The agent's services and checks
//! are decoded by [`lictor_agent::definition`], because configuration files have them too.

pub mod agent;
pub mod agent_self;
pub mod backups;
pub mod event;
pub mod health;
pub mod history;
pub mod host;
pub mod mesh;
pub mod metrics;
pub mod operator;
pub mod outage;
pub mod registration;
pub mod txn;
pub mod ui;
pub mod upgrade;
pub mod why;
