//! The servers' part of the service mesh. Every server has the CA's key in its state, so each can sign.
//!
//! - `key` reads and makes keys, and `certificates` makes roots and leaves.
//! - `roots` turns settings and rotations into commands.
//! - `duties` has what the leader does by itself: the first root, a root after a restore, and the end of retired ones.
//! - `screening` validates commands before the log.

mod certificates;
pub mod duties;
mod key;
mod roots;
pub mod screening;
#[cfg(test)]
mod tests;

use lictor_base::time::Time;
use lictor_mesh::ca::{CaError, CaSettings, CertificateAuthority, Rotation, SignRequest, SignedLeaf};
use lictor_registry::{command::MeshCommand, model::MeshCa, state::State};

use self::key::SigningKey;

/// The CA whose key is in the registry.
pub struct BuiltInCa;

impl CertificateAuthority for BuiltInCa {
    fn sign(&self, state: &State, datacenter: &str, request: &SignRequest) -> Result<SignedLeaf, CaError> {
        let ca = ca_of(state)?;
        let no_key = || CaError::Unavailable("the leader is making a root for the restored mesh".into());
        certificates::leaf(ca, &active_key(state).ok_or_else(no_key)?, datacenter, request, Time::now())
    }

    fn change(&self, state: &State, settings: &CaSettings, rotation: Option<Rotation>) -> Result<MeshCommand, CaError> {
        roots::change(ca_of(state)?, active_key(state).as_ref(), settings, rotation, Time::now())
    }
}

fn ca_of(state: &State) -> Result<&MeshCa, CaError> {
    let off = || CaError::Unavailable("the mesh is off (give the servers `mesh { enabled = true }`)".into());
    Ok(state.mesh_ca().ok_or_else(off)?)
}

fn active_key(state: &State) -> Option<SigningKey> {
    SigningKey::parse(&state.mesh_key()?.key).ok()
}
