//! `/v1/lictor/invitations/...`: creates, lists and revokes the invitations with which new hosts join.

use std::{sync::Arc, time::Duration};

use lictor_acl::{
    Credential, Level, Resource, host_token,
    invitation::{Invitation, Invitee},
};
use lictor_base::time::{Time, moment};
use lictor_reads::Mode;
use lictor_registry::{
    command::{AccessCommand, Named, Presence},
    model::AccessToken,
    state::AccessRow,
};
use schemars::JsonSchema;
use serde::Serialize;
use uuid::Uuid;

use super::{done, read_acl, require_enabled, write};
use crate::{Context, Failure, answer::Answer, params::lifetime, remote, route::Request};

const DEFAULT_TTL: Duration = Duration::from_secs(3600);
/// The limit of `node_name`.
const MAX_NODE_BYTES: usize = 128;
const NOT_ENABLED: &str = "This server creates no invitations: set auto_config { allow_invitations = true } on all servers. \
    They need a CA and a certificate for that (ca_file, cert_file, key_file)";

/// An invitation that has not expired.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Invitation", rename_all = "PascalCase")]
pub struct InvitationRow<'a> {
    /// The accessor ID of its token.
    #[serde(rename = "ID")]
    id: String,
    /// Empty: any new node.
    node: &'a str,
    expires: String,
    /// The text for the new host. Only the response to the creation has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    invitation: Option<String>,
}

impl<'a> InvitationRow<'a> {
    /// `None` if the token is no invitation.
    fn new(token: &'a AccessToken, invitation: Option<String>) -> Option<Self> {
        let node = Invitee::of(token)?.node().unwrap_or_default();
        Some(Self { id: token.accessor.to_string(), node, expires: moment(token.expires?), invitation })
    }
}

pub(crate) async fn list(context: &Context, request: &Request) -> Result<Answer, Failure> {
    read_acl(context, request, |state, rows| {
        let mut valid: Vec<_> = state.access_tokens().filter(|token| token.is_valid_at(Time::now())).collect();
        valid.sort_by_key(|token| token.create_index);
        rows.value(&valid.into_iter().filter_map(|token| InvitationRow::new(token, None)).collect::<Vec<_>>()).into()
    })
    .await
}

pub(crate) async fn create(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    require_enabled(context)?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }

    let invitee = invitee(request)?;
    let ttl = lifetime(&request.query, "ttl", DEFAULT_TTL)?;
    let tls = context.invitation_tls.as_ref().filter(|tls| tls.secures_rpc() && !tls.server_authorities().is_empty());
    let tls = tls.ok_or_else(|| Failure::Conflict(NOT_ENABLED.into()))?;

    context.reads.ensure(Mode::Leader).await?;
    let server_name = tls.server_name(context.datacenter());
    let invitation = Invitation {
        secret: Credential::new(&Uuid::new_v4().to_string()),
        node: invitee.node().map(str::to_owned),
        // The name is `server.DATACENTER.DOMAIN`.
        domain: server_name.splitn(3, '.').last().unwrap_or_default().to_owned(),
        datacenter: context.datacenter().to_owned(),
        servers: context.backend.peers(),
        authorities: tls.server_authorities().iter().map(|authority| authority.to_vec()).collect(),
    };

    let token = Arc::new(invitee.token(&invitation.secret, Time(Time::now().0 + ttl.as_secs() * 1000)));
    let row = AccessRow::Token(token.clone());
    let command = AccessCommand::Put { row, named: Named::default(), presence: Presence::Absent };
    write(context, request, command, |_, rows| {
        Some(rows.value(&InvitationRow::new(&token, Some(invitation.reveal()))?))
    })
    .await
}

fn invitee(request: &Request) -> Result<Invitee<'_>, Failure> {
    let Some(node) = request.query.get("node") else { return Ok(Invitee::AnyNewNode) };
    if !(1..=MAX_NODE_BYTES).contains(&node.len()) || node.contains(|c: char| c.is_control() || c.is_whitespace()) {
        let problem = format!("Invalid node name {node:?}: use 1 to {MAX_NODE_BYTES} letters, digits and dashes");
        return Err(Failure::BadRequest(problem));
    }
    Ok(Invitee::Node(node))
}

pub(crate) async fn revoke(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    require_enabled(context)?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }

    context.reads.ensure(Mode::Leader).await?;
    let is_invitation =
        |id: &Uuid| context.reader.load().access_token(*id).is_some_and(|token| Invitee::of(token).is_some());
    // The message does not repeat the parameter, which may be an invitation's text by mistake.
    let unknown = || Failure::Conflict("There is no invitation with this ID: it may have expired".into());
    let id = Uuid::try_parse(&request.parameter).ok().filter(is_invitation).ok_or_else(unknown)?;
    write(context, request, AccessCommand::Remove(vec![AccessRow::TokenGone(id)]), done).await
}

/// Deletes the issued tokens of a removed host, if the caller has `acl:write`. Otherwise the leader does so later.
pub(crate) async fn end_host_tokens(context: &Context, request: &Request, node: &str) -> Result<(), Failure> {
    let removal = host_token::removal(&context.reader.load(), &context.authority.settings(), node);
    match removal.filter(|_| request.caller.rights.allow(Resource::Acl, Level::Write, "")) {
        Some(removal) => write(context, request, removal, done).await.map(drop),
        None => Ok(()),
    }
}
