//! `/v1/coordinate/...`: the nodes' network coordinates.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
};

use lictor_base::coordinate::Coordinate;
use lictor_consul_json::coordinate::{DatacenterRow, NodeCoordinateRow, update as read_update};
use lictor_gossip::{MemberStatus, tags};
use lictor_registry::{
    command::{Command, Outcome},
    state::Topic,
};

use crate::{
    Context, Failure,
    answer::Answer,
    read::{Read, read},
    remote::fetch_from_any,
    route::Request,
};

pub(crate) async fn nodes(context: &Context, request: &Request) -> Result<Answer, Failure> {
    read(context, request, Read::unfiltered(Topic::Coordinates), |state, rows| {
        rows.list(state.coordinates().map(|row| NodeCoordinateRow::new(&row.node, row.coordinate)))
    })
    .await
}

pub(crate) async fn node(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let name = request.required_parameter("Missing node name")?;
    // Stays false if another node answers.
    let is_absent = AtomicBool::new(false);
    // Not cached, because the status is determined after the response was created.
    let question = Read { uses_index: |_| true, ..Read::uncached(vec![Topic::Coordinates]) };
    let answer = read(context, request, question, |state, rows| {
        let row = state.coordinate(name);
        is_absent.store(row.is_none(), Ordering::Relaxed);
        rows.list(row.into_iter().map(|row| NodeCoordinateRow::new(&row.node, row.coordinate)))
    })
    .await?;
    if answer.status().is_success() && is_absent.load(Ordering::Relaxed) {
        Err(Failure::NotFound(String::new()))
    } else {
        Ok(answer)
    }
}

/// The servers of each datacenter: on a server all in the WAN pool, otherwise those of the local datacenter.
pub(crate) async fn datacenters(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if !context.is_server()
        && let Ok(answer) = fetch_from_any(context, request).await
    {
        return Ok(answer);
    }

    let pool = context.wan.as_ref().unwrap_or(&context.members);
    let members = pool.members();
    let coordinates = pool.coordinates();
    let coordinates: BTreeMap<&str, Coordinate> =
        coordinates.iter().map(|(name, coordinate)| (name.as_str(), *coordinate)).collect();

    let mut datacenters: BTreeMap<&str, Vec<NodeCoordinateRow<'_>>> = BTreeMap::new();
    for member in members.iter().filter(|member| member.status == MemberStatus::Alive) {
        let Some(datacenter) = tags::datacenter(member).filter(|_| tags::is_server(member)) else { continue };
        let coordinate = coordinates.get(member.name.as_str()).copied().unwrap_or_default();
        let node = member.name.strip_suffix(&format!(".{datacenter}")).unwrap_or(&member.name);
        datacenters.entry(datacenter).or_default().push(NodeCoordinateRow::new(node, coordinate));
    }

    let row = |(datacenter, coordinates)| DatacenterRow { datacenter, area: "wan", coordinates };
    Ok(request.json_answer(&datacenters.into_iter().map(row).collect::<Vec<_>>()))
}

pub(crate) async fn update(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let (datacenter, update) = read_update(&request.body)?;
    context.refuse_other_datacenter(&datacenter)?;
    match context.propose(request, Command::UpdateCoordinates(vec![update])).await?.outcome {
        Outcome::Refused(refusal) => Err(refusal.into()),
        _ => Ok(Answer::empty()),
    }
}
