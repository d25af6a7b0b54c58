//! Mutual exclusion: the agents of a datacenter compete for a lock, and record when they held it for certain.

use std::{sync::Mutex, thread, time::Duration};

use serde_json::json;

use super::{Workload, caller::Caller, locked, taken};
use crate::{
    installation::Installation,
    oracles::{Oracle, Violation},
    timeline::{Span, Timeline, now},
};

const HOLD: Duration = Duration::from_millis(150);
/// Clients move to a new lock after this time, because a holder that gets no answer never releases it.
const SECONDS_PER_LOCK: u64 = 4;

#[derive(Default)]
pub struct Locks {
    held: Mutex<Vec<Hold>>,
}

#[derive(Clone, Copy, Debug)]
struct Hold {
    /// The datacenter, and the number in the key.
    lock: (usize, u64),
    agent: usize,
    /// From the request for the session to the request that releases the lock.
    attempt: Span,
    /// From the answer that grants the lock to the request that releases it.
    certain: Span,
}

impl Workload for Locks {
    fn write(&self, caller: &mut Caller) {
        // The session's node has no agent, so that no fault ends the session.
        let session = json!({"Node": "external", "Checks": [], "LockDelay": "0s"}).to_string();
        let created = caller.demand("PUT", "/v1/session/create", &session, &[200]);
        let Some(session) = created.json().and_then(|created| Some(created["ID"].as_str()?.to_owned())) else { return };
        let number = now().as_secs() / SECONDS_PER_LOCK;
        let acquired = caller.demand("PUT", &format!("/v1/kv/locks/{number}?acquire={session}"), "", &[200]);
        if acquired.json() == Some(true.into()) {
            thread::sleep(HOLD);
            let attempt = Span::since(created.span.from);
            let certain = Span::since(acquired.span.to);
            locked(&self.held).push(Hold { lock: (caller.datacenter, number), agent: caller.agent, attempt, certain });
        }
        caller.demand("PUT", &format!("/v1/session/destroy/{session}"), "", &[200]);
    }

    fn judge(&self, _: &Installation, timeline: &Timeline) -> Result<usize, Violation> {
        let mut held = taken(&self.held);
        held.retain(|hold| {
            timeline.rollbacks_in(hold.lock.0).all(|rollback| !rollback.operation.overlaps(hold.attempt))
        });
        held.sort_by_key(|hold| (hold.lock, hold.certain.from));
        match held.windows(2).find(|two| two[0].lock == two[1].lock && two[0].certain.overlaps(two[1].certain)) {
            Some([one, other]) => {
                let holder = |hold: &Hold| format!("through {} at {}", timeline.members[hold.agent].name, hold.certain);
                Err(Oracle::Locks.violated(format!(
                    "locks/{} was held {} and {}",
                    one.lock.1,
                    holder(one),
                    holder(other)
                )))
            }
            _ => Ok(held.len()),
        }
    }
}
