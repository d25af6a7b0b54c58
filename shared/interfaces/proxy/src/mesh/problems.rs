//! What fails at the moment. Each problem is logged when it begins, changes and ends.

use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// A port cannot be opened.
    Port,
    /// The service has no valid certificate.
    Certificate,
    /// The registration asks for something that this proxy cannot do.
    Setting,
    /// The agent does not answer a query. Its last answer stays in use.
    Query,
}

impl ProblemKind {
    pub const ALL: [Self; 4] = [Self::Port, Self::Certificate, Self::Setting, Self::Query];
}

#[derive(Clone, Debug)]
pub struct Problem {
    pub kind: ProblemKind,
    /// The service, the subject and the reason.
    pub text: String,
    since: Instant,
}

/// Clones share the problems.
#[derive(Clone, Default)]
pub(super) struct Problems(Arc<Mutex<BTreeMap<u64, Problem>>>);

impl Problems {
    pub fn reporter(&self, service: &str, subject: impl Display) -> Reporter {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Reporter { all: self.clone(), id: NEXT_ID.fetch_add(1, Relaxed), subject: format!("{service}: {subject}") }
    }

    pub fn older_than(&self, age: Duration) -> Vec<Problem> {
        self.0.lock().values().filter(|problem| problem.since.elapsed() >= age).cloned().collect()
    }
}

/// Reports the problem of one subject, until it is dropped.
pub(super) struct Reporter {
    all: Problems,
    id: u64,
    subject: String,
}

impl Reporter {
    pub fn set(&self, kind: ProblemKind, reason: impl Display) {
        let text = format!("{}: {reason}", self.subject);
        let mut all = self.all.0.lock();
        let former = all.get(&self.id);
        if former.is_some_and(|former| former.text == text) {
            return;
        }

        tracing::warn!(problem = text, "a proxy of the mesh has a problem");
        let since = former.map_or_else(Instant::now, |former| former.since);
        all.insert(self.id, Problem { kind, text, since });
    }

    pub fn clear(&self) {
        if self.all.0.lock().remove(&self.id).is_some() {
            tracing::info!(subject = self.subject, "a proxy of the mesh has recovered");
        }
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.id);
    }
}
