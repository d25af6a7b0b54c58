//! Ends the connections to hosts that have vanished without a reset.
//!
//! Only unanswered packets count. The system of a slow, stopped or drained peer still answers, so that peer keeps its connection. The
//! registry only shortens the wait. `TCP_USER_TIMEOUT` cannot do this, because it also ends a connection whose peer stops reading.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::{
    Shared,
    endpoint::Endpoint,
    socket::{Probes, Socket, WeakSocket},
};

pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// Without a suspicion, a connection is examined once in this many intervals.
const QUIET_ROUNDS: u64 = 5;
/// How long packets may stay unanswered.
const SILENCE_LIMIT: Duration = Duration::from_secs(30);
/// The limit for an instance that the registry has as failed or gone.
const SILENCE_LIMIT_OF_FAILED: Duration = Duration::from_secs(3);

/// The connections that were opened since the last round.
#[derive(Default)]
pub(crate) struct Watchdog(Mutex<Vec<Watched>>);

struct Watched {
    socket: WeakSocket,
    /// Empty for the connection of a client.
    endpoint: Weak<Endpoint>,
    probes: Probes,
    unanswered: Unanswered,
}

impl Watchdog {
    pub fn watch(&self, socket: &Socket, endpoint: Weak<Endpoint>) {
        let socket = socket.downgrade();
        self.0.lock().push(Watched { socket, endpoint, probes: Probes::Rare, unanswered: Unanswered::default() });
    }

    /// Never returns.
    pub async fn run(&self, before_round: impl Fn()) {
        let mut watched = Vec::new();
        for round in (0..QUIET_ROUNDS).cycle() {
            sleep(INTERVAL).await;
            before_round();
            watched.append(&mut self.0.lock());
            watched.retain_mut(|connection| connection.examine(round == 0));
        }
    }
}

pub(crate) async fn run(shared: Arc<Shared>) {
    let consult_registry = || shared.endpoints.all().iter().for_each(|endpoint| endpoint.consult_registry(&shared));
    shared.watchdog.run(consult_registry).await;
}

impl Watched {
    /// Returns whether the connection goes on.
    fn examine(&mut self, is_due: bool) -> bool {
        let Some(socket) = self.socket.upgrade() else { return false };
        let endpoint = self.endpoint.upgrade();
        let has_failed = endpoint.as_ref().is_some_and(|endpoint| endpoint.has_failed());
        let (probes, limit) =
            if has_failed { (Probes::EachSecond, SILENCE_LIMIT_OF_FAILED) } else { (Probes::Rare, SILENCE_LIMIT) };
        if probes != self.probes && socket.set_probes(probes).is_ok() {
            self.probes = probes;
        }

        let is_suspect = has_failed || self.unanswered.since.is_some();
        if !(is_due || is_suspect) || self.unanswered.update(socket.silence(), Instant::now()) < limit {
            return true;
        }
        endpoint.inspect(|endpoint| endpoint.avoid(1));
        socket.end_as_vanished();
        false
    }
}

/// Tells the time of unanswered packets from the idle time before them, which the system counts as silence too.
#[derive(Default)]
struct Unanswered {
    since: Option<Instant>,
}

impl Unanswered {
    /// Returns for how long packets have been unanswered at least.
    fn update(&mut self, silence: Option<Duration>, now: Instant) -> Duration {
        let Some(silence) = silence else {
            self.since = None;
            return Duration::ZERO;
        };
        silence.min(now - *self.since.get_or_insert(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_and_answered_losses_do_not_count() {
        let start = Instant::now();
        let mut unanswered = Unanswered::default();
        for (second, silence, expected) in
            [(0, Some(14), 0), (2, Some(16), 2), (3, None, 0), (20, Some(15), 0), (30, Some(1), 1), (60, Some(31), 31)]
        {
            let found = unanswered.update(silence.map(Duration::from_secs), start + Duration::from_secs(second));
            assert_eq!(found.as_secs(), expected, "at second {second}");
        }
    }
}
