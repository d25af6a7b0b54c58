//! The keys of distrusted roots. Somebody may have stolen them, so no root has one again: not by a setting, a restore, or a copy
//! of the primary datacenter. Public keys are compared, because one key has many encodings and many certificates.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use lictor_base::{text::hex, time::Time};
use lictor_mesh::ca::CaError;
use lictor_registry::{
    model::{CaKey, MeshCa, Root},
    state::{MeshRow, Record, State},
};
use rcgen::PublicKeyData;
use smol_str::SmolStr;

use super::{certificates, issuer, key::SigningKey};

/// Remembers the keys of all present roots.
pub(super) fn remember_roots(ca: &mut MeshCa) {
    let keys = ca.roots().filter_map(digest_of_root).collect();
    let earlier = std::mem::replace(&mut ca.distrusted, keys);
    ca.inherit_distrusted(&earlier);
}

/// Whether `ca` has distrusted the key of this root.
pub fn has_root(ca: &MeshCa, root: &Root) -> bool {
    !ca.distrusted.is_empty() && digest_of_root(root).is_some_and(|key| ca.distrusted.contains(&key))
}

pub(super) fn has_key(ca: &MeshCa, key: &SigningKey) -> bool {
    ca.distrusted.contains(&digest_of(key.der_bytes()))
}

pub(super) fn drop_retired_roots(ca: &mut MeshCa) {
    let trusted = ca.retired.iter().filter(|(root, _)| !has_root(ca, root));
    ca.retired = trusted.cloned().collect();
}

/// Refuses a CA that would forget a distrust.
pub(super) fn check(present: &MeshCa, ca: &MeshCa) -> Result<(), CaError> {
    let mut expected = ca.clone();
    expected.inherit_distrusted(&present.distrusted);
    if expected.distrusted != ca.distrusted || ca.roots().any(|root| has_root(&expected, root)) {
        return Err(CaError::Unavailable("a root has been distrusted in the meantime (try again)".into()));
    }
    Ok(())
}

/// Takes the distrusted roots out of a part of an archive, and adds a warning for the operator.
pub fn screen_records(records: Arc<[Record]>, state: &State, warnings: &mut Vec<String>) -> Arc<[Record]> {
    let Some(present) = state.mesh_ca() else { return records };
    // An archive of this mesh replaces no root.
    let distrusted_root = |record: &Record| match record {
        Record::Mesh(MeshRow::Ca(archived)) if !archived.continues(present) => {
            archived.roots().filter(|root| has_root(present, root)).last().map(|root| root.id.clone())
        }
        _ => None,
    };
    let Some(root_id) = records.iter().find_map(distrusted_root) else { return records };
    warnings.push(format!("the mesh's root {root_id} is not restored, because its key has been distrusted"));

    let mut screened = Vec::new();
    for record in records.iter() {
        match record {
            // A further datacenter makes no root. Without this record, it keeps its replica.
            Record::Mesh(MeshRow::Ca(_)) if present.is_copy() => {}
            Record::Mesh(MeshRow::Ca(archived)) => screened.extend(trusted_part(archived, present).unwrap_or_default()),
            other => screened.push(other.clone()),
        }
    }
    screened.into()
}

/// The records that continue another mesh without the roots that `present` has distrusted.
fn trusted_part(archived: &MeshCa, present: &MeshCa) -> Result<Vec<Record>, CaError> {
    let mut ca = MeshCa { distrusted: present.distrusted.clone(), ..archived.clone() };
    ca.inherit_distrusted(&archived.distrusted);
    drop_retired_roots(&mut ca);

    let mut records = Vec::new();
    if has_root(&ca, &ca.active) {
        // If the archive's own key follows, the leader finds that it does not fit, and makes a further root.
        let key = SigningKey::generate()?;
        ca.active = certificates::root(&ca, &key, None, Time::now())?;
        records.push(Record::CaKey(Arc::new(CaKey { root_id: ca.active.id.clone(), key: key.pem })));
    }
    records.push(Record::Mesh(MeshRow::Ca(Arc::new(ca))));
    Ok(records)
}

fn digest_of_root(root: &Root) -> Option<SmolStr> {
    issuer::public_key(&root.certificate).map(|key| digest_of(&key))
}

fn digest_of(public_key: &[u8]) -> SmolStr {
    hex(digest(&SHA256, public_key)).into()
}
