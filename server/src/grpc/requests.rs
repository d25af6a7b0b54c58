//! Executes the requests of other nodes. A follower passes them on to the leader for a sidecar that cannot reach it.

use futures_util::future::join_all;
use lictor_acl::Credential;
use lictor_backend::{self as backend, forward::AskError};
use lictor_proto::{
    internal::{self, WriteOutcome, write_outcome::Outcome},
    origin,
};
use lictor_registry::command::{Command, TimelineCommand, Written};
use tonic::Request;

use super::{Inner, access};
use crate::execute::BatchBarrier;

/// The sender of a request.
pub(super) struct Caller {
    token: Credential,
    /// Whether its request is relayed to the leader.
    is_relayed: bool,
}

impl Inner {
    pub(super) fn relays<T>(&self, request: &Request<T>) -> bool {
        origin::wants_relay(request.metadata()) && self.relay.servers().follows()
    }

    pub(super) fn caller<T>(&self, request: &Request<T>) -> Caller {
        Caller { token: access::request_token(request), is_relayed: self.relays(request) }
    }

    pub(super) async fn execute(
        &self,
        mut request: backend::Request,
        by: &Caller,
    ) -> Result<backend::Response, AskError> {
        if by.is_relayed && !request.delivery().is_for_any_server() {
            return self.relay.relay(&mut request, &by.token).await;
        }
        self.executor.execute(&mut request, &by.token).await
    }

    /// Executes a batch of writes in their order.
    pub(super) async fn propose(
        &self,
        commands: Vec<internal::Command>,
        tokens: &[String],
        relays: bool,
    ) -> Vec<WriteOutcome> {
        let by = |position: usize| Credential::new(tokens.get(position).map_or("", String::as_str));
        let commands = commands.into_iter().map(decode).enumerate();
        if relays {
            let relayed = commands.map(|(position, command)| self.relay_write(command, by(position)));
            return join_all(relayed).await.into_iter().map(outcome).collect();
        }

        let barrier = BatchBarrier::new();
        let mut admitted = Vec::with_capacity(commands.len());
        // The results of the commands that are not proposed.
        let mut decided = Vec::with_capacity(commands.len());
        for (position, mut command) in commands {
            let result = match &mut command {
                Ok(command) => self.executor.admit(command, &by(position), &barrier).await.transpose(),
                Err(error) => Some(Err(error.clone())),
            };
            admitted.extend(command.ok().filter(|_| result.is_none()));
            decided.push(result);
        }

        let mut proposed = self.executor.consensus.propose_all(admitted).await.into_iter();
        decided.into_iter().filter_map(|result| result.or_else(|| proposed.next())).map(outcome).collect()
    }

    async fn relay_write(&self, command: Result<Command, AskError>, by: Credential) -> Result<Written, AskError> {
        match self.relay.relay(&mut backend::Request::Write(command?), &by).await? {
            backend::Response::Written(written) => Ok(written),
            _ => Err(AskError::Unknown("the response does not match the request".into())),
        }
    }
}

fn decode(command: internal::Command) -> Result<Command, AskError> {
    let decoded = Command::try_from(command);
    let command = decoded.map_err(|error| AskError::Rejected(format!("WriteRequest.commands: {error}")))?;
    match command.plain() {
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
        command::{self, OperationResult},
        model::{Check, CheckDefinition, Index},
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
