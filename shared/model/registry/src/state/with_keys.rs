//! The type of a state whose keys and timeline can be read and changed.

use std::ops::{Deref, DerefMut};

use super::State;

/// A [`State`] with its keys and the entries of its timeline. Only this type reads them, applies commands, and is
/// stored or saved.
///
/// On a server it refers to one version of the database, which can reuse no space while the value exists. To keep a
/// state for longer, use [`Self::without_keys`].
#[derive(Clone, Debug, Default)]
pub struct StateWithKeys(pub(super) State);

impl StateWithKeys {
    /// A copy that refers to no version of the database.
    pub fn without_keys(&self) -> State {
        let mut state = self.0.clone();
        state.keys.rows.detach();
        state.timeline.logs = Default::default();
        state
    }
}

/// For sidecars, which store no keys. It does not undo [`StateWithKeys::without_keys`]: the result has no keys.
impl From<State> for StateWithKeys {
    fn from(state: State) -> Self {
        Self(state)
    }
}

impl Deref for StateWithKeys {
    type Target = State;

    fn deref(&self) -> &State {
        &self.0
    }
}

impl DerefMut for StateWithKeys {
    fn deref_mut(&mut self) -> &mut State {
        &mut self.0
    }
}
