//! Keeps this server from starting an election while the last one may still succeed, or while its leader is only slow.
//!
//! An election takes four syncs in a row: the candidate and a voter each store the vote, and then its result. openraft's timeout runs during
//! all of them, so on slow disks each election would end the one before it. A hold only delays a candidacy, and never a vote. On sound
//! disks it ends before that timeout does.

use std::time::Duration;

use lictor_base::backoff::Backoff;
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

/// After it has stored a vote, a server allows the others this many syncs like its own.
const SYNCS_OF_OTHERS: u32 = 3;
const LONGEST_FOR_SYNCS: Duration = Duration::from_secs(10);
/// Further terms without a working leader get a growing time, because only the other servers may be slow.
const QUICK_TERMS: u32 = 2;
const FIRST_FOR_TERM: Duration = Duration::from_secs(1);
const LONGEST_FOR_TERM: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(super) struct ElectionHold {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Clone, Copy, Default)]
struct State {
    is_storing: bool,
    until: Option<Instant>,
    /// Unlike `until`, it outlasts the last heartbeats of the former leader.
    transfer_until: Option<Instant>,
    term: u64,
    terms_without_leader: u32,
}

impl ElectionHold {
    /// Holds elections while a vote is stored, and for some time afterwards.
    pub async fn while_storing<T>(&self, term: u64, storing: impl Future<Output = T>) -> T {
        self.state.lock().is_storing = true;
        self.changed.notify_one();
        let began = Instant::now();
        let result = storing.await;

        let mut state = self.state.lock();
        if std::mem::replace(&mut state.term, term) != term {
            state.terms_without_leader = state.terms_without_leader.saturating_add(1);
        }
        let for_syncs = (began.elapsed() * SYNCS_OF_OTHERS).min(LONGEST_FOR_SYNCS);
        let for_term = match state.terms_without_leader.saturating_sub(QUICK_TERMS) {
            0 => Duration::ZERO,
            further => Backoff::new(FIRST_FOR_TERM, LONGEST_FOR_TERM).after(further),
        };
        state.until = Some(Instant::now() + for_syncs.max(for_term));
        state.is_storing = false;
        self.changed.notify_one();
        result
    }

    /// Holds elections for at least this time.
    pub fn extend(&self, time: Duration) {
        let mut state = self.state.lock();
        state.until = state.until.max(Some(Instant::now() + time));
        self.changed.notify_one();
    }

    /// Lets the target of a transfer store its vote first. `sync` is the time that this server would need.
    pub fn await_transfer(&self, sync: Duration) {
        self.state.lock().transfer_until = Some(Instant::now() + (sync * SYNCS_OF_OTHERS).min(LONGEST_FOR_SYNCS));
        self.changed.notify_one();
    }

    /// Notes that a leader works, so that its failure is noticed in the usual time.
    pub fn release(&self) {
        let mut state = self.state.lock();
        state.terms_without_leader = 0;
        if state.until.take().is_some() {
            self.changed.notify_one();
        }
    }

    /// Reports whether elections may start, whenever that may have changed. Never returns.
    pub async fn enforce(&self, allow_elections: impl Fn(bool)) {
        loop {
            let State { is_storing, until, transfer_until, .. } = *self.state.lock();
            let until = until.max(transfer_until).filter(|until| *until > Instant::now());
            allow_elections(!is_storing && until.is_none());
            match until {
                Some(until) => timeout_at(until, self.changed.notified()).await.unwrap_or_default(),
                None => self.changed.notified().await,
            }
        }
    }
}
