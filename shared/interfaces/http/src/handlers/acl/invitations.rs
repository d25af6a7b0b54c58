//! `/v1/lictor/invitations/...`: creates, lists and revokes the invitations with which new hosts join.

use std::{collections::HashMap, sync::Arc, time::Duration};

use lictor_acl::{Credential, invitation::Invitation};
use lictor_base::time::{Time, moment};
use lictor_reads::Mode;
use lictor_registry::{
    command::{AccessCommand, Named, Presence},
    model::{AccessToken, Invitee, SERF_HEALTH, Secret},
    state::{AccessRow, State, check_host_name},
};
use schemars::JsonSchema;
use serde::Serialize;
use uuid::Uuid;

use super::{done, read_acl, require_enabled, write};
use crate::{Context, Failure, answer::Answer, params::lifetime, remote, route::Request};

const DEFAULT_TTL: Duration = Duration::from_hours(1);
const MAX_DESCRIPTION_BYTES: usize = 1024;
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
    description: &'a str,
    /// The names of the hosts that it has admitted, and that still have tokens.
    hosts: Vec<&'a str>,
    /// The text for the new host. Only the response to the creation has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    invitation: Option<String>,
}

impl<'a> InvitationRow<'a> {
    /// `None` if the token is no invitation.
    fn new(token: &'a AccessToken, hosts: Vec<&'a str>) -> Option<Self> {
        Some(Self {
            id: token.accessor.to_string(),
            node: token.invitee.as_ref()?.node().map_or("", |node| node),
            expires: moment(token.expires?),
            description: &token.description,
            hosts,
            invitation: None,
        })
    }
}

pub(crate) async fn list(context: &Context, request: &Request) -> Result<Answer, Failure> {
    read_acl(context, request, |state, rows| {
        let mut admitted: HashMap<Option<Uuid>, Vec<&str>> = HashMap::new();
        for host in state.hosts().filter(|host| host.ended().is_none()) {
            admitted.entry(host.invitation).or_default().push(&host.id.name);
        }

        let mut valid: Vec<_> = state.invitations(Time::now()).collect();
        valid.sort_by_key(|token| token.create_index);
        let listed = valid
            .iter()
            .filter_map(|token| InvitationRow::new(token, admitted.remove(&Some(token.accessor)).unwrap_or_default()));
        rows.value(&listed.collect::<Vec<_>>()).into()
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
    let state = context.reader.base();
    let description = description(request)?.map_or_else(|| invitee.description(), Into::into);
    let warning = invitee.node().and_then(|node| warning(node, &state));

    let server_name = tls.server_name(context.datacenter());
    let invitation = Invitation {
        secret: Credential::new(&Uuid::new_v4().to_string()),
        node: invitee.node().map(ToString::to_string),
        // The name is `server.DATACENTER.DOMAIN`.
        domain: server_name.splitn(3, '.').last().unwrap_or_default().to_owned(),
        datacenter: context.datacenter().to_owned(),
        servers: context.backend.peers(),
        authorities: tls.server_authorities().iter().map(|authority| authority.to_vec()).collect(),
    };

    let accessor = Uuid::new_v4();
    let token = AccessToken {
        description,
        invitee: Some(invitee),
        is_local: true,
        expires: Some(Time(Time::now().0 + ttl.as_secs() * 1000)),
        ..AccessToken::new(accessor, Secret::new(invitation.secret.expose()))
    };
    let row = AccessRow::Token(Arc::new(token));
    let command = AccessCommand::Put { row, named: Named::default(), presence: Presence::Absent };
    let answer = write(context, request, command, |state, rows| {
        let row = InvitationRow::new(state.access_token(accessor)?, Vec::new())?;
        Some(rows.value(&InvitationRow { invitation: Some(invitation.reveal()), ..row }))
    });
    Ok(answer.await?.with_warnings(warning))
}

fn invitee(request: &Request) -> Result<Invitee, Failure> {
    let Some(node) = request.query.get("node") else { return Ok(Invitee::AnyNewNode) };
    check_host_name(node).map_err(|error| Failure::BadRequest(error.to_string()))?;
    Ok(Invitee::Node(node.into()))
}

fn description(request: &Request) -> Result<Option<&str>, Failure> {
    match request.query.filled("description") {
        Some(text) if text.len() > MAX_DESCRIPTION_BYTES => Err(Failure::BadRequest(format!(
            "The description has {} bytes: use at most {MAX_DESCRIPTION_BYTES}",
            text.len()
        ))),
        text => Ok(text),
    }
}

/// Warns if the invited name belongs to a node that is no sidecar.
fn warning(node: &str, state: &State) -> Option<String> {
    if state.is_server(node) {
        return Some(format!("{node:?} is a server: no host gets that name until it has left"));
    }
    let count = state.node_services(node).count();
    let is_external = count > 0 && state.node_check(node, SERF_HEALTH).is_none();
    is_external.then(|| {
        format!("{node:?} is an external node: the new agent will remove its services ({count}), unless they are registered with it")
    })
}

pub(crate) async fn revoke(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    require_enabled(context)?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }

    context.reads.ensure(Mode::Leader).await?;
    let is_invitation =
        |id: &Uuid| context.reader.base().access_token(*id).is_some_and(|token| token.invitee.is_some());
    // The message does not repeat the parameter, which may be an invitation's text by mistake.
    let unknown = || {
        Failure::Conflict("There is no invitation with this ID: it may have expired (`lictor hosts list -invitation=ID` shows its hosts)".into())
    };
    let id = Uuid::try_parse(&request.parameter).ok().filter(is_invitation).ok_or_else(unknown)?;
    write(context, request, AccessCommand::Remove(vec![AccessRow::TokenGone(id)]), done).await
}
