//! Replaces the whole state. A state is too large for one log entry, so it is sent in parts.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{model::Index, state::Record};

/// A step of a restore. The state changes only at the last step, as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreCommand {
    /// Start a restore with this ID. It replaces any restore in progress.
    Begin(Uuid),
    /// The next part.
    Records {
        id: Uuid,
        /// The number of the part, from 0.
        number: u32,
        /// The records, in the order of a snapshot.
        records: Arc<[Record]>,
    },
    /// All parts were sent; replace the state.
    Commit {
        id: Uuid,
        /// The number of parts.
        parts: u32,
        /// The index of the state when it was saved.
        saved: Index,
        /// The index up to which the parts keep the revocations. The command keeps later ones, or has a false premise. `None` without
        /// [`Feature::Revocations`](crate::level::Feature::Revocations).
        compared: Option<Index>,
    },
    /// Discard the received parts. The restore need not exist.
    Abandon(Uuid),
}
