//! The leader's part. Each round compares all checks in the `table` with their results and deadlines, and writes the
//! differences. So a write that fails or loses a race needs no retry of its own.
//!
//! `calls` answers the other nodes, `listing` says who runs what, `checkers` shares the work,
//! and `watched` decides about one check.

mod calls;
mod checkers;
mod listing;
mod table;
#[cfg(test)]
mod tests;
mod watched;

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use lictor_acl::Credential;
use lictor_backend::BackendError;
use lictor_base::ticks::next_tick;
use lictor_registry::model::{Check, Index, Status, timeline::Cause};
use parking_lot::{MappedMutexGuard, MutexGuard};
use tokio::time::Instant;

pub(crate) use self::table::Table;
use self::watched::{Effect, Write};
use crate::{
    Agentless,
    protocol::{CallError, TICK},
};

pub(crate) async fn run(agentless: Arc<Agentless>) {
    let mut last_round = Instant::now();
    loop {
        next_tick(TICK).await;
        let previous = std::mem::replace(&mut last_round, Instant::now());
        if agentless.round(last_round - previous).await.is_err() {
            // Heartbeats have failed too, so the deadlines must start again.
            *agentless.table.lock() = None;
        }
    }
}

impl Agentless {
    pub(crate) fn leads(&self) -> bool {
        self.node.server_address.is_some() && self.node.backend.leader() == self.node.server_address
    }

    fn table(&self) -> Result<MappedMutexGuard<'_, Table>, CallError> {
        if !self.leads() {
            return Err(CallError::NotLeader);
        }
        let new = || Table::new(self.node.check_update_interval);
        Ok(MutexGuard::map(self.table.lock(), |table| table.get_or_insert_with(new)))
    }

    /// Returns when a quorum has confirmed the leader, and the view has all of its writes.
    async fn catch_up(&self) -> Result<(), CallError> {
        let index = self.node.backend.barrier().await?;
        self.node.reads.reader.reach(index).await;
        Ok(())
    }

    async fn round(&self, elapsed: Duration) -> Result<(), CallError> {
        let reads = &self.node.reads;
        if self.table()?.is_needed(&reads.reader.base()) {
            self.catch_up().await?;
        }
        // The state is read under the lock, so that the table never gets an older one.
        let writes = self.table()?.round(reads.reader.base(), elapsed);

        let own = reads.authority.own_credential();
        let results = join_all(writes.iter().map(|write| self.write(write, Cause::Leader, &own))).await;
        if let Some(error) = results.into_iter().find_map(Result::err) {
            tracing::debug!(%error, "cannot write an agentless check; retrying");
        }
        Ok(())
    }

    /// Returns the index of the write; `None` if the row has changed meanwhile.
    async fn write(&self, write: &Write, cause: Cause, by: &Credential) -> Result<Option<Index>, BackendError> {
        let written = self.node.backend.write(write.command().by(cause), by).await?;
        if !written.outcome.is_done() {
            return Ok(None);
        }

        let Check { node, id: check, service_id: service, status, output, .. } = &write.row;
        let output = output.as_str();
        match (write.effect, status) {
            (Effect::Status, Status::Passing) => {
                tracing::info!(%node, %check, %service, output, "Check is now passing")
            }
            (Effect::Status, Status::Warning) => {
                tracing::warn!(%node, %check, %service, output, "Check is now warning")
            }
            (Effect::Status, Status::Critical) => {
                tracing::warn!(%node, %check, %service, output, "Check is now critical")
            }
            (Effect::Deregistration, _) => {
                tracing::info!(%node, %check, %service, "deregistered an agentless service: check critical for too long")
            }
            (Effect::Output, _) => {}
        }
        Ok(Some(written.index))
    }
}
