//! Finds ACL objects by a prefix of their ID, or by name.

use anyhow::{Context, bail};
use bytes::Bytes;
use lictor_api_client::query::Query;
use lictor_registry::model::{ANONYMOUS, MANAGEMENT_POLICY};

use super::{client::AclClient, row::Row};
use crate::commands::force::name_flag;

/// Length of a complete ID.
const ID_LENGTH: usize = 36;

/// Number of characters of an ID that error messages show.
const TRUNCATED_LENGTH: usize = 8;

/// A kind of ACL object.
pub struct ObjectKind {
    /// The name of the kind in messages.
    pub noun: &'static str,
    /// The path of the list.
    pub list_path: &'static str,
    /// The path of a single object: followed by its ID, or by `name/` and its name.
    pub item_path: &'static str,
    /// The JSON field of the ID.
    pub id_field: &'static str,
}

pub const POLICY: ObjectKind =
    ObjectKind { noun: "policy", list_path: "/v1/acl/policies", item_path: "/v1/acl/policy", id_field: "ID" };
pub const ROLE: ObjectKind =
    ObjectKind { noun: "role", list_path: "/v1/acl/roles", item_path: "/v1/acl/role", id_field: "ID" };
/// Tokens, identified by their accessor ID.
pub const TOKEN: ObjectKind =
    ObjectKind { noun: "token", list_path: "/v1/acl/tokens", item_path: "/v1/acl/token", id_field: "AccessorID" };
pub const RULE: ObjectKind = ObjectKind {
    noun: "binding rule",
    list_path: "/v1/acl/binding-rules",
    item_path: "/v1/acl/binding-rule",
    id_field: "ID",
};

/// Completes an ID from its beginning. Complete IDs, and the aliases that Consul's command accepts, need no request.
///
/// # Errors
/// No ID or more than one has this beginning, or the list cannot be read.
pub async fn id(client: &AclClient, kind: &ObjectKind, id_prefix: &str) -> anyhow::Result<String> {
    if id_prefix.len() >= ID_LENGTH {
        return Ok(id_prefix.into());
    }
    match (kind.noun, id_prefix) {
        ("token", "anonymous") => return Ok(ANONYMOUS.to_string()),
        ("policy", "global-management") => return Ok(MANAGEMENT_POLICY.to_string()),
        _ => {}
    }

    let noun = kind.noun;
    let short_id = truncated(id_prefix);
    if id_prefix.is_empty() {
        bail!("the ID of the {noun} is empty");
    }

    let rows = client.rows(Query::new(kind.list_path)).await.with_context(|| format!("Error looking up the {noun}"))?;
    let ids = rows.iter().filter_map(|row| row[kind.id_field].as_str());
    let found: Vec<&str> = ids.filter(|id| id.to_lowercase().starts_with(&id_prefix.to_lowercase())).collect();
    match found.as_slice() {
        [id] => Ok((*id).into()),
        [] => bail!("No {noun} has an ID that starts with {short_id}"),
        several => bail!("{} have IDs that start with {short_id}: give a longer prefix", count(several.len(), noun)),
    }
}

fn count(number: usize, noun: &str) -> String {
    match noun.strip_suffix('y') {
        Some(stem) => format!("{number} {stem}ies"),
        None => format!("{number} {noun}s"),
    }
}

/// The path of the object with this ID or name.
///
/// # Errors
/// Neither is given, or no such object is found.
pub async fn query(
    client: &AclClient,
    kind: &ObjectKind,
    id: Option<&str>,
    name: Option<&str>,
) -> anyhow::Result<Query> {
    match (id, name) {
        (Some(id_prefix), _) => Ok(Query::of(kind.item_path, &self::id(client, kind, id_prefix).await?)),
        (None, Some(name)) if !name.is_empty() => Ok(Query::of(&format!("{}/name", kind.item_path), name)),
        _ => bail!("Must specify either the -id or -name parameters"),
    }
}

/// Reads the object with this ID or name.
///
/// # Errors
/// As [`query`], and if the object cannot be read.
pub async fn row(client: &AclClient, kind: &ObjectKind, id: Option<&str>, name: Option<&str>) -> anyhow::Result<Row> {
    let query = query(client, kind, id, name).await?;
    client.row(query).await.with_context(|| format!("Error reading {} {}", kind.noun, display_name(id, name)))
}

/// Reads the object with this ID or name, and returns the response body unchanged.
///
/// # Errors
/// As [`row`].
pub async fn read(
    client: &AclClient,
    kind: &ObjectKind,
    id: Option<&str>,
    name: Option<&str>,
) -> anyhow::Result<Bytes> {
    let query = query(client, kind, id, name).await?;
    client.read(query).await.with_context(|| format!("Error reading {} {}", kind.noun, display_name(id, name)))
}

/// Reads a list and returns the response body unchanged.
pub async fn list(client: &AclClient, kind: &ObjectKind, query: Query) -> anyhow::Result<Bytes> {
    client.read(query).await.with_context(|| format!("Failed to retrieve the {} list", kind.noun))
}

/// Creates an object and returns the response body unchanged.
pub async fn create(client: &AclClient, kind: &ObjectKind, row: Row) -> anyhow::Result<Bytes> {
    client.put(Query::new(kind.item_path), row).await.with_context(|| format!("Failed to create new {}", kind.noun))
}

/// Replaces the object with this ID and returns the response body unchanged.
pub async fn update(client: &AclClient, kind: &ObjectKind, id: &str, row: Row) -> anyhow::Result<Bytes> {
    let answer = client.put(Query::of(kind.item_path, id), row).await.map_err(name_flag);
    answer.with_context(|| format!("Error updating {} {id:?}", kind.noun))
}

/// Deletes the object with this ID or name, and returns its ID.
///
/// # Errors
/// As [`row`], and if the agent refuses.
pub async fn delete(
    client: &AclClient,
    kind: &ObjectKind,
    id: Option<&str>,
    name: Option<&str>,
) -> anyhow::Result<String> {
    let id = match (id, name) {
        (Some(id_prefix), _) => self::id(client, kind, id_prefix).await?,
        (None, _) => id_of(kind, &row(client, kind, None, name).await?)?.to_owned(),
    };
    let deleted = client.delete(Query::of(kind.item_path, &id)).await.map_err(name_flag);
    deleted.with_context(|| format!("Error deleting {} {}", kind.noun, truncated(&id)))?;
    Ok(id)
}

/// The ID of an object.
///
/// # Errors
/// The object has no ID, which no agent should send.
pub fn id_of<'a>(kind: &ObjectKind, row: &'a Row) -> anyhow::Result<&'a str> {
    row.get(kind.id_field)
        .and_then(|id| id.as_str())
        .with_context(|| format!("invalid response of the agent: {} without {}", kind.noun, kind.id_field))
}

/// How error messages name the object. IDs are truncated, because a user may pass a secret instead of an accessor ID.
pub fn display_name(id: Option<&str>, name: Option<&str>) -> String {
    match (id, name) {
        (Some(id), _) => truncated(id),
        (None, name) => format!("{:?}", name.unwrap_or_default()),
    }
}

/// Truncates an ID. The rest is enough to find the object again.
pub fn truncated(id: &str) -> String {
    let short_id: String = id.chars().take(TRUNCATED_LENGTH).collect();
    if short_id.len() < id.len() { format!("{short_id:?}...") } else { format!("{short_id:?}") }
}
