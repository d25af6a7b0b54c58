//! Stand-ins for the servers around an agent: a container engine, a recursor, and a service.

pub mod engine;
pub mod public_dns;
pub mod web;
