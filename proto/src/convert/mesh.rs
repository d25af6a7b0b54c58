//! The tables of the service mesh, and their commands.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use lictor_base::time::Time;
use lictor_registry::{
    command::MeshCommand,
    model::{
        CaKey, ConfigEntry, DefaultPolicy, EntryId, EntryKind, Index, Intermediate, Key, Lives, MeshCa, Root, Secret,
    },
    state::MeshRow,
};

use super::{
    DecodeError,
    ids::{decode_id, encode_id},
    model::{nanoseconds, pairs, texts},
    required,
};
use crate::internal::{self, mesh_command, mesh_row};

impl From<&EntryId> for internal::EntryId {
    fn from(id: &EntryId) -> Self {
        Self { kind: id.kind as i32, name: id.name.to_string() }
    }
}

impl TryFrom<internal::EntryId> for EntryId {
    type Error = DecodeError;

    fn try_from(id: internal::EntryId) -> Result<Self, DecodeError> {
        let kind = EntryKind::ALL.into_iter().find(|kind| *kind as i32 == id.kind);
        Ok(Self { kind: required(kind, "EntryId.kind")?, name: id.name.into() })
    }
}

impl From<&Root> for internal::MeshRoot {
    fn from(root: &Root) -> Self {
        let (cross_signed, until) = root.cross_signed.clone().unwrap_or_default();
        Self {
            id: root.id.to_string(),
            name: root.name.to_string(),
            serial_number: root.serial_number,
            key_id: root.key_id.to_string(),
            key_type: root.key_type.to_string(),
            key_bits: root.key_bits,
            not_before_ms: root.not_before.0,
            not_after_ms: root.not_after.0,
            certificate: root.certificate.to_string(),
            cross_signed: cross_signed.into(),
            cross_signed_until_ms: until.0,
        }
    }
}

impl From<internal::MeshRoot> for Root {
    fn from(root: internal::MeshRoot) -> Self {
        let is_cross_signed = !root.cross_signed.is_empty();
        Self {
            id: root.id.into(),
            name: root.name.into(),
            serial_number: root.serial_number,
            key_id: root.key_id.into(),
            key_type: root.key_type.into(),
            key_bits: root.key_bits,
            not_before: Time(root.not_before_ms),
            not_after: Time(root.not_after_ms),
            certificate: root.certificate.into(),
            cross_signed: is_cross_signed.then(|| (root.cross_signed.into(), Time(root.cross_signed_until_ms))),
        }
    }
}

impl From<&Intermediate> for internal::MeshIntermediate {
    fn from(intermediate: &Intermediate) -> Self {
        Self {
            id: intermediate.id.to_string(),
            root_id: intermediate.root_id.to_string(),
            certificate: intermediate.certificate.to_string(),
            not_before_ms: intermediate.not_before.0,
            not_after_ms: intermediate.not_after.0,
        }
    }
}

impl From<internal::MeshIntermediate> for Intermediate {
    fn from(intermediate: internal::MeshIntermediate) -> Self {
        Self {
            id: intermediate.id.into(),
            root_id: intermediate.root_id.into(),
            certificate: intermediate.certificate.into(),
            not_before: Time(intermediate.not_before_ms),
            not_after: Time(intermediate.not_after_ms),
        }
    }
}

fn encode_bootstrapped(ids: &BTreeSet<(EntryKind, Key)>) -> internal::BootstrappedEntries {
    let ids = ids.iter().map(|(kind, name)| (&EntryId::new(*kind, name.as_str())).into());
    internal::BootstrappedEntries { ids: ids.collect() }
}

fn decode_bootstrapped(entries: internal::BootstrappedEntries) -> Result<BTreeSet<(EntryKind, Key)>, DecodeError> {
    entries.ids.into_iter().map(|id| Ok(EntryId::try_from(id)?.key())).collect()
}

impl From<&MeshCa> for internal::MeshCa {
    fn from(ca: &MeshCa) -> Self {
        let retired =
            |(root, until): &(Root, Time)| internal::RetiredRoot { root: Some(root.into()), until_ms: until.0 };
        Self {
            id: encode_id(ca.id),
            origin: ca.origin.to_string(),
            primary: ca.primary.to_string(),
            intermediate: ca.intermediate.as_ref().map(Into::into),
            longer_leaves_end_ms: ca.longer_leaves_end.0,
            active: Some((&ca.active).into()),
            retired: ca.retired.iter().map(retired).collect(),
            distrusted: ca.distrusted.iter().map(ToString::to_string).collect(),
            leaf_life_ns: nanoseconds(ca.lives.leaf),
            intermediate_life_ns: nanoseconds(ca.lives.intermediate),
            root_life_ns: nanoseconds(ca.lives.root),
            allows_by_default: ca.default_policy.allows,
            is_default_explicit: ca.default_policy.is_explicit,
            provider_state: texts(&ca.provider_state),
            bootstrapped: ca.bootstrapped.as_ref().map(encode_bootstrapped),
            create_index: ca.create_index.0,
            modify_index: ca.modify_index.0,
        }
    }
}

impl TryFrom<internal::MeshCa> for MeshCa {
    type Error = DecodeError;

    fn try_from(ca: internal::MeshCa) -> Result<Self, DecodeError> {
        let retired = |retired: internal::RetiredRoot| {
            Ok((required(retired.root, "RetiredRoot.root")?.into(), Time(retired.until_ms)))
        };
        Ok(Self {
            id: decode_id(&ca.id, "MeshCa.id")?,
            origin: ca.origin.into(),
            primary: ca.primary.into(),
            intermediate: ca.intermediate.map(Into::into),
            longer_leaves_end: Time(ca.longer_leaves_end_ms),
            active: required(ca.active, "MeshCa.active")?.into(),
            retired: ca.retired.into_iter().map(retired).collect::<Result<_, DecodeError>>()?,
            distrusted: ca.distrusted.into_iter().map(Into::into).collect(),
            lives: Lives {
                leaf: Duration::from_nanos(ca.leaf_life_ns),
                intermediate: Duration::from_nanos(ca.intermediate_life_ns),
                root: Duration::from_nanos(ca.root_life_ns),
            },
            default_policy: DefaultPolicy { allows: ca.allows_by_default, is_explicit: ca.is_default_explicit },
            provider_state: pairs(ca.provider_state),
            bootstrapped: ca.bootstrapped.map(decode_bootstrapped).transpose()?,
            create_index: Index(ca.create_index),
            modify_index: Index(ca.modify_index),
        })
    }
}

impl From<&CaKey> for internal::CaKey {
    fn from(CaKey { root_id, key }: &CaKey) -> Self {
        Self { root_id: root_id.to_string(), key: key.text().unwrap_or_default().into() }
    }
}

impl From<internal::CaKey> for CaKey {
    fn from(internal::CaKey { root_id, key }: internal::CaKey) -> Self {
        Self { root_id: root_id.into(), key: Secret::new(key) }
    }
}

impl From<&MeshRow> for internal::MeshRow {
    fn from(row: &MeshRow) -> Self {
        let row = match row {
            MeshRow::Entry(entry) => mesh_row::Row::Entry(internal::ConfigEntry {
                id: Some((&entry.id).into()),
                content: entry.content.to_string(),
                create_index: entry.create_index.0,
                modify_index: entry.modify_index.0,
            }),
            MeshRow::EntryGone(id) => mesh_row::Row::EntryGone(id.into()),
            MeshRow::Ca(ca) => mesh_row::Row::Ca((&**ca).into()),
        };
        Self { row: Some(row) }
    }
}

impl TryFrom<internal::MeshRow> for MeshRow {
    type Error = DecodeError;

    fn try_from(row: internal::MeshRow) -> Result<Self, DecodeError> {
        Ok(match required(row.row, "MeshRow.row")? {
            mesh_row::Row::Entry(entry) => Self::Entry(Arc::new(ConfigEntry {
                id: required(entry.id, "ConfigEntry.id")?.try_into()?,
                content: entry.content.into(),
                create_index: Index(entry.create_index),
                modify_index: Index(entry.modify_index),
            })),
            mesh_row::Row::EntryGone(id) => Self::EntryGone(id.try_into()?),
            mesh_row::Row::Ca(ca) => Self::Ca(Arc::new(ca.try_into()?)),
        })
    }
}

impl From<&MeshCommand> for internal::MeshCommand {
    fn from(command: &MeshCommand) -> Self {
        let command = match command {
            MeshCommand::SetEntry { id, content, expected } => mesh_command::Command::SetEntry(internal::SetEntry {
                id: Some(id.into()),
                content: content.as_deref().map(Into::into),
                expected: expected.map(|index| index.0),
            }),
            MeshCommand::SetCa { ca, key, expected } => mesh_command::Command::SetCa(internal::SetCa {
                ca: Some((&**ca).into()),
                key: key.as_deref().map(Into::into),
                expected: expected.0,
            }),
            MeshCommand::Copy { rows, key, restored } => mesh_command::Command::Copy(internal::CopyMesh {
                rows: rows.iter().map(Into::into).collect(),
                key: key.as_deref().map(Into::into),
                restored: restored.0,
            }),
        };
        Self { command: Some(command) }
    }
}

impl TryFrom<internal::MeshCommand> for MeshCommand {
    type Error = DecodeError;

    fn try_from(command: internal::MeshCommand) -> Result<Self, DecodeError> {
        Ok(match required(command.command, "MeshCommand.command")? {
            mesh_command::Command::SetEntry(set) => Self::SetEntry {
                id: required(set.id, "SetEntry.id")?.try_into()?,
                content: set.content.map(Into::into),
                expected: set.expected.map(Index),
            },
            mesh_command::Command::SetCa(set) => Self::SetCa {
                ca: Box::new(required(set.ca, "SetCa.ca")?.try_into()?),
                key: set.key.map(|key| Arc::new(key.into())),
                expected: Index(set.expected),
            },
            mesh_command::Command::Copy(copy) => Self::Copy {
                rows: copy.rows.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
                key: copy.key.map(|key| Arc::new(key.into())),
                restored: Index(copy.restored),
            },
        })
    }
}
