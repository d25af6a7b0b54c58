//! The policies and tokens that a server's settings keep through a restore.
//!
//! A program that belongs to the installation, such as the sync of Kubernetes, has the token of today. An archive may be older than that token.

use std::{collections::HashSet, sync::Arc};

use lictor_config::Acl;
use lictor_registry::{
    model::{ANONYMOUS, AccessToken, Grants, Policy, SecretDigest},
    state::{AccessRow, Record, State},
};
use smol_str::SmolStr;
use uuid::Uuid;

use super::initial_tokens::InitialTokens;

#[derive(Debug, Default)]
pub struct KeptAccess {
    pub(super) initial_tokens: InitialTokens,
    /// `acl.keep_on_restore`.
    policy_names: Vec<SmolStr>,
}

impl KeptAccess {
    pub fn new(acl: &Acl) -> Self {
        Self { initial_tokens: InitialTokens::new(acl), policy_names: acl.keep_on_restore.clone() }
    }

    /// A policy that `present` lacks comes from the archive, with its tokens.
    pub(super) fn policies(&self, present: &State) -> KeptPolicies {
        let policies: Vec<_> =
            self.policy_names.iter().filter_map(|name| present.access_policy_named(name)).cloned().collect();
        let has_one = |token: &&Arc<AccessToken>| {
            !present.is_membership(token.accessor)
                && policies.iter().any(|policy| token.grants.policies.contains(&policy.id))
        };
        let tokens: Vec<_> = present.access_tokens().filter(has_one).cloned().collect();
        let accessors = tokens.iter().map(|token| token.accessor).collect();
        let secrets = tokens.iter().map(|token| token.secret.digest()).collect();
        KeptPolicies { policies, tokens, accessors, secrets }
    }
}

/// Present policies, and the tokens that have one of them.
pub(super) struct KeptPolicies {
    policies: Vec<Arc<Policy>>,
    tokens: Vec<Arc<AccessToken>>,
    accessors: HashSet<Uuid>,
    secrets: HashSet<SecretDigest>,
}

impl KeptPolicies {
    /// Whether the restore leaves out this row of the state `archived`.
    pub fn replaces(&self, row: &AccessRow, archived: &State) -> bool {
        match row {
            AccessRow::Policy(policy) => self.replaces_policy(policy),
            AccessRow::Token(token) => self.has_token(token) || self.is_predecessor(token, archived),
            _ => false,
        }
    }

    pub fn records(self) -> impl Iterator<Item = Record> {
        let policies = self.policies.into_iter().map(AccessRow::Policy);
        policies.chain(self.tokens.into_iter().map(AccessRow::Token)).map(Record::Access)
    }

    fn replaces_policy(&self, archived: &Policy) -> bool {
        self.policies.iter().any(|kept| kept.id == archived.id || kept.name == archived.name)
    }

    fn has_token(&self, archived: &AccessToken) -> bool {
        self.accessors.contains(&archived.accessor) || self.secrets.contains(&archived.secret.digest())
    }

    /// Whether the token has nothing but kept policies. If it was deleted since, it must not return.
    fn is_predecessor(&self, token: &AccessToken, archived: &State) -> bool {
        let policies = &token.grants.policies;
        let has_only_policies = token.grants == Grants { policies: policies.clone(), ..Grants::default() };
        let is_kept = |id| archived.access_policy(id).is_some_and(|policy| self.replaces_policy(policy));
        token.accessor != ANONYMOUS
            && has_only_policies
            && !policies.is_empty()
            && policies.iter().copied().all(is_kept)
    }
}
