//! The commands and records of a restore.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use lictor_registry::{
    command::RestoreCommand,
    model::{Index, Key, SecretDigest},
    state::{Record, Revocation, Revoked},
};
use prost::{
    Message,
    encoding::{DecodeContext, decode_key, skip_field},
};

use super::{
    DecodeError, decode_record, encode_record,
    ids::{decode_id, encode_id},
    required,
    timeline::{decode_mark, encode_mark},
};
use crate::internal::{self, record::Record as Kind, restore::Step};

/// The message for a part of a restore.
pub(super) fn part(number: u32, records: &[Record]) -> internal::RestorePart {
    internal::RestorePart { number, records: records.iter().map(encode_record).collect() }
}

/// The records of a part. Records about a restore are not allowed in it.
pub(super) fn records(encoded: &[Bytes]) -> Result<Arc<[Record]>, DecodeError> {
    let plain = |encoded: &Bytes| {
        // Check before decoding, because parts could be nested without limit.
        if is_of_restore(encoded) {
            return Err(DecodeError::Missing { field: "RestorePart.records" });
        }
        decode_record(encoded)
    };
    encoded.iter().map(plain).collect()
}

/// The field numbers of records about a restore in progress, taken from the generated code.
static OF_RESTORES: LazyLock<[u32; 2]> = LazyLock::new(|| {
    let kinds = [Kind::Restoring(internal::Restoring::default()), Kind::Staged(internal::RestorePart::default())];
    kinds.map(|kind| {
        let encoded = internal::Record { record: Some(kind), ..internal::Record::default() }.encode_to_vec();
        decode_key(&mut encoded.as_slice()).map_or(0, |(number, _)| number)
    })
});

/// Whether an encoded record is about a restore in progress. Checks only the field numbers.
fn is_of_restore(encoded: &[u8]) -> bool {
    let mut keys = encoded;
    while let Ok((number, wire_type)) = decode_key(&mut keys) {
        if OF_RESTORES.contains(&number) {
            return true;
        }
        let context = DecodeContext::default();
        if skip_field(wire_type, number, &mut keys, context).is_err() {
            break;
        }
    }
    false
}

impl From<&RestoreCommand> for internal::Restore {
    fn from(command: &RestoreCommand) -> Self {
        let (id, step) = match command {
            RestoreCommand::Begin(id) => (id, Step::Begin(internal::RestoreBegin {})),
            RestoreCommand::Records { id, number, records } => (id, Step::Part(part(*number, records))),
            RestoreCommand::Commit { id, parts, saved, compared } => {
                let compared_index = compared.map_or(0, |index| index.0);
                (id, Step::Commit(internal::RestoreCommit { parts: *parts, saved_index: saved.0, compared_index }))
            }
            RestoreCommand::Abandon(id) => (id, Step::Abandon(internal::RestoreAbandon {})),
        };
        Self { id: encode_id(*id), step: Some(step) }
    }
}

impl TryFrom<internal::Restore> for RestoreCommand {
    type Error = DecodeError;

    fn try_from(restore: internal::Restore) -> Result<Self, DecodeError> {
        let id = decode_id(&restore.id, "Restore.id")?;
        Ok(match required(restore.step, "Restore.step")? {
            Step::Begin(_) => Self::Begin(id),
            Step::Part(part) => Self::Records { id, number: part.number, records: records(&part.records)? },
            Step::Commit(commit) => Self::Commit {
                id,
                parts: commit.parts,
                saved: Index(commit.saved_index),
                compared: (commit.compared_index > 0).then_some(Index(commit.compared_index)),
            },
            Step::Abandon(_) => Self::Abandon(id),
        })
    }
}

impl From<&Revocation> for internal::Revocation {
    fn from(revocation: &Revocation) -> Self {
        let rest = Self { at: encode_mark(revocation.at), is_denial: revocation.is_denial, ..Self::default() };
        match &revocation.of {
            Revoked::Token(digest) => Self { token: Bytes::copy_from_slice(&digest.0), ..rest },
            Revoked::Intention { source, destination } => {
                Self { source: source.to_string(), destination: destination.to_string(), ..rest }
            }
            Revoked::Forgotten => rest,
        }
    }
}

impl TryFrom<internal::Revocation> for Revocation {
    type Error = DecodeError;

    fn try_from(revocation: internal::Revocation) -> Result<Self, DecodeError> {
        let internal::Revocation { at, token, source, destination, is_denial } = revocation;
        let of = if !token.is_empty() {
            Revoked::Token(SecretDigest(required(token[..].try_into().ok(), "Revocation.token")?))
        } else if source.is_empty() && destination.is_empty() {
            Revoked::Forgotten
        } else {
            Revoked::Intention { source: Key::new(&source), destination: Key::new(&destination) }
        };
        Ok(Self { of, at: decode_mark(at), is_denial })
    }
}
