//! Conflicts: a node claims the name or the node ID of a member at another address.
//!
//! An alive member keeps its name and ID. But if its host has moved or was replaced, the new process also looks like a
//! conflict until the failure detector reports the old address as failed, which takes seconds. So the response to such
//! a join is delayed ([`Shared::settle_claim`]) until the holder has answered a request or has failed. A process that
//! replaces a dead member can then join at the first attempt.

use std::{collections::HashMap, net::SocketAddr, time::Duration};

use tokio::time::timeout;

use super::Protocol;
use crate::{
    limits::CLAIM_TIMEOUT,
    member::{DepartureFacts, Record},
    runtime::Shared,
    transport,
    wire::Request,
};

/// The tag that must be unique among members (`node::tags`).
const NODE_ID_TAG: &str = "id";
/// How long a conflict seen only in gossip must last before it is logged: longer than
/// the news of a failure takes to spread.
const LOG_AFTER: Duration = Duration::from_secs(15);
/// A conflict is over if it was not seen for this long. Table exchanges and join retries are more frequent.
const FORGET_AFTER: Duration = Duration::from_mins(10);
/// Limit on the number of conflicts kept; further ones are not logged.
const MAX_CONFLICTS: usize = 1024;

/// Recent conflicts by the claimant's address, so that each is logged once.
#[derive(Debug, Default)]
pub(crate) struct Conflicts {
    by_claimant: HashMap<SocketAddr, Conflict>,
}

#[derive(Debug)]
struct Conflict {
    holder: SocketAddr,
    since: Duration,
    seen: Duration,
    logged: bool,
    /// Why the claimant's join was rejected.
    rejection: Option<String>,
}

impl Conflicts {
    /// Records a conflict. Returns true if it should be logged now: immediately if it is
    /// `certain`, otherwise only if it lasts.
    fn note(&mut self, now: Duration, holder: SocketAddr, claimant: SocketAddr, certain: bool) -> bool {
        self.by_claimant.retain(|_, conflict| now.saturating_sub(conflict.seen) < FORGET_AFTER);
        let mut conflict = match self.by_claimant.remove(&claimant) {
            Some(conflict) if conflict.holder == holder => conflict,
            _ if self.by_claimant.len() >= MAX_CONFLICTS => return false,
            _ => Conflict { holder, since: now, seen: now, logged: false, rejection: None },
        };
        let logs = !conflict.logged && (certain || now.saturating_sub(conflict.since) >= LOG_AFTER);
        conflict.logged |= logs;
        conflict.seen = now;
        self.by_claimant.insert(claimant, conflict);
        logs
    }
}

impl Protocol {
    /// The alive member at another address that has the name or the node ID of `claimant`.
    fn holder<'a>(&'a self, claimant: &'a Record) -> Option<&'a Record> {
        let address = claimant.identity.address;
        let elsewhere =
            |existing: &&Record| existing.identity.address != address && existing.facts == DepartureFacts::default();
        if claimant.facts.down {
            return None;
        }
        self.table.record(&claimant.name).filter(elsewhere).or_else(|| {
            let id = claimant.tags.get(NODE_ID_TAG)?;
            self.table.tagged(NODE_ID_TAG, id).filter(|existing| existing.name != claimant.name).find(elsewhere)
        })
    }

    /// Returns the reason to reject `claimant` if another member has its name or node ID.
    pub(crate) fn refusal_reason(&mut self, now: Duration, claimant: &Record) -> Option<String> {
        let existing = self.holder(claimant)?;
        let name = &claimant.name;
        let address = claimant.identity.address;
        let holder = existing.identity.address;
        let reason = if existing.name == *name {
            format!(
                "the node name {name:?} of {address} is in use by the alive member at {holder}; give one of them another \
                 name (-node)"
            )
        } else {
            let id = claimant.tags.get(NODE_ID_TAG).map_or_default(String::as_str);
            format!(
                "the node ID {id} of {name:?} at {address} is in use by the alive member {:?} at {holder}; was a data \
                 directory copied? give one of them another (node-id, or an empty data directory)",
                existing.name
            )
        };

        if self.conflicts.note(now, holder, address, true) {
            tracing::warn!(%reason, "node rejected");
        }
        self.conflicts.by_claimant.entry(address).and_modify(|conflict| conflict.rejection = Some(reason.clone()));
        Some(reason)
    }

    /// The claimants rejected within `period`, with the reasons.
    pub(crate) fn rejections(&self, now: Duration, period: Duration) -> Vec<(SocketAddr, String)> {
        let recent =
            self.conflicts.by_claimant.iter().filter(|(_, conflict)| now.saturating_sub(conflict.seen) < period);
        recent.filter_map(|(claimant, conflict)| Some((*claimant, conflict.rejection.clone()?))).collect()
    }

    /// Records that gossip shows two alive members with the same name.
    pub(crate) fn note_conflict(&mut self, now: Duration, name: &str, holder: SocketAddr, claimant: SocketAddr) {
        if self.conflicts.note(now, holder, claimant, false) {
            tracing::warn!(name, %holder, %claimant,
                "duplicate node name: the first node keeps it; rename the other (-node)");
        }
    }
}

impl Shared {
    /// If a join claims the name or ID of another member, waits until that member has answered or failed.
    pub async fn settle_claim(&self, request: &Request) {
        let Request::PushPull(theirs) = request else { return };
        let Some(claimant) = theirs.records.first() else { return };
        let holder = || {
            let protocol = self.lock();
            // A node of another cluster is refused whatever its name.
            let existing = protocol
                .holder(claimant)
                .filter(|existing| existing.name != protocol.name && protocol.check_cluster(claimant).is_ok());
            existing.map(|existing| (existing.name.clone(), existing.identity.address))
        };
        let mut changes = self.revision.subscribe();
        let Some((name, address)) = holder() else { return };
        let Ok(_permit) = self.claims.try_acquire() else { return };

        let fails = async { while holder().is_some() && changes.changed().await.is_ok() {} };
        let answers = async {
            let answer = transport::ask(address, &self.envelope, &Request::Describe).await;
            // Another process may use the address by now.
            if !answer.is_ok_and(|known| known.records.first().is_some_and(|own| own.name == name)) {
                std::future::pending::<()>().await;
            }
        };
        let settled = async {
            tokio::select! {
                () = fails => {}
                () = answers => {}
            }
        };
        // After this time, the claim is rejected. The node may retry the join.
        let _ = timeout(CLAIM_TIMEOUT, settled).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conflict_is_logged_once_while_it_lasts() {
        let at = |port: u16| SocketAddr::from(([10, 0, 0, 1], port));
        let mut conflicts = Conflicts::default();
        let table = [
            ("gossip shows one", 0, 1, 2, false, false),
            ("it lasts", 15, 1, 2, false, true),
            ("it still does", 60, 1, 2, false, false),
            ("a join is refused for it", 70, 1, 2, true, false),
            ("another claimant is refused", 70, 1, 3, true, true),
            ("and comes again", 80, 1, 3, true, false),
            ("another has the name now", 90, 4, 3, true, true),
            ("long after", 1000, 1, 2, false, false),
            ("it lasts again", 1015, 1, 2, false, true),
        ];
        for (case, second, holder, claimant, certain, logged) in table {
            let now = Duration::from_secs(second);
            assert_eq!(conflicts.note(now, at(holder), at(claimant), certain), logged, "{case}");
        }
    }
}
