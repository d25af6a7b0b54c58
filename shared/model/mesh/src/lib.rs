//! The rules of the service mesh, as pure functions.
//!
//! - `identity` has the URI by which a certificate names a service.
//! - `entries` validates config entries, and `sources` reads and writes those with intentions.
//! - `intentions` has [`decide`], the only code that decides whether a service may call another. `calls` compares the decisions of two states.
//! - `proxy` has the settings of a proxy, and `replication` the call by which another datacenter copies the mesh.
//! - `ca` has the settings of the CA, and the interface of the code that signs. Only servers link that code.

pub mod ca;
mod calls;
pub mod entries;
mod identity;
mod intentions;
pub mod proxy;
pub mod replication;
mod sources;

pub use self::{
    calls::Calls,
    identity::{InvalidUri, KELVIN_SIGN, ServiceUri, check_service_name},
    intentions::{Callers, Decision, Intention, WILDCARD, callers, decide, intentions, intentions_from, intentions_to},
    sources::{Action, Legacy, Source, Sources},
};
