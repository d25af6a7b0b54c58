//! Decides whether the tokens of `initial_management` and `initial_dns` outlive the restore of an archive that lacks them.
//!
//! They do if the archive comes from servers with other settings, so that an operator who fills a new cluster keeps access. If those
//! servers had the same secret in their settings, the token was deleted on purpose.

use std::sync::Arc;

use lictor_archive::Manifest;
use lictor_config::Acl;
use lictor_registry::{
    model::{ANONYMOUS, AccessToken, Grants, Index, MANAGEMENT_POLICY, SecretDigest},
    state::{AccessRow, Record, State},
};

/// The secrets of these tokens in this server's settings.
#[derive(Clone, Debug, Default)]
pub struct InitialTokens(pub(super) Vec<SecretDigest>);

impl InitialTokens {
    pub fn new(acl: &Acl) -> Self {
        let secrets = [&acl.initial_management, &acl.initial_dns].into_iter();
        let in_use = secrets.filter(|secret| acl.settings.enabled && !secret.is_none());
        Self(in_use.map(|secret| SecretDigest::of(secret.expose())).collect())
    }

    /// The tokens of `present` to add to an archive that has the tokens `archived`.
    pub(super) fn to_carry_over(&self, manifest: &Manifest, archived: &[SecretDigest], present: &State) -> Vec<Record> {
        let was_configured = |secret| match &manifest.initial_tokens {
            // The same files, from which the operator had removed the deleted token.
            Some(configured) if !configured.is_empty() && configured.iter().all(|other| self.0.contains(other)) => true,
            Some(configured) => configured.contains(secret),
            // Release 0.2.0 does not list them. Its `init` creates both together, so either proves the other.
            None => !manifest.is_consul() && self.0.iter().any(|secret| archived.contains(secret)),
        };
        let unknown = self.0.iter().filter(|secret| !archived.contains(secret) && !was_configured(*secret));
        let tokens = unknown.filter_map(|secret| present.access_token_by_secret(*secret));
        tokens.map(|token| Record::Access(AccessRow::Token(token.clone()))).collect()
    }

    /// The leader creates these tokens in a registry without access control. If one was deleted, these rows keep it from taking the
    /// `restored` one for such a registry.
    pub(super) fn against_recreation(&self, restored: &State, present: &State) -> Vec<AccessRow> {
        let was_deleted = self.0.iter().any(|secret| present.access_token_by_secret(*secret).is_none());
        let bootstrapped = present.access_bootstrapped();
        if !was_deleted || bootstrapped == Index(0) || restored.access_bootstrapped() > Index(0) {
            return Vec::new();
        }

        let mut rows = vec![AccessRow::Bootstrapped(bootstrapped)];
        if restored.access_policy(MANAGEMENT_POLICY).is_none() {
            rows.extend(present.access_policy(MANAGEMENT_POLICY).cloned().map(AccessRow::Policy));
        }
        if restored.access_token(ANONYMOUS).is_none()
            && let Some(anonymous) = present.access_token(ANONYMOUS)
        {
            rows.push(AccessRow::Token(Arc::new(AccessToken {
                grants: Grants::default(),
                ..anonymous.as_ref().clone()
            })));
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{model::Secret, state::Loader};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn only_a_valid_token_that_the_archives_servers_never_had_is_kept() {
        let digests = |secrets: &str| secrets.split_whitespace().map(SecretDigest::of).collect::<Vec<_>>();
        for (case, format, configured, archived, present, expected) in [
            ("both are archived", "lictor", Some("admin dns"), "admin dns", "admin dns", 0),
            ("both were deleted before a rebuild", "lictor", Some("admin dns"), "", "admin dns", 0),
            ("deleted, and removed from the files", "lictor", Some("dns"), "dns", "admin dns", 0),
            ("no initial tokens", "lictor", Some(""), "a", "admin dns", 2),
            ("other files", "lictor", Some("a b"), "a b", "admin dns", 2),
            ("a new secret in the files", "lictor", Some("a dns"), "dns", "admin dns", 1),
            ("0.2.0, deleted before a rebuild", "lictor", None, "dns", "admin dns", 0),
            ("0.2.0, both are deleted", "lictor", None, "a", "a", 0),
            ("0.2.0, other files", "lictor", None, "a b", "admin dns", 2),
            ("Consul", "", None, "admin", "admin dns", 1),
        ] {
            let manifest =
                Manifest { format: format.into(), initial_tokens: configured.map(digests), ..Manifest::default() };
            let mut loader = Loader::default();
            for secret in present.split_whitespace() {
                let token = AccessToken::new(Uuid::new_v4(), Secret::new(secret));
                loader.push(Record::Access(AccessRow::Token(Arc::new(token))));
            }
            let to_carry_over = InitialTokens(digests("admin dns")).to_carry_over(
                &manifest,
                &digests(archived),
                &loader.finish(Index(9)),
            );
            assert_eq!(to_carry_over.len(), expected, "{case}");
        }
    }
}
