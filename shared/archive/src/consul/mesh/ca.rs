//! The roots, the configuration and the key of the CA.

use std::{
    io::{self, Write},
    time::Duration,
};

use lictor_base::{duration::show, time::Time};
use lictor_mesh::ca::CaSettings;
use lictor_registry::{
    fields::{Fields, Strictness, fold},
    model::{CaKey, ConsulRecord, Index, Lives, MeshCa, Root, Secret},
};
use serde_json::{Map, Value, json};
use smol_str::SmolStr;

use super::{
    LossKind,
    loose::{Loose, Nested},
    losses::Losses,
    rows::{CaConfigRow, ProviderStateRow, RootRow},
};
use crate::{
    ArchiveError,
    consul::{
        fields::{Moment, Text, decode},
        kinds,
        write::Output,
    },
};

const BUILT_IN_PROVIDER: &str = "consul";
/// The oldest form of the ID of a provider without a given key or root. Every release converts it to its own.
const PROVIDER_ID: &str = ",";
/// A key in the configuration, which Consul ignores. It has the IDs of the active root and of the mesh's origin.
const ORIGIN: &str = "LictorOrigin";

#[derive(Default)]
pub struct ArchivedCa {
    roots: Vec<RootRow>,
    keys: Vec<ProviderStateRow>,
    config: CaConfigRow,
}

impl ArchivedCa {
    pub fn add(&mut self, record: &ConsulRecord) -> Result<(), rmp_serde::decode::Error> {
        match record.kind {
            kinds::CA_ROOT => self.roots.push(decode(&record.value)?),
            kinds::CA_PROVIDER_STATE => self.keys.push(decode(&record.value)?),
            // Some releases nest it.
            _ => match decode(&record.value) {
                Ok(Nested(inner)) => self.config = decode(&inner)?,
                Err(_) => self.config = decode(&record.value)?,
            },
        }
        Ok(())
    }

    /// `None` if Consul had no CA. The key is missing with another provider, and in a secondary datacenter.
    pub fn convert(self, losses: &mut Losses) -> Result<Option<(MeshCa, Option<CaKey>)>, ArchiveError> {
        let Some(active) = self.roots.iter().find(|root| root.active) else { return Ok(None) };
        let id = active.external_trust_domain.id().or(self.config.cluster_id.id());
        let id = id.ok_or_else(|| ArchiveError::Damaged("the trust domain of its mesh has no UUID".into()))?;
        if self.config.provider.0 != BUILT_IN_PROVIDER {
            losses.add(LossKind::Provider, self.config.provider.0.to_string());
        }
        if matches!(active.private_key_bits, 224 | 521) {
            losses.add(LossKind::Roots, active.id.0.to_string());
        }

        let lives = self.lives();
        let retired = |row: &RootRow| (root(row), Time(time(row.rotated_out_at).0.saturating_add(trusted_ms(lives))));
        let mut retired: Vec<_> = self.roots.iter().filter(|root| !root.active).map(retired).collect();
        retired.sort_by_key(|(_, until)| *until);
        let ca = MeshCa {
            id,
            origin: self.origin(active),
            active: root(active),
            retired,
            lives,
            create_index: Index(active.create_index),
            modify_index: Index(active.modify_index),
            ..MeshCa::default()
        };

        let is_of_active = |key: &&ProviderStateRow| {
            key.root_cert.0.trim() == active.root_cert.0.trim()
                && key.intermediate_cert.0.is_empty()
                && !key.private_key.0.is_empty()
        };
        let key = self.keys.iter().find(is_of_active);
        let key = key.map(|key| CaKey { root_id: active.id.0.clone(), key: Secret::new(key.private_key.0.clone()) });
        if key.is_none() && self.config.provider.0 == BUILT_IN_PROVIDER {
            losses.add(LossKind::Secondary, ca.trust_domain());
        }
        Ok(Some((ca, key)))
    }

    /// An archive with a root that Consul has made is another mesh, so a restore brings that root. One that Lictor has written is the
    /// same mesh as before, so a restore brings back no root that was distrusted since.
    fn origin(&self, active: &RootRow) -> SmolStr {
        match self.config.config.0[ORIGIN].as_str().and_then(|text| text.split_once(' ')) {
            Some((root, origin)) if root == active.id.0 => origin.into(),
            _ => active.id.0.clone(),
        }
    }

    fn lives(&self) -> Lives {
        let is_life = |name: &str| fold(name).ends_with("certttl");
        let members = self.config.config.0.as_object().into_iter().flatten().filter(|(name, _)| is_life(name));
        let members: Map<String, Value> = members.map(|(name, value)| (name.clone(), value.clone())).collect();

        let mut settings = CaSettings::default();
        if settings.read(Fields::of_map(&members, Strictness::Body)).is_err() {
            return Lives::default();
        }
        // Older releases do not require that a signer outlasts three leaves.
        let defaults = Lives::default();
        let leaf = settings.leaf_life.unwrap_or(defaults.leaf);
        let longer = |life: Option<Duration>, default| Some(life.unwrap_or(default).max(leaf.saturating_mul(3)));
        settings.intermediate_life = longer(settings.intermediate_life, defaults.intermediate);
        settings.root_life = longer(settings.root_life, defaults.root);
        settings.lives(defaults).unwrap_or_default()
    }
}

/// How long a former root stays trusted.
fn trusted_ms(lives: Lives) -> u64 {
    u64::try_from(lives.leaf.as_millis() * 2).unwrap_or(u64::MAX)
}

fn time(moment: Moment) -> Time {
    moment.0.map_or(Time(0), |(time, _)| time)
}

fn root(row: &RootRow) -> Root {
    Root {
        id: row.id.0.clone(),
        name: row.name.0.clone(),
        serial_number: row.serial_number,
        key_id: row.signing_key_id.0.clone(),
        key_type: row.private_key_type.0.clone(),
        key_bits: row.private_key_bits,
        not_before: time(row.not_before),
        not_after: time(row.not_after),
        certificate: row.root_cert.0.clone(),
        cross_signed: None,
    }
}

/// Without the `key` of the active root, Consul asks its primary datacenter for an intermediate.
pub fn write(output: &mut Output<impl Write>, ca: &MeshCa, key: Option<&CaKey>) -> io::Result<()> {
    let create_index = ca.create_index.0;
    let modify_index = ca.modify_index.0;
    let row = |root: &Root| RootRow {
        id: Text(root.id.clone()),
        name: Text(root.name.clone()),
        serial_number: root.serial_number,
        signing_key_id: Text(root.key_id.clone()),
        external_trust_domain: ca.id.into(),
        not_before: Moment(Some((root.not_before, 0))),
        not_after: Moment(Some((root.not_after, 0))),
        root_cert: Text(root.certificate.clone()),
        active: true,
        rotated_out_at: Moment(None),
        private_key_type: Text(root.key_type.clone()),
        private_key_bits: root.key_bits,
        create_index,
        modify_index,
    };
    for (root, until) in &ca.retired {
        let rotated_out_at = Moment(Some((Time(until.0.saturating_sub(trusted_ms(ca.lives))), 0)));
        output.record(kinds::CA_ROOT, &RootRow { active: false, rotated_out_at, ..row(root) })?;
    }
    output.record(kinds::CA_ROOT, &row(&ca.active))?;

    if let Some(key) = key.and_then(|key| key.key.text()) {
        let provider = ProviderStateRow {
            id: PROVIDER_ID.into(),
            private_key: key.into(),
            root_cert: Text(ca.active.certificate.clone()),
            intermediate_cert: Text::default(),
            create_index,
            modify_index,
        };
        output.record(kinds::CA_PROVIDER_STATE, &provider)?;
    }

    let [leaf, intermediate, root] = [ca.lives.leaf, ca.lives.intermediate, ca.lives.root].map(show);
    let origin = format!("{} {}", ca.active.id, ca.origin);
    let config =
        Loose(json!({ORIGIN: origin, "LeafCertTTL": leaf, "IntermediateCertTTL": intermediate, "RootCertTTL": root}));
    let config = CaConfigRow {
        cluster_id: ca.id.into(),
        provider: BUILT_IN_PROVIDER.into(),
        config,
        create_index,
        modify_index,
    };
    output.record(kinds::CA_CONFIG, &config)
}
