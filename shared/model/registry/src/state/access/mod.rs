//! The tables of tokens, policies, roles, auth methods and binding rules. `commands` changes them.
//!
//! Every node has the first three, so it can authorize requests without asking a server. Secrets stay on the servers:
//! sidecars and archives get only their digests ([`AccessToken::without_secret`]).
//!
//! Tokens and roles refer to policies and roles by ID. A deleted policy or role remains in the references but has no
//! effect. All tables share one index. A change of a token wakes only the callers with that token, because each login is one.

mod commands;

use std::sync::Arc;

use imbl::{OrdMap, ordmap::DiffItem};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{State, Topic};
use crate::model::{ANONYMOUS, AccessToken, AuthMethod, BindingRule, Index, Policy, Role, Secret, SecretDigest};

/// A row of these tables, or its removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessRow {
    /// A new or changed token. In a change, it has no secret.
    Token(Arc<AccessToken>),
    TokenGone(Uuid),
    Policy(Arc<Policy>),
    PolicyGone(Uuid),
    Role(Arc<Role>),
    RoleGone(Uuid),
    AuthMethod(Arc<AuthMethod>),
    AuthMethodGone(SmolStr),
    BindingRule(Arc<BindingRule>),
    BindingRuleGone(Uuid),
    /// The ACL system was bootstrapped at this index.
    Bootstrapped(Index),
    /// The secret that authenticates servers to each other. Never sent to sidecars.
    Servers(Secret),
}

impl AccessRow {
    /// The row as archives have it; `None` if they do not.
    pub fn without_secret(&self) -> Option<Self> {
        match self {
            Self::Token(token) => Some(Self::Token(token.without_secret())),
            Self::Servers(_) => None,
            other => Some(other.clone()),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct AccessTables {
    pub tokens: OrdMap<Uuid, Arc<AccessToken>>,
    by_secret: OrdMap<SecretDigest, Uuid>,
    pub policies: OrdMap<Uuid, Arc<Policy>>,
    policy_names: OrdMap<SmolStr, Uuid>,
    pub roles: OrdMap<Uuid, Arc<Role>>,
    role_names: OrdMap<SmolStr, Uuid>,
    pub auth_methods: OrdMap<SmolStr, Arc<AuthMethod>>,
    pub binding_rules: OrdMap<Uuid, Arc<BindingRule>>,
    /// The index of the bootstrap; 0: not bootstrapped.
    pub bootstrapped: Index,
    pub servers: Option<Secret>,
}

impl AccessTables {
    pub(super) fn put(&mut self, row: &AccessRow) {
        match row {
            AccessRow::Token(token) => {
                self.remove_token(token.accessor);
                self.by_secret.insert(token.secret.digest(), token.accessor);
                self.tokens.insert(token.accessor, token.clone());
            }
            AccessRow::TokenGone(accessor) => self.remove_token(*accessor),
            AccessRow::Policy(policy) => {
                self.remove_policy(policy.id);
                self.policy_names.insert(policy.name.clone(), policy.id);
                self.policies.insert(policy.id, policy.clone());
            }
            AccessRow::PolicyGone(id) => self.remove_policy(*id),
            AccessRow::Role(role) => {
                self.remove_role(role.id);
                self.role_names.insert(role.name.clone(), role.id);
                self.roles.insert(role.id, role.clone());
            }
            AccessRow::RoleGone(id) => self.remove_role(*id),
            AccessRow::AuthMethod(method) => _ = self.auth_methods.insert(method.name.clone(), method.clone()),
            AccessRow::AuthMethodGone(name) => _ = self.auth_methods.remove(name),
            AccessRow::BindingRule(rule) => _ = self.binding_rules.insert(rule.id, rule.clone()),
            AccessRow::BindingRuleGone(id) => _ = self.binding_rules.remove(id),
            AccessRow::Bootstrapped(index) => self.bootstrapped = *index,
            AccessRow::Servers(secret) => self.servers = Some(secret.clone()),
        }
    }

    /// The topics of the tokens whose permissions a row can change. Call it before [`Self::put`].
    fn affected_tokens(&self, row: &AccessRow) -> impl Iterator<Item = Topic> {
        // Anonymous callers present no secret.
        let topic = |token: &Arc<AccessToken>| {
            if token.accessor == ANONYMOUS { Topic::AnyToken } else { Topic::Token(token.secret.digest()) }
        };
        let topics = match row {
            AccessRow::Token(token) => [self.tokens.get(&token.accessor).map(topic), Some(topic(token))],
            AccessRow::TokenGone(accessor) => [self.tokens.get(accessor).map(topic), None],
            _ => [Some(Topic::AnyToken), None],
        };
        topics.into_iter().flatten()
    }

    fn remove_token(&mut self, accessor: Uuid) {
        if let Some(old) = self.tokens.remove(&accessor) {
            release(&mut self.by_secret, &old.secret.digest(), accessor);
        }
    }

    fn remove_policy(&mut self, id: Uuid) {
        if let Some(old) = self.policies.remove(&id) {
            release(&mut self.policy_names, &old.name, id);
        }
    }

    fn remove_role(&mut self, id: Uuid) {
        if let Some(old) = self.roles.remove(&id) {
            release(&mut self.role_names, &old.name, id);
        }
    }

    /// Whether the row removes something that exists.
    pub(super) fn removes_existing(&self, row: &AccessRow) -> bool {
        match row {
            AccessRow::TokenGone(accessor) => self.tokens.contains_key(accessor),
            AccessRow::PolicyGone(id) => self.policies.contains_key(id),
            AccessRow::RoleGone(id) => self.roles.contains_key(id),
            AccessRow::BindingRuleGone(id) => self.binding_rules.contains_key(id),
            AccessRow::AuthMethodGone(name) => self.auth_methods.contains_key(name),
            _ => false,
        }
    }

    /// The rows that have changed since an earlier state, and the removals.
    pub(super) fn changes<'a>(&'a self, since: &'a Self) -> impl Iterator<Item = AccessRow> + 'a {
        let policies = changes(&since.policies, &self.policies, AccessRow::Policy, AccessRow::PolicyGone);
        let roles = changes(&since.roles, &self.roles, AccessRow::Role, AccessRow::RoleGone);
        let tokens = changes(&since.tokens, &self.tokens, AccessRow::Token, AccessRow::TokenGone);
        let methods =
            changes(&since.auth_methods, &self.auth_methods, AccessRow::AuthMethod, AccessRow::AuthMethodGone);
        let rules =
            changes(&since.binding_rules, &self.binding_rules, AccessRow::BindingRule, AccessRow::BindingRuleGone);
        let is_new = self.bootstrapped != since.bootstrapped;
        let bootstrapped = is_new.then_some(AccessRow::Bootstrapped(self.bootstrapped));
        policies.chain(roles).chain(tokens).chain(methods).chain(rules).chain(bootstrapped)
    }
}

/// Removes the entry of a row from a lookup table, unless another row has taken the key. Replicated rows arrive in any
/// order, so the new owner of a name or secret may come before the change of the former one.
fn release<K: Ord + Clone>(lookup: &mut OrdMap<K, Uuid>, key: &K, owner: Uuid) {
    if lookup.get(key) == Some(&owner) {
        lookup.remove(key);
    }
}

/// The changes of one table.
fn changes<'a, K: Ord + Clone, R: PartialEq>(
    before: &'a OrdMap<K, Arc<R>>,
    after: &'a OrdMap<K, Arc<R>>,
    row: fn(Arc<R>) -> AccessRow,
    gone: fn(K) -> AccessRow,
) -> impl Iterator<Item = AccessRow> + 'a {
    before.diff(after).map(move |change| match change {
        DiffItem::Add(_, now) | DiffItem::Update { new: (_, now), .. } => row(now.clone()),
        DiffItem::Remove(key, _) => gone(key.clone()),
    })
}

/// Reads.
impl State {
    /// All tokens, by accessor.
    pub fn access_tokens(&self) -> impl Iterator<Item = &Arc<AccessToken>> {
        self.access.tokens.values()
    }

    /// The token with this accessor ID.
    pub fn access_token(&self, accessor: Uuid) -> Option<&Arc<AccessToken>> {
        self.access.tokens.get(&accessor)
    }

    /// The token whose secret has this digest.
    pub fn access_token_by_secret(&self, digest: SecretDigest) -> Option<&Arc<AccessToken>> {
        self.access.by_secret.get(&digest).and_then(|accessor| self.access_token(*accessor))
    }

    /// All policies, by ID.
    pub fn access_policies(&self) -> impl Iterator<Item = &Arc<Policy>> {
        self.access.policies.values()
    }

    pub fn access_policy(&self, id: Uuid) -> Option<&Arc<Policy>> {
        self.access.policies.get(&id)
    }

    pub fn access_policy_named(&self, name: &str) -> Option<&Arc<Policy>> {
        self.access.policy_names.get(name).and_then(|id| self.access_policy(*id))
    }

    /// All roles, by ID.
    pub fn access_roles(&self) -> impl Iterator<Item = &Arc<Role>> {
        self.access.roles.values()
    }

    pub fn access_role(&self, id: Uuid) -> Option<&Arc<Role>> {
        self.access.roles.get(&id)
    }

    pub fn access_role_named(&self, name: &str) -> Option<&Arc<Role>> {
        self.access.role_names.get(name).and_then(|id| self.access_role(*id))
    }

    /// All auth methods, by name.
    pub fn auth_methods(&self) -> impl Iterator<Item = &Arc<AuthMethod>> {
        self.access.auth_methods.values()
    }

    pub fn auth_method(&self, name: &str) -> Option<&Arc<AuthMethod>> {
        self.access.auth_methods.get(name)
    }

    /// All binding rules, by ID.
    pub fn binding_rules(&self) -> impl Iterator<Item = &Arc<BindingRule>> {
        self.access.binding_rules.values()
    }

    pub fn binding_rule(&self, id: Uuid) -> Option<&Arc<BindingRule>> {
        self.access.binding_rules.get(&id)
    }

    /// The secret that authenticates servers to each other. `None` before access
    /// control is initialised, and on sidecars.
    pub fn servers_secret(&self) -> Option<&Secret> {
        self.access.servers.as_ref()
    }

    /// The index of the bootstrap; 0: not bootstrapped.
    pub fn access_bootstrapped(&self) -> Index {
        self.access.bootstrapped
    }

    /// Whether a token, a policy or a role of an earlier state was changed or deleted. New ones take no permission
    /// away.
    pub fn revokes_access_since(&self, earlier: &Self) -> bool {
        self.access.changes(&earlier.access).any(|row| match row {
            AccessRow::Token(token) => earlier.access.tokens.contains_key(&token.accessor),
            AccessRow::Policy(policy) => earlier.access.policies.contains_key(&policy.id),
            AccessRow::Role(role) => earlier.access.roles.contains_key(&role.id),
            gone => earlier.access.removes_existing(&gone),
        })
    }
}
