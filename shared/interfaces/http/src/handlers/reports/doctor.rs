//! `/v1/lictor/doctor`: diagnoses the datacenter. The leader answers. Without one, the agent reports its own findings.

use std::{sync::Arc, time::Instant};

use lictor_acl::{Level, Resource, Rights};
use lictor_backend::{BackendError, json_call::CHECKUP};
use lictor_base::{text::shell_word, time::Time};
use lictor_doctor::{Checkup, Cluster, Member, Receipt, Symptom, SymptomKind};
use lictor_gossip::{MemberStatus, tags};
use lictor_reads::ServiceSettings;
use lictor_registry::{model::Host, state::State};

use super::{admit, ask_leader, invalid_report, kubernetes, replication};
use crate::{
    Context, Failure,
    answer::{Answer, encode},
    handlers::{acl::policy_symptoms, agentless},
    json::{operator::HealthRow, outage::ServerRow, upgrade},
    route::Request,
    scans,
};

pub(crate) async fn diagnose(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    if context.backend.leader().is_some() {
        match ask_leader(context, request).await {
            Ok(Some(answer)) => return Ok(answer),
            Ok(None) | Err(Failure::Backend(_)) => {}
            Err(failure) => return Err(failure),
        }
    }

    let report = if context.leads() { Some(context.backend.servers(false, &request.token).await?) } else { None };
    let of_other_datacenters =
        if report.is_some() { replication::symptoms(context, request).await } else { Vec::new() };
    let mut members = context.members.members();
    let now = Instant::now();
    members.sort_unstable_by(|one, other| one.name.cmp(&other.name));
    let state = context.reader.load_full();
    let autopilot = state.autopilot().cloned().unwrap_or_default();
    let servers = report.as_ref().map(|report| HealthRow::new(report, &members, &autopilot).for_doctor());

    // Checkups from an earlier term as the leader may be outdated.
    let is_current = |checkup: &Arc<Checkup>| {
        (servers.is_some() || checkup.node == context.settings.identity.node_name)
            && checkup.token.is_none_or(|id| state.access_token(id).is_some())
    };
    let present = members.iter().filter(|member| matches!(member.status, MemberStatus::Alive | MemberStatus::Failed));
    let members = present.map(|member| Member {
        name: &member.name,
        is_server: tags::is_server(member),
        is_alive: member.status == MemberStatus::Alive,
        version: tags::own_version(member),
        checkup: context.checkups.of(&member.name, now).filter(is_current),
    });
    let members = members.collect();

    let levels = report.as_ref().map_or_default(upgrade::for_doctor);
    let diagnosis = scans::run(request.claimant, || {
        let mut symptoms = policy_symptoms(&state, &request.caller.rights);
        symptoms.extend(agentless::symptoms(context, &request.caller.rights));
        symptoms.extend(agentless::second_copies(&state, &request.caller.rights));
        symptoms.extend(vacant_roles(context, &state, &request.caller.rights));
        symptoms.extend(invalid_metadata(&state, &request.caller.rights));
        symptoms.extend(overwritten_hosts(&state, &request.caller.rights));
        symptoms.extend(of_other_datacenters);
        if servers.is_some() {
            symptoms.extend(context.reader.read_keys(|state| kubernetes::symptoms(state, &request.caller.rights)));
        }
        let cluster = Cluster { datacenter: context.datacenter(), members, servers, levels, symptoms };
        encode(&lictor_doctor::diagnose(&cluster), request.query.has("pretty"))
    });
    Ok(Answer::json(diagnosis.await))
}

/// A symptom for each of the first roles that no healthy instance has.
fn vacant_roles(context: &Context, state: &State, rights: &Rights) -> Vec<Symptom> {
    const MAX_ROLES: usize = 20;

    // A leader records the loss of a server in the catalog.
    let servers = if context.leads() { Vec::new() } else { ServerRow::all(state, &context.members.servers(), rights) };
    let domain = &context.settings.dns.0;
    let instances = state.all_instances().map(|instance| &**instance);
    let visible = instances.filter(|instance| rights.sees_instance(&instance.node.name, &instance.service.name));
    let mut symptoms = Vec::new();
    for (service, roles) in state.vacant_roles(visible, |node| servers.iter().any(|server| server.is_missing_on(node)))
    {
        for role in roles.into_iter().take(MAX_ROLES - symptoms.len()) {
            let summary = format!("No healthy instance of {:?} has the role {role:?}", service.as_str());
            let remedy = format!(
                "Give an instance the role, or end its drain. `lictor why {}` shows the reason for each one",
                shell_word(&format!("{role}.{service}.service.{}", domain.trim_end_matches('.')))
            );
            symptoms.push(Symptom::error(SymptomKind::Role, &summary, &remedy));
        }
    }
    symptoms
}

/// A symptom for each of the first services with `proxy-*` metadata that has no effect.
fn invalid_metadata(state: &State, rights: &Rights) -> Vec<Symptom> {
    const MAX_SERVICES: usize = 10;

    let of_service = |name: &str| {
        let invalid = state.instances(name).find_map(|instance| {
            ServiceSettings::invalid(&instance.service.meta)
                .next()
                .filter(|_| rights.sees_instance(&instance.node.name, name))
        })?;
        let summary = format!("The metadata {invalid} of the service {name:?} has no effect");
        Some(Symptom::warning(SymptomKind::Proxy, &summary, &format!("Use {}", invalid.expected)))
    };
    state.services().filter_map(|service| of_service(&service.name)).take(MAX_SERVICES).collect()
}

/// A symptom for each of the first hosts that are absent, while another writer has given their node another address.
fn overwritten_hosts(state: &State, rights: &Rights) -> Vec<Symptom> {
    const MAX_HOSTS: usize = 10;

    let of_host = |host: &Arc<Host>| {
        let name = host.id.name.as_str();
        let node = state.node(name).filter(|_| rights.allow(Resource::Node, Level::Read, name))?;
        if host.node_address.is_empty() || host.has_address_of(node) {
            return None;
        }
        let summary = format!(
            "The host {name:?} is absent, and its node has the address {:?} instead of {:?}",
            node.address, host.node_address
        );
        let remedy = format!(
            "If the host returns, it corrects that. If the node is another machine, the host's token can write it: run `lictor hosts remove {}`, \
             and register the node again",
            shell_word(name)
        );
        Some(Symptom::warning(SymptomKind::Host, &summary, &remedy))
    };
    let absent = state.hosts().filter(|host| host.ended().is_none() && !state.is_present(host));
    absent.filter_map(of_host).take(MAX_HOSTS).collect()
}

/// Takes the checkup of an agent.
pub(crate) async fn checkup(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if let Some(answer) = ask_leader(context, request).await? {
        return Ok(answer);
    }
    let checkup = CHECKUP.decode_request(&request.body).map_err(invalid_report)?;
    admit(context, request, &checkup.node).await?;
    if !context.leads() {
        return Err(BackendError::NoLeader.into());
    }

    // The token of another datacenter may be unknown to the registry.
    let token =
        context.authority.accessor(&request.token).filter(|id| context.reader.load().access_token(*id).is_some());
    context.checkups.record(Checkup { token, ..checkup }, Instant::now());
    let receipt = Receipt { time_ms: Time::now().0, datacenters: context.reads.known_datacenters() };
    Ok(Answer::json(CHECKUP.encode_response(&receipt)))
}
