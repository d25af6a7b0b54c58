//! Lineages and positions.

use std::num::NonZeroU64;

use bytes::Bytes;
use lictor_base::cluster::ClusterId;
use lictor_registry::{
    lineage::{Epoch, EpochCause, EpochId, Lineage, MAX_EPOCHS, Position},
    model::Index,
};

use super::{
    DecodeError,
    ids::{decode_optional_id, encode_id},
    required,
};
use crate::internal::{self, epoch::Cause};

/// The number of an epoch in messages; 0 for `None`.
pub fn encode_epoch(epoch: Option<EpochId>) -> u64 {
    epoch.map_or(0, |epoch| epoch.0.get())
}

/// Decodes a number from [`encode_epoch`].
pub fn decode_epoch(number: u64) -> Option<EpochId> {
    NonZeroU64::new(number).map(EpochId)
}

/// The bytes of a cluster's ID in messages; empty for `None`.
pub fn encode_cluster(cluster: Option<ClusterId>) -> Bytes {
    cluster.map_or_default(|cluster| encode_id(cluster.0))
}

/// Decodes the bytes from [`encode_cluster`].
///
/// # Errors
/// They are not an ID.
pub fn decode_cluster(bytes: &[u8]) -> Result<Option<ClusterId>, DecodeError> {
    Ok(decode_optional_id(bytes, "cluster")?.map(ClusterId))
}

impl From<Position> for internal::Position {
    fn from(position: Position) -> Self {
        Self { epoch: encode_epoch(position.epoch), index: position.index.0 }
    }
}

impl From<internal::Position> for Position {
    fn from(position: internal::Position) -> Self {
        Self { epoch: decode_epoch(position.epoch), index: Index(position.index) }
    }
}

impl From<&Lineage> for internal::History {
    fn from(lineage: &Lineage) -> Self {
        Self {
            cluster: encode_cluster(lineage.cluster),
            index: lineage.index.0,
            restored: lineage.restored.0,
            epochs: lineage.epochs.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<internal::History> for Lineage {
    type Error = DecodeError;

    fn try_from(lineage: internal::History) -> Result<Self, DecodeError> {
        // A later version may remember more.
        let latest = &lineage.epochs[lineage.epochs.len().saturating_sub(MAX_EPOCHS)..];
        Ok(Self {
            cluster: decode_cluster(&lineage.cluster)?,
            index: Index(lineage.index),
            restored: Index(lineage.restored),
            epochs: latest.iter().map(Epoch::try_from).collect::<Result<_, DecodeError>>()?,
        })
    }
}

impl From<&Epoch> for internal::Epoch {
    fn from(epoch: &Epoch) -> Self {
        let cause = match epoch.cause {
            EpochCause::Command => Cause::Command,
            EpochCause::Election => Cause::Election,
            EpochCause::Recovery => Cause::Recovery,
        };
        Self { id: epoch.id.0.get(), start: epoch.start.0, cause: cause.into() }
    }
}

impl TryFrom<&internal::Epoch> for Epoch {
    type Error = DecodeError;

    fn try_from(epoch: &internal::Epoch) -> Result<Self, DecodeError> {
        let cause = match epoch.cause() {
            Cause::Command => EpochCause::Command,
            Cause::Election => EpochCause::Election,
            Cause::Recovery => EpochCause::Recovery,
        };
        Ok(Self { id: required(decode_epoch(epoch.id), "Epoch.id")?, start: Index(epoch.start), cause })
    }
}
