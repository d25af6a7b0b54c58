//! Finds ACL objects by a prefix of their ID, or by name.

use anyhow::{Context, bail};
use bytes::Bytes;
use lictor_api_client::query::Query;
use lictor_registry::model::{ANONYMOUS, MANAGEMENT_POLICY};

use super::{client::AclClient, row::Row};

/// Length of a complete ID.
const WHOLE: usize = 36;

/// Number of characters of an ID that error messages show.
const SHOWN: usize = 8;

/// A kind of ACL object.
pub struct Kind {
    /// The name of the kind in messages.
    pub noun: &'static str,
    /// The path of the list.
    pub list: &'static str,
    /// The path of a single object: followed by its ID, or by `name/` and its name.
    pub one: &'static str,
    /// The JSON field of the ID.
    pub id: &'static str,
}

/// Policies.
pub const POLICY: Kind = Kind { noun: "policy", list: "/v1/acl/policies", one: "/v1/acl/policy", id: "ID" };
pub const ROLE: Kind = Kind { noun: "role", list: "/v1/acl/roles", one: "/v1/acl/role", id: "ID" };
/// Tokens, identified by their accessor ID.
pub const TOKEN: Kind = Kind { noun: "token", list: "/v1/acl/tokens", one: "/v1/acl/token", id: "AccessorID" };
/// Binding rules.
pub const RULE: Kind =
    Kind { noun: "binding rule", list: "/v1/acl/binding-rules", one: "/v1/acl/binding-rule", id: "ID" };

/// Completes an ID from its beginning. Complete IDs, and the aliases that Consul's command accepts, need no request.
///
/// # Errors
/// No ID or more than one has this beginning, or the list cannot be read.
pub async fn id(asked: &AclClient, kind: &Kind, beginning: &str) -> anyhow::Result<String> {
    if beginning.len() >= WHOLE {
        return Ok(beginning.into());
    }
    match (kind.noun, beginning) {
        ("token", "anonymous") => return Ok(ANONYMOUS.to_string()),
        ("policy", "global-management") => return Ok(MANAGEMENT_POLICY.to_string()),
        _ => {}
    }
    let noun = kind.noun;
    let shown = self::beginning(beginning);
    if beginning.is_empty() {
        bail!("the ID of the {noun} is empty");
    }
    let rows = asked.rows(Query::new(kind.list)).await.with_context(|| format!("Error looking up the {noun}"))?;
    let ids = rows.iter().filter_map(|row| row[kind.id].as_str());
    let found: Vec<&str> = ids.filter(|id| id.to_lowercase().starts_with(&beginning.to_lowercase())).collect();
    match found.as_slice() {
        [id] => Ok((*id).into()),
        [] => bail!("No {noun} has an ID that starts with {shown}"),
        several => bail!("{} have IDs that start with {shown}: give a longer prefix", count(several.len(), noun)),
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
pub async fn query(asked: &AclClient, kind: &Kind, id: Option<&str>, name: Option<&str>) -> anyhow::Result<Query> {
    match (id, name) {
        (Some(beginning), _) => Ok(Query::of(kind.one, &self::id(asked, kind, beginning).await?)),
        (None, Some(name)) if !name.is_empty() => Ok(Query::of(&format!("{}/name", kind.one), name)),
        _ => bail!("Must specify either the -id or -name parameters"),
    }
}

/// Reads the object with this ID or name.
///
/// # Errors
/// As [`query`], and if the object cannot be read.
pub async fn row(asked: &AclClient, kind: &Kind, id: Option<&str>, name: Option<&str>) -> anyhow::Result<Row> {
    let query = query(asked, kind, id, name).await?;
    asked.row(query).await.with_context(|| format!("Error reading {} {}", kind.noun, called(id, name)))
}

/// Reads the object with this ID or name, and returns the response body unchanged.
///
/// # Errors
/// As [`row`].
pub async fn read(asked: &AclClient, kind: &Kind, id: Option<&str>, name: Option<&str>) -> anyhow::Result<Bytes> {
    let query = query(asked, kind, id, name).await?;
    asked.read(query).await.with_context(|| format!("Error reading {} {}", kind.noun, called(id, name)))
}

/// Reads a list and returns the response body unchanged.
pub async fn list(asked: &AclClient, kind: &Kind, query: Query) -> anyhow::Result<Bytes> {
    asked.read(query).await.with_context(|| format!("Failed to retrieve the {} list", kind.noun))
}

/// Creates an object and returns the response body unchanged.
pub async fn create(asked: &AclClient, kind: &Kind, row: Row) -> anyhow::Result<Bytes> {
    asked.put(Query::new(kind.one), row).await.with_context(|| format!("Failed to create new {}", kind.noun))
}

/// Replaces the object with this ID and returns the response body unchanged.
pub async fn update(asked: &AclClient, kind: &Kind, id: &str, row: Row) -> anyhow::Result<Bytes> {
    let answer = asked.put(Query::of(kind.one, id), row).await;
    answer.with_context(|| format!("Error updating {} {id:?}", kind.noun))
}

/// Deletes the object with this ID or name, and returns its ID.
///
/// # Errors
/// As [`row`], and if the agent refuses.
pub async fn delete(asked: &AclClient, kind: &Kind, id: Option<&str>, name: Option<&str>) -> anyhow::Result<String> {
    let id = match (id, name) {
        (Some(beginning), _) => self::id(asked, kind, beginning).await?,
        (None, _) => id_of(kind, &row(asked, kind, None, name).await?)?.to_owned(),
    };
    let deleted = asked.delete(Query::of(kind.one, &id)).await;
    deleted.with_context(|| format!("Error deleting {} {}", kind.noun, self::beginning(&id)))?;
    Ok(id)
}

/// The ID of an object.
///
/// # Errors
/// The object has no ID, which no agent should send.
pub fn id_of<'a>(kind: &Kind, row: &'a Row) -> anyhow::Result<&'a str> {
    row.get(kind.id)
        .and_then(|id| id.as_str())
        .with_context(|| format!("invalid response of the agent: {} without {}", kind.noun, kind.id))
}

/// How error messages name the object. IDs are truncated, because a user may pass a secret instead of an accessor ID.
pub fn called(id: Option<&str>, name: Option<&str>) -> String {
    match (id, name) {
        (Some(id), _) => beginning(id),
        (None, name) => format!("{:?}", name.unwrap_or_default()),
    }
}

/// Truncates an ID. The rest is enough to find the object again.
pub fn beginning(id: &str) -> String {
    let shown: String = id.chars().take(SHOWN).collect();
    if shown.len() < id.len() { format!("{shown:?}...") } else { format!("{shown:?}") }
}
