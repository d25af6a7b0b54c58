//! Sheds load at a server (`limits.request_limits`): writes at the leader, and the reads that other nodes send.
//!
//! What keeps the registry true, and what an operator needs in an emergency, is never shed: the registrations and checks of
//! agents, deletions, drains, the renewal and end of sessions, the release of locks, and access control. Nor are blocking queries: the
//! holder of a lock watches it with one, and gives it up after an error.

use std::{sync::Arc, time::Instant};

use arc_swap::ArcSwap;
use lictor_backend::{Fetch, routes::Route};
use lictor_config::RequestLimits;
use lictor_net::limits::RateLimiter;
use lictor_registry::{
    command::{CatalogRow, Command, KeyCommand, Operation, SessionCommand},
    model::Origin,
};
use lictor_telemetry::metrics::ExceededLimit;

/// The limits in effect.
#[derive(Default)]
pub struct RequestLimiter(ArcSwap<Limiters>);

#[derive(Default)]
struct Limiters {
    settings: RequestLimits,
    reads: Option<RateLimiter>,
    writes: Option<RateLimiter>,
}

impl RequestLimiter {
    /// Applies these limits from now on.
    pub fn set(&self, settings: RequestLimits) {
        if self.0.load().settings != settings {
            let reads = settings.reads.map(RateLimiter::new);
            let writes = settings.writes.map(RateLimiter::new);
            self.0.store(Arc::new(Limiters { settings, reads, writes }));
        }
    }

    /// Counts a write. Returns whether it must be refused.
    pub fn sheds_write(&self, command: &Command) -> bool {
        let limiters = self.0.load();
        may_shed(command) && limiters.sheds(limiters.writes.as_ref(), ExceededLimit::ServerWrites)
    }

    /// Counts an HTTP request of another node. Returns whether it must be refused. Writes count when they are proposed.
    pub fn sheds_read(&self, fetch: &Fetch) -> bool {
        let limiters = self.0.load();
        fetch.method == "GET"
            && !Route::of(&fetch.path_and_query).is_vital
            && !fetch.is_blocking()
            && limiters.sheds(limiters.reads.as_ref(), ExceededLimit::ServerReads)
    }
}

impl Limiters {
    fn sheds(&self, limiter: Option<&RateLimiter>, refusal: ExceededLimit) -> bool {
        let is_excess = limiter.is_some_and(|limiter| limiter.take(Instant::now()).is_err());
        if is_excess && self.settings.is_enforced {
            refusal.report(None);
        } else if is_excess {
            refusal.count();
        }
        is_excess && self.settings.is_enforced
    }
}

fn may_shed(command: &Command) -> bool {
    match command {
        Command::Once(_, command) | Command::By(_, command) | Command::Assuming(_, command) => may_shed(command),
        Command::Register(registration) => {
            registration.service.as_ref().is_some_and(|service| service.origin == Origin::Catalog)
        }
        Command::Transaction(operations) => {
            !operations.iter().all(|operation| matches!(operation, Operation::Put(CatalogRow::Check(_), _)))
        }
        Command::Key(write) => matches!(write, KeyCommand::Set(_) | KeyCommand::Cas(..) | KeyCommand::Acquire(..)),
        Command::Query(_) | Command::Session(SessionCommand::Create(_)) => true,
        Command::Session(SessionCommand::Destroy(_))
        | Command::Deregister(_)
        | Command::UpdateCoordinates(_)
        | Command::SetAutopilot { .. }
        | Command::Restore(_)
        | Command::Access(_)
        | Command::Timeline(_)
        | Command::Drain(_)
        | Command::Host(_)
        | Command::Mesh(_)
        | Command::Identify(_)
        | Command::RaiseLevel(_) => false,
    }
}
