//! Executes the batches of writes that other nodes send, or passes them on to the leader.

use std::sync::Arc;

use futures_util::future::join_all;
use lictor_acl::Credential;
use lictor_backend::{self as backend, forward::AskError, write_batches::WriteResult};
use lictor_proto::{
    decode_command,
    internal::{WriteOutcome, WriteReply, WriteRequest, write_outcome::Outcome},
    metering::Meter,
};
use lictor_registry::{
    command::{self, Command, Refusal, TimelineCommand, Written},
    model::Index,
};
use tonic::Status;

use super::{Inner, requests::Head};
use crate::{
    execute::{Admission, needs_new_authorization},
    mesh,
    raft::AwaitedAt,
};

/// The memory of a command in progress without its content, in bytes.
const COMMAND_BYTES: usize = 2048;

impl Inner {
    /// Executes a batch of writes in their order.
    pub(super) async fn write(self: Arc<Self>, head: Head, batch: WriteRequest) -> Result<WriteReply, Status> {
        let WriteRequest { commands, tokens, has_sparse_view } = batch;
        Meter::of(head.extensions()).hold(commands.len() * COMMAND_BYTES)?;

        let by = |position: usize| Credential::new(tokens.get(position).map_or("", String::as_str));
        let writes = (0..commands.len()).map(|position| (&commands[position][..], by(position)));
        let mut results = if self.relays(&head) {
            join_all(writes.map(|(command, by)| self.relay_write(decode(command), by))).await
        } else {
            self.propose(writes, if has_sparse_view { AwaitedAt::Leader } else { AwaitedAt::AnyServer }).await
        };

        let skipped = if has_sparse_view { self.lower_indexes(&mut results).await } else { None };
        Ok(WriteReply {
            outcomes: results.into_iter().map(outcome).collect(),
            // COMPAT(0.5.0): its nodes start a series only after this.
            accepts_series: true,
            skipped_index: skipped.unwrap_or_default().0,
        })
    }

    async fn propose(
        &self,
        writes: impl ExactSizeIterator<Item = (&[u8], Credential)> + Clone,
        awaited_at: AwaitedAt,
    ) -> Vec<WriteResult> {
        let batch = self.executor.begin_batch();
        let mut admitted = Vec::with_capacity(writes.len());
        // The results of the commands that are not proposed.
        let mut decided = Vec::with_capacity(writes.len());
        for (encoded, by) in writes.clone() {
            let result = match decode(encoded) {
                // It gets its turn below, like a write whose premise has failed.
                Ok(command) if mesh::screening::takes_turns(&command) => {
                    Some(Ok(Written { index: Index(0), outcome: command::Outcome::Refused(Refusal::FalsePremise) }))
                }
                Ok(mut command) => match self.executor.admit(&mut command, &by, &batch).await {
                    Ok(Admission::Propose(premises)) => {
                        admitted.push(command.assuming(premises));
                        None
                    }
                    Ok(Admission::Unchanged(written)) => Some(Ok(written)),
                    Err(error) => Some(Err(error)),
                },
                Err(error) => Some(Err(error)),
            };
            decided.push(result);
        }

        let mut proposed = self.executor.consensus.propose_all(admitted, awaited_at).await.into_iter();
        let mut results: Vec<_> = decided.into_iter().filter_map(|result| result.or_else(|| proposed.next())).collect();
        if results.iter().any(needs_new_authorization) {
            // The writes of a batch are concurrent, so one may take effect after the others.
            let repeated =
                results.iter_mut().zip(writes).map(|(result, (encoded, by))| self.repeat(result, encoded, by));
            join_all(repeated.collect::<Vec<_>>()).await;
        }
        results
    }

    /// Replaces the result of a write whose premises did not hold.
    async fn repeat(&self, result: &mut WriteResult, encoded: &[u8], by: Credential) {
        if needs_new_authorization(result)
            && let Ok(mut command) = decode(encoded)
        {
            *result = self.executor.write(&mut command, &by).await;
        }
    }

    /// Gives each result the index that is sufficient for a sparse view. Returns the highest index that this has replaced.
    async fn lower_indexes(&self, results: &mut [WriteResult]) -> Option<Index> {
        let last = results.iter().flatten().map(|written| written.index).max()?;
        let sufficient = self.sufficient_index(last).await;
        for written in results.iter_mut().flatten() {
            // The caller repeats such a write with this index in its ID.
            if written.outcome != command::Outcome::Refused(Refusal::Forgotten) {
                written.index = written.index.min(sufficient);
            }
        }
        (sufficient < last).then_some(last)
    }

    async fn relay_write(&self, command: Result<Command, AskError>, by: Credential) -> Result<Written, AskError> {
        match self.relay.relay(&mut backend::Request::Write(command?), &by).await? {
            backend::Response::Written(written) => Ok(written),
            _ => Err(AskError::Unknown("the response does not match the request".into())),
        }
    }
}

fn decode(encoded: &[u8]) -> Result<Command, AskError> {
    let decoded = decode_command(encoded);
    let command = decoded.map_err(|error| AskError::Rejected(format!("WriteRequest.commands: {error}")))?;
    match command.plain() {
        _ if matches!(command, Command::Assuming(..)) => Err(AskError::Rejected("only a leader adds premises".into())),
        Command::Identify(_) => Err(AskError::Rejected("only a leader creates the cluster's ID".into())),
        Command::RaiseLevel(_) => Err(AskError::Rejected("only a leader raises the cluster's level".into())),
        Command::Timeline(TimelineCommand::Lead { .. } | TimelineCommand::Expire(..)) => {
            Err(AskError::Rejected("only a leader configures the history".into()))
        }
        _ => Ok(command),
    }
}

fn outcome(proposed: Result<Written, AskError>) -> WriteOutcome {
    let outcome = match proposed {
        Ok(written) => Outcome::Written((&written.for_any_host()).into()),
        Err(error) => error.into(),
    };
    WriteOutcome { outcome: Some(outcome) }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{
        command::OperationResult,
        model::{Check, CheckDefinition},
    };

    use super::*;

    #[test]
    fn a_transaction_sends_no_definition_of_a_check() {
        let runs = CheckDefinition { http: "http://secret@host/".into(), ..CheckDefinition::default() };
        let check = Check { id: "alive".into(), runs: Some(runs.into()), ..Check::default() };
        let results = vec![OperationResult::Check(check.into())];
        let sent =
            format!("{:?}", outcome(Ok(Written { index: Index(1), outcome: command::Outcome::Committed(results) })));
        assert!(sent.contains("alive") && !sent.contains("secret"), "{sent}");
    }
}
