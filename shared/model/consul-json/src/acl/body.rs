//! Request bodies that write tokens, policies and roles.
//!
//! This module only decodes them. `http::acl` checks the permissions,
//! and whether a change is valid for the existing object.

use std::{collections::BTreeMap, time::Duration};

use lictor_acl::{Level, Resource, check_template, is_node_identity_name, is_policy_name, is_service_identity_name};
use lictor_base::time::{Time, parse_moment};
use lictor_registry::{
    command::Named,
    fields::{DefinitionError, Fields, Strictness},
    model::{Capitals, Grants, Index, NodeIdentity, Policy, Role, ServiceIdentity, TemplatedPolicy},
};
use serde_json::Value;
use smol_str::SmolStr;
use uuid::Uuid;

use crate::{BodyError, parse_unambiguous};

/// Maximum number of operations in one authorization request.
pub const MAX_AUTHORIZATIONS: usize = 64;
/// Maximum length of an auth method's name, in bytes (Consul's limit).
pub(crate) const MAX_NAME_BYTES: usize = 128;
/// Maximum length of a role's name, in bytes (Consul's limit).
const MAX_ROLE_NAME_BYTES: usize = 256;
/// Maximum size of a body, in bytes. It is small because every node stores all tokens and policies.
const MAX_BODY_BYTES: usize = 128 << 10;
/// Maximum number of policies, roles or identities of one token or role.
const MAX_GRANTS: usize = 256;
/// Go's format of an unset time.
const UNSET_TIME: &str = "0001-01-01T00:00:00";
/// Fields without an effect. Clients repeat them from an earlier response.
const READ_ONLY_FIELDS: [&str; 5] = ["hash", "createtime", "legacy", "templateid", "authmethodnamespace"];

/// The body that writes a token.
pub struct TokenBody {
    /// The accessor ID: chosen by the client for a new token, or the same as in the path.
    pub accessor: Option<Uuid>,
    pub accessor_capitals: Capitals,
    /// The secret: chosen by the client for a new token, or repeated from an earlier response; empty: not set.
    pub secret: SmolStr,
    /// A description for operators.
    pub description: SmolStr,
    /// The token's permissions, by ID.
    pub grants: Grants,
    /// Policies and roles by name.
    pub named: Named,
    /// Whether the token is valid in this datacenter only.
    pub is_local: bool,
    /// The auth method that created the token, repeated from an earlier response; empty: not set.
    pub auth_method: SmolStr,
    /// The token's lifetime; zero: not set.
    pub ttl: Duration,
    /// When the token expires.
    pub expires: Option<Time>,
}

/// Decodes the body that writes a token.
pub fn token(body: &[u8], strictness: Strictness) -> Result<TokenBody, BodyError> {
    let body = parse_bounded(body)?;
    let mut fields = Fields::of(&body, strictness)?;
    // These fields belong to the ACL system before Consul 1.4. Ignoring
    // them would create a token without the intended permissions.
    for (key, name) in [("rules", "Rules"), ("type", "Type")] {
        if !fields.text(key)?.is_empty() {
            return Err(BodyError::Rejected(format!("{name} cannot be specified for this token")));
        }
    }
    if is_negative(&body, "expirationttl") {
        return Err(BodyError::Rejected("Token Expiration TTL should be > 0".into()));
    }

    let ttl = fields.duration("expirationttl")?;
    let expires = moment(&fields.text("expirationtime")?)?;
    let is_local = fields.flag("local")?;
    let (grants, named) = grants(&mut fields, true)?;
    if is_local {
        refuse_datacenters(&grants)?;
    }

    let accessor = fields.text("accessorid")?;
    let token = TokenBody {
        accessor: optional_id(&accessor, "AccessorID")?,
        accessor_capitals: Capitals::of(&accessor),
        secret: fields.text("secretid")?,
        description: fields.text("description")?,
        grants,
        named,
        is_local,
        auth_method: fields.text("authmethod")?,
        ttl,
        expires,
    };
    finish(fields, token)
}

/// The grants of a local token cannot name datacenters.
fn refuse_datacenters(grants: &Grants) -> Result<(), BodyError> {
    let services =
        grants.services.iter().map(|identity| ("Service identity", &identity.service, &identity.datacenters));
    let templated = grants.templated.iter().map(|policy| ("Templated policy", &policy.template, &policy.datacenters));
    if let Some((what, name, _)) = services.chain(templated).find(|(_, _, datacenters)| !datacenters.is_empty()) {
        let problem = "cannot specify a list of datacenters on a local token";
        return Err(BodyError::Rejected(format!("{what} {:?} {problem}", name.as_str())));
    }
    Ok(())
}

/// Returns `decoded` unless an unknown field is left.
pub(crate) fn finish<T>(mut fields: Fields<'_>, decoded: T) -> Result<T, BodyError> {
    fields.ignore(&READ_ONLY_FIELDS);
    fields.finish()?;
    Ok(decoded)
}

fn moment(text: &str) -> Result<Option<Time>, BodyError> {
    if text.is_empty() || text.starts_with(UNSET_TIME) {
        return Ok(None);
    }
    let unreadable = || format!("Request decode failed: ExpirationTime: invalid time {text:?} (use RFC 3339)");
    parse_moment(text).map(Some).ok_or_else(|| BodyError::Invalid(unreadable()))
}

/// Whether the duration with that name is negative. [`Fields::duration`]
/// returns zero for it, which means "no limit" in ACL bodies.
pub(crate) fn is_negative(body: &Value, name: &str) -> bool {
    let span = Fields::of(body, Strictness::Body).ok().and_then(|mut fields| fields.take(name));
    span.is_some_and(|(_, span)| match span {
        Value::String(text) => text.starts_with('-'),
        span => span.as_i64().is_some_and(i64::is_negative),
    })
}

/// Decodes the body that writes a policy. The ID is nil if not set, and the rules are not validated.
pub fn policy(body: &[u8], strictness: Strictness) -> Result<Policy, BodyError> {
    let body = parse_bounded(body)?;
    let mut fields = Fields::of(&body, strictness)?;
    let name = fields.text("name")?;
    check_name("Policy", &name, is_policy_name(&name))?;

    let policy = Policy {
        id: optional_id(&fields.text("id")?, "ID")?.unwrap_or_default(),
        name,
        description: fields.text("description")?,
        rules: fields.text("rules")?,
        datacenters: fields.texts("datacenters")?,
        create_index: Index(0),
        modify_index: Index(0),
    };
    finish(fields, policy)
}

/// Decodes the body that writes a role. The ID is nil if not set.
pub fn role(body: &[u8], strictness: Strictness) -> Result<(Role, Named), BodyError> {
    let body = parse_bounded(body)?;
    let mut fields = Fields::of(&body, strictness)?;
    let name = fields.text("name")?;
    check_name("Role", &name, is_plain_name(&name, MAX_ROLE_NAME_BYTES))?;
    let (grants, named) = grants(&mut fields, false)?;
    let id = optional_id(&fields.text("id")?, "ID")?.unwrap_or_default();
    let role = Role { id, name, description: fields.text("description")?, grants, ..Role::default() };
    finish(fields, (role, named))
}

/// An operation whose permission a client asks for.
pub struct Authorization {
    /// The type of resource, as in rules: `key`, `service`, ...
    pub resource: SmolStr,
    /// `read`, `list` or `write`.
    pub access: SmolStr,
    /// The name of the resource.
    pub segment: SmolStr,
}

impl Authorization {
    /// The permission that the operation needs, if this version knows it.
    pub fn right(&self) -> Option<(Resource, Level)> {
        let resource =
            Resource::NAMED.into_iter().chain(Resource::SINGLE).find(|known| known.as_str() == self.resource)?;
        let level =
            [Level::Read, Level::List, Level::Write].into_iter().find(|level| level.to_string() == self.access)?;
        Some((resource, level))
    }
}

/// Decodes the body of an authorization request.
pub fn authorizations(body: &[u8], strictness: Strictness) -> Result<Vec<Authorization>, BodyError> {
    let body = parse_bounded(body)?;
    let list = body.as_array().ok_or_else(|| DefinitionError::invalid("the body is not a list"))?;
    let read = |value: &Value| -> Result<Authorization, BodyError> {
        let mut fields = Fields::of(value, strictness)?;
        let authorization = Authorization {
            resource: fields.text("resource")?,
            access: fields.text("access")?,
            segment: fields.text("segment")?,
        };
        finish(fields, authorization)
    };
    list.iter().map(read).collect()
}

/// Decodes the permissions in a token's row.
pub fn granted(row: &Value) -> Result<Grants, BodyError> {
    Ok(grants(&mut Fields::of(row, Strictness::Lenient)?, true)?.0)
}

pub(crate) fn parse_bounded(body: &[u8]) -> Result<Value, BodyError> {
    if body.len() > MAX_BODY_BYTES {
        return Err(BodyError::TooLarge(MAX_BODY_BYTES));
    }
    parse_unambiguous(body)
}

/// Whether a name has only letters, digits, `-` and `_`, and at most `longest` bytes.
pub(crate) fn is_plain_name(name: &str, longest: usize) -> bool {
    name.len() <= longest && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}

pub(crate) fn check_name(what: &str, name: &str, is_valid: bool) -> Result<(), BodyError> {
    let problem = match (name, is_valid) {
        ("", _) => "no Name is set",
        (_, false) => "invalid Name. Only alphanumeric characters, '-' and '_' are allowed",
        (_, true) => return Ok(()),
    };
    Err(BodyError::Rejected(format!("Invalid {what}: {problem}")))
}

pub(crate) fn optional_id(text: &str, what: &str) -> Result<Option<Uuid>, BodyError> {
    if text.is_empty() {
        return Ok(None);
    }
    let id = crate::uuid(text).map_err(|reason| BodyError::Rejected(format!("Invalid {what}: {reason}")))?;
    Ok(Some(id))
}

fn grants(fields: &mut Fields<'_>, of_token: bool) -> Result<(Grants, Named), BodyError> {
    let mut grants = Grants::default();
    let mut named = Named::default();
    links(fields, "policies", &mut grants.policies, &mut named.policies)?;
    if of_token {
        links(fields, "roles", &mut grants.roles, &mut named.roles)?;
    }

    for value in list(fields, "serviceidentities")? {
        grants.services.push(service_identity(value, fields.strictness())?);
    }
    for value in list(fields, "nodeidentities")? {
        grants.nodes.push(node_identity(value, fields.strictness())?);
    }
    for value in list(fields, "templatedpolicies")? {
        let policy = templated(value, fields.strictness())?;
        if !grants.templated.contains(&policy) {
            grants.templated.push(policy);
        }
    }

    if grants.services.len() > 1 {
        grants.services = merged(grants.services);
    }
    grants.nodes.sort_by(|a, b| (&a.node, &a.datacenter).cmp(&(&b.node, &b.datacenter)));
    grants.nodes.dedup();
    Ok((grants, named))
}

fn service_identity(value: &Value, strictness: Strictness) -> Result<ServiceIdentity, BodyError> {
    let mut identity = Fields::of(value, strictness)?;
    let service = identity.text("servicename")?;
    let datacenters = identity.texts("datacenters")?;
    identity.finish()?;

    if !is_service_identity_name(&service) {
        let problem = "has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed";
        return Err(BodyError::Rejected(format!("Service identity {service:?} {problem}")));
    }
    Ok(ServiceIdentity { service, datacenters })
}

fn node_identity(value: &Value, strictness: Strictness) -> Result<NodeIdentity, BodyError> {
    let mut identity = Fields::of(value, strictness)?;
    let node = identity.text("nodename")?;
    let datacenter = identity.text("datacenter")?;
    identity.finish()?;

    if !is_node_identity_name(&node) {
        let problem = "has an invalid name. Only lowercase alphanumeric characters, '-' and '_' are allowed";
        return Err(BodyError::Rejected(format!("Node identity {node:?} {problem}")));
    }
    if datacenter.is_empty() {
        return Err(BodyError::Rejected(format!("Node identity {node:?} is missing the datacenter field")));
    }
    Ok(NodeIdentity { node, datacenter })
}

fn templated(value: &Value, strictness: Strictness) -> Result<TemplatedPolicy, BodyError> {
    let mut fields = Fields::of(value, strictness)?;
    let name = template_variable(&mut fields, "templatevariables")?;
    let policy =
        TemplatedPolicy { template: fields.text("templatename")?, name, datacenters: fields.texts("datacenters")? };
    check_template(&policy).map_err(|error| BodyError::Rejected(error.to_string()))?;
    finish(fields, policy)
}

/// Takes the variables of a template, and returns the only one; empty if absent.
pub(crate) fn template_variable(fields: &mut Fields<'_>, key: &str) -> Result<SmolStr, BodyError> {
    let Some(mut variables) = fields.fields(key)? else { return Ok(SmolStr::default()) };
    let name = variables.text("name")?;
    finish(variables, name)
}

/// Merges the identities of each service into one, with the datacenters of all of them.
/// An identity without datacenters applies everywhere, and so does the merged one.
fn merged(identities: Vec<ServiceIdentity>) -> Vec<ServiceIdentity> {
    let mut by_name: BTreeMap<SmolStr, Vec<SmolStr>> = BTreeMap::new();
    for ServiceIdentity { service, datacenters } in identities {
        match by_name.get_mut(&service) {
            Some(known) if known.is_empty() || datacenters.is_empty() => known.clear(),
            Some(known) => {
                known.extend(datacenters);
                known.sort_unstable();
                known.dedup();
            }
            None => _ = by_name.insert(service, datacenters),
        }
    }
    by_name.into_iter().map(|(service, datacenters)| ServiceIdentity { service, datacenters }).collect()
}

fn links(fields: &mut Fields<'_>, key: &str, ids: &mut Vec<Uuid>, names: &mut Vec<SmolStr>) -> Result<(), BodyError> {
    for value in list(fields, key)? {
        let mut link = Fields::of(value, fields.strictness())?;
        let id = optional_id(&link.text("id")?, key)?;
        let name = link.text("name")?;
        link.finish()?;
        match id {
            Some(id) if !ids.contains(&id) => ids.push(id),
            Some(_) => {}
            None if !names.contains(&name) => names.push(name),
            None => {}
        }
    }
    Ok(())
}

fn list<'a>(fields: &mut Fields<'a>, key: &str) -> Result<&'a [Value], BodyError> {
    match fields.take(key) {
        None => Ok(&[]),
        Some((_, Value::Array(list))) if list.len() <= MAX_GRANTS => Ok(list),
        Some((key, Value::Array(list))) => {
            Err(BodyError::Invalid(format!("{key}: {} items exceed the limit of {MAX_GRANTS}", list.len())))
        }
        Some((key, _)) => Err(DefinitionError::invalid(format!("{key}: expected a list")).into()),
    }
}
