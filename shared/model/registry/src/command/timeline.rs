//! Commands that concern the timeline itself.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::model::{
    NodeName,
    timeline::{Exclusions, Log, Mark, Scope},
};

/// A write of the timeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimelineCommand {
    /// Record a new leader, and apply its settings. Only that leader proposes it.
    Lead {
        leader: NodeName,
        term: u64,
        /// `None` removes all entries, and records no more.
        exclusions: Option<Arc<Exclusions>>,
    },
    /// Remove the entries up to this one. Only a leader proposes it.
    Expire(Log, Mark),
    /// Delete keys together with their versions.
    Purge(Scope),
}
