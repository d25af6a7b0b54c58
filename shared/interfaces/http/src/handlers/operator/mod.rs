//! `/v1/operator/...`: the set of servers, for operators. The submodules have their other tasks.

pub mod keyring;
pub mod snapshot;
pub mod upgrade;

use http::StatusCode;
use lictor_acl::new_servers_secret;
use lictor_backend::{ServerName, ServersChange};
use lictor_consul_json::usage::UsageRow;
use lictor_reads::Mode;
use lictor_registry::{
    command::{AccessCommand, Command, Named, Presence},
    model::Index,
    state::{AccessRow, Topic},
};

use super::acl;
use crate::{
    Context, Failure,
    answer::Answer,
    json::operator::{AutopilotRow, HealthRow, RaftConfigurationRow, StateRow, autopilot},
    params::Options,
    read::{Read, read},
    remote,
    route::Request,
};

pub(crate) async fn raft_configuration(context: &Context, request: &Request) -> Result<Answer, Failure> {
    // Works without a leader, because an operator needs this list most in that case.
    let any_server = Options::parse(&request.query)?.mode.allows_stale();
    let report = context.backend.servers(any_server, &request.token).await?;
    Ok(request.json_answer(&RaftConfigurationRow::new(&report)))
}

/// Transfers the leadership to the server with this `?id=`, or to the most suitable one.
pub(crate) async fn transfer_leader(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = request.query.get("id").filter(|id| !id.is_empty());
    let to = id.map(|id| ServerName::Id(id.into()));
    context.backend.change_servers(ServersChange::TransferLeader(to), &request.token).await?;
    Ok(request.json_answer(&serde_json::json!({"Success": true})))
}

/// Removes a lost server from the cluster, by `?id=` or `?address=`.
pub(crate) async fn remove_peer(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = |name| request.query.get(name).filter(|text| !text.is_empty());
    let server = match (name("id"), name("address")) {
        (Some(id), None) => ServerName::Id(id.into()),
        (None, Some(address)) => ServerName::Address(address.into()),
        (None, None) => {
            return Err(Failure::BadRequest(
                "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove".into(),
            ));
        }
        (Some(_), Some(_)) => return Err(Failure::BadRequest("Must specify only one of ?id or ?address".into())),
    };
    context.backend.change_servers(ServersChange::Remove(server), &request.token).await?;
    Ok(Answer::empty())
}

/// Replaces the secret that the servers share, and with it the CA of sidecars.
pub(crate) async fn rotate_secret(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    if !context.is_server() {
        return remote::fetch_once(context, request).await;
    }
    if !context.authority.is_enabled() && context.reader.load().servers_secret().is_none() {
        let problem =
            "The servers have no secret: they create one for access control or for the certificates of sidecars";
        return Err(Failure::BadRequest(problem.into()));
    }
    let row = AccessRow::Servers(new_servers_secret());
    let command = AccessCommand::Put { row, named: Named::default(), presence: Presence::Present };
    let answer = acl::write(context, request, command, acl::done).await?;
    tracing::info!("replaced the servers' secret");
    Ok(answer)
}

pub(crate) async fn autopilot_configuration(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.reads.ensure(Mode::Leader).await?;
    let autopilot = context.reader.load_full().autopilot().cloned().unwrap_or_default();
    Ok(request.json_answer(&AutopilotRow::new(&autopilot)))
}

pub(crate) async fn set_autopilot_configuration(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let wrong = |text: &str| Failure::BadRequest(format!("Error parsing cas value: invalid index {text:?}"));
    let cas = request.query.get("cas").map(|text| text.parse().map(Index).map_err(|_| wrong(text)));
    let autopilot = Box::new(autopilot(&request.body)?);
    let expected = cas.transpose()?;
    context.write(request, Command::SetAutopilot { autopilot, expected }).await
}

/// Returns 429 if a server is unhealthy.
pub(crate) async fn autopilot_health(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let report = context.backend.servers(false, &request.token).await?;
    let members = context.members.members();
    let autopilot = context.reader.load_full().autopilot().cloned().unwrap_or_default();
    let health = HealthRow::new(&report, &members, &autopilot);
    let answer = request.json_answer(&health);
    Ok(if health.healthy { answer } else { answer.with_status(StatusCode::TOO_MANY_REQUESTS) })
}

/// As [`autopilot_health`], with the role of each server. Always returns 200.
pub(crate) async fn autopilot_state(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let report = context.backend.servers(false, &request.token).await?;
    let members = context.members.members();
    let state = context.reader.load_full();
    let autopilot = state.autopilot().cloned().unwrap_or_default();
    let health = HealthRow::new(&report, &members, &autopilot);
    Ok(request.json_answer(&StateRow::new(&health, &report, &state)))
}

/// The number of registered objects in this datacenter.
pub(crate) async fn usage(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let topics = || vec![Topic::Nodes, Topic::Services];
    let level = match Options::parse(&request.query)?.mode {
        Mode::Leader => "leader",
        Mode::Consistent => "consistent",
        Mode::Stale(_) | Mode::Cached | Mode::Recent => "stale",
    };
    // Not cached, because the body includes whether a leader is known.
    let question = Read::uncached(topics());
    read(context, request, question, |state, rows| {
        let index = topics().iter().map(|topic| state.index_of(topic)).max().unwrap_or_default();
        let known_leader = context.backend.contact().known_leader;
        rows.value(&UsageRow::new(context.datacenter(), state, index, known_leader, level))
    })
    .await
}
