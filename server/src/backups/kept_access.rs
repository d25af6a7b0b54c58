//! The policies and tokens that a server's settings keep through a restore, and the replicas of a secondary datacenter.
//!
//! A program that belongs to the installation, such as the sync of Kubernetes, has the token of today. An archive may be older than that token.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use lictor_config::Acl;
use lictor_registry::{
    model::{ANONYMOUS, AccessToken, MANAGEMENT_POLICY, Policy, SecretDigest},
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
        let mut kept = KeptPolicies { replicas: self.replicas(present), ..KeptPolicies::default() };
        let archived = if kept.replicas.is_empty() { archived } else { present };
        // A policy takes the ID of its archived namesake, to which the archive's tokens and roles refer.
        let mut new_ids = HashMap::new();
        for policy in self.policy_names.iter().filter_map(|name| present.access_policy_named(name)) {
            let id = archived.access_policy_named(&policy.name).map_or(policy.id, |namesake| namesake.id);
            new_ids.insert(policy.id, id);
            kept.policies.insert(id, Policy { id, ..Policy::clone(policy) });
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

    /// Only the primary datacenter changes these rows. Those of an archive would grant too much until it is reached.
    fn replicas(&self, present: &State) -> Vec<AccessRow> {
        let policies = present.access_policies().cloned().map(AccessRow::Policy);
        let roles = present.access_roles().cloned().map(AccessRow::Role);
        let tokens = present.access_tokens().filter(|token| !token.is_local).cloned().map(AccessRow::Token);
        let rows: Vec<_> = policies.chain(roles).chain(tokens).collect();

        let is_built_in = |row: &AccessRow| match row {
            AccessRow::Policy(policy) => policy.id == MANAGEMENT_POLICY,
            AccessRow::Token(token) => token.accessor == ANONYMOUS,
            _ => false,
        };
        let has_replicated = self.is_replicated && !rows.iter().all(is_built_in);
        if has_replicated { rows } else { Vec::new() }
    }
}

/// Present policies, and the tokens that have one of them, as they are after the restore.
#[derive(Default)]
pub(super) struct KeptPolicies {
    policies: BTreeMap<Uuid, Policy>,
    /// Empty in the primary datacenter, and before the first replication.
    replicas: Vec<AccessRow>,
    tokens: BTreeMap<Uuid, AccessToken>,
    secrets: HashSet<SecretDigest>,
}

impl KeptPolicies {
    /// Whether the restore leaves out this row of the archive.
    pub fn replaces(&self, row: &AccessRow) -> bool {
        let has_replicas = !self.replicas.is_empty();
        match row {
            AccessRow::Policy(policy) => has_replicas || self.policies.contains_key(&policy.id),
            AccessRow::Role(_) => has_replicas,
            AccessRow::Token(token) if has_replicas && !token.is_local => true,
            AccessRow::Token(token) => {
                self.tokens.contains_key(&token.accessor) || self.secrets.contains(&token.secret.digest())
            }
            _ => false,
        }
    }

    pub fn records(self) -> impl Iterator<Item = Record> {
        let policies = self.policies.into_values().map(Arc::new).map(AccessRow::Policy);
        let tokens = self.tokens.into_values().map(Arc::new).map(AccessRow::Token);
        self.replicas.into_iter().chain(policies).chain(tokens).map(Record::Access)
    }
}
