//! Writes of prepared queries.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::model::PreparedQuery;

/// A write of a prepared query, already validated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueryCommand {
    /// Create a query with a new ID; its indexes are ignored.
    Create(Box<PreparedQuery>),
    /// Replace the query with the same ID.
    Update(Box<PreparedQuery>),
    /// Delete the query with this ID.
    Delete(Uuid),
}
