//! `/v1/acl/...`: policies, roles and the functions shared by all ACL endpoints.
//! [`tokens`] has the endpoints for tokens.
//!
//! Only servers know the secrets, so a sidecar forwards reads to a server, and writes to the leader, at most once.
//! Policies, roles and global tokens belong to the primary datacenter; other datacenters forward their writes there.
//! Lists are not filtered: `acl:read` allows reading everything except secrets, which require `acl:write`.

mod authorize;
mod builtin;
pub(crate) mod foreign_tokens;
pub(crate) mod invitations;
mod rules;
mod templates;
mod tokens;

use std::{fs, sync::Arc};

use bytes::Bytes;
use http::StatusCode;
use lictor_backend::BackendError;
use lictor_base::{consul_version::Change, text_file};
use lictor_registry::{
    command::{AccessCommand, Command, Named, Outcome, Presence},
    fields::Fields,
    level::Feature,
    model::{AccessToken, Index, Policy, Role, Secret, timeline::Cause},
    state::{AccessRow, State, Topic},
};
use lictor_sys::timed_files;
use uuid::Uuid;

pub(crate) use self::{
    authorize::authorize,
    rules::policy_symptoms,
    templates::{preview, template, templates},
    tokens::{MIN_LIFETIME, change_token, create_token, delete_token, own_token, token, tokens},
};
use lictor_consul_json::{
    acl::{
        FirstTokenRow, PolicyListRow, PolicyRow, ReplicationRow, RoleRow, TokenRow, policy as policy_body,
        role as role_body,
    },
    lookup_id, uuid,
};
use lictor_reads::Mode;

use crate::{
    Context, Failure,
    answer::Answer,
    params::switch,
    read::{Read, Rows, read},
    remote,
    route::{Origin, Request},
    versions::AclObject,
};

/// The file in a server's data directory that allows another bootstrap. It contains the index from the error message.
const RESET_FILE: &str = "acl-bootstrap-reset";

/// Fails if access control is disabled.
pub(crate) fn require_enabled(context: &Context) -> Result<(), Failure> {
    if context.authority.is_enabled() { Ok(()) } else { Err(Failure::NoAccessControl) }
}

/// Fails if the write belongs to the primary datacenter, which causes the request to be forwarded there.
pub(crate) fn require_primary(context: &Context) -> Result<(), Failure> {
    let settings = context.authority.settings();
    if settings.has_other_primary() {
        return Err(Failure::OtherDatacenter(settings.primary_datacenter.to_string()));
    }
    Ok(())
}

/// Answers a read of tokens, policies or roles from a server's view.
pub(crate) async fn read_acl(
    context: &Context,
    request: &Request,
    answer: impl Fn(&State, &Rows) -> Answer + Sync,
) -> Result<Answer, Failure> {
    require_enabled(context)?;
    if !context.is_server() {
        return remote::fetch(context, request).await;
    }
    let topics = vec![Topic::Access];
    // Never cached, because the response may contain secrets.
    let question = Read::uncached(topics);
    read(context, request, question, answer).await
}

/// Executes a write. `row` creates the response from the new state.
pub(crate) async fn write(
    context: &Context,
    request: &Request,
    mut command: AccessCommand,
    row: impl FnOnce(&State, &Rows) -> Option<Bytes>,
) -> Result<Answer, Failure> {
    if switch(&request.query, "force")? && !context.lacks(Feature::ManagementGuard).await {
        command = AccessCommand::Forced(Box::new(command));
    }
    let written = context.propose(request, Command::Access(command)).await?;
    answer_write(context, request, written.outcome, row)
}

/// As [`write()`], with this server's credential instead of the caller's.
pub(crate) async fn write_as_server(
    context: &Context,
    request: &Request,
    command: AccessCommand,
    row: impl FnOnce(&State, &Rows) -> Option<Bytes>,
) -> Result<Answer, Failure> {
    let command = Command::Access(command).by(context.author(request, Cause::Request));
    let mut written = context.backend.write(command.clone(), &context.authority.own_credential()).await;
    if matches!(written, Err(BackendError::Denied(_))) {
        // The leader may just have replaced the servers' secret.
        context.reads.ensure(Mode::Leader).await?;
        written = context.backend.write(command, &context.authority.own_credential()).await;
    }
    answer_write(context, request, written?.outcome, row)
}

fn answer_write(
    context: &Context,
    request: &Request,
    outcome: Outcome,
    row: impl FnOnce(&State, &Rows) -> Option<Bytes>,
) -> Result<Answer, Failure> {
    if let Outcome::Refused(refusal) = outcome {
        return Err(refusal.into());
    }
    let body = row(&context.reader.load_full(), &Rows::for_request(request, None)?);
    Ok(Answer::json(body.ok_or_else(|| Failure::Rejected("it has already been deleted".into()))?))
}

pub(crate) fn done(_: &State, rows: &Rows) -> Option<Bytes> {
    Some(rows.value(&true))
}

/// Deletes an object. `exists` tells whether a state has it.
pub(crate) async fn delete(
    context: &Context,
    request: &Request,
    object: AclObject,
    gone: AccessRow,
    exists: impl Fn(&State) -> bool,
) -> Result<Answer, Failure> {
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }
    if let Err(missing) = context.delete_missing(object) {
        context.reads.ensure(Mode::Leader).await?;
        if !exists(&context.reader.load()) {
            return Err(missing);
        }
    }
    write(context, request, AccessCommand::Remove(vec![gone]), done).await
}

/// An endpoint of the legacy ACL system, from before Consul 1.4. Consul 1.11 and later respond in the same way.
pub(crate) async fn removed(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if context.has(Change::UnknownPaths) {
        return Err(Failure::NoEndpoint);
    }
    require_enabled(context)?;
    let path = request.target.split('?').next().unwrap_or_default();
    let text = format!("Endpoint {path} for the legacy ACL system was removed in Consul 1.11.");
    Ok(Answer::text(text).with_status(StatusCode::GONE))
}

pub(crate) async fn bootstrap(context: &Context, request: &Request) -> Result<Answer, Failure> {
    // Access control that denies opens the port to all networks, but it does not protect the first token.
    if request.peer.is_some_and(|peer| !context.settings.access.sources.admits(peer)) {
        return Err(Failure::Forbidden(
            "Bootstrap refused: send it from a private address, or add this one to allowed_cidrs",
        ));
    }
    context.require_local_datacenter(request)?;
    require_enabled(context)?;
    require_primary(context)?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }
    context.reads.ensure(Mode::Leader).await?;
    let given = bootstrap_secret(context, request)?;
    // The leader writes this secret as soon as it is elected.
    if context.reader.load().servers_secret().is_none() {
        return Err(BackendError::NoLeader.into());
    }
    let reset = reset_index(context);
    // Any caller may ask, so a refusal must not cost an entry of the log.
    let checked = context.reader.load().check_bootstrap(reset);
    // The leader may have the file. Only a client's request is passed on, so that no loop forms.
    if checked.is_err() && request.origin == Origin::Client && !context.leads() {
        return remote::fetch_once(context, request).await;
    }
    checked?;

    let secret = given.unwrap_or_else(new_secret);
    let token = AccessToken {
        description: "Bootstrap Token (Global Management)".into(),
        ..AccessToken::new(Uuid::new_v4(), secret)
    };
    let accessor = token.accessor;
    let command = AccessCommand::Bootstrap { token: Box::new(token), reset };
    // Bootstrapping requires no permission: the first caller gets the token. So the server uses its own credential.
    let answer = write_as_server(context, request, command, |state, rows| {
        Some(rows.value(&FirstTokenRow::new(TokenRow::new(state.access_token(accessor)?, state, true))))
    })
    .await?;

    if let (Some(dir), Some(_)) = (&context.settings.data_dir, reset)
        && let Err(error) = timed_files::access(&dir.join(RESET_FILE), |path| fs::remove_file(path))
    {
        tracing::warn!(%error, "{RESET_FILE} is no longer needed, but cannot be removed: delete it");
    }
    tracing::warn!(%accessor, "access control bootstrapped: created a token with full access");
    Ok(answer)
}

/// The secret that the client has chosen for the first token, if any.
fn bootstrap_secret(context: &Context, request: &Request) -> Result<Option<Secret>, Failure> {
    if request.body.is_empty() {
        return Ok(None);
    }
    let body = lictor_consul_json::parse_unambiguous(&request.body)?;
    let mut fields = Fields::of(&body, context.strictness())?;
    let secret = fields.text("bootstrapsecret")?;
    fields.finish()?;

    if secret.is_empty() {
        return Ok(None);
    }
    uuid(&secret).map_err(|reason| Failure::BadRequest(format!("BootstrapSecret: {reason}")))?;
    Ok(Some(Secret::new(secret)))
}

fn reset_index(context: &Context) -> Option<Index> {
    let path = context.settings.data_dir.as_ref()?.join(RESET_FILE);
    let text = timed_files::access(&path, |path| text_file::read_to_string(path)).ok()?;
    text.trim().parse().ok().map(Index)
}

pub(crate) fn new_secret() -> Secret {
    Secret::new(Uuid::new_v4().to_string())
}

pub(crate) async fn replication(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    if !context.is_server() {
        return remote::fetch(context, request).await;
    }
    let settings = context.authority.settings();
    let report = context.authority.replication();
    let row = ReplicationRow::new(&settings, &report);
    Ok(request.json_answer(&row))
}

pub(crate) async fn policies(context: &Context, request: &Request) -> Result<Answer, Failure> {
    read_acl(context, request, |state, rows| {
        let unused = builtin::unused(state).filter(|_| context.has(Change::ReadOnlyPolicyListed));
        let policies = state.access_policies().map(|policy| &**policy).chain(unused);
        rows.value(&policies.map(PolicyListRow::new).collect::<Vec<_>>()).into()
    })
    .await
}

pub(crate) async fn policy(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let id = request.required_parameter("Missing policy ID")?;
    let id = lookup_id(id).map_err(|reason| Failure::Rejected(format!("failed acl policy lookup: {reason}")))?;
    show_policy(context, request, |state| state.access_policy(id?)).await
}

pub(crate) async fn policy_named(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let name = request.required_parameter("Missing policy Name")?;
    show_policy(context, request, |state| state.access_policy_named(name)).await
}

async fn show_policy(
    context: &Context,
    request: &Request,
    find: impl Fn(&State) -> Option<&Arc<Policy>> + Sync,
) -> Result<Answer, Failure> {
    read_acl(context, request, |state, rows| {
        let policy = find(state).map(|policy| &**policy).or_else(|| builtin::find(&request.parameter));
        policy.map_or_else(
            || context.missing(AclObject::Policy).into(),
            |policy| rows.value(&PolicyRow::new(policy)).into(),
        )
    })
    .await
}

pub(crate) async fn create_policy(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    require_primary(context)?;
    let policy = policy_body(&request.body, context.strictness())?;
    if !policy.id.is_nil() {
        return Err(Failure::BadRequest("Cannot specify the ID when creating a new policy".into()));
    }
    put_policy(context, request, Policy { id: Uuid::new_v4(), ..policy }, Presence::Absent).await
}

pub(crate) async fn change_policy(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if request.parameter.is_empty() {
        return create_policy(context, request).await;
    }
    require_enabled(context)?;
    require_primary(context)?;
    let id = uuid(&request.parameter).map_err(|reason| Failure::BadRequest(format!("Invalid policy ID: {reason}")))?;
    let policy = policy_body(&request.body, context.strictness())?;
    if !policy.id.is_nil() && policy.id != id {
        return Err(Failure::BadRequest("Policy ID in URL and payload do not match".into()));
    }
    put_policy(context, request, Policy { id, ..policy }, Presence::Present).await
}

async fn put_policy(
    context: &Context,
    request: &Request,
    policy: Policy,
    presence: Presence,
) -> Result<Answer, Failure> {
    builtin::check_change(&policy)?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }
    rules::check_rules(context, request, &policy).await?;
    let id = policy.id;
    let command = AccessCommand::Put { row: AccessRow::Policy(Arc::new(policy)), named: Named::default(), presence };
    write(context, request, command, |state, rows| Some(rows.value(&PolicyRow::new(state.access_policy(id)?)))).await
}

pub(crate) async fn delete_policy(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    Uuid::try_parse(&request.parameter).map_or(Ok(()), builtin::check_removal)?;
    let id = id_to_delete(context, request, "Missing policy ID")?;
    delete(context, request, AclObject::Policy, AccessRow::PolicyGone(id), |state| state.access_policy(id).is_some())
        .await
}

fn id_to_delete(context: &Context, request: &Request, missing: &str) -> Result<Uuid, Failure> {
    require_enabled(context)?;
    let id = request.required_parameter(missing)?;
    require_primary(context)?;
    // No policy or role has the nil ID.
    lookup_id(id).map(Option::unwrap_or_default).map_err(|reason| Failure::BadRequest(format!("Invalid ID: {reason}")))
}

pub(crate) async fn roles(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let policy = request.query.filled("policy").and_then(|text| Uuid::try_parse(text).ok());
    read_acl(context, request, |state, rows| {
        let has = |role: &&Arc<Role>| policy.is_none_or(|policy| role.grants.policies.contains(&policy));
        let roles = state.access_roles().filter(has);
        rows.value(&roles.map(|role| RoleRow::new(role, state)).collect::<Vec<_>>()).into()
    })
    .await
}

pub(crate) async fn role(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let id = request.required_parameter("Missing role ID")?;
    let id = lookup_id(id).map_err(|reason| Failure::Rejected(format!("failed acl role lookup: {reason}")))?;
    read_acl(context, request, |state, rows| match id.and_then(|id| state.access_role(id)) {
        Some(role) => rows.value(&RoleRow::new(role, state)).into(),
        None => context.missing(AclObject::Role).into(),
    })
    .await
}

pub(crate) async fn role_named(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    let name = request.required_parameter("Missing role Name")?;
    read_acl(context, request, |state, rows| match state.access_role_named(name) {
        Some(role) => rows.value(&RoleRow::new(role, state)).into(),
        None => context.missing(AclObject::Role).into(),
    })
    .await
}

pub(crate) async fn create_role(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    require_primary(context)?;
    let (role, named) = role_body(&request.body, context.strictness())?;
    if !role.id.is_nil() {
        return Err(Failure::BadRequest("Cannot specify the ID when creating a new role".into()));
    }
    put_role(context, request, Role { id: Uuid::new_v4(), ..role }, named, Presence::Absent).await
}

pub(crate) async fn change_role(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if request.parameter.is_empty() {
        return create_role(context, request).await;
    }
    require_enabled(context)?;
    require_primary(context)?;
    let id = uuid(&request.parameter).map_err(|reason| Failure::BadRequest(format!("Invalid role ID: {reason}")))?;
    let (role, named) = role_body(&request.body, context.strictness())?;
    if !role.id.is_nil() && role.id != id {
        return Err(Failure::BadRequest("Role ID in URL and payload do not match".into()));
    }
    put_role(context, request, Role { id, ..role }, named, Presence::Present).await
}

async fn put_role(
    context: &Context,
    request: &Request,
    role: Role,
    named: Named,
    presence: Presence,
) -> Result<Answer, Failure> {
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }
    builtin::create_if_referenced(context, request, &role.grants, &named).await?;
    let id = role.id;
    let command = AccessCommand::Put { row: AccessRow::Role(Arc::new(role)), named, presence };
    write(context, request, command, |state, rows| Some(rows.value(&RoleRow::new(state.access_role(id)?, state)))).await
}

pub(crate) async fn delete_role(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = id_to_delete(context, request, "Missing role ID")?;
    delete(context, request, AclObject::Role, AccessRow::RoleGone(id), |state| state.access_role(id).is_some()).await
}
