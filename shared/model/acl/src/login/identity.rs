//! What an auth method knows about an authenticated client. Selectors and names of binding rules refer to it.

use std::collections::BTreeMap;

use lictor_filter::{Schema, Selector, schema};
use serde_json::{Value, json};
use smol_str::SmolStr;

use super::ServiceAccount;

/// The identity of an authenticated client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// The mapped claims of a JWT.
    Claims(Claims),
    /// A service account of Kubernetes.
    ServiceAccount(ServiceAccount),
}

/// The mapped claims of a JWT. Contains every name that the auth method maps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claims {
    /// `value.NAME`; `None` if the JWT does not have the claim. As in Consul, selectors such as `NAME in value` and
    /// `value.NAME == ""` do not match a missing claim.
    pub values: BTreeMap<SmolStr, Option<String>>,
    /// `list.NAME`; empty if the JWT does not have the claim.
    pub lists: BTreeMap<SmolStr, Vec<String>>,
}

impl Identity {
    /// The fields that a selector may use.
    pub(super) fn schema(&self) -> &'static Schema {
        match self {
            Self::Claims(_) => &schema::LOGIN,
            Self::ServiceAccount(_) => &schema::KUBERNETES_LOGIN,
        }
    }

    /// The row that selectors are applied to.
    pub(super) fn row(&self) -> Value {
        match self {
            Self::Claims(Claims { values, lists }) => {
                let present: BTreeMap<_, _> = values.iter().filter(|(_, value)| value.is_some()).collect();
                json!({"value": present, "list": lists})
            }
            Self::ServiceAccount(ServiceAccount { namespace, name, uid }) => {
                json!({"serviceaccount": {"namespace": namespace, "name": name, "uid": uid}})
            }
        }
    }

    /// Whether the auth method provides the field of a selector.
    pub(super) fn has(&self, selector: &Selector) -> bool {
        match (self, &selector.path[..]) {
            // The map of all values, as in `team in value`.
            (Self::Claims(_), [table]) => table == "value",
            (Self::Claims(claims), [table, name]) if table == "value" => claims.values.contains_key(name.as_str()),
            (Self::Claims(claims), [table, name]) if table == "list" => claims.lists.contains_key(name.as_str()),
            (Self::Claims(_), _) => false,
            // The schema lists all fields.
            (Self::ServiceAccount(_), _) => true,
        }
    }

    /// The value of `${variable}` in a name; `None` if the auth method does not provide it.
    pub(super) fn variable(&self, variable: &str) -> Option<&str> {
        match self {
            Self::Claims(claims) => {
                let value = claims.values.get(variable.strip_prefix("value.")?)?;
                Some(value.as_deref().unwrap_or_default())
            }
            Self::ServiceAccount(account) => match variable.strip_prefix("serviceaccount.")? {
                "namespace" => Some(&account.namespace),
                "name" => Some(&account.name),
                "uid" => Some(&account.uid),
                _ => None,
            },
        }
    }

    /// Describes an unknown variable, and what to do about it.
    pub(super) fn unknown_variable(&self) -> &'static str {
        match self {
            Self::Claims(_) => "is not mapped by the auth method (add it to ClaimMappings and use value.NAME)",
            Self::ServiceAccount(_) => {
                "is not mapped by the auth method (use serviceaccount.namespace, serviceaccount.name or serviceaccount.uid)"
            }
        }
    }
}
