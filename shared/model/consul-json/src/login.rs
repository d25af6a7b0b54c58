//! Auth methods and binding rules in Consul's JSON, and the request bodies that write them and log a client in.

use std::{collections::BTreeMap, time::Duration};

use lictor_acl::login::{JWT, KUBERNETES, MethodError};
use lictor_base::duration;
use lictor_registry::{
    fields::{Fields, Strictness},
    model::{AuthMethod, Bind, BindingRule, Index},
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use smol_str::SmolStr;
use uuid::Uuid;

use super::acl::{
    MAX_NAME_BYTES, VariablesRow, check_name, finish, is_negative, is_plain_name, optional_id, parse_bounded,
    template_variable,
};
use crate::BodyError;

/// The prefix of the description of a token from a login, as in Consul.
const DESCRIPTION: &str = "token created via login";
/// Maximum size of a login's body, in bytes: a JWT of 16 KiB, plus metadata.
const MAX_LOGIN_BYTES: usize = 64 * 1024;
/// Maximum length of the description of a token from a login, in bytes.
const MAX_DESCRIPTION_BYTES: usize = 4 * 1024;
/// Maximum length of the description or display name of an auth method or binding rule, in bytes.
const MAX_TEXT_BYTES: usize = 4 * 1024;

fn max_token_ttl(method: &AuthMethod) -> Option<String> {
    (method.max_token_ttl_ns > 0).then(|| duration::show(Duration::from_nanos(method.max_token_ttl_ns)))
}

/// An auth method in a list, without its configuration.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "AuthMethodLine", rename_all = "PascalCase")]
pub struct AuthMethodListRow<'a> {
    name: &'a str,
    #[serde(rename = "Type")]
    kind: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    display_name: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    description: &'a str,
    #[serde(rename = "MaxTokenTTL", skip_serializing_if = "Option::is_none")]
    max_token_ttl: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token_locality: Option<&'static str>,
    create_index: u64,
    modify_index: u64,
}

impl<'a> AuthMethodListRow<'a> {
    pub fn new(method: &'a AuthMethod) -> Self {
        Self {
            name: &method.name,
            kind: &method.kind,
            display_name: &method.display_name,
            description: &method.description,
            max_token_ttl: max_token_ttl(method),
            token_locality: method.token_locality(),
            create_index: method.create_index.0,
            modify_index: method.modify_index.0,
        }
    }
}

/// An auth method.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "AuthMethod", rename_all = "PascalCase")]
pub struct AuthMethodRow<'a> {
    #[serde(flatten)]
    row: AuthMethodListRow<'a>,
    #[schemars(with = "crate::schema::Object")]
    config: Value,
}

impl<'a> AuthMethodRow<'a> {
    pub fn new(method: &'a AuthMethod) -> Self {
        let config = serde_json::from_str(&method.config).unwrap_or_default();
        Self { row: AuthMethodListRow::new(method), config }
    }
}

/// A binding rule.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "BindingRule", rename_all = "PascalCase")]
pub struct BindingRuleRow<'a> {
    #[serde(rename = "ID")]
    id: Uuid,
    description: &'a str,
    auth_method: &'a str,
    selector: &'a str,
    bind_type: &'static str,
    bind_name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    bind_vars: Option<VariablesRow<'a>>,
    create_index: u64,
    modify_index: u64,
}

impl<'a> BindingRuleRow<'a> {
    pub fn new(rule: &'a BindingRule) -> Self {
        Self {
            id: rule.id,
            description: &rule.description,
            auth_method: &rule.auth_method,
            selector: &rule.selector,
            bind_type: rule.bind.name(),
            bind_name: &rule.bind_name,
            bind_vars: (!rule.template_variable.is_empty()).then_some(VariablesRow { name: &rule.template_variable }),
            create_index: rule.create_index.0,
            modify_index: rule.modify_index.0,
        }
    }
}

/// Decodes the body that writes an auth method. The body or the path must have a name. A missing type is empty. The
/// configuration is not validated here: `acl::login` does that.
pub fn auth_method(body: &[u8], in_path: &str, strictness: Strictness) -> Result<AuthMethod, BodyError> {
    auth_method_of(&parse_bounded(body)?, in_path, strictness)
}

/// As [`auth_method`], for a parsed body or a row.
pub fn auth_method_of(body: &Value, in_path: &str, strictness: Strictness) -> Result<AuthMethod, BodyError> {
    let refuse = |problem: String| Err(BodyError::Rejected(format!("Invalid Auth Method: {problem}")));
    let mut fields = Fields::of(body, strictness)?;

    let name = fields.text("name")?;
    if !in_path.is_empty() && !name.is_empty() && name != in_path {
        return Err(BodyError::Invalid("AuthMethod Name in URL and payload do not match".into()));
    }
    let name = if name.is_empty() { in_path.into() } else { name };
    check_name("Auth Method", &name, is_plain_name(&name, MAX_NAME_BYTES))?;

    let kind = fields.text("type")?;
    if !["", JWT, KUBERNETES].contains(&kind.as_str()) {
        return Err(BodyError::Rejected(MethodError::Type.to_string()));
    }
    if is_negative(body, "maxtokenttl") {
        return refuse("MaxTokenTTL should be > 0".into());
    }
    let max_token_ttl = fields.duration("maxtokenttl")?;
    let locality = fields.text("tokenlocality")?;
    let makes_global_tokens = match locality.as_str() {
        "" | "local" => false,
        "global" => true,
        other => return refuse(format!("TokenLocality {other:?} should be one of 'local' or 'global'")),
    };
    let Some((_, config @ Value::Object(_))) = fields.take("config") else {
        return refuse("Config is missing: an object that defines how logins are verified".into());
    };

    let method = AuthMethod {
        name,
        kind,
        display_name: limited(fields.text("displayname")?, "Auth Method: DisplayName")?,
        description: limited(fields.text("description")?, "Auth Method: Description")?,
        max_token_ttl_ns: u64::try_from(max_token_ttl.as_nanos()).unwrap_or(u64::MAX),
        makes_global_tokens,
        names_locality: !locality.is_empty(),
        config: config.to_string().into(),
        primary_create_index: Index(0),
        create_index: Index(0),
        modify_index: Index(0),
    };
    finish(fields, method)
}

/// Decodes the body that writes a binding rule. The ID is nil if not set, and the auth method is empty.
pub fn binding_rule(body: &[u8], strictness: Strictness) -> Result<BindingRule, BodyError> {
    let refuse = |problem: String| Err(BodyError::Rejected(format!("Invalid Binding Rule: {problem}")));
    let body = parse_bounded(body)?;
    let mut fields = Fields::of(&body, strictness)?;
    let id = optional_id(&fields.text("id")?, "Binding Rule: ID")?.unwrap_or_default();
    let auth_method = fields.text("authmethod")?;

    let bind_type = fields.text("bindtype")?;
    if bind_type.is_empty() {
        return refuse("no BindType is set".into());
    }
    let Some(bind) = Bind::parse(&bind_type) else {
        return refuse(format!("BindType {bind_type:?} should be one of {}", Bind::names()));
    };
    let bind_name = fields.text("bindname")?;
    if bind_name.is_empty() {
        return refuse("no BindName is set".into());
    }
    let template_variable = template_variable(&mut fields, "bindvars")?;
    if !template_variable.is_empty() && bind != Bind::TemplatedPolicy {
        return refuse(format!("BindVars has no effect with BindType {bind_type:?}"));
    }

    let rule = BindingRule {
        id,
        description: limited(fields.text("description")?, "Binding Rule: Description")?,
        auth_method,
        selector: fields.text("selector")?,
        bind,
        bind_name,
        template_variable,
        create_index: Index(0),
        modify_index: Index(0),
    };
    finish(fields, rule)
}

fn limited(text: SmolStr, what: &str) -> Result<SmolStr, BodyError> {
    if text.len() > MAX_TEXT_BYTES {
        return Err(BodyError::Rejected(format!("Invalid {what} has more than {MAX_TEXT_BYTES} bytes")));
    }
    Ok(text)
}

/// The body of a login. It does not implement `Debug`, so that the bearer token cannot be logged.
pub struct LoginBody {
    /// The auth method's name.
    pub method: SmolStr,
    /// The bearer token, which another system has issued to the client.
    pub bearer: SmolStr,
    /// The description of the new token.
    pub description: SmolStr,
}

/// Decodes the body of a login.
pub fn login(body: &[u8], strictness: Strictness) -> Result<LoginBody, BodyError> {
    if body.len() > MAX_LOGIN_BYTES {
        return Err(BodyError::TooLarge(MAX_LOGIN_BYTES));
    }
    let body = super::parse_unambiguous(body)?;
    let mut fields = Fields::of(&body, strictness)?;
    let method = fields.text("authmethod")?;
    let bearer = fields.text("bearertoken")?;
    let meta = fields.map("meta")?;
    for (what, text) in [("AuthMethod", &method), ("BearerToken", &bearer)] {
        if text.is_empty() {
            return Err(BodyError::Invalid(format!("Invalid Login request: no {what} is set")));
        }
    }
    finish(fields, LoginBody { method, bearer, description: description(&meta)? })
}

fn description(meta: &BTreeMap<SmolStr, SmolStr>) -> Result<SmolStr, BodyError> {
    if meta.is_empty() {
        return Ok(DESCRIPTION.into());
    }
    let members: serde_json::Map<String, Value> =
        meta.iter().map(|(key, value)| (key.to_string(), Value::from(value.as_str()))).collect();
    let description = format!("{DESCRIPTION}: {}", Value::Object(members));
    if description.len() > MAX_DESCRIPTION_BYTES {
        let problem = format!("Meta would make a description of more than {MAX_DESCRIPTION_BYTES} bytes");
        return Err(BodyError::Invalid(format!("Invalid Login request: {problem}")));
    }
    Ok(description.into())
}
