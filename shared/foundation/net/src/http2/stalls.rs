//! Tells a stream whose client takes nothing from one that waits its turn.
//!
//! h2 does not say why a stream may not send. But it serves the streams whose own window is open in the order of their
//! requests. So a stream is stalled if later requests keep overtaking it, or if nothing moves at all.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use super::link::Signs;

/// The stall limit has this many periods. One suspicious period proves nothing: the update of a window may be on its way.
const PERIODS: u32 = 4;

/// The requests of one connection's streams for room to send.
pub(super) struct Queue {
    signs: Signs,
    stall_limit: Duration,
    /// The number of requests so far, which is also the next ticket.
    requests: AtomicU64,
    served: AtomicU64,
    /// No request with this ticket or a later one has been served.
    front: AtomicU64,
}

/// The position of a request in the [`Queue`].
pub(super) struct Ticket(u64);

impl Queue {
    pub fn new(signs: Signs, stall_limit: Duration) -> Self {
        Self { signs, stall_limit, requests: 0.into(), served: 0.into(), front: 0.into() }
    }

    pub fn ticket(&self) -> Ticket {
        Ticket(self.requests.fetch_add(1, Relaxed))
    }

    pub fn note_served(&self, ticket: Ticket) {
        self.served.fetch_add(1, Relaxed);
        self.front.fetch_max(ticket.0 + 1, Relaxed);
    }

    /// Begins to watch a request that is not served at once.
    pub fn wait(&self) -> Wait<'_> {
        Wait {
            queue: self,
            first_behind: self.requests.load(Relaxed),
            served: self.served.load(Relaxed),
            continued_writes: self.signs.continued_writes(),
            proven_periods: 0,
            quiet_periods: 0,
        }
    }
}

/// What a waiting stream has observed.
pub(super) struct Wait<'a> {
    queue: &'a Queue,
    /// The first ticket that was taken after the wait began, or after the stream was last overtaken.
    first_behind: u64,
    /// The counters of the connection at the start of this period.
    served: u64,
    continued_writes: u64,
    /// The periods in which the stream's own window was closed.
    proven_periods: u32,
    /// The periods since anything has moved.
    quiet_periods: u32,
}

impl Wait<'_> {
    pub fn period(&self) -> Duration {
        self.queue.stall_limit / PERIODS
    }

    /// Judges the stream at the end of each period.
    pub fn is_stalled(&mut self, has_unwritten_parts: bool) -> bool {
        let before = std::mem::replace(self, self.queue.wait());
        let has_written = self.continued_writes != before.continued_writes;
        if has_unwritten_parts && has_written {
            // Those parts had their windows, so the stream waits for the socket.
            return false;
        }

        if self.queue.front.load(Relaxed) > before.first_behind {
            self.proven_periods = before.proven_periods + before.quiet_periods + 1;
        } else {
            let has_moved = has_written || self.served != before.served;
            self.first_behind = before.first_behind;
            self.proven_periods = before.proven_periods;
            self.quiet_periods = if has_moved { 0 } else { before.quiet_periods + 1 };
        }
        self.proven_periods + self.quiet_periods >= PERIODS
    }
}
