//! The token with which each group is written.

use lictor_acl::Credential;
use lictor_registry::model::Key;

use super::LocalTable;

impl LocalTable {
    /// Sets the token for writing a group; none removes it.
    pub(crate) fn set_token(&mut self, group: &Key, token: Credential) {
        self.configured_tokens.remove(group);
        if self.token(group) != token {
            // The new token may have the permission that the former one lacked.
            self.rejections.remove(group);
        }
        if token.is_none() {
            self.tokens.remove(group);
        } else {
            self.tokens.insert(group.clone(), token);
        }
    }

    /// Sets the token for writing a group, unless it has one.
    pub(crate) fn set_token_if_missing(&mut self, group: &Key, token: Credential) {
        if !token.is_none() {
            self.tokens.entry(group.clone()).or_insert(token);
        }
    }

    /// The token for writing a group.
    pub(crate) fn token(&self, group: &Key) -> Credential {
        self.tokens.get(group).cloned().unwrap_or_default()
    }

    /// Gives an existing group another token. A rejected write is repeated immediately.
    pub(crate) fn replace_token(&mut self, group: &Key, token: Credential) {
        if self.rejections.contains_key(group) || !self.is_committed(group) {
            self.mark_changed(group.clone());
        }

        let configured = self.token_at_next_start(group);
        self.set_token(group, token);
        if self.has_token_of_settings(group) {
            self.configured_tokens.insert(group.clone(), configured);
        }
        self.refreshed.insert(group.clone());
    }

    /// Whether each process takes the group's token from the settings, and not from the journal.
    pub(crate) fn has_token_of_settings(&self, group: &Key) -> bool {
        self.is_from_file(group) || self.is_from_container(group)
    }

    pub(crate) fn token_at_next_start(&self, group: &Key) -> Credential {
        self.configured_tokens.get(group).cloned().unwrap_or_else(|| self.token(group))
    }
}
