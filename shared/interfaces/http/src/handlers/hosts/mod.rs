//! `/v1/lictor/hosts/...`: lists and removes the hosts that the servers have admitted. Only servers have their records.

mod pruning;
mod removal;
mod row;

use lictor_acl::{Level, Resource};
use lictor_consul_json::uuid;
use lictor_registry::{model::Host, state::State};

pub(crate) use self::{
    pruning::{Pruned, end_pruned_host},
    removal::{Removal, remove},
    row::HostRow,
};
use super::acl::require_enabled;
use crate::{Context, Failure, answer::Answer, params::Options, remote, route::Request};

pub(crate) async fn list(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let invitation = request.query.get("invitation").map(uuid).transpose();
    let invitation = invitation.map_err(|_| Failure::BadRequest("invitation: not the ID of an invitation".into()))?;
    read(context, request, |state| {
        let hosts = state.hosts().filter(|host| request.query.has("all") || host.ended().is_none());
        let hosts = hosts.filter(|host| invitation.is_none() || host.invitation == invitation);
        Ok(request.json_answer(&hosts.map(|host| HostRow::new(host, state)).collect::<Vec<_>>()))
    })
    .await
}

pub(crate) async fn show(context: &Context, request: &Request) -> Result<Answer, Failure> {
    // A caller that prunes a member must learn that its tokens stay.
    if !request.caller.rights.allow(Resource::Operator, Level::Write, "") {
        request.caller.rights.require(Resource::Acl, Level::Read, "")?;
    }
    read(context, request, |state| Ok(request.json_answer(&HostRow::new(requested(request, state)?, state)))).await
}

async fn read(
    context: &Context,
    request: &Request,
    answer: impl FnOnce(&State) -> Result<Answer, Failure>,
) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    require_enabled(context)?;
    if !context.is_server() {
        return remote::fetch(context, request).await;
    }
    context.reads.ensure(Options::parse(&request.query)?.mode).await?;
    answer(&context.reader.base())
}

/// The latest host with the name in the path.
fn requested<'a>(request: &Request, state: &'a State) -> Result<&'a Host, Failure> {
    let name = request.required_parameter("Missing node name")?;
    let remedy = match state.hosts_named(name).next() {
        Some(host) => return Ok(host),
        None if state.node(name).is_some() => {
            "the node of that name has no issued tokens; delete its own with `lictor acl token delete`"
        }
        None => "see `lictor hosts list`",
    };
    // Status 404 means that the agent or its servers lack this endpoint.
    Err(Failure::Conflict(format!("No admitted host is named {name:?} ({remedy})")))
}
