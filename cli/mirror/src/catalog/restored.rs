//! Handles nodes whose `serfHealth` in Lictor comes from a snapshot or an older disk, and not from a running agent.
//!
//! Such a check makes Lictor look like the node's home. The leader corrects it only after about 15 seconds, and the host's
//! services then leave the lookups. So the mirror compares the check with the gossip pool. It copies nothing of a node on
//! which they disagree, and removes the check if the node's agent runs in Consul.
//!
//! They also disagree about a new host whose agent has registered it before the leader adds the check. Its copy would look like
//! an external node, which stays when the host is gone.

use std::collections::{BTreeSet, HashMap};

use anyhow::Context;
use lictor_api_client::{members::Member, query::Query};
use serde_json::json;

use super::{
    MEMBER_CHECK,
    homes::{Membership, members},
    member_check, nodes,
    register::unescaped,
};
use crate::{
    item::Items,
    registry::Registry,
    side::{Pair, Side},
};

/// The nodes whose membership in Lictor the pool does not confirm.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    /// The index of Lictor's last election or restore. Later checks are the current leader's.
    pub last_interruption: u64,
    /// The nodes according to the last pass.
    pub nodes: BTreeSet<String>,
}

/// Removes the restored checks of Consul's members. Returns the nodes that must not be copied in this pass.
pub(super) async fn reconcile_members(
    lictor: &Registry,
    seen: &Pair<Items>,
    last_interruption: u64,
    targets: &[Side],
) -> anyhow::Result<BTreeSet<String>> {
    let mut unconfirmed = BTreeSet::new();
    let candidates: Vec<&str> = nodes(&seen.lictor).filter(|node| needs_confirmation(seen, node, targets)).collect();
    if candidates.is_empty() {
        return Ok(unconfirmed);
    }

    let pool = lictor.read::<Vec<Member>>(Query::new("/v1/agent/members")).await?.unwrap_or_default();
    let pool: HashMap<&str, bool> =
        pool.iter().map(|member| (member.name.as_str(), member.status() == "alive")).collect();

    for node in candidates {
        let name = unescaped(node);
        let members = members(seen, node);
        let is_old = seen.lictor.get(&member_check(node)).is_some_and(|check| check.index < last_interruption);
        let is_alive = pool.get(name.as_str()).copied();
        if members.lictor == Membership::Absent {
            unconfirmed.extend((is_alive == Some(true)).then(|| node.to_owned()));
            continue;
        }

        let contradicts_pool = is_old && is_alive.unwrap_or(false) != (members.lictor == Membership::Alive);
        // The leader marks a host as failed that has left Consul since the snapshot.
        let has_left = is_alive.is_none() && !seen.consul.contains_key(node);

        if contradicts_pool || has_left {
            unconfirmed.insert(node.to_owned());
        }
        if contradicts_pool && is_alive.is_none() && members.consul == Membership::Alive {
            let check = json!({"Node": name, "CheckID": MEMBER_CHECK});
            let removed = lictor.put(Query::new("/v1/catalog/deregister"), &check).await;
            removed.with_context(|| format!("{}: cannot remove the restored member {name}", lictor.side))?;
        }
    }
    Ok(unconfirmed)
}

/// Whether the node's membership in Lictor has an effect on what the mirror does next.
fn needs_confirmation(seen: &Pair<Items>, node: &str, targets: &[Side]) -> bool {
    let members = members(seen, node);
    if members.lictor == Membership::Absent {
        return targets.contains(&Side::Consul) && !seen.consul.contains_key(node);
    }

    let check = member_check(node);
    let digests = Pair::each(|side| seen[side].get(&check).map(|check| check.digest));
    let is_written = targets.contains(&Side::Consul) && digests.consul != digests.lictor;
    members.consul == Membership::Alive || is_written
}
