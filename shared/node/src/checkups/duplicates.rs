//! Agents that are rejected because a member has their name or ID. They cannot report that themselves.

use std::{cell::LazyCell, time::Duration};

use lictor_doctor::{Symptom, SymptomKind};
use lictor_gossip::{MemberStatus, Pool};

/// How long a rejection is reported. It spans several attempts to join.
const RECENT: Duration = Duration::from_mins(2);

pub(super) fn symptom(pool: &Pool) -> Option<Symptom> {
    // Copying the members of a large pool takes time.
    let members = LazyCell::new(|| pool.members());
    let has_joined =
        |address| members.iter().any(|member| member.address == address && member.status == MemberStatus::Alive);
    let (_, reason) = pool.rejections(RECENT).into_iter().filter(|(address, _)| !has_joined(*address)).min()?;

    let remedy = "Stop the one that is not needed, or give it another name and an empty data directory";
    Some(Symptom::warning(SymptomKind::Duplicate, "Two agents have the same name or ID", remedy).with(reason))
}
