//! The servers' part of the service mesh. Every server has the CA's key in its state, so each can sign.
//!
//! - `key` reads and makes keys, and `certificates` makes roots, intermediates and leaves, which `issuer` signs.
//! - `roots` turns settings and rotations into commands, and `distrust` keeps the keys of distrusted roots out.
//! - `duties` has what the leader does by itself: the first root, a root after a restore, and the end of retired ones.
//! - `bootstrap` decides which entries of the servers' files the leader writes.
//! - `screening` validates commands before the log.
//! - `copy` turns the mesh of the primary datacenter into the commands of a further one.

pub mod bootstrap;
mod certificates;
pub mod copy;
pub mod distrust;
pub mod duties;
mod issuer;
mod key;
mod roots;
pub mod screening;
#[cfg(test)]
mod tests;

use lictor_base::time::Time;
use lictor_mesh::ca::{CaError, CaSettings, CertificateAuthority, Rotation, SignRequest, SignedLeaf};
use lictor_registry::{
    command::MeshCommand,
    model::{Intermediate, MeshCa},
    state::State,
};

use self::key::SigningKey;

/// The CA whose key is in the registry.
pub struct BuiltInCa;

impl CertificateAuthority for BuiltInCa {
    fn sign(&self, state: &State, datacenter: &str, request: &SignRequest) -> Result<SignedLeaf, CaError> {
        certificates::leaf(ca_of(state)?, &required_key(state)?, datacenter, request, Time::now())
    }

    fn sign_intermediate(&self, state: &State, datacenter: &str, public_key: &[u8]) -> Result<Intermediate, CaError> {
        certificates::intermediate(original_ca_of(state)?, &required_key(state)?, datacenter, public_key, Time::now())
    }

    fn change(&self, state: &State, settings: &CaSettings, rotation: Option<Rotation>) -> Result<MeshCommand, CaError> {
        roots::change(
            original_ca_of(state)?,
            active_key(state).as_ref(),
            settings,
            rotation,
            state.level(),
            Time::now(),
        )
    }
}

fn ca_of(state: &State) -> Result<&MeshCa, CaError> {
    let off = || CaError::Unavailable("the mesh is off (give the servers `mesh { enabled = true }`)".into());
    Ok(state.mesh_ca().ok_or_else(off)?)
}

/// Only the primary datacenter changes the mesh.
fn original_ca_of(state: &State) -> Result<&MeshCa, CaError> {
    let ca = ca_of(state)?;
    if ca.is_copy() {
        return Err(CaError::Unavailable(format!("this mesh is a copy (change it in {})", ca.primary)));
    }
    Ok(ca)
}

fn required_key(state: &State) -> Result<SigningKey, CaError> {
    let ca = ca_of(state)?;
    match active_key(state) {
        Some(key) => Ok(key),
        None if ca.is_copy() => Err(certificates::no_intermediate(ca)),
        None => Err(CaError::Unavailable("the leader is making a root for the restored mesh".into())),
    }
}

/// A restored snapshot may reveal that the present key is distrusted.
fn active_key(state: &State) -> Option<SigningKey> {
    let key = SigningKey::parse(&state.mesh_key()?.key).ok()?;
    (!distrust::has_key(state.mesh_ca()?, &key)).then_some(key)
}
