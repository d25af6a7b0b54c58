//! The kinds of replicated rows: their identities, their JSON in the primary datacenter, and their local copies.

use std::{fmt, sync::Arc};

use lictor_base::time::{Time, parse_moment};
use lictor_consul_json::{BodyError, acl, login};
use lictor_registry::{
    fields::Strictness::Lenient,
    model::{
        ANONYMOUS, ANONYMOUS_SECRET, AccessToken, AuthMethod, BindingRule, Capitals, Index, MANAGEMENT_POLICY, Policy,
        Role, Secret,
    },
    state::{AccessRow, State},
};
use serde_json::Value;
use smol_str::SmolStr;
use uuid::Uuid;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowKind {
    Policy,
    Role,
    AuthMethod,
    BindingRule,
    Token,
}

/// Identifies a row in all datacenters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RowId {
    Policy(Uuid),
    Role(Uuid),
    AuthMethod(SmolStr),
    BindingRule(Uuid),
    Token(Uuid),
}

/// Why a row of the primary datacenter cannot be stored.
#[derive(Debug, thiserror::Error)]
pub enum RowError {
    /// It would be refused if a client wrote it. Such rows come from archives of Consul, or from later versions.
    #[error(transparent)]
    Invalid(#[from] BodyError),
    /// A token has neither its secret nor the digest.
    #[error("its secret is hidden: the replication token requires acl:write")]
    HiddenSecret,
}

/// The ID of a listed row is no UUID.
#[derive(Debug, thiserror::Error)]
#[error("a {} has the ID {id:?}: {reason}", kind.name())]
pub struct InvalidRowId {
    kind: RowKind,
    id: String,
    reason: uuid::Error,
}

impl RowKind {
    /// All kinds. A row refers only to kinds before its own.
    pub const ALL: [Self; 5] = [Self::Policy, Self::Role, Self::AuthMethod, Self::BindingRule, Self::Token];

    /// The name in the path of a single row.
    pub fn name(self) -> &'static str {
        match self {
            Self::Policy => "policy",
            Self::Role => "role",
            Self::AuthMethod => "auth-method",
            Self::BindingRule => "binding-rule",
            Self::Token => "token",
        }
    }

    pub fn list_path(self) -> &'static str {
        match self {
            Self::Policy => "/v1/acl/policies",
            Self::Role => "/v1/acl/roles",
            Self::AuthMethod => "/v1/acl/auth-methods",
            Self::BindingRule => "/v1/acl/binding-rules",
            Self::Token => "/v1/acl/tokens",
        }
    }

    /// Whether the list has complete rows. It lacks the rules of policies and the configuration of auth methods.
    pub fn is_listed_in_full(self) -> bool {
        match self {
            Self::Policy | Self::AuthMethod => false,
            Self::Role | Self::BindingRule | Self::Token => true,
        }
    }

    /// Identifies a listed row.
    pub fn id(self, row: &Value) -> Result<RowId, InvalidRowId> {
        let uuid = |key| {
            let id = text(row, key);
            Uuid::try_parse(id).map_err(|reason| InvalidRowId { kind: self, id: id.into(), reason })
        };
        match self {
            Self::Policy => uuid("ID").map(RowId::Policy),
            Self::Role => uuid("ID").map(RowId::Role),
            Self::AuthMethod => Ok(RowId::AuthMethod(text(row, "Name").into())),
            Self::BindingRule => uuid("ID").map(RowId::BindingRule),
            Self::Token => uuid("AccessorID").map(RowId::Token),
        }
    }

    /// The local rows that exist only while the primary has them.
    pub fn copies(self, state: &State) -> Vec<RowId> {
        match self {
            Self::Policy => {
                let policies = state.access_policies().filter(|policy| policy.id != MANAGEMENT_POLICY);
                policies.map(|policy| RowId::Policy(policy.id)).collect()
            }
            Self::Role => state.access_roles().map(|role| RowId::Role(role.id)).collect(),
            Self::AuthMethod => state.auth_methods().map(|method| RowId::AuthMethod(method.name.clone())).collect(),
            Self::BindingRule => state.binding_rules().map(|rule| RowId::BindingRule(rule.id)).collect(),
            Self::Token => {
                let tokens = state.access_tokens().filter(|token| !token.is_local && token.accessor != ANONYMOUS);
                tokens.map(|token| RowId::Token(token.accessor)).collect()
            }
        }
    }
}

impl RowId {
    pub fn kind(&self) -> RowKind {
        match self {
            Self::Policy(_) => RowKind::Policy,
            Self::Role(_) => RowKind::Role,
            Self::AuthMethod(_) => RowKind::AuthMethod,
            Self::BindingRule(_) => RowKind::BindingRule,
            Self::Token(_) => RowKind::Token,
        }
    }

    /// The ID or name, as text.
    pub fn key(&self) -> String {
        match self {
            Self::Policy(id) | Self::Role(id) | Self::BindingRule(id) | Self::Token(id) => id.to_string(),
            Self::AuthMethod(name) => name.to_string(),
        }
    }

    /// The row that removes it.
    pub fn removal(&self) -> AccessRow {
        match self {
            Self::Policy(id) => AccessRow::PolicyGone(*id),
            Self::Role(id) => AccessRow::RoleGone(*id),
            Self::AuthMethod(name) => AccessRow::AuthMethodGone(name.clone()),
            Self::BindingRule(id) => AccessRow::BindingRuleGone(*id),
            Self::Token(id) => AccessRow::TokenGone(*id),
        }
    }

    /// Whether the row exists in this datacenter.
    pub fn is_in(&self, state: &State) -> bool {
        match self {
            Self::Policy(id) => state.access_policy(*id).is_some(),
            Self::Role(id) => state.access_role(*id).is_some(),
            Self::AuthMethod(name) => state.auth_method(name).is_some(),
            Self::BindingRule(id) => state.binding_rule(*id).is_some(),
            Self::Token(id) => state.access_token(*id).is_some(),
        }
    }

    /// Decodes the primary's complete row. Returns `None` if `state` has the same content.
    pub fn change(&self, row: &Value, state: &State) -> Result<Option<AccessRow>, RowError> {
        /// Each datacenter has its own indexes, so they are not compared.
        macro_rules! unless_equal {
            ($variant:ident, $type:ident, $new:expr, $old:expr) => {{
                let new = $new;
                let create_index = new.create_index;
                let modify_index = new.modify_index;
                let old = $old.map(|old| $type { create_index, modify_index, ..$type::clone(old) });
                (old.as_ref() != Some(&new)).then(|| AccessRow::$variant(Arc::new(new)))
            }};
        }
        let body = || row.to_string().into_bytes();
        Ok(match self {
            Self::Policy(id) => unless_equal!(Policy, Policy, policy(row)?, state.access_policy(*id)),
            // A role contains the names of its policies next to their IDs. Only the IDs are used.
            Self::Role(id) => unless_equal!(Role, Role, acl::role(&body(), Lenient)?.0, state.access_role(*id)),
            Self::AuthMethod(name) => {
                unless_equal!(AuthMethod, AuthMethod, auth_method(name, row)?, state.auth_method(name))
            }
            Self::BindingRule(id) => {
                unless_equal!(BindingRule, BindingRule, login::binding_rule(&body(), Lenient)?, state.binding_rule(*id))
            }
            Self::Token(id) => unless_equal!(Token, AccessToken, token(*id, row, state)?, state.access_token(*id)),
        })
    }

    /// Whether the primary has deleted the local row, and created the listed one with the same ID.
    pub fn is_replaced(&self, row: &Value, state: &State) -> bool {
        match self {
            Self::Token(accessor) => state.access_token(*accessor).is_some_and(|token| token.created != created(row)),
            Self::AuthMethod(name) => state
                .auth_method(name)
                .is_some_and(|method| ![Index(0), create_index(row)].contains(&method.primary_create_index)),
            // Their deletion removes no other row, so an update has the same effect.
            Self::Policy(_) | Self::Role(_) | Self::BindingRule(_) => false,
        }
    }
}

impl fmt::Display for RowId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.kind().name(), self.key())
    }
}

/// The `ModifyIndex` of a row in the primary datacenter.
pub fn version(row: &Value) -> Index {
    Index(row["ModifyIndex"].as_u64().unwrap_or_default())
}

fn create_index(row: &Value) -> Index {
    Index(row["CreateIndex"].as_u64().unwrap_or_default())
}

fn text<'a>(row: &'a Value, key: &str) -> &'a str {
    row[key].as_str().unwrap_or_default()
}

fn created(token: &Value) -> Time {
    parse_moment(text(token, "CreateTime")).unwrap_or_default()
}

/// Copies the rules even if they cannot be parsed. Without the policy, its tokens would escape its denials in this datacenter.
fn policy(row: &Value) -> Result<Policy, RowError> {
    let mut rest = row.clone();
    if let Some(rules) = rest.get_mut("Rules") {
        *rules = "".into();
    }
    Ok(Policy { rules: text(row, "Rules").into(), ..acl::policy(rest.to_string().as_bytes(), Lenient)? })
}

fn auth_method(name: &str, row: &Value) -> Result<AuthMethod, RowError> {
    let method = login::auth_method_of(row, name, Lenient)?;
    Ok(AuthMethod { primary_create_index: create_index(row), ..method })
}

fn token(accessor: Uuid, row: &Value, state: &State) -> Result<AccessToken, RowError> {
    Ok(AccessToken {
        accessor_capitals: Capitals::of(text(row, "AccessorID")),
        invitee: None,
        description: text(row, "Description").into(),
        grants: acl::granted(row)?,
        auth_method: text(row, "AuthMethod").into(),
        expires: parse_moment(text(row, "ExpirationTime")),
        created: created(row),
        ..AccessToken::new(accessor, secret(accessor, row, state).ok_or(RowError::HiddenSecret)?)
    })
}

/// The most that either datacenter knows of a token's secret. After a restore, the primary knows only the digest.
fn secret(accessor: Uuid, row: &Value, state: &State) -> Option<Secret> {
    if accessor == ANONYMOUS {
        return Some(Secret::new(ANONYMOUS_SECRET));
    }
    let local = state.access_token(accessor);
    match acl::listed_secret(row) {
        Some(listed) if listed.text().is_some() => Some(listed),
        Some(listed) => {
            let same = local.filter(|token| token.secret.digest() == listed.digest());
            Some(same.map_or(listed, |token| token.secret.clone()))
        }
        // A secret never changes, so a token that is already here can still lose permissions.
        None => local.filter(|token| token.created == created(row)).map(|token| token.secret.clone()),
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::state::StateWithKeys;
    use lictor_registry::{
        model::SecretDigest,
        state::{Loader, Record},
    };

    use super::*;

    const ACCESSOR: Uuid = Uuid::from_u128(7);

    fn token_with(secret: Secret, created: u64) -> AccessToken {
        AccessToken { created: Time(created), modify_index: Index(5), ..AccessToken::new(ACCESSOR, secret) }
    }

    fn state_with(token: Option<AccessToken>) -> StateWithKeys {
        let mut loader = Loader::default();
        token.into_iter().for_each(|token| loader.push(Record::Access(AccessRow::Token(Arc::new(token)))));
        loader.finish(Index(9))
    }

    fn listed(token: &AccessToken, shows_secret: bool) -> Value {
        serde_json::to_value(acl::TokenRow::listed(token, &StateWithKeys::default(), shows_secret)).unwrap()
    }

    #[test]
    fn a_copy_has_the_most_that_is_known_of_its_secret() {
        let text = |secret| Some(Secret::new(secret));
        let digest = |secret| Some(Secret::digested(SecretDigest::of(secret)));
        // The primary's secret if it is shown, the local secret and its creation time, and the result.
        for (there, here, created_here, expected) in [
            (text("a"), None, 1, text("a")),
            (text("a"), digest("a"), 1, text("a")),
            (digest("a"), None, 1, digest("a")),
            (digest("a"), text("a"), 1, text("a")),
            (digest("b"), text("a"), 1, digest("b")),
            (None, text("a"), 1, text("a")),
            (None, text("a"), 2, None),
            (None, None, 1, None),
        ] {
            let row = listed(&token_with(there.clone().unwrap_or_else(|| Secret::new("a")), 1), there.is_some());
            let state = state_with(here.map(|secret| token_with(secret, created_here)));
            assert_eq!(secret(ACCESSOR, &row, &state), expected, "{row}");
            assert_eq!(RowId::Token(ACCESSOR).is_replaced(&row, &state), created_here != 1, "{row}");
        }
    }

    #[test]
    fn an_equal_row_is_not_written_again() {
        let token = token_with(Secret::new("a"), 1_700_000_000_123);
        let id = RowId::Token(ACCESSOR);
        let state = state_with(Some(token.clone()));
        assert_eq!(id.change(&listed(&token, true), &state).unwrap(), None);
        let changed = AccessToken { description: "other".into(), ..token };
        assert!(id.change(&listed(&changed, true), &state).unwrap().is_some());
    }

    #[test]
    fn a_policy_that_cannot_be_parsed_is_copied() {
        let row = serde_json::json!({"ID": ACCESSOR, "Name": "broken", "Rules": "key"});
        let change = RowId::Policy(ACCESSOR).change(&row, &StateWithKeys::default()).unwrap();
        assert!(matches!(change, Some(AccessRow::Policy(policy)) if policy.rules == "key"));
    }
}
