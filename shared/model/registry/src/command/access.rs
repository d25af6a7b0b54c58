//! Writes of tokens, policies, roles, auth methods and binding rules.

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use crate::{
    model::{AccessToken, Index, Secret},
    state::AccessRow,
};

/// A write of access control data, already validated. Indexes in its rows are ignored, and the
/// leader sets a token's creation time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessCommand {
    /// Create the required rows: the management policy, the anonymous token and, if
    /// configured, the initial management token.
    Initialise {
        /// The secret of the initial management token, if configured.
        management: Option<Secret>,
        /// The accessor ID of that token.
        accessor: Uuid,
        /// The secret that authenticates servers to each other, unless there already is one.
        servers: Secret,
    },
    /// Create the first management token, unless the system was already bootstrapped.
    Bootstrap {
        token: Box<AccessToken>,
        /// Bootstrap again if the last bootstrap was at this index.
        reset: Option<Index>,
    },
    /// Create or update a row. For an existing token, only the description and the grants change.
    Put {
        /// The row; never a removal.
        row: AccessRow,
        /// Policies and roles to add to the row's grants, by name.
        named: Named,
        /// Whether the row must already exist.
        presence: Presence,
    },
    /// Remove these rows; missing ones are ignored. Removing an auth method also removes its binding rules
    /// and the tokens created by its logins.
    Remove(Vec<AccessRow>),
    /// Apply changes of the primary datacenter. Their grants contain only IDs.
    Replicate(Vec<AccessRow>),
    /// Execute another command, even if it removes the last management token. The leader checks that before the log.
    Forced(Box<AccessCommand>),
}

/// Policies and roles by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Named {
    pub policies: Vec<SmolStr>,
    pub roles: Vec<SmolStr>,
}

/// Whether a row must already exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    Absent,
    Present,
}
