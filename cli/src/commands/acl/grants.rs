//! The permissions of tokens and roles: policies, roles, service identities and
//! node identities. Defines their flags and adds them to the objects to write.

use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use super::{
    client::AclClient,
    lookup::{self, ObjectKind, POLICY, ROLE},
    row::Row,
};
use crate::arguments::SyntaxError;

/// Policies to give.
#[derive(Args, Debug, Default)]
pub struct PolicyFlags {
    /// Policy, by ID or a prefix of it; repeatable
    #[arg(long, value_name = "ID")]
    policy_id: Vec<String>,
    /// Policy, by name; repeatable
    #[arg(long, value_name = "NAME")]
    policy_name: Vec<String>,
}

/// Roles to give.
#[derive(Args, Debug, Default)]
pub struct RoleFlags {
    /// Role, by ID or a prefix of it; repeatable
    #[arg(long, value_name = "ID")]
    role_id: Vec<String>,
    /// Role, by name; repeatable
    #[arg(long, value_name = "NAME")]
    role_name: Vec<String>,
}

/// Identities to give.
#[derive(Args, Debug, Default)]
pub struct IdentityFlags {
    /// Permissions of a service, in all or the given datacenters; repeatable
    #[arg(long, value_name = "NAME[:DC,...]", value_parser = service_identity)]
    service_identity: Vec<Value>,
    /// Permissions of the agent of a node; repeatable
    #[arg(long, value_name = "NAME:DC", value_parser = node_identity)]
    node_identity: Vec<Value>,
}

/// Parses `NAME` or `NAME:DC,DC`.
pub fn service_identity(text: &str) -> Result<Value, SyntaxError> {
    let (name, datacenters) = match text.split_once(':') {
        Some((name, datacenters)) => (name, datacenters.split(',').collect()),
        None => (text, Vec::new()),
    };
    if name.is_empty() || datacenters.iter().any(|datacenter: &&str| datacenter.is_empty()) {
        return Err(SyntaxError {
            text: text.into(),
            syntax: "NAME or NAME:DATACENTER,DATACENTER",
            example: "web:dc1",
        });
    }
    let mut identity = json!({ "ServiceName": name });
    if !datacenters.is_empty() {
        identity["Datacenters"] = json!(datacenters);
    }
    Ok(identity)
}

/// Parses `NAME:DC`.
pub fn node_identity(text: &str) -> Result<Value, SyntaxError> {
    match text.split_once(':') {
        Some((name, datacenter)) if !name.is_empty() && !datacenter.is_empty() && !datacenter.contains(':') => {
            Ok(json!({ "NodeName": name, "Datacenter": datacenter }))
        }
        _ => Err(SyntaxError { text: text.into(), syntax: "NAME:DATACENTER", example: "host-1:dc1" }),
    }
}

/// Permissions of one kind, with their JSON field.
pub struct GrantList {
    key: &'static str,
    grants: Vec<Value>,
}

/// Links to policies. IDs may be abbreviated; the servers resolve names.
///
/// # Errors
/// No policy or more than one has an ID with this beginning.
pub async fn policies(client: &AclClient, ids: &[String], names: &[String]) -> anyhow::Result<GrantList> {
    Ok(GrantList { key: "Policies", grants: links(client, &POLICY, ids, names).await? })
}

/// Links to roles.
///
/// # Errors
/// As [`policies`].
pub async fn roles(client: &AclClient, ids: &[String], names: &[String]) -> anyhow::Result<GrantList> {
    Ok(GrantList { key: "Roles", grants: links(client, &ROLE, ids, names).await? })
}

/// Service identities.
pub fn services(identities: &[Value]) -> GrantList {
    GrantList { key: "ServiceIdentities", grants: identities.to_vec() }
}

/// Node identities.
pub fn nodes(identities: &[Value]) -> GrantList {
    GrantList { key: "NodeIdentities", grants: identities.to_vec() }
}

/// Templated policies.
pub fn templated(grants: Vec<Value>) -> GrantList {
    GrantList { key: "TemplatedPolicies", grants }
}

async fn links(client: &AclClient, kind: &ObjectKind, ids: &[String], names: &[String]) -> anyhow::Result<Vec<Value>> {
    let mut links: Vec<Value> = names.iter().map(|name| json!({ "Name": name })).collect();
    for id_prefix in ids {
        let id = lookup::id(client, kind, id_prefix).await;
        let id = id.with_context(|| format!("Error resolving {} ID {}", kind.noun, lookup::truncated(id_prefix)))?;
        links.push(json!({ "ID": id }));
    }
    Ok(links)
}

impl PolicyFlags {
    /// The policies that the flags name.
    ///
    /// # Errors
    /// As [`policies`].
    pub async fn given(&self, client: &AclClient) -> anyhow::Result<GrantList> {
        policies(client, &self.policy_id, &self.policy_name).await
    }
}

impl RoleFlags {
    /// The roles that the flags name.
    ///
    /// # Errors
    /// As [`roles`].
    pub async fn given(&self, client: &AclClient) -> anyhow::Result<GrantList> {
        roles(client, &self.role_id, &self.role_name).await
    }
}

impl IdentityFlags {
    /// The service identities and node identities that the flags name.
    pub fn given(&self) -> [GrantList; 2] {
        [services(&self.service_identity), nodes(&self.node_identity)]
    }
}

impl GrantList {
    /// Whether there are no permissions.
    pub fn is_empty(&self) -> bool {
        self.grants.is_empty()
    }

    /// The permissions as they are sent.
    pub fn into_values(self) -> Vec<Value> {
        self.grants
    }

    /// Replaces the object's permissions of this kind.
    pub fn replace(self, row: &mut Row) {
        row.insert(self.key.into(), Value::Array(self.grants));
    }

    /// Adds to the object's permissions of this kind, without duplicates.
    /// If a service identity exists already, its datacenters are replaced.
    pub fn add(self, row: &mut Row) {
        if self.is_empty() {
            return;
        }
        let mut grants = match row.remove(self.key) {
            Some(Value::Array(grants)) => grants,
            _ => Vec::new(),
        };
        for new in self.grants {
            match grants.iter_mut().find(|grant| is_same(grant, &new)) {
                Some(grant) if new["ServiceName"].is_string() => *grant = new,
                Some(_) => {}
                None => grants.push(new),
            }
        }
        row.insert(self.key.into(), Value::Array(grants));
    }
}

/// Links are equal if their ID or name is, service identities by name, node identities by name and datacenter.
fn is_same(one: &Value, other: &Value) -> bool {
    let equal = |key: &str| one[key].is_string() && one[key] == other[key];
    let is_same_template = equal("TemplateName") && one["TemplateVariables"] == other["TemplateVariables"];
    equal("ID")
        || equal("Name")
        || equal("ServiceName")
        || (equal("NodeName") && equal("Datacenter"))
        || is_same_template
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_are_read() {
        for (text, expected) in [
            ("web", json!({"ServiceName": "web"})),
            ("web:dc1", json!({"ServiceName": "web", "Datacenters": ["dc1"]})),
            ("web:dc1,dc2", json!({"ServiceName": "web", "Datacenters": ["dc1", "dc2"]})),
        ] {
            assert_eq!(service_identity(text).unwrap(), expected);
        }
        for wrong in ["", ":dc1", "web:", "web:dc1,"] {
            assert!(service_identity(wrong).unwrap_err().to_string().contains("try web:dc1"), "{wrong}");
        }
        assert_eq!(node_identity("a:dc1").unwrap(), json!({"NodeName": "a", "Datacenter": "dc1"}));
        for wrong in ["", "a", ":dc1", "a:", "a:b:c"] {
            assert!(node_identity(wrong).unwrap_err().to_string().contains("try host-1:dc1"), "{wrong}");
        }
    }

    #[test]
    fn added_item_exists_once() {
        let link = |id: &str, name: &str| json!({"ID": id, "Name": name});
        for (key, has, new, expected) in [
            ("Policies", json!([link("1", "a")]), json!([{"ID": "1"}, {"Name": "a"}]), json!([link("1", "a")])),
            ("Policies", json!([link("1", "a")]), json!([{"ID": "2"}]), json!([link("1", "a"), {"ID": "2"}])),
            ("Roles", Value::Null, json!([{"Name": "b"}, {"Name": "b"}]), json!([{"Name": "b"}])),
            (
                "ServiceIdentities",
                json!([{"ServiceName": "web"}]),
                json!([{"ServiceName": "web", "Datacenters": ["dc2"]}]),
                json!([{"ServiceName": "web", "Datacenters": ["dc2"]}]),
            ),
            (
                "NodeIdentities",
                json!([{"NodeName": "a", "Datacenter": "dc1"}]),
                json!([{"NodeName": "a", "Datacenter": "dc2"}, {"NodeName": "a", "Datacenter": "dc1"}]),
                json!([{"NodeName": "a", "Datacenter": "dc1"}, {"NodeName": "a", "Datacenter": "dc2"}]),
            ),
        ] {
            let mut row = Row::from_iter([(key.to_string(), has)]);
            GrantList { key, grants: new.as_array().unwrap().clone() }.add(&mut row);
            assert_eq!(row[key], expected);
        }
    }
}
