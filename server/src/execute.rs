//! Executes requests on this server: those of its own backend, and those that other nodes send to the Registry service.

use std::{mem, sync::Arc};

use lictor_acl::{Authority, Credential, Denial, Level, Resource};
use lictor_backend::{
    Request, Response,
    forward::{ANSWER_LIMIT, AskError},
    write_batches::{Recipient, WriteBatches, WriteResult},
};
use lictor_catalog::command::{Command, KeyCommand, Operation, SessionCommand};
use tokio::time::timeout;

use crate::{archive::ArchiveService, consensus::Consensus, leader::sessions::SessionTimers};

/// The parts of a server that execute requests.
pub struct Executor {
    /// The Raft node.
    pub consensus: Arc<dyn Consensus>,
    /// The writes of this server's own clients.
    writes: Arc<WriteBatches<Proposals>>,
    /// The expiry timers of sessions.
    pub sessions: Arc<SessionTimers>,
    /// Saves and restores the registry.
    pub archives: Arc<ArchiveService>,
    /// Checks tokens and permissions.
    pub authority: Arc<Authority>,
}

/// Proposes batches of commands to this Raft node.
struct Proposals(Arc<dyn Consensus>);

impl Recipient for Proposals {
    type Write = Command;

    /// The values of keys. Everything else is small.
    fn bytes(command: &Command) -> usize {
        match command {
            Command::Key(write) => value_bytes(write),
            Command::Transaction(operations) => {
                let writes = operations.iter().filter_map(|operation| match operation {
                    Operation::Key(write) => Some(write),
                    _ => None,
                });
                writes.map(value_bytes).sum()
            }
            _ => 0,
        }
    }

    async fn execute(&self, writes: Vec<Command>) -> Result<Vec<WriteResult>, AskError> {
        let written = timeout(ANSWER_LIMIT, self.0.propose_all(writes)).await;
        written.map_err(|_| AskError::Unknown("not committed in time".into()))
    }
}

fn value_bytes(write: &KeyCommand) -> usize {
    match write {
        KeyCommand::Set(entry)
        | KeyCommand::Cas(entry, _)
        | KeyCommand::Acquire(entry, _)
        | KeyCommand::Release(entry, _) => entry.value.len(),
        KeyCommand::Delete(_) | KeyCommand::DeleteCas(..) | KeyCommand::DeleteTree(_) => 0,
    }
}

impl Executor {
    /// Creates the executor of the server with this Raft node.
    #[must_use]
    pub fn new(
        consensus: Arc<dyn Consensus>,
        sessions: Arc<SessionTimers>,
        archives: Arc<ArchiveService>,
        authority: Arc<Authority>,
    ) -> Arc<Self> {
        let writes = WriteBatches::new(Proposals(consensus.clone()));
        Arc::new(Self { consensus, writes, sessions, archives, authority })
    }

    /// Executes a request on this server, if the credential `by` has the permission. An upload is taken out of the
    /// request.
    ///
    /// # Errors
    /// [`AskError`]: `NotLeader` if only the leader can execute the request.
    pub async fn execute(&self, request: &mut Request, by: &Credential) -> Result<Response, AskError> {
        self.authorize(request, by).await?;
        match request {
            Request::Write(command) => self.writes.write(command.clone()).await.map(Response::Written),
            Request::Barrier(consistency) => self.consensus.read_index(*consistency).await.map(Response::Index),
            Request::Servers { any_server } => self.consensus.report(*any_server).map(Response::Servers),
            // The server's own handlers answer from its view and do not forward.
            Request::Fetch(_) => Err(AskError::Rejected("a server tried to forward a request to itself".into())),
            Request::Renew(session) => match self.sessions.renew(*session) {
                Some(exists) => Ok(Response::Renewed(exists)),
                None => Err(AskError::NotLeader { leader: self.consensus.leader() }),
            },
            Request::SaveArchive(options) => self.archives.save(*options).await.map(Response::Archive),
            Request::RestoreArchive(archive) => self.archives.restore(mem::take(archive)).await.map(Response::Restored),
            Request::ChangeServers(change) => self.consensus.change_servers(change).await.map(Response::Changed),
        }
    }

    /// Checks that the caller has the permission for a request.
    async fn authorize(&self, request: &mut Request, by: &Credential) -> Result<(), Denial> {
        let (resource, level) = match request {
            Request::Write(command) => return self.authority.authorize(by, command).await,
            // Permission to destroy a session includes permission to renew it.
            Request::Renew(session) => {
                return self.authority.authorize(by, &Command::Session(SessionCommand::Destroy(*session))).await;
            }
            // Nodes send barriers on their own behalf, which the Registry service checks. The HTTP interface
            // authorizes the requests that it answers.
            Request::Barrier(_) | Request::Fetch(_) => return Ok(()),
            Request::Servers { .. } => (Resource::Operator, Level::Read),
            Request::SaveArchive(_) | Request::RestoreArchive(_) => (Resource::Acl, Level::Write),
            Request::ChangeServers(_) => (Resource::Operator, Level::Write),
        };
        self.authority.require(by, resource, level, "").await
    }
}

#[cfg(test)]
mod tests {
    use lictor_catalog::command::KeyEntry;

    use super::*;

    #[test]
    fn the_size_of_a_write_contains_all_values() {
        let set = |bytes| KeyCommand::Set(KeyEntry { value: vec![0; bytes].into(), ..KeyEntry::default() });
        let operations = vec![Operation::Key(set(3)), Operation::GetKey("a".into()), Operation::Key(set(4))];
        for (command, bytes) in [
            (Command::Key(set(5)), 5),
            (Command::Key(KeyCommand::Delete("a".into())), 0),
            (Command::Transaction(operations), 7),
            (Command::UpdateCoordinates(Vec::new()), 0),
        ] {
            assert_eq!(Proposals::bytes(&command), bytes, "{command:?}");
        }
    }
}
