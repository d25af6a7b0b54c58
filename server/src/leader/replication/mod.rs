//! ACL replication outside the primary datacenter: the leader copies the primary's policies, roles,
//! auth methods, binding rules and, if configured (`acl.enable_token_replication`), global tokens.
//!
//! A blocking query waits for any ACL change in the primary datacenter (`primary`); a restore in this one also ends the
//! wait. Then a round (`round`) compares the primary's lists with the local rows (`rows`), and skips the rows that are
//! known to be unchanged (`memory`). The replication `token` needs `acl:read`, and `acl:write` to copy tokens, because
//! their secrets are read.
//!
//! The leader reports the progress at `GET /v1/acl/replication`. The copy of the mesh waits for a round (`requests`).

mod memory;
mod primary;
mod requests;
mod round;
mod rows;
mod token;

use std::{sync::Arc, time::Duration};

use lictor_acl::{Authority, Credential, Replication};
use lictor_backend::Backend;
use lictor_base::{tasks::Tasks, time::Time};
use lictor_doctor::{NOT_REPLICATED, Notices, Symptom, SymptomKind};
use lictor_registry::{model::Index, view::Reader};

pub use self::requests::{RoundRequests, Ticket};
use self::{
    memory::CopiedVersions,
    primary::Primary,
    round::{Round, RoundOutcome},
};
use super::next_restore;
use crate::raft::RaftNode;

/// How long a blocking query waits for a change.
const WAIT: Duration = Duration::from_mins(1);
/// The longest delay before something that has failed is tried again.
const PAUSE: Duration = Duration::from_secs(5);

/// Copies ACL rows from the primary datacenter.
pub struct Replicator {
    /// Forwards requests to the primary datacenter.
    pub backend: Arc<dyn Backend>,
    pub raft: RaftNode,
    pub reader: Reader,
    /// The settings of access control and the replication token.
    pub authority: Arc<Authority>,
    /// `acl.tokens.replication_setup`.
    pub setup_token: Credential,
    /// Whether global tokens are copied, too.
    pub tokens: bool,
    /// Reports lasting failures to `doctor`.
    pub notices: Notices,
    pub requests: RoundRequests,
}

impl Replicator {
    /// Starts replication if another datacenter is the primary.
    pub fn start(self, tasks: &Tasks) {
        let settings = self.authority.settings();
        if !settings.enabled || !settings.has_other_primary() {
            return self.requests.serve_all();
        }
        tasks.spawn_loop("ACL replication", self.run());
    }

    async fn run(self) {
        let mut report =
            Replication { kind: if self.tokens { "tokens" } else { "policies" }, ..Replication::default() };
        let mut leadership = self.raft.leadership();
        let leads = |leader: &Option<u64>| *leader == Some(self.raft.id());
        loop {
            report.running = false;
            self.notices.set(SymptomKind::Replication, None);
            self.authority.set_replication(report.clone());
            if leadership.wait_for(leads).await.is_err() {
                // Raft has stopped, and this task ends with the node.
                return std::future::pending().await;
            }

            report.running = true;
            self.authority.set_replication(report.clone());
            tokio::select! {
                () = self.replicate(&mut report) => {}
                () = async { drop(leadership.wait_for(|leader| !leads(leader)).await) } => {}
            }
        }
    }

    /// Runs rounds until it is cancelled.
    async fn replicate(&self, report: &mut Replication) {
        let mut memory = CopiedVersions::default();
        let mut logged = None;
        loop {
            let ticket = self.requests.last();
            let restored = self.reader.base().restored();
            let configured = self.authority.own().replication.clone();
            let (outcome, token) = match self.obtain_token(configured.clone()).await {
                Ok(token) => (Round::run(self, &token, &mut memory, report).await, token),
                Err(error) => (RoundOutcome::from(error), Credential::none()),
            };
            // A restore during the round may have replaced what it has written.
            if outcome.has_revocations && self.reader.base().restored() == restored {
                self.requests.serve(ticket);
            }
            let limit = if outcome.problem.is_some() { PAUSE } else { WAIT };

            let lasting = self.publish(report, &token, outcome.problem);
            match &lasting {
                _ if lasting == logged => {}
                Some(reason) => tracing::warn!(reason, "ACL replication from the primary datacenter failed; retrying"),
                None => tracing::info!("ACL replication works again"),
            }
            logged = lasting;
            tokio::select! {
                () = self.wait_for_primary(&token, outcome.index, limit) => {}
                () = self.next_token(&configured) => {}
                () = self.requests.next_after(ticket) => {}
                // A restore may bring back rows that the primary has deleted.
                () = next_restore(&self.reader, restored) => {}
            }
        }
    }

    /// Returns after a change above `index`, or after `limit`. A row that cannot be copied thus delays no later change.
    async fn wait_for_primary(&self, token: &Credential, index: Option<Index>, limit: Duration) {
        let pause = tokio::time::sleep(PAUSE);
        // The next round reports the failure, if it lasts.
        let has_waited = match index {
            Some(index) => self.primary(token).wait(index, limit).await.is_ok(),
            None => false,
        };
        if !has_waited {
            pause.await;
        }
    }

    /// Publishes the result of a round. Returns the problem if the former round had one too.
    fn publish(&self, report: &mut Replication, token: &Credential, problem: Option<String>) -> Option<String> {
        // A single failure is normal at a start, and during an election in the primary datacenter.
        let repeated = problem.clone().filter(|_| !report.error.is_empty());
        let remedy = "Remove the cause that the leader names. Until then, deleted tokens may stay valid here";
        let symptom = repeated
            .clone()
            .map(|reason| Symptom::warning(SymptomKind::Replication, NOT_REPLICATED, remedy).with(reason));
        self.notices.set(SymptomKind::Replication, symptom.or_else(|| self.shared_token_symptom(token)));

        if let Some(reason) = problem {
            report.last_error = Time::now();
            report.error = reason;
        } else {
            report.last_success = Time::now();
            report.error = String::new();
        }
        self.authority.set_replication(report.clone());
        repeated
    }

    fn primary<'a>(&'a self, token: &'a Credential) -> Primary<'a> {
        Primary { backend: &self.backend, authority: &self.authority, token }
    }
}
