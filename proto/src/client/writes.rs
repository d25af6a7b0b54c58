//! Sends a batch of writes to a server as one request.
//!
//! A batch stays a batch from the sidecar to the disks, because most of the cost of a write is its round trip. A
//! sidecar has one request in progress, and waits briefly for callers that write again (`write_batches` of the
//! backend).

use std::time::Duration;

use bytes::Bytes;
use lictor_acl::Credential;
use lictor_backend::{
    forward::AskError,
    write_batches::{Recipient, WriteResult},
};
use tokio::time::timeout;
use tonic::Request;

use super::{SparseView, missing, series::Series};
use crate::{
    errors::{from_status, unreadable},
    internal::{WriteOutcome, WriteRequest, write_outcome},
};

/// Time limit for a batch, which delays the next one. It is longer than the time limit of a proposal.
const BATCH_LIMIT: Duration = Duration::from_secs(15);

/// The server at the other end of a connection.
pub(super) struct Server {
    pub calls: Series<WriteRequest>,
    pub sparse_view: Option<SparseView>,
}

impl Recipient for Server {
    /// An encoded command.
    type Write = (Bytes, Credential);

    fn bytes((command, _): &Self::Write) -> usize {
        command.len()
    }

    async fn execute(&self, writes: Vec<Self::Write>) -> Result<Vec<WriteResult>, AskError> {
        let request = WriteRequest { has_sparse_view: self.sparse_view.is_some(), ..request(writes) };
        let reply = timeout(BATCH_LIMIT, self.calls.call(request, || Request::new(()))).await;
        let reply = reply.map_err(|_| AskError::Unknown("no response in time".into()))?.map_err(from_status)?;

        if let Some(view) = &self.sparse_view
            && reply.skipped_index > 0
        {
            view.note_skipped(reply.skipped_index);
        }
        Ok(reply.outcomes.into_iter().map(result).collect())
    }
}

fn request(writes: Vec<(Bytes, Credential)>) -> WriteRequest {
    let is_anonymous = writes.iter().all(|(_, by)| by.is_none());
    let (commands, tokens) = writes.into_iter().map(|(command, by)| (command, by.expose().to_owned())).unzip();
    WriteRequest { commands, tokens: if is_anonymous { Vec::new() } else { tokens }, has_sparse_view: false }
}

fn result(outcome: WriteOutcome) -> WriteResult {
    match outcome.outcome {
        Some(write_outcome::Outcome::Written(written)) => written.try_into().map_err(unreadable),
        Some(write_outcome::Outcome::NotLeader(hint)) => Err(hint.into()),
        Some(write_outcome::Outcome::Unsent(unsent)) => Err(unsent.into()),
        Some(write_outcome::Outcome::Unknown(unknown)) => Err(unknown.into()),
        Some(write_outcome::Outcome::Rejected(rejected)) => Err(rejected.into()),
        Some(write_outcome::Outcome::Denied(denied)) => Err(denied.into()),
        None => Err(missing("WriteOutcome.outcome")),
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{
        command::{Outcome, Written},
        model::Index,
    };

    use super::*;
    use crate::internal::{Rejected, Unsent};

    #[test]
    fn outcomes_become_results() {
        let written = Written { index: Index(7), outcome: Outcome::Done };
        for (outcome, expected) in [
            (Some(write_outcome::Outcome::Written((&written).into())), Ok(written)),
            (
                Some(write_outcome::Outcome::Rejected(Rejected { reason: "no".into(), code: 0 })),
                Err(AskError::Rejected("no".into())),
            ),
            (
                Some(write_outcome::Outcome::Unsent(Unsent { reason: "too many".into() })),
                Err(AskError::Unsent("too many".into())),
            ),
            (None, Err(missing("WriteOutcome.outcome"))),
        ] {
            assert_eq!(result(WriteOutcome { outcome }), expected);
        }
    }

    #[test]
    fn tokens_are_sent_if_a_write_has_one() {
        let command = Bytes::new;
        let anonymous = request(vec![(command(), Credential::none()), (command(), Credential::none())]);
        assert_eq!((anonymous.commands.len(), anonymous.tokens), (2, Vec::new()));
        let mixed = request(vec![(command(), Credential::none()), (command(), Credential::new("secret"))]);
        assert_eq!(mixed.tokens, ["", "secret"]);
    }
}
