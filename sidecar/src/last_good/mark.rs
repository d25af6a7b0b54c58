//! The mark of a file that lacks a revocation. It is a part of the file's name, because renaming needs no space.
//!
//! `last-good.state.outdated-INDEX-EPOCH-MESH-TOKENS` has the position of the last revocation, and says what is still valid. Earlier
//! releases do not find such a file.

use lictor_acl::{DownPolicy, ServerSettings};
use lictor_registry::{
    lineage::{EpochId, Position},
    model::{ANONYMOUS, Index},
    state::{AccessRow, Part, Row, State},
};
use uuid::Uuid;

/// Follows the usual name of the file.
pub(super) const SEPARATOR: &str = ".outdated-";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// A server that has not reached it may still allow what was revoked.
    pub position: Position,
    /// Whether the roots and the intentions are valid.
    pub has_mesh: bool,
    pub tokens: ValidTokens,
}

/// The tokens of a marked file that nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidTokens {
    All,
    /// The anonymous token, and the one with this accessor ID, which DNS uses.
    Dns(Uuid),
    /// Not even the settings of access control, so the file answers nothing.
    None,
}

impl Mark {
    pub(super) fn text(self) -> String {
        let epoch = self.position.epoch.map_or_else(|| "0".into(), String::from);
        let mesh = if self.has_mesh { "mesh" } else { "none" };
        let tokens = match self.tokens {
            ValidTokens::All => "all".into(),
            ValidTokens::Dns(accessor) => accessor.simple().to_string(),
            ValidTokens::None => "none".into(),
        };
        format!("{}-{epoch}-{mesh}-{tokens}", self.position.index)
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let [index, epoch, mesh, tokens] = text.split('-').collect::<Vec<_>>()[..] else { return None };
        let position = Position { epoch: EpochId::try_from(epoch.to_owned()).ok(), index: Index(index.parse().ok()?) };
        let tokens = match tokens {
            "all" => ValidTokens::All,
            other => other.parse().map_or(ValidTokens::None, ValidTokens::Dns),
        };
        Some(Self { position, has_mesh: mesh == "mesh", tokens })
    }

    /// Removes everything that may have been revoked from the content of the file.
    pub(super) fn restrict(self, state: &mut State, settings: &mut Option<ServerSettings>) {
        if self.tokens == ValidTokens::None {
            let stored = settings.take().unwrap_or_default();
            let down_policy = stored.down_policy.max(DownPolicy::ExtendCache);
            *settings = Some(ServerSettings { enabled: true, allows_by_default: false, down_policy, ..stored });
            *state = State::default();
            return;
        }

        let Some(mut common) = state.common_part(None) else { return };
        common.rows.retain(|row| match (row, self.tokens) {
            (Row::Mesh(_), _) => self.has_mesh,
            (Row::Access(AccessRow::Token(token)), ValidTokens::Dns(dns)) => [dns, ANONYMOUS].contains(&token.accessor),
            _ => true,
        });
        state.absorb_parts(&[Part::Common(common)], state.position(), state.indexes());
    }
}
