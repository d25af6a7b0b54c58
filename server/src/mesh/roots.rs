//! The commands that create and change the CA.

use std::{collections::BTreeSet, mem, sync::Arc};

use lictor_base::time::Time;
use lictor_mesh::ca::{CaError, CaSettings, Rotation};
use lictor_registry::{
    command::MeshCommand,
    level::{ClusterLevel, Feature},
    model::{CaKey, DefaultPolicy, EntryKind, Key, Lives, MeshCa},
};
use uuid::Uuid;

use super::{certificates, distrust, issuer, key::SigningKey};

/// Every peer loads all roots.
const MAX_RETIRED_ROOTS: usize = 64;

/// Turns the mesh on.
pub(super) fn first(
    settings: &CaSettings,
    default_policy: DefaultPolicy,
    bootstrapped: Option<BTreeSet<(EntryKind, Key)>>,
    now: Time,
) -> Result<MeshCommand, CaError> {
    let key = given_key(settings)?.map_or_else(SigningKey::generate, Ok)?;
    let mut ca = MeshCa {
        id: settings.id.unwrap_or_else(Uuid::new_v4),
        lives: settings.lives(Lives::default())?,
        default_policy,
        provider_state: settings.test_state.clone(),
        bootstrapped,
        ..MeshCa::default()
    };
    ca.active = certificates::root(&ca, &key, None, now)?;
    ca.origin = ca.active.id.clone();
    Ok(command(ca, Some(&key)))
}

/// Applies an operator's request. `active_key` is `None` just after the restore of another mesh.
pub(super) fn change(
    present: &MeshCa,
    active_key: Option<&SigningKey>,
    settings: &CaSettings,
    rotation: Option<Rotation>,
    level: ClusterLevel,
    now: Time,
) -> Result<MeshCommand, CaError> {
    if let Some(id) = settings.id.filter(|id| *id != present.id) {
        return Err(CaError::Invalid(format!("the cluster ID {id} is not that of the trust domain (remove it)")));
    }
    let mut ca = MeshCa { lives: settings.lives(present.lives)?, ..present.clone() };
    if ca.lives.leaf < present.lives.leaf {
        ca.longer_leaves_end = present.leaves_end(now);
    }
    if !settings.test_state.is_empty() {
        ca.provider_state.clone_from(&settings.test_state);
    }

    if rotation == Some(Rotation::Distrust) && level.has(Feature::DistrustedKeys) {
        distrust::remember_roots(&mut ca);
    }
    let given = given_key(settings)?;
    if given.as_ref().is_some_and(|given| distrust::has_key(&ca, given)) {
        return Err(CaError::Invalid("the private key is that of a distrusted root (give a new key, or none)".into()));
    }

    let new_key = given.filter(|given| active_key.is_none_or(|active| !given.is_same_as(active)));
    let key = match (new_key, rotation) {
        (None, None) => return Ok(command(ca, None)),
        // The key of a restored root.
        (Some(key), None) if issuer::has_key(&ca.active.certificate, &key) => return Ok(command(ca, Some(&key))),
        (Some(key), _) => key,
        (None, Some(_)) => SigningKey::generate()?,
    };

    if rotation == Some(Rotation::Distrust) {
        ca.active = certificates::root(&ca, &key, None, now)?;
        ca.retired.clear();
        ca.longer_leaves_end = Time(0);
        return Ok(command(ca, Some(&key)));
    }
    // Only an operator is refused. After a restore, nothing could sign without the new root.
    if ca.retired.len() >= MAX_RETIRED_ROOTS && active_key.is_some() {
        return Err(CaError::Invalid(format!(
            "{MAX_RETIRED_ROOTS} former roots are still trusted (wait until their leaves have ended, or distrust them)"
        )));
    }
    let new_root = certificates::root(&ca, &key, active_key, now)?;
    let leaf_life_ms = u64::try_from(present.lives.leaf.as_millis()).unwrap_or(u64::MAX);
    let trusted_until = Time(now.0.saturating_add(leaf_life_ms.saturating_mul(2))).max(ca.leaves_end(now));
    let former_root = mem::replace(&mut ca.active, new_root);
    ca.retired.push((former_root, trusted_until));
    Ok(command(ca, Some(&key)))
}

/// Gives a restored mesh a key: that of the servers' files if it belongs to the active root, or else a new root.
pub(super) fn after_restore(
    ca: &MeshCa,
    of_files: Option<&CaSettings>,
    level: ClusterLevel,
    now: Time,
) -> Result<MeshCommand, CaError> {
    if distrust::has_root(ca, &ca.active) {
        return change(ca, None, &CaSettings::default(), Some(Rotation::Distrust), level, now);
    }
    let given = of_files.and_then(|settings| given_key(settings).ok().flatten());
    match given.filter(|key| issuer::has_key(&ca.active.certificate, key)) {
        Some(key) => Ok(command(ca.clone(), Some(&key))),
        None => change(ca, None, &CaSettings::default(), Some(Rotation::Gradual), level, now),
    }
}

pub(super) fn given_key(settings: &CaSettings) -> Result<Option<SigningKey>, CaError> {
    settings.private_key.as_ref().map(SigningKey::parse).transpose()
}

/// It applies only if the CA is still the one from which `ca` was made.
pub(super) fn command(ca: MeshCa, key: Option<&SigningKey>) -> MeshCommand {
    let key = key.map(|key| Arc::new(CaKey { root_id: ca.active.id.clone(), key: key.pem.clone() }));
    MeshCommand::SetCa { expected: ca.modify_index, ca: Box::new(ca), key }
}
