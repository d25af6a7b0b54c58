//! Turns the mesh of the primary datacenter into the commands that make a further one equal to it.
//!
//! Half of a change could allow a call that is denied before and after it. So a change is one command, and the first root comes after
//! all entries.

use std::{collections::BTreeSet, sync::Arc};

use lictor_base::time::Time;
use lictor_config::MeshSwitch;
use lictor_mesh::{
    Sources, WILDCARD,
    ca::CaError,
    replication::{CopyRequest, MeshCopy},
};
use lictor_registry::{
    command::MeshCommand,
    level::Feature,
    model::{CaKey, ConfigEntry, DefaultPolicy, EntryId, EntryKind, Index, MeshCa},
    state::{MeshRow, State},
};
use rcgen::PublicKeyData;
use smol_str::SmolStr;

use super::{distrust, key::SigningKey};
use crate::raft::MAX_PROPOSAL_BYTES;

/// The bytes that a row counts in addition to its name and content.
const ROW_BYTES: usize = 64;
/// The most bytes of entries in one command. The rest of a proposal has room for the CA.
const COMMAND_BYTES: usize = MAX_PROPOSAL_BYTES / 2;

/// The primary datacenter has been rebuilt, or has restored another mesh.
#[derive(Debug, thiserror::Error)]
#[error(
    "it has another mesh than this datacenter. Restore the snapshot of whichever has lost or not yet restored its own. To give up \
     the certificates and intentions here instead, set mesh.replace_with to {0:?}, and restart the servers"
)]
pub struct OtherMesh(SmolStr);

/// One exchange with the primary datacenter.
pub struct Round<'a> {
    /// The state at the start. Only this loop and a restore change its mesh.
    state: &'a State,
    switch: Option<&'a MeshSwitch>,
    primary: &'a str,
    /// For a new intermediate, if the primary signs one.
    key: SigningKey,
}

impl<'a> Round<'a> {
    pub fn new(state: &'a State, switch: Option<&'a MeshSwitch>, primary: &'a str) -> Result<Self, CaError> {
        Ok(Self { state, switch, primary, key: SigningKey::generate()? })
    }

    /// `index` is that of the last copy.
    pub fn request(&self, datacenter: &str, index: Index, now: Time) -> CopyRequest {
        let root_id = signing_root(self.state, now).cloned().unwrap_or_default();
        CopyRequest {
            datacenter: datacenter.into(),
            index: if root_id.is_empty() { Index(0) } else { index },
            root_id,
            public_key: self.key.der_bytes().to_vec(),
        }
    }

    /// The root of the response's intermediate, if this datacenter does not sign for that root yet.
    pub fn new_signing_root<'c>(&self, copy: &'c MeshCopy) -> Option<&'c SmolStr> {
        let root_id = &copy.intermediate.as_ref()?.root_id;
        let present = self.state.mesh_key().and(self.state.mesh_ca()).and_then(|ca| ca.signing_root_id());
        (present != Some(root_id)).then_some(root_id)
    }

    /// The newest root of the response whose key this datacenter has distrusted.
    pub fn distrusted_root<'c>(&self, copy: &'c MeshCopy) -> Option<&'c SmolStr> {
        let present = self.state.mesh_ca()?;
        copy.ca.roots().filter(|root| distrust::has_root(present, root)).last().map(|root| &root.id)
    }

    /// The commands for a response, in order.
    pub fn commands(&self, copy: &MeshCopy) -> Result<Vec<MeshCommand>, OtherMesh> {
        let present = self.state.mesh_ca();
        let is_named = self.switch.is_some_and(|switch| switch.replace_with.as_ref() == Some(&copy.ca.origin));
        if present.is_some_and(|present| !present.continues(&copy.ca)) && !is_named {
            return Err(OtherMesh(copy.ca.origin.clone()));
        }

        let mut rows = changed_entries(self.state, &copy.entries);
        if present.is_some() && rows.iter().map(row_bytes).sum::<usize>() > COMMAND_BYTES {
            rows = through_denials(rows);
        }
        let ca = self.ca(copy);
        if present.is_none_or(|present| **present != ca) {
            rows.push(MeshRow::Ca(Arc::new(ca)));
        }

        let key = copy.intermediate.as_ref().map(|own| CaKey { root_id: own.id.clone(), key: self.key.pem.clone() });
        let key = key.map(Arc::new);
        let command = |rows: Vec<MeshRow>| {
            let has_ca = matches!(rows.last(), Some(MeshRow::Ca(_)));
            MeshCommand::Copy { rows, key: key.clone().filter(|_| has_ca), restored: self.state.restored() }
        };
        Ok(batches(rows, COMMAND_BYTES).into_iter().map(command).collect())
    }

    fn ca(&self, copy: &MeshCopy) -> MeshCa {
        let present = self.state.mesh_ca().map(|present| MeshCa::clone(present));
        let own_policy = self.switch.map(|switch| switch.default_policy);
        let own_policy = own_policy.or(present.as_ref().map(|present| present.default_policy));
        let present = present.unwrap_or_default();
        // A primary that was rebuilt from an earlier snapshot does not know what has been distrusted since.
        if distrust::has_root(&present, &copy.ca.active) {
            return present;
        }

        let mut ca = MeshCa {
            primary: self.primary.into(),
            intermediate: copy.intermediate.clone().or(present.intermediate),
            default_policy: default_policy(own_policy, copy.ca.default_policy),
            bootstrapped: None,
            create_index: present.create_index,
            modify_index: present.modify_index,
            ..copy.ca.clone()
        };
        ca.inherit_distrusted(&present.distrusted);
        distrust::drop_retired_roots(&mut ca);
        if !self.state.level().has(Feature::DistrustedKeys) {
            ca.distrusted.clear();
        }
        ca
    }
}

/// The root of this datacenter's intermediate, unless that is missing, has no key, or is past half of its life.
pub fn signing_root(state: &State, now: Time) -> Option<&SmolStr> {
    let ca = state.mesh_ca()?;
    let intermediate = ca.intermediate.as_ref().filter(|own| own.root_id == ca.active.id)?;
    state.mesh_key()?;
    let half_life = u64::midpoint(intermediate.not_before.0, intermediate.not_after.0);
    // No new one could outlast the root.
    (now.0 < half_life || intermediate.not_after >= ca.active.not_after).then_some(&intermediate.root_id)
}

/// The default of a further datacenter. Unless its servers set one, it denies if its access control or the primary does.
pub(super) fn default_policy(own: Option<DefaultPolicy>, of_primary: DefaultPolicy) -> DefaultPolicy {
    match own {
        Some(own) if own.is_explicit || of_primary.allows => own,
        _ => of_primary,
    }
}

fn changed_entries(state: &State, wanted: &[Arc<ConfigEntry>]) -> Vec<MeshRow> {
    let ids: BTreeSet<_> = wanted.iter().map(|entry| entry.id.key()).collect();
    let gone = state.all_config_entries().filter(|entry| !ids.contains(&entry.id.key()));
    let changed = wanted.iter().filter(|entry| state.config_entry(entry.id.kind, &entry.id.name) != Some(entry));
    gone.map(|entry| MeshRow::EntryGone(entry.id.clone())).chain(changed.cloned().map(MeshRow::Entry)).collect()
}

/// Orders a change that needs several commands. Each changed destination first denies everybody, and opens after the wildcard, on which
/// its callers may fall back. So every decision in between is the former one, the new one, or a denial.
fn through_denials(mut rows: Vec<MeshRow>) -> Vec<MeshRow> {
    let content = Sources::nobody("its intentions are being copied").into_content().unwrap_or_default();
    let denial = |id: &EntryId| {
        let entry =
            ConfigEntry { id: id.clone(), content: content.clone(), create_index: Index(1), modify_index: Index(1) };
        MeshRow::Entry(Arc::new(entry))
    };
    rows.sort_by_key(|row| destination(row).is_none_or(|id| *id.name != *WILDCARD));
    let denials: Vec<_> = rows.iter().filter_map(destination).map(denial).collect();
    [denials, rows].concat()
}

/// The entry of a row, if that has intentions.
fn destination(row: &MeshRow) -> Option<&EntryId> {
    let id = match row {
        MeshRow::Entry(entry) => &entry.id,
        MeshRow::EntryGone(id) => id,
        MeshRow::Ca(_) => return None,
    };
    (id.kind == EntryKind::ServiceIntentions).then_some(id)
}

fn row_bytes(row: &MeshRow) -> usize {
    match row {
        MeshRow::Entry(entry) => ROW_BYTES + entry.id.name.len() + entry.content.len(),
        MeshRow::EntryGone(id) => ROW_BYTES + id.name.len(),
        MeshRow::Ca(_) => 0,
    }
}

/// Splits rows into runs with at most `limit` bytes of entries, or with one larger entry.
pub fn batches(rows: Vec<MeshRow>, limit: usize) -> Vec<Vec<MeshRow>> {
    let mut batches: Vec<Vec<MeshRow>> = Vec::new();
    let mut bytes = 0;
    for row in rows {
        bytes += row_bytes(&row);
        match batches.last_mut() {
            Some(batch) if bytes <= limit => batch.push(row),
            _ => {
                bytes = row_bytes(&row);
                batches.push(vec![row]);
            }
        }
    }
    batches
}
