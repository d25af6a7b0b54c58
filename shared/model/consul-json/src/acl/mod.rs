//! Tokens, policies and roles in Consul's JSON. Their request bodies are in `body`.

mod body;

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine, engine::general_purpose::STANDARD};
use lictor_acl::{Replication, Rights, Settings, Template, implied_policies};
use lictor_base::time::{Time, precise_moment};
use lictor_registry::{
    model::{
        AccessToken, Grants, NodeIdentity, Policy, Role, Secret, SecretDigest, ServiceIdentity, TemplatedPolicy, Token,
    },
    state::State,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};
use smol_str::SmolStr;
use uuid::Uuid;

pub use self::body::{Authorization, MAX_AUTHORIZATIONS, TokenBody, authorizations, granted, policy, role, token};
pub(crate) use self::body::{
    MAX_NAME_BYTES, check_name, finish, is_negative, is_plain_name, optional_id, parse_bounded, template_variable,
};
use crate::schema::Moment;

/// Go's zero time. Clients interpret it as "never".
const NEVER: &str = "0001-01-01T00:00:00Z";

/// Formats a time with the nanoseconds beyond its milliseconds; zero becomes Go's zero time.
fn moment_or_never(time: Time, nanoseconds: u32) -> String {
    if time == Time(0) { NEVER.into() } else { precise_moment(time, nanoseconds) }
}

/// The ID and name of an object.
#[derive(Serialize, JsonSchema)]
struct Link<'a> {
    #[serde(rename = "ID")]
    id: Uuid,
    #[serde(rename = "Name")]
    name: &'a str,
}

/// Grants the permissions that a service needs.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "ServiceIdentity", rename_all = "PascalCase")]
pub struct ServiceIdentityRow<'a> {
    service_name: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    datacenters: &'a [SmolStr],
}

/// Grants the permissions that an agent needs.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "NodeIdentity", rename_all = "PascalCase")]
pub struct NodeIdentityRow<'a> {
    node_name: &'a str,
    datacenter: &'a str,
}

/// Grants the permissions of a built-in policy template.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "TemplatedPolicy", rename_all = "PascalCase")]
pub struct TemplatedPolicyRow<'a> {
    template_name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    template_variables: Option<VariablesRow<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    datacenters: &'a [SmolStr],
}

/// The variables of a policy template.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "TemplateVariables", rename_all = "PascalCase")]
pub struct VariablesRow<'a> {
    pub(crate) name: &'a str,
}

/// The permissions of a token or role. Deleted policies and roles are omitted.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
struct GrantRows<'a> {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    policies: Vec<Link<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    roles: Vec<Link<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    service_identities: Vec<ServiceIdentityRow<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    node_identities: Vec<NodeIdentityRow<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    templated_policies: Vec<TemplatedPolicyRow<'a>>,
}

impl<'a> GrantRows<'a> {
    fn new(grants: &'a Grants, state: &'a State) -> Self {
        let policies = grants.policies.iter().filter_map(|id| state.access_policy(*id));
        let roles = grants.roles.iter().filter_map(|id| state.access_role(*id));
        let service = |identity: &'a ServiceIdentity| ServiceIdentityRow {
            service_name: &identity.service,
            datacenters: &identity.datacenters,
        };
        let node = |identity: &'a NodeIdentity| NodeIdentityRow {
            node_name: &identity.node,
            datacenter: &identity.datacenter,
        };
        let templated = |policy: &'a TemplatedPolicy| TemplatedPolicyRow {
            template_name: &policy.template,
            template_variables: (!policy.name.is_empty()).then_some(VariablesRow { name: &policy.name }),
            datacenters: &policy.datacenters,
        };

        Self {
            policies: policies.map(|policy| Link { id: policy.id, name: &policy.name }).collect(),
            roles: roles.map(|role| Link { id: role.id, name: &role.name }).collect(),
            service_identities: grants.services.iter().map(service).collect(),
            node_identities: grants.nodes.iter().map(node).collect(),
            templated_policies: grants.templated.iter().map(templated).collect(),
        }
    }
}

/// A token. Its secret is `<hidden>` for callers that may only read tokens, and if the servers know only its SHA-256.
/// In that case, lists have `SecretDigest` for callers that may write tokens.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Token", rename_all = "PascalCase")]
pub struct TokenRow<'a> {
    #[serde(rename = "AccessorID")]
    #[schemars(with = "Uuid")]
    accessor: String,
    #[serde(rename = "SecretID")]
    secret: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    secret_digest: Option<String>,
    description: &'a str,
    #[serde(flatten)]
    grants: GrantRows<'a>,
    local: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    auth_method: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Moment")]
    expiration_time: Option<String>,
    #[schemars(with = "Moment")]
    create_time: String,
    hash: String,
    create_index: u64,
    modify_index: u64,
}

impl<'a> TokenRow<'a> {
    /// Creates the row of a token. If `shows_secret` is false, a placeholder replaces the secret.
    pub fn new(token: &'a AccessToken, state: &'a State, shows_secret: bool) -> Self {
        Self {
            accessor: token.accessor_capitals.spell(token.accessor),
            secret: token.secret.text().filter(|_| shows_secret).unwrap_or(Token::HIDDEN),
            secret_digest: None,
            description: &token.description,
            grants: GrantRows::new(&token.grants, state),
            local: token.is_local,
            auth_method: &token.auth_method,
            expiration_time: token.expires.map(|expires| precise_moment(expires, token.beyond_ms.expires_ns)),
            create_time: moment_or_never(token.created, token.beyond_ms.created_ns),
            hash: hash(&[token.description.as_bytes(), grants_text(&token.grants).as_bytes()]),
            create_index: token.create_index.0,
            modify_index: token.modify_index.0,
        }
    }

    /// As [`Self::new`], for the list from which other datacenters replicate. If the secret may be shown but is
    /// unknown, as after a restore, the row has its digest.
    pub fn listed(token: &'a AccessToken, state: &'a State, shows_secret: bool) -> Self {
        let needs_digest = shows_secret && token.secret.text().is_none();
        let secret_digest = needs_digest.then(|| STANDARD.encode(token.secret.digest().0));

        Self { secret_digest, ..Self::new(token, state, shows_secret) }
    }
}

/// Decodes the secret in a row of [`TokenRow::listed`]; `None` if the row has neither the secret nor its digest.
pub fn listed_secret(row: &Value) -> Option<Secret> {
    if let Some(text) = row["SecretID"].as_str().filter(|text| !["", Token::HIDDEN].contains(text)) {
        return Some(Secret::new(text));
    }
    let digest = STANDARD.decode(row["SecretDigest"].as_str()?).ok()?;
    Some(Secret::digested(SecretDigest(digest.try_into().ok()?)))
}

/// The bootstrap token. The secret is also in `ID`, its name before Consul 1.4.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "FirstToken")]
pub struct FirstTokenRow<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    #[serde(flatten)]
    token: TokenRow<'a>,
}

impl<'a> FirstTokenRow<'a> {
    /// Creates the row of the bootstrap token.
    pub fn new(token: TokenRow<'a>) -> Self {
        Self { id: token.secret, token }
    }
}

/// A token with its policies and roles in full.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "ExpandedToken", rename_all = "PascalCase")]
pub struct ExpandedTokenRow<'a> {
    #[serde(flatten)]
    token: TokenRow<'a>,
    expanded_policies: Vec<PolicyRow>,
    expanded_roles: Vec<RoleRow<'a>>,
    #[serde(rename = "AgentACLDefaultPolicy")]
    default_policy: &'static str,
    #[serde(rename = "AgentACLDownPolicy")]
    down_policy: &'static str,
    resolved_by_agent: &'a str,
}

impl<'a> ExpandedTokenRow<'a> {
    /// Creates the row of a token, with the agent's ACL settings.
    pub fn new(token: TokenRow<'a>, stored: &'a AccessToken, state: &'a State, settings: &'a Settings) -> Self {
        let roles: Vec<&Arc<Role>> = stored.grants.roles.iter().filter_map(|id| state.access_role(*id)).collect();
        let mut policies: Vec<Uuid> = stored.grants.policies.clone();
        policies.extend(roles.iter().flat_map(|role| role.grants.policies.iter().copied()));
        policies.sort_unstable();
        policies.dedup();

        let policies = policies.into_iter().filter_map(|id| state.access_policy(id));
        let implied =
            implied_policies(&stored.grants).chain(roles.iter().flat_map(|role| implied_policies(&role.grants)));
        let policies = policies
            .map(|policy| PolicyRow::new(policy))
            .chain(implied.map(|policy| PolicyRow::new(&policy)))
            .collect();

        Self {
            token,
            expanded_policies: policies,
            expanded_roles: roles.into_iter().map(|role| RoleRow::new(role, state)).collect(),
            default_policy: if settings.allows_by_default { "allow" } else { "deny" },
            down_policy: settings.down_policy.as_str(),
            resolved_by_agent: &settings.node_name,
        }
    }
}

/// A policy.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Policy", rename_all = "PascalCase")]
pub struct PolicyRow {
    #[serde(rename = "ID")]
    id: Uuid,
    name: SmolStr,
    description: SmolStr,
    rules: SmolStr,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    datacenters: Vec<SmolStr>,
    hash: String,
    create_index: u64,
    modify_index: u64,
}

impl PolicyRow {
    pub fn new(policy: &Policy) -> Self {
        Self {
            id: policy.id,
            name: policy.name.clone(),
            description: policy.description.clone(),
            rules: policy.rules.clone(),
            datacenters: policy.datacenters.clone(),
            hash: policy_hash(policy),
            create_index: policy.create_index.0,
            modify_index: policy.modify_index.0,
        }
    }
}

/// A policy template. `Schema` is the JSON Schema of its variables, or empty, and `Template` has its rules.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "PolicyTemplate", rename_all = "PascalCase")]
pub struct TemplateRow {
    template_name: &'static str,
    schema: &'static str,
    template: SmolStr,
    description: &'static str,
}

impl TemplateRow {
    pub fn new(template: &Template) -> Self {
        const NAME: &str =
            r#"{"type": "object", "properties": {"name": {"type": "string", "minLength": 1}}, "required": ["name"]}"#;

        Self {
            template_name: template.name,
            schema: if template.has_name { NAME } else { "" },
            template: template.policy("{{.Name}}", &[]).rules,
            description: template.description,
        }
    }
}

/// A policy in a list.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "PolicyLine", rename_all = "PascalCase")]
pub struct PolicyListRow<'a> {
    #[serde(rename = "ID")]
    id: Uuid,
    name: &'a str,
    description: &'a str,
    datacenters: Option<&'a [SmolStr]>,
    hash: String,
    create_index: u64,
    modify_index: u64,
}

impl<'a> PolicyListRow<'a> {
    pub fn new(policy: &'a Policy) -> Self {
        Self {
            id: policy.id,
            name: &policy.name,
            description: &policy.description,
            datacenters: (!policy.datacenters.is_empty()).then_some(&policy.datacenters),
            hash: policy_hash(policy),
            create_index: policy.create_index.0,
            modify_index: policy.modify_index.0,
        }
    }
}

/// A role.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Role", rename_all = "PascalCase")]
pub struct RoleRow<'a> {
    #[serde(rename = "ID")]
    id: Uuid,
    name: &'a str,
    description: &'a str,
    #[serde(flatten)]
    grants: GrantRows<'a>,
    hash: String,
    create_index: u64,
    modify_index: u64,
}

impl<'a> RoleRow<'a> {
    pub fn new(role: &'a Role, state: &'a State) -> Self {
        Self {
            id: role.id,
            name: &role.name,
            description: &role.description,
            grants: GrantRows::new(&role.grants, state),
            hash: hash(&[role.name.as_bytes(), role.description.as_bytes(), grants_text(&role.grants).as_bytes()]),
            create_index: role.create_index.0,
            modify_index: role.modify_index.0,
        }
    }
}

/// Whether a permission is granted.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Authorized", rename_all = "PascalCase")]
pub struct AuthorizationRow<'a> {
    resource: &'a str,
    access: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    segment: &'a str,
    allow: bool,
}

impl<'a> AuthorizationRow<'a> {
    /// Creates the row for a client with these permissions. Unknown resources, such as `peering`, are not allowed.
    pub fn new(question: &'a Authorization, rights: &Rights) -> Self {
        let Authorization { resource, access, segment } = question;
        let allow = question.right().is_some_and(|(resource, level)| rights.allow(resource, level, segment));

        Self { resource, access, segment, allow }
    }
}

/// The replication status of policies, roles and tokens from the primary datacenter.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename = "Replication", rename_all = "PascalCase")]
pub struct ReplicationRow<'a> {
    enabled: bool,
    running: bool,
    source_datacenter: &'a str,
    replication_type: &'a str,
    replicated_index: u64,
    replicated_role_index: u64,
    replicated_token_index: u64,
    #[schemars(with = "Moment")]
    last_success: String,
    #[schemars(with = "Moment")]
    last_error: String,
    last_error_message: &'a str,
}

impl<'a> ReplicationRow<'a> {
    /// Creates the row of a node with these settings.
    pub fn new(settings: &'a Settings, report: &'a Replication) -> Self {
        Self {
            enabled: settings.has_other_primary(),
            running: report.running,
            source_datacenter: if settings.has_other_primary() { &settings.primary_datacenter } else { "" },
            replication_type: report.kind,
            replicated_index: report.policies.0,
            replicated_role_index: report.roles.0,
            replicated_token_index: report.tokens.0,
            last_success: moment_or_never(report.last_success, 0),
            last_error: moment_or_never(report.last_error, 0),
            last_error_message: &report.error,
        }
    }
}

fn policy_hash(policy: &Policy) -> String {
    let datacenters = policy.datacenters.join(",");
    hash(&[policy.name.as_bytes(), policy.description.as_bytes(), policy.rules.as_bytes(), datacenters.as_bytes()])
}

/// The grants as an input of [`hash`]. It has only values, so it does not depend on the names in this program.
fn grants_text(Grants { policies, roles, services, nodes, templated }: &Grants) -> String {
    let services: Vec<_> =
        services.iter().map(|ServiceIdentity { service, datacenters }| (service, datacenters)).collect();
    let nodes: Vec<_> = nodes.iter().map(|NodeIdentity { node, datacenter }| (node, datacenter)).collect();
    let templated: Vec<_> =
        templated.iter().map(|TemplatedPolicy { template, name, datacenters }| (template, name, datacenters)).collect();
    json!([policies, roles, services, nodes, templated]).to_string()
}

/// A hash of the content, which changes whenever the content does.
fn hash(parts: &[&[u8]]) -> String {
    let digests: Vec<u8> = parts.iter().flat_map(|part| digest(&SHA256, part).as_ref().to_vec()).collect();
    STANDARD.encode(digest(&SHA256, &digests))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_have_their_recorded_values() {
        let grants = Grants {
            policies: vec![Uuid::from_u128(1)],
            roles: vec![Uuid::from_u128(2)],
            services: vec![ServiceIdentity { service: "web".into(), datacenters: vec!["dc1".into()] }],
            nodes: vec![NodeIdentity { node: "host".into(), datacenter: "dc2".into() }],
            templated: vec![TemplatedPolicy {
                template: "builtin/service".into(),
                name: "db".into(),
                datacenters: vec!["dc3".into()],
            }],
        };
        let state = State::default();

        let bare = AccessToken::new(Uuid::nil(), Secret::new("secret"));
        let token = AccessToken { description: "a token".into(), grants: grants.clone(), ..bare };
        assert_eq!(TokenRow::new(&token, &state, false).hash, "0Se3LTolcezcD4VEnIRWVt1WpKo80kg8SDjcWdjSthU=");

        let role = Role { name: "ops".into(), description: "a role".into(), grants, ..Role::default() };
        assert_eq!(RoleRow::new(&role, &state).hash, "E4jSb5RKkk+57RgDV1PCHpPJ8HiigJ6kSy6NrLfTwMk=");

        let policy = Policy {
            name: "readers".into(),
            description: "a policy".into(),
            rules: "acl = \"read\"".into(),
            datacenters: vec!["dc1".into(), "dc2".into()],
            ..Policy::default()
        };
        assert_eq!(PolicyRow::new(&policy).hash, "9H5pa5m/vCKBoKb1e5RUiBUW9M+sXRRycAEwLsBZFLI=");
    }
}
