//! `/v1/acl/auth-method...`, `/v1/acl/binding-rule...`, `/v1/acl/login` and `/v1/acl/logout`.
//!
//! A login requires no token. The client presents the credential of an external issuer; a server validates it and creates
//! the token with its own credential. The reason for a failed login is only in that server's log, not in the response.
//!
//! `acl::login` has the rules, `authenticators` applies them, with keys that the issuer publishes (`published_keys`) or by
//! asking a Kubernetes API server (`kubernetes`). `issuer_client` sends the requests.
//!
//! `introductions` uses the same rules for sidecars that request their settings.
//!
//! Auth methods and binding rules belong to the primary datacenter and are replicated to the others. The token
//! of a login is created in, and limited to, the datacenter of the login. If the auth method creates global
//! tokens, the primary datacenter creates it.

mod authenticators;
mod introductions;
mod issuer_client;
mod kubernetes;
mod published_keys;

use std::{sync::Arc, time::Duration};

use lictor_acl::{
    Denial,
    login::{LoginError, Method, MethodError, check_rule, grants},
};
use lictor_base::{duration, error_phrases::PERMISSION_DENIED, time::Time};
use lictor_registry::{
    command::{AccessCommand, Named, Presence},
    model::{ANONYMOUS, AccessToken, AuthMethod, BindingRule},
    state::{AccessRow, State, Topic},
};
use lictor_telemetry::log_interval::LogInterval;
use serde_json::Value;
use uuid::Uuid;

pub use self::{authenticators::Authenticators, introductions::IntroductionVerifier};
use lictor_consul_json::{
    acl::TokenRow,
    login::{
        AuthMethodListRow, AuthMethodRow, BindingRuleRow, LoginBody, auth_method, binding_rule, login as login_body,
    },
    lookup_id,
};
use lictor_reads::Mode;

use super::acl::{
    MIN_LIFETIME, delete, done, new_secret, read_acl, require_enabled, require_primary, write, write_as_server,
};
use crate::{Context, Failure, answer::Answer, remote, route::Request, versions::AclObject};

/// The response to all failed logins, whatever the reason.
const DENIED: Failure = Failure::Forbidden(PERMISSION_DENIED.as_str());
/// How long a response waits until this node's view shows the new or deleted token.
const VIEW_TIMEOUT: Duration = Duration::from_secs(2);

/// The conditions for login and logout: access control is enabled, and the request is for this datacenter.
fn require_enabled_and_local(context: &Context, request: &Request) -> Result<(), Failure> {
    require_enabled(context)?;
    context.require_local_datacenter(request)
}

pub(crate) async fn methods(context: &Context, request: &Request) -> Result<Answer, Failure> {
    read_acl(context, request, |state, rows| {
        rows.value(&state.auth_methods().map(|method| AuthMethodListRow::new(method)).collect::<Vec<_>>()).into()
    })
    .await
}

pub(crate) async fn method(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let name = request.required_parameter("Missing auth method name")?;
    read_acl(context, request, |state, rows| match state.auth_method(name) {
        Some(method) => rows.value(&AuthMethodRow::new(method)).into(),
        None => context.missing(AclObject::AuthMethod).into(),
    })
    .await
}

/// Creates or updates an auth method. As in Consul, its name may be in the path or in the body.
pub(crate) async fn put_method(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    require_primary(context)?;
    let mut method = auth_method(&request.body, &request.parameter, context.strictness())?;
    check_lifetime(Duration::from_nanos(method.max_token_ttl_ns))?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }

    context.reads.ensure(Mode::Leader).await?;
    let old = context.reader.load().auth_method(&method.name).cloned();
    if method.kind.is_empty() {
        method.kind = old.as_ref().ok_or_else(|| invalid(MethodError::Type))?.kind.clone();
    }
    let parsed = Method::parse(&method.kind, &method.config).map_err(invalid)?;
    let outbound = context.agent.outbound();
    authenticators::check_source(&method.name, &parsed, old.as_deref(), outbound).await?;

    let presence = if old.is_some() { Presence::Present } else { Presence::Absent };
    let name = method.name.clone();
    let row = AccessRow::AuthMethod(Arc::new(method));
    let command = AccessCommand::Put { row, named: Named::default(), presence };
    write(context, request, command, |state, rows| Some(rows.value(&AuthMethodRow::new(state.auth_method(&name)?))))
        .await
}

fn invalid(error: MethodError) -> Failure {
    Failure::Rejected(error.to_string())
}

/// Validates the lifetime of a method's tokens. Zero means that they do not expire.
fn check_lifetime(lifetime: Duration) -> Result<(), Failure> {
    if lifetime >= MIN_LIFETIME || lifetime.is_zero() {
        return Ok(());
    }
    let lifetime = duration::show(lifetime);
    let limit = duration::show(MIN_LIFETIME);
    Err(Failure::Rejected(format!("MaxTokenTTL {lifetime} cannot be less than {limit}")))
}

/// Also deletes the tokens that the auth method has created.
pub(crate) async fn delete_method(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let name = request.required_parameter("Missing auth method name")?;
    require_primary(context)?;
    let gone = AccessRow::AuthMethodGone(name.into());
    delete(context, request, AclObject::AuthMethod, gone, |state| state.auth_method(name).is_some()).await
}

pub(crate) async fn rules(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let method = request.query.filled("authmethod");
    read_acl(context, request, |state, rows| {
        let rules = state.binding_rules().filter(|rule| method.is_none_or(|method| rule.auth_method == method));
        rows.value(&rules.map(|rule| BindingRuleRow::new(rule)).collect::<Vec<_>>()).into()
    })
    .await
}

pub(crate) async fn rule(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let id = lookup_id(request.required_parameter("Missing binding rule ID")?)
        .map_err(|reason| Failure::Rejected(format!("failed acl binding rule lookup: {reason}")))?;
    read_acl(context, request, |state, rows| match id.and_then(|id| state.binding_rule(id)) {
        Some(rule) => rows.value(&BindingRuleRow::new(rule)).into(),
        None => context.missing(AclObject::BindingRule).into(),
    })
    .await
}

pub(crate) async fn create_rule(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    require_primary(context)?;
    let rule = binding_rule(&request.body, context.strictness())?;
    if !rule.id.is_nil() {
        return Err(Failure::BadRequest("Cannot specify the ID when creating a new binding rule".into()));
    }
    put_rule(context, request, BindingRule { id: Uuid::new_v4(), ..rule }, Presence::Absent).await
}

pub(crate) async fn change_rule(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if request.parameter.is_empty() {
        return create_rule(context, request).await;
    }
    require_enabled(context)?;
    require_primary(context)?;
    let id = rule_id(request)?;
    let rule = binding_rule(&request.body, context.strictness())?;
    if !rule.id.is_nil() && rule.id != id {
        return Err(Failure::BadRequest("BindingRule ID in URL and payload do not match".into()));
    }
    put_rule(context, request, BindingRule { id, ..rule }, Presence::Present).await
}

fn rule_id(request: &Request) -> Result<Uuid, Failure> {
    let id = request.required_parameter("Missing binding rule ID")?;
    // No rule has the nil ID.
    lookup_id(id)
        .map(Option::unwrap_or_default)
        .map_err(|reason| Failure::BadRequest(format!("Invalid binding rule ID: {reason}")))
}

async fn put_rule(
    context: &Context,
    request: &Request,
    mut rule: BindingRule,
    presence: Presence,
) -> Result<Answer, Failure> {
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }

    context.reads.ensure(Mode::Leader).await?;
    let state = context.reader.load_full();
    if rule.auth_method.is_empty() {
        let old = state.binding_rule(rule.id).map(|old| old.auth_method.clone());
        rule.auth_method = old.ok_or_else(|| Failure::Rejected("Invalid Binding Rule: no AuthMethod is set".into()))?;
    }
    let unknown = || Failure::Rejected(format!("Invalid Binding Rule: auth method {:?} not found", rule.auth_method));
    let method = state.auth_method(&rule.auth_method).ok_or_else(unknown)?;
    let method = Method::parse(&method.kind, &method.config).map_err(invalid)?;
    check_rule(&rule, &method).map_err(|error| Failure::Rejected(error.to_string()))?;

    let id = rule.id;
    let row = AccessRow::BindingRule(Arc::new(rule));
    let command = AccessCommand::Put { row, named: Named::default(), presence };
    write(context, request, command, |state, rows| Some(rows.value(&BindingRuleRow::new(state.binding_rule(id)?))))
        .await
}

pub(crate) async fn delete_rule(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    require_primary(context)?;
    let id = rule_id(request)?;
    let gone = AccessRow::BindingRuleGone(id);
    delete(context, request, AclObject::BindingRule, gone, |state| state.binding_rule(id).is_some()).await
}

pub(crate) async fn login(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled_and_local(context, request)?;
    let body = login_body(&request.body, context.strictness())?;
    if !context.is_server() {
        return wait_for_new_token(context, remote::fetch_once(context, request).await?).await;
    }

    context.reads.ensure(Mode::Leader).await?;
    let state = context.reader.load_full();
    let unknown = || Failure::NotAllowed(format!("{}: auth method {:?} not found", Denial::NotFound, body.method));
    let method = state.auth_method(&body.method).ok_or_else(unknown)?;
    if method.makes_global_tokens {
        require_primary(context)?;
    }

    let token = match authenticate(context, &state, method, body).await {
        Ok(token) => token,
        // The log already has the outage.
        Err(LoginError::Unavailable(_)) => return Err(Failure::NoIssuer),
        Err(reason) => {
            log_refused(&method.name, &reason);
            return Err(DENIED);
        }
    };

    let accessor = token.accessor;
    let row = AccessRow::Token(Arc::new(token));
    let command = AccessCommand::Put { row, named: Named::default(), presence: Presence::Absent };
    wait_for_servers_secret(context).await?;
    write_as_server(context, request, command, |state, rows| {
        Some(rows.value(&TokenRow::new(state.access_token(accessor)?, state, true)))
    })
    .await
}

/// A server writes the token of a login with the servers' secret. After a restore, that is missing for a moment.
async fn wait_for_servers_secret(context: &Context) -> Result<(), Failure> {
    let exists = |state: &State| state.servers_secret().is_some();
    wait_until(context, exists).await;
    if exists(&context.reader.load()) { Ok(()) } else { Err(Failure::AccessNotInitialized) }
}

/// Creates the token for a login with this auth method.
async fn authenticate(
    context: &Context,
    state: &State,
    method: &AuthMethod,
    body: LoginBody,
) -> Result<AccessToken, LoginError> {
    let authenticator = context.authenticators.get(method, state, context.agent.outbound())?;
    let identity = authenticator.identify(&body.bearer).await?;
    // The issuer may have taken several seconds.
    let state = context.reader.load_full();
    if state.auth_method(&method.name).is_none_or(|now| now.modify_index != method.modify_index) {
        return Err(LoginError::Changed);
    }
    let rules = state.binding_rules().filter(|rule| rule.auth_method == method.name).map(|rule| &**rule);
    let grants = grants(&identity, rules, &state, context.datacenter())?;
    let lifetime_ms = method.max_token_ttl_ns.div_ceil(1_000_000);
    Ok(AccessToken {
        description: body.description,
        grants,
        is_local: !method.makes_global_tokens,
        auth_method: method.name.clone(),
        expires: (lifetime_ms > 0).then(|| Time(Time::now().0.saturating_add(lifetime_ms))),
        ..AccessToken::new(Uuid::new_v4(), new_secret())
    })
}

/// Logs the reason for a failed login, at a limited rate.
fn log_refused(method: &str, reason: &LoginError) {
    static INTERVAL: LogInterval = LogInterval::seconds(1);
    if INTERVAL.is_over() {
        tracing::warn!(method, "login denied: {reason}");
    } else {
        tracing::debug!(method, "login denied: {reason}");
    }
}

/// Deletes the caller's token, which must have been created by a login.
pub(crate) async fn logout(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled_and_local(context, request)?;
    if !context.is_server() {
        let answer = remote::fetch_once(context, request).await?;
        if let Some(accessor) = request.caller.accessor.filter(|_| answer.status().is_success()) {
            wait_until(context, |state| state.access_token(accessor).is_none()).await;
        }
        return Ok(answer);
    }

    context.reads.ensure(Mode::Leader).await?;
    let accessor = context.authority.identify(&request.token).await?.accessor.ok_or(DENIED)?;
    let state = context.reader.load_full();
    if accessor == ANONYMOUS {
        return Err(context.nothing_to_log_out());
    }
    let Some(token) = state.access_token(accessor) else {
        // This datacenter has no copy of it.
        return require_primary(context).and(Err(Denial::NotFound.into()));
    };
    if token.auth_method.is_empty() {
        return Err(DENIED);
    }
    if !token.is_local {
        require_primary(context)?;
    }

    let gone = AccessCommand::Remove(vec![AccessRow::TokenGone(accessor)]);
    wait_for_servers_secret(context).await?;
    write_as_server(context, request, gone, done).await
}

/// Returns a server's response to a login once this node knows the token, because the client will use it here next.
async fn wait_for_new_token(context: &Context, answer: Answer) -> Result<Answer, Failure> {
    if !answer.status().is_success() {
        return Ok(answer);
    }
    let mut accessor = None;
    let answer = answer
        .map_body(|body| {
            let token: Value = serde_json::from_slice(&body).unwrap_or_default();
            accessor = token["AccessorID"].as_str().and_then(|text| Uuid::try_parse(text).ok());
            body
        })
        .await?;
    if let Some(accessor) = accessor {
        wait_until(context, |state| state.access_token(accessor).is_some()).await;
    }
    Ok(answer)
}

/// Waits for a short time until the condition holds in this node's view.
async fn wait_until(context: &Context, condition: impl Fn(&State) -> bool) {
    if !context.wait_until(Topic::Access, VIEW_TIMEOUT, condition).await {
        tracing::debug!("login or logout: this node's view did not change in time");
    }
}
