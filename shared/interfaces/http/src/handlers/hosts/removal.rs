//! Excludes a host, and reports what has ended and what the operator still has to do.

use lictor_base::time::{Time, moment};
use lictor_reads::Mode;
use lictor_registry::{
    command::{Command, HostCommand},
    model::{Host, Invitee, Key},
    state::State,
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{requested, row::HostTokenRow};
use crate::{Context, Failure, answer::Answer, handlers::acl::require_enabled, remote, route::Request};

/// What the removal of a host has ended. That is only invitations if the host had already been removed or replaced.
#[derive(Default, Serialize, JsonSchema)]
#[serde(rename = "HostRemoval", rename_all = "PascalCase")]
pub struct Removal {
    node: String,
    tokens: Vec<HostTokenRow>,
    /// The IDs of the invitations for its name.
    invitations: Vec<String>,
    /// Whether its node was in the catalog.
    deregistered: bool,
    /// The IDs of the instances on that node.
    services: Vec<String>,
    /// The further steps, if the host is not trusted.
    remaining: Vec<String>,
}

pub(crate) async fn remove(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    require_enabled(context)?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }

    context.reads.ensure(Mode::Leader).await?;
    let now = Time::now();
    let state = context.reader.base();
    let host = requested(request, &state)?;
    let name = &host.id.name;
    let has_gossip_key = context.members.encryption_key().is_some();
    let remaining = remaining_steps(host, &state, has_gossip_key, now);
    let mut removal = Removal { node: name.to_string(), remaining, ..Removal::default() };
    removal.invitations = state.invitations_for(name, now).iter().map(ToString::to_string).collect();

    context.write(request, Command::Host(HostCommand::Remove(host.id.clone()))).await?;
    if host.ended().is_some() {
        return Ok(request.json_answer(&removal));
    }

    // A member that runs leaves by itself, and an unknown one has left.
    drop(context.members.force_leave(name, true));

    removal.tokens = host.tokens.iter().map(HostTokenRow::new).collect();
    if state.node_ending_with(host).is_some() {
        removal.deregistered = true;
        removal.services = state.node_services(name).map(|service| service.id.to_string()).collect();
    }
    Ok(request.json_answer(&removal))
}

fn remaining_steps(host: &Host, state: &State, has_gossip_key: bool, now: Time) -> Vec<String> {
    let mut steps = invitation_steps(host, state, now);
    for token in state.access_tokens().filter(|token| !state.is_membership(token.accessor)) {
        if token.grants.nodes.iter().any(|identity| Key::new(&identity.node) == host.id.name.key()) {
            steps.push(format!(
                "Delete another token of its node: lictor acl token delete -accessor-id={}",
                token.accessor
            ));
        }
    }
    steps.push("Replace the tokens that its programs have used".into());
    if let Some(ca) = state.mesh_ca() {
        let latest = moment(ca.leaves_end(now));
        steps.push(format!(
            "Then end its services' leaves, which are otherwise valid until {latest}: lictor connect ca rotate -distrust"
        ));
    }
    if has_gossip_key {
        steps.push("Rotate the gossip key once the host is stopped or cut off: lictor keyring -help".into());
    }
    steps
        .push("Save a snapshot, because an older one admits it to a rebuilt cluster: lictor snapshot save FILE".into());
    steps
}

/// The steps against a return under another identity.
fn invitation_steps(host: &Host, state: &State, now: Time) -> Vec<String> {
    let mut general = state.invitations(now).filter(|token| token.invitee == Some(Invitee::AnyNewNode));
    let mut steps = Vec::new();
    let Some(id) = host.invitation else {
        if host.address.is_some() {
            steps.push("Make sure that its introduction has expired".into());
        } else if general.next().is_some() {
            steps.push("Revoke the invitations that it may have: lictor invite -list".into());
        }
        return steps;
    };

    if general.any(|token| token.accessor == id) {
        steps.push(format!("Revoke its invitation, which still admits new hosts: lictor invite -revoke={id}"));
    }
    if state.hosts().any(|other| other.invitation == Some(id) && other.ended().is_none() && other.id != host.id) {
        steps.push(format!("Review the other hosts of its invitation: lictor hosts list -invitation={id}"));
    }
    steps
}
