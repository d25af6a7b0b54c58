//! `/v1/acl/token...`: reads, creates, changes, clones and deletes tokens.
//!
//! A token's secret, scope, auth method and expiration are fixed when it is created. A request that would change
//! any of them is rejected here with Consul's messages. The state machine would silently ignore the change.

use std::{sync::Arc, time::Duration};

use lictor_acl::{Denial, Level, Resource};
use lictor_base::{
    consul_version::Change,
    duration,
    time::{Time, moment},
};
use lictor_consul_json::{
    acl::{ExpandedTokenRow, TokenBody, TokenRow, token as token_body},
    lookup_id, uuid,
};
use lictor_reads::Mode;
use lictor_registry::{
    command::{AccessCommand, Named, Presence},
    model::{ANONYMOUS, AccessToken, Secret, Token},
    state::{AccessRow, State},
};
use uuid::Uuid;

use super::{builtin, done, new_secret, read_acl, require_enabled, require_primary, write};
use crate::{Context, Failure, answer::Answer, read::Rows, remote, route::Request, versions::AclObject};

/// Minimum lifetime of a token that expires, as in Consul.
pub(crate) const MIN_LIFETIME: Duration = Duration::from_mins(1);

pub(crate) async fn tokens(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = |name: &str| request.query.filled(name).and_then(|text| Uuid::try_parse(text).ok());
    let policy = id("policy");
    let role = id("role");
    let method = request.query.filled("authmethod");
    let service = request.query.filled("servicename");
    let filters =
        ["policy", "role", "authmethod", "servicename"].into_iter().filter_map(|name| request.query.filled(name));
    if filters.count() > 1 && context.has(Change::RefusesIgnoredParts) {
        return Err(Failure::Rejected(
            "can only filter by one of policy, role, serviceName, or methodName at a time".into(),
        ));
    }

    let has = |token: &AccessToken| {
        policy.is_none_or(|policy| token.grants.policies.contains(&policy))
            && role.is_none_or(|role| token.grants.roles.contains(&role))
            && method.is_none_or(|method| token.auth_method == method)
            && service.is_none_or(|service| token.grants.services.iter().any(|own| own.service == service))
    };
    read_acl(context, request, |state, rows| {
        let tokens = state.access_tokens().filter(|token| has(token) && token.is_valid_at(Time::now()));
        let shows_secrets = sees_secrets(rows);
        rows.value(&tokens.map(|token| TokenRow::listed(token, state, shows_secrets)).collect::<Vec<_>>()).into()
    })
    .await
}

/// Whether the client may see the secrets of other tokens.
fn sees_secrets(rows: &Rows) -> bool {
    rows.rights().allow(Resource::Acl, Level::Write, "")
}

pub(crate) async fn token(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let accessor = lookup_id(request.required_parameter("Missing token ID")?)
        .map_err(|reason| Failure::Rejected(format!("failed acl token lookup: {reason}")))?;
    read_acl(context, request, |state, rows| {
        let token = accessor.and_then(|id| state.access_token(id)).filter(|token| token.is_valid_at(Time::now()));
        let Some(token) = token else { return context.missing(AclObject::Token).into() };
        token_answer(context, request, token, state, rows, sees_secrets(rows))
    })
    .await
}

/// Returns the client's own token, with its secret: the client has sent it.
pub(crate) async fn own_token(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let is_here = request.caller.accessor.is_none_or(|accessor| context.reader.load().access_token(accessor).is_some());
    // A secondary datacenter may have no copy of it.
    let remote = if context.is_server() && !is_here {
        context.authority.rows_for(&request.token, false, request.claimant).await?
    } else {
        None
    };
    let remote = remote.map(|rows| rows.state());
    read_acl(context, request, |state, rows| {
        let state = remote.as_ref().unwrap_or(state);
        match rows.caller.accessor.and_then(|accessor| state.access_token(accessor)) {
            Some(token) if remote.is_some() && !request.token.is_none() => {
                // The primary datacenter sends no secrets, but the caller has this one.
                let token = AccessToken { secret: Secret::new(request.token.expose()), ..AccessToken::clone(token) };
                token_answer(context, request, &token, state, rows, true)
            }
            Some(token) => token_answer(context, request, token, state, rows, true),
            None => context.missing(AclObject::Token).into(),
        }
    })
    .await
}

fn token_answer(
    context: &Context,
    request: &Request,
    token: &AccessToken,
    state: &State,
    rows: &Rows,
    shows_secret: bool,
) -> Answer {
    let row = TokenRow::new(token, state, shows_secret);
    if request.query.has("expanded") {
        return rows.value(&ExpandedTokenRow::new(row, token, state, &context.authority.settings())).into();
    }
    rows.value(&row).into()
}

pub(crate) async fn create_token(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let body = token_body(&request.body, context.strictness())?;
    if !body.is_local {
        require_primary(context)?;
    }
    let (token, named) = new_token(body)?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }
    put_token(context, request, token, named, Presence::Absent).await
}

/// Creates a token from a request body.
fn new_token(body: TokenBody) -> Result<(AccessToken, Named), Failure> {
    let refuse = |problem: &str| Err(Failure::Rejected(problem.into()));
    if !body.auth_method.is_empty() {
        return refuse("AuthMethod field is disallowed outside of Login");
    }
    if !body.secret.is_empty() {
        // A secret that can be guessed gives no protection.
        uuid(&body.secret).map_err(|reason| Failure::Rejected(format!("Invalid Token: SecretID: {reason}")))?;
    }

    let expires = match (body.ttl, body.expires) {
        (Duration::ZERO, expires) => expires,
        (ttl, None) => {
            check_lifetime(ttl)?;
            Some(Time(Time::now().0.saturating_add(u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX))))
        }
        _ => return refuse("Token Expiration TTL and Expiration Time cannot both be set"),
    };
    if body.ttl.is_zero() {
        expires.map_or(Ok(()), check_expiration)?;
    }

    let secret = if body.secret.is_empty() { new_secret() } else { Secret::new(body.secret) };
    let token = AccessToken {
        accessor_capitals: body.accessor_capitals,
        description: body.description,
        grants: body.grants,
        is_local: body.is_local,
        expires,
        ..AccessToken::new(body.accessor.unwrap_or_else(Uuid::new_v4), secret)
    };
    Ok((token, body.named))
}

/// Checks the expiration time of a new token.
fn check_expiration(expires: Time) -> Result<(), Failure> {
    match expires.0.checked_sub(Time::now().0) {
        Some(left_ms) => check_lifetime(Duration::from_millis(left_ms)),
        None => Err(Failure::Rejected("ExpirationTime cannot be before CreateTime".into())),
    }
}

fn check_lifetime(lifetime: Duration) -> Result<(), Failure> {
    if lifetime >= MIN_LIFETIME {
        return Ok(());
    }
    let limit = duration::show(MIN_LIFETIME);
    let lifetime = duration::show(lifetime);
    Err(Failure::Rejected(format!("ExpirationTime cannot be less than {limit} in the future (was {lifetime})")))
}

async fn put_token(
    context: &Context,
    request: &Request,
    token: AccessToken,
    named: Named,
    presence: Presence,
) -> Result<Answer, Failure> {
    builtin::create_if_referenced(context, request, &token.grants, &named).await?;
    let accessor = token.accessor;
    let command = AccessCommand::Put { row: AccessRow::Token(Arc::new(token)), named, presence };
    write(context, request, command, |state, rows| {
        Some(rows.value(&TokenRow::new(state.access_token(accessor)?, state, true)))
    })
    .await
}

/// Changes the token with the accessor ID in the path. If the path ends in `/clone`, creates a copy of it instead.
pub(crate) async fn change_token(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if request.parameter.is_empty() {
        return create_token(context, request).await;
    }
    require_enabled(context)?;
    let (text, clones) = match request.parameter.strip_suffix("/clone") {
        Some(text) => (text, true),
        None => (request.parameter.as_str(), false),
    };
    let accessor = uuid(text).map_err(|reason| Failure::BadRequest(format!("Invalid AccessorID: {reason}")))?;
    let body =
        if clones && request.body.is_empty() { None } else { Some(token_body(&request.body, context.strictness())?) };
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }

    let token = load_token(context, accessor).await?.filter(|token| token.is_valid_at(Time::now()));
    if clones {
        let description = body.map(|body| body.description).filter(|text| !text.is_empty());
        let token = token.ok_or(Denial::NotFound)?;
        let clone = cloned(&token, description.as_deref())?;
        return put_token(context, request, clone, Named::default(), Presence::Absent).await;
    }

    let Some(body) = body else { return Err(Failure::BadRequest("the body is empty".into())) };
    if body.accessor.is_some_and(|other| other != accessor) {
        return Err(Failure::BadRequest("Token Accessor ID in URL and payload do not match".into()));
    }
    let token = token.ok_or_else(|| Failure::Rejected(format!("Cannot find token {:?}", accessor.to_string())))?;
    refuse_immutable_changes(&token, &body)?;
    let changed = AccessToken { description: body.description, grants: body.grants, ..(*token).clone() };
    put_token(context, request, changed, body.named, Presence::Present).await
}

/// Creates a token with the same permissions and expiration time.
fn cloned(token: &AccessToken, description: Option<&str>) -> Result<AccessToken, Failure> {
    if token.accessor == ANONYMOUS {
        return Err(Failure::Rejected("Cannot clone the anonymous token".into()));
    }
    if !token.auth_method.is_empty() {
        return Err(Failure::Rejected("Cannot clone a token created from an auth method".into()));
    }
    token.expires.map_or(Ok(()), check_expiration)?;
    Ok(AccessToken {
        description: description.map_or_else(|| token.description.clone(), Into::into),
        grants: token.grants.clone(),
        is_local: token.is_local,
        expires: token.expires,
        ..AccessToken::new(Uuid::new_v4(), new_secret())
    })
}

/// Rejects a body that would change a fixed field. A client may send back the values of a response.
fn refuse_immutable_changes(token: &AccessToken, body: &TokenBody) -> Result<(), Failure> {
    let refuse = |problem: String| Err(Failure::Rejected(problem));
    // After a restore, the servers have only the secrets' digests, and responses have this placeholder instead.
    let repeats_hidden = token.secret.text().is_none() && body.secret == Token::HIDDEN;
    if !body.secret.is_empty() && !repeats_hidden && !token.secret.digest().is_of(&body.secret) {
        return refuse("Changing a tokens SecretID is not permitted".into());
    }
    if body.is_local != token.is_local {
        return refuse(format!("cannot toggle local mode of {}", token.accessor));
    }
    if !body.auth_method.is_empty() && body.auth_method != token.auth_method {
        return refuse(format!("Cannot change AuthMethod of {}", token.accessor));
    }
    // Responses have the time in whole seconds.
    let keeps_expiration = body.expires.is_none_or(|given| token.expires.map(moment) == Some(moment(given)));
    if !body.ttl.is_zero() || !keeps_expiration {
        return refuse(format!("Cannot change expiration time of {}", token.accessor));
    }
    Ok(())
}

/// Loads the token with that accessor ID from the leader. Fails if the
/// token is valid in all datacenters and this is not the primary one.
async fn load_token(context: &Context, accessor: Uuid) -> Result<Option<Arc<AccessToken>>, Failure> {
    context.reads.ensure(Mode::Leader).await?;
    let token = context.reader.load().access_token(accessor).cloned();
    if token.as_ref().is_none_or(|token| !token.is_local) {
        require_primary(context)?;
    }
    Ok(token)
}

pub(crate) async fn delete_token(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let accessor = uuid(request.required_parameter("Missing token ID")?)
        .map_err(|reason| Failure::BadRequest(format!("Invalid AccessorID: {reason}")))?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }
    // This sends the deletion of a global token to the primary datacenter. A missing token is no error: Consul 1.21 answers 404,
    // which Vault takes for a failure, and can then never revoke its lease.
    load_token(context, accessor).await?;
    write(context, request, AccessCommand::Remove(vec![AccessRow::TokenGone(accessor)]), done).await
}
