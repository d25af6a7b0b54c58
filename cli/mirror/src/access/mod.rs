//! Access control: policies, roles and tokens.
//!
//! Registries choose the IDs of policies and roles, so these are identified by name, also where they are granted. Tokens
//! keep their accessor ID and secret, so that clients can use them in both registries.

mod issued;
mod policies;
mod roles;
mod tokens;

use lictor_base::error_phrases::ACL_DISABLED;
use serde_json::{Map, Value};

pub use self::{policies::Policies, roles::Roles, tokens::Tokens};
use lictor_api_client::{client::ClientError, query::Query};

use super::registry::Registry;

/// The fields that grant permissions without a link to another object.
const IDENTITIES: [&str; 3] = ["ServiceIdentities", "NodeIdentities", "TemplatedPolicies"];

/// Whether access control is on in a registry.
///
/// # Errors
/// The request fails, or the token may not read access control.
pub async fn is_on(registry: &Registry) -> anyhow::Result<bool> {
    match registry.read::<Value>(Query::new("/v1/acl/policies")).await {
        Ok(_) => Ok(true),
        Err(error) => match error.downcast_ref::<ClientError>() {
            Some(ClientError::Status { reason, .. }) if ACL_DISABLED.is_in(reason) => Ok(false),
            _ => Err(error),
        },
    }
}

/// The permissions in a role or token, with names instead of IDs.
fn grants(row: &Map<String, Value>) -> Map<String, Value> {
    let links = ["Policies", "Roles"].into_iter().filter_map(|field| {
        let links = row.get(field)?.as_array()?;
        let mut names: Vec<&str> = links.iter().filter_map(|link| link["Name"].as_str()).collect();
        names.sort_unstable();
        Some((field.to_owned(), names.into()))
    });
    let identities = IDENTITIES.iter().filter_map(|field| Some(((*field).to_owned(), row.get(*field)?.clone())));
    links.chain(identities).collect()
}

/// Replaces the names of policies and roles by the objects that requests have.
fn with_links(mut fields: Map<String, Value>) -> Map<String, Value> {
    for field in ["Policies", "Roles"] {
        for name in fields.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten() {
            *name = serde_json::json!({"Name": name.take()});
        }
    }
    fields
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn grants_have_names() {
        let row = json!({"Policies": [{"ID": "2", "Name": "b"}, {"ID": "1", "Name": "a"}], "Roles": null, "Hash": "x"});
        let grants = grants(row.as_object().unwrap());
        assert_eq!(Value::Object(grants.clone()), json!({"Policies": ["a", "b"]}));
        assert_eq!(Value::Object(with_links(grants)), json!({"Policies": [{"Name": "a"}, {"Name": "b"}]}));
    }
}
