//! The recent contacts with another cluster or lineage. They may be the only sign that the servers have split into two registries.

use std::time::Duration;

use lictor_doctor::{Symptom, SymptomKind};
use lictor_gossip::{Member, MemberStatus, tags};
use lictor_http::Context;
use lictor_telemetry::refusals;

/// How long a refusal is reported. It spans several attempts of a peer that keeps trying.
const RECENT: Duration = Duration::from_mins(2);
/// The shorter time for a live member: it has changed to this cluster, or is refused again very soon.
const RECENT_FOR_MEMBERS: Duration = Duration::from_secs(15);

pub(super) fn symptom(context: &Context) -> Option<Symptom> {
    let mut recent = refusals::latest();
    recent.retain(|refusal| refusal.at.elapsed() < RECENT);
    if recent.is_empty() {
        return None;
    }

    let pools = context.wan.iter().chain([&context.members]);
    let alive = pools.flat_map(|pool| pool.members()).filter(|member| member.status == MemberStatus::Alive);
    let known: Vec<String> =
        alive.flat_map(|member| addresses(&member, &context.settings.identity.datacenter)).collect();
    recent.retain(|refusal| refusal.at.elapsed() < RECENT_FOR_MEMBERS || !known.contains(&refusal.peer));

    let (first, others) = recent.split_first()?;
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    let remedy = "Find out which side has your data before you change either: ask each with `lictor catalog services` and `lictor operator raft list-peers -stale`. Then correct the join addresses";
    let symptom =
        Symptom::warning(SymptomKind::OtherCluster, "Contacts with another cluster or lineage are refused", remedy);
    Some(symptom.with(format!("{}{more}: {}", first.peer, first.reason)))
}

/// The forms in which the protocols name a member.
fn addresses(member: &Member, datacenter: &str) -> Vec<String> {
    let rpc = tags::server_address(member, datacenter).map(|address| address.to_string());
    [member.address.to_string(), member.address.ip().to_string()].into_iter().chain(rpc).collect()
}
