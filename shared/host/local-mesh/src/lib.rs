//! The certificates of this host's services in the mesh: its *leaves*.
//!
//! An agent has one leaf for each name. It renews that for whoever reads or follows it, with that caller's token, and keeps no token. So
//! it needs no task for renewals, and a host gains no right of its own. While a renewal fails, it serves the former leaf.
//!
//! - `leaves` decides when to ask for a new leaf, and `table` which ones stay. `leaf` says what one is still good for.
//! - `key` makes a key, `signing` has both ends of the call that gets it signed, and `store` keeps leaves through a restart.
//! - `signatures` tells the operator what a server has signed.
//! - `copying` has the call by which another datacenter gets the roots, the entries and its intermediate.
//! - [`plan`] turns the settings of a proxy into its ports, for Lictor's proxy and for Envoy.

mod copying;
mod key;
mod leaf;
mod leaves;
pub mod plan;
mod signatures;
mod signing;
mod store;
mod table;

pub use self::{
    copying::{COPY, COPY_PATH},
    leaf::Leaf,
    leaves::{FailingRenewal, Leaves, Patience},
    signing::{LeafError, SIGN_PATH, Signer},
};
