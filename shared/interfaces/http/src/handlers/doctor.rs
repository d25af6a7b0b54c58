//! `/v1/lictor/doctor`: what is wrong with the datacenter. The leader answers. Without one, the agent says what it knows itself.

use std::time::Instant;

use lictor_backend::BackendError;
use lictor_base::time::Time;
use lictor_doctor::{Checkup, Cluster, Member, Receipt};
use lictor_gossip::{MemberStatus, tags};

use super::leader_memory;
use crate::{
    Context, Failure,
    answer::{Answer, encode},
    context::datacenter_asked,
    json::operator::HealthRow,
    route::Request,
    scans,
};

pub(crate) async fn diagnose(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.refuse_other_datacenter(datacenter_asked(&request.query))?;
    if context.backend.leader().is_some() {
        match leader_memory::ask(context, request).await {
            Ok(Some(answer)) => return Ok(answer),
            Ok(None) | Err(Failure::Backend(_)) => {}
            Err(failure) => return Err(failure),
        }
    }
    let report = if leads(context) { Some(context.backend.servers(false, &request.token).await?) } else { None };
    let (mut members, now) = (context.members.members(), Instant::now());
    members.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let autopilot = context.reader.load().autopilot().cloned().unwrap_or_default();
    let servers = report.as_ref().map(|report| HealthRow::new(report, &members, &autopilot).for_doctor());
    // Those of an earlier time as the leader may be outdated.
    let is_current = |name: &str| servers.is_some() || name == context.settings.identity.node_name;
    let present = members.iter().filter(|member| matches!(member.status, MemberStatus::Alive | MemberStatus::Failed));
    let members = present.map(|member| Member {
        name: &member.name,
        is_server: tags::is_server(member),
        is_alive: member.status == MemberStatus::Alive,
        version: tags::own_version(member),
        checkup: context.checkups.of(&member.name, now).filter(|_| is_current(&member.name)),
    });
    let members = members.collect();
    let cluster = Cluster { datacenter: context.datacenter(), members, servers };
    Ok(Answer::json(scans::run(|| encode(&lictor_doctor::diagnose(&cluster), request.query.has("pretty"))).await))
}

/// Takes the checkup of an agent.
pub(crate) async fn checkup(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if let Some(answer) = leader_memory::ask(context, request).await? {
        return Ok(answer);
    }
    let checkup: Checkup = leader_memory::decode(request)?;
    leader_memory::admit(context, request, &checkup.node).await?;
    if !leads(context) {
        return Err(BackendError::NoLeader.into());
    }
    context.checkups.take(checkup, Instant::now());
    Ok(Answer::json(encode(&Receipt { time_ms: Time::now().0 }, false)))
}

fn leads(context: &Context) -> bool {
    context.holds_keys() && context.backend.leader() == context.settings.identity.server_address
}
