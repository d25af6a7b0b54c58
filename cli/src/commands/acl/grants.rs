//! The permissions of tokens and roles: policies, roles, service identities and
//! node identities. Defines their flags and adds them to the objects to write.

use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use super::{
    client::AclClient,
    lookup::{self, Kind, POLICY, ROLE},
    row::Row,
};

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
pub fn service_identity(text: &str) -> Result<Value, String> {
    let wrong = || format!("{text:?} is not NAME or NAME:DATACENTER,DATACENTER (try web:dc1)");
    let (name, datacenters) = match text.split_once(':') {
        Some((name, datacenters)) => (name, datacenters.split(',').collect()),
        None => (text, Vec::new()),
    };
    if name.is_empty() || datacenters.iter().any(|datacenter: &&str| datacenter.is_empty()) {
        return Err(wrong());
    }
    let mut identity = json!({ "ServiceName": name });
    if !datacenters.is_empty() {
        identity["Datacenters"] = json!(datacenters);
    }
    Ok(identity)
}

/// Parses `NAME:DC`.
pub fn node_identity(text: &str) -> Result<Value, String> {
    match text.split_once(':') {
        Some((name, datacenter)) if !name.is_empty() && !datacenter.is_empty() && !datacenter.contains(':') => {
            Ok(json!({ "NodeName": name, "Datacenter": datacenter }))
        }
        _ => Err(format!("{text:?} is not NAME:DATACENTER (try host-1:dc1)")),
    }
}

/// Permissions of one kind, with their JSON field.
pub struct GrantList {
    key: &'static str,
    things: Vec<Value>,
}

/// Links to policies. IDs may be abbreviated; the servers resolve names.
///
/// # Errors
/// No policy or more than one has an ID with this beginning.
pub async fn policies(asked: &AclClient, ids: &[String], names: &[String]) -> anyhow::Result<GrantList> {
    Ok(GrantList { key: "Policies", things: links(asked, &POLICY, ids, names).await? })
}

/// Links to roles.
///
/// # Errors
/// As [`policies`].
pub async fn roles(asked: &AclClient, ids: &[String], names: &[String]) -> anyhow::Result<GrantList> {
    Ok(GrantList { key: "Roles", things: links(asked, &ROLE, ids, names).await? })
}

/// Service identities.
pub fn services(identities: &[Value]) -> GrantList {
    GrantList { key: "ServiceIdentities", things: identities.to_vec() }
}

/// Node identities.
pub fn nodes(identities: &[Value]) -> GrantList {
    GrantList { key: "NodeIdentities", things: identities.to_vec() }
}

/// Templated policies.
pub fn templated(things: Vec<Value>) -> GrantList {
    GrantList { key: "TemplatedPolicies", things }
}

async fn links(asked: &AclClient, kind: &Kind, ids: &[String], names: &[String]) -> anyhow::Result<Vec<Value>> {
    let mut links: Vec<Value> = names.iter().map(|name| json!({ "Name": name })).collect();
    for beginning in ids {
        let id = lookup::id(asked, kind, beginning).await;
        let id = id.with_context(|| format!("Error resolving {} ID {}", kind.noun, lookup::beginning(beginning)))?;
        links.push(json!({ "ID": id }));
    }
    Ok(links)
}

impl PolicyFlags {
    /// The policies that the flags name.
    ///
    /// # Errors
    /// As [`policies`].
    pub async fn given(&self, asked: &AclClient) -> anyhow::Result<GrantList> {
        policies(asked, &self.policy_id, &self.policy_name).await
    }
}

impl RoleFlags {
    /// The roles that the flags name.
    ///
    /// # Errors
    /// As [`roles`].
    pub async fn given(&self, asked: &AclClient) -> anyhow::Result<GrantList> {
        roles(asked, &self.role_id, &self.role_name).await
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
        self.things.is_empty()
    }

    /// The permissions as they are sent.
    pub fn into_things(self) -> Vec<Value> {
        self.things
    }

    /// Replaces the object's permissions of this kind.
    pub fn replace(self, row: &mut Row) {
        row.insert(self.key.into(), Value::Array(self.things));
    }

    /// Adds to the object's permissions of this kind, without duplicates.
    /// If a service identity exists already, its datacenters are replaced.
    pub fn add(self, row: &mut Row) {
        if self.is_empty() {
            return;
        }
        let mut things = match row.remove(self.key) {
            Some(Value::Array(things)) => things,
            _ => Vec::new(),
        };
        for new in self.things {
            match things.iter_mut().find(|thing| is_same(thing, &new)) {
                Some(thing) if new["ServiceName"].is_string() => *thing = new,
                Some(_) => {}
                None => things.push(new),
            }
        }
        row.insert(self.key.into(), Value::Array(things));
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
            assert!(service_identity(wrong).unwrap_err().contains("try web:dc1"), "{wrong}");
        }
        assert_eq!(node_identity("a:dc1").unwrap(), json!({"NodeName": "a", "Datacenter": "dc1"}));
        for wrong in ["", "a", ":dc1", "a:", "a:b:c"] {
            assert!(node_identity(wrong).unwrap_err().contains("try host-1:dc1"), "{wrong}");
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
            GrantList { key, things: new.as_array().unwrap().clone() }.add(&mut row);
            assert_eq!(row[key], expected);
        }
    }
}
