//! The policies and tokens that a server's settings keep through a restore.
//!
//! A program that belongs to the installation, such as the sync of Kubernetes, has the token of today. An archive may be older than that token.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use lictor_config::Acl;
use lictor_registry::{
    model::{ANONYMOUS, AccessToken, Grants, Policy, SecretDigest},
    state::{AccessRow, Record, State},
};
use smol_str::SmolStr;
use uuid::Uuid;

use super::initial_tokens::InitialTokens;

#[derive(Clone, Debug, Default)]
pub struct KeptAccess {
    pub(super) initial_tokens: InitialTokens,
    /// `acl.keep_on_restore`.
    policy_names: Vec<SmolStr>,
    /// Whether the primary datacenter sends the policies, roles and global tokens again.
    pub(super) is_replicated: bool,
}

impl KeptAccess {
    pub fn new(acl: &Acl) -> Self {
        Self {
            initial_tokens: InitialTokens::new(acl),
            policy_names: acl.keep_on_restore.clone(),
            is_replicated: acl.settings.has_other_primary(),
        }
    }

    /// Whether this policy of `present` outlives a restore, with its tokens.
    pub(super) fn keeps(&self, policy: Uuid, present: &State) -> bool {
        self.policy_names.iter().filter_map(|name| present.access_policy_named(name)).any(|kept| kept.id == policy)
    }

    /// A policy that `present` lacks comes from the archive, with its tokens.
    pub(super) fn policies(&self, present: &State, archived: &State) -> KeptPolicies {
        let mut kept = KeptPolicies::default();
        // A policy takes the ID of its archived namesake, to which the archive's tokens and roles refer.
        let mut new_ids = HashMap::new();
        for policy in self.policy_names.iter().filter_map(|name| present.access_policy_named(name)) {
            let id = archived.access_policy_named(&policy.name).map_or(policy.id, |namesake| namesake.id);
            new_ids.insert(policy.id, id);
            kept.policies.insert(id, Policy { id, ..Policy::clone(policy) });
            if id == policy.id {
                kept.continued.insert(id);
            }
        }

        for token in present.access_tokens().filter(|token| !present.is_membership(token.accessor)) {
            if token.grants.policies.iter().any(|id| new_ids.contains_key(id)) {
                let mut token = AccessToken::clone(token);
                token.grants.policies.iter_mut().for_each(|id| *id = *new_ids.get(id).unwrap_or(id));
                kept.secrets.insert(token.secret.digest());
                kept.tokens.insert(token.accessor, token);
            }
        }
        kept
    }
}

/// Present policies, and the tokens that have one of them, as they are after the restore.
#[derive(Default)]
pub(super) struct KeptPolicies {
    policies: BTreeMap<Uuid, Policy>,
    /// The policies that have existed since the archive was saved.
    continued: HashSet<Uuid>,
    tokens: BTreeMap<Uuid, AccessToken>,
    secrets: HashSet<SecretDigest>,
}

impl KeptPolicies {
    /// Whether the restore leaves out this row of the archive.
    pub fn replaces(&self, row: &AccessRow) -> bool {
        match row {
            AccessRow::Policy(policy) => self.policies.contains_key(&policy.id),
            AccessRow::Token(token) => {
                self.tokens.contains_key(&token.accessor)
                    || self.secrets.contains(&token.secret.digest())
                    || self.is_predecessor(token)
            }
            _ => false,
        }
    }

    pub fn records(self) -> impl Iterator<Item = Record> {
        let policies = self.policies.into_values().map(Arc::new).map(AccessRow::Policy);
        let tokens = self.tokens.into_values().map(Arc::new).map(AccessRow::Token);
        policies.chain(tokens).map(Record::Access)
    }

    /// Whether the token has nothing but continued policies. Unless it is kept, it was deleted on purpose.
    fn is_predecessor(&self, token: &AccessToken) -> bool {
        let policies = &token.grants.policies;
        let has_only_policies = token.grants == Grants { policies: policies.clone(), ..Grants::default() };
        let has_only_continued = !policies.is_empty() && policies.iter().all(|id| self.continued.contains(id));
        token.accessor != ANONYMOUS && has_only_policies && has_only_continued
    }
}
