//! Executes requests on this server, for its backend and for other nodes that call the Registry service.
//!
//! A quorum confirms every current read, and concurrent reads share one confirmation. A lease would save that round
//! trip, but it depends on clocks, and on no host imitating the end of the leader's process. Without one, the other
//! servers can replace a dead leader immediately (`raft/node/leader_death.rs`).

use std::{mem, sync::Arc};

use lictor_acl::{Authority, Credential, Level, Resource};
use lictor_backend::{
    Request, Response,
    coalesce::{Coalesce, SharedRequest},
    forward::AskError,
    write_batches::{Recipient, WriteBatches, WriteResult},
};
use lictor_base::tasks::Tasks;
use lictor_registry::{
    command::{Command, KeyCommand, Operation, Outcome, Premise, Refusal, SessionCommand, Written},
    model::Index,
    view::Reader,
};
use tokio::sync::{Mutex, OnceCell};

use crate::{
    backups::ArchiveService,
    consensus::Consensus,
    last_management,
    leader::{sessions::SessionTimers, upgrade::Upgrades},
    mesh,
    raft::{AwaitedAt, Initiator},
    request_limits::RequestLimiter,
    screening,
};

/// How often a write is authorized before it fails. Each further attempt needs a change of one of its rows, or of its token.
const MAX_AUTHORIZATIONS: usize = 16;

/// The parts of a server that execute requests.
pub struct Executor {
    pub consensus: Arc<dyn Consensus>,
    /// The writes of this server's own clients.
    writes: Arc<WriteBatches<Proposals>>,
    /// Concurrent reads share one confirmation by a quorum.
    confirmations: Arc<Coalesce<Confirmation>>,
    /// Writes with a false premise take turns. If they competed for a row again, only one of them would succeed each time.
    repetitions: Mutex<()>,
    /// Sheds load.
    pub(crate) limiter: RequestLimiter,
    /// The expiry timers of sessions.
    pub sessions: Arc<SessionTimers>,
    /// Saves and restores the registry.
    pub archives: Arc<ArchiveService>,
    /// Raises the cluster's level.
    pub upgrades: Arc<Upgrades>,
    /// Checks tokens and permissions.
    pub authority: Arc<Authority>,
    reader: Reader,
}

/// What the writes of one batch share during their admission.
pub(crate) struct Batch {
    has_leader: bool,
    barrier: OnceCell<Result<Index, AskError>>,
}

/// What to do with a write that is allowed.
pub(crate) enum Admission {
    /// Propose it with these premises.
    Propose(Vec<Premise>),
    /// It needs no permission and changes nothing, so it must not be proposed.
    Unchanged(Written),
}

/// Whether a write has had no effect, because the state has changed since its authorization.
pub(crate) fn needs_new_authorization(result: &WriteResult) -> bool {
    matches!(result, Ok(Written { outcome: Outcome::Refused(Refusal::FalsePremise), .. }))
}

/// Asks a quorum whether this server leads.
struct Confirmation(Arc<dyn Consensus>);

impl SharedRequest for Confirmation {
    type Output = Result<Index, AskError>;
    const NAME: &'static str = "raft.confirm";

    async fn ask(&self) -> Self::Output {
        self.0.read_index().await
    }
}

/// Proposes batches of commands to this Raft node.
struct Proposals(Arc<dyn Consensus>);

impl Recipient for Proposals {
    type Write = Command;

    /// The values of keys. Everything else is small.
    fn bytes(command: &Command) -> usize {
        match command.plain() {
            Command::Key(write) => write.value_bytes(),
            Command::Transaction(operations) => {
                let writes = operations.iter().filter_map(|operation| match operation {
                    Operation::Key(write) => Some(write),
                    _ => None,
                });
                writes.map(KeyCommand::value_bytes).sum()
            }
            _ => 0,
        }
    }

    async fn execute(&self, writes: Vec<Command>) -> Result<Vec<WriteResult>, AskError> {
        Ok(self.0.propose_all(writes, AwaitedAt::Leader).await)
    }
}

impl Executor {
    /// Creates the executor of the server with this Raft node.
    pub fn new(
        consensus: Arc<dyn Consensus>,
        sessions: Arc<SessionTimers>,
        archives: Arc<ArchiveService>,
        authority: Arc<Authority>,
        reader: Reader,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let writes = WriteBatches::new(Proposals(consensus.clone()));
        let confirmations = Coalesce::new(Confirmation(consensus.clone()), tasks.clone());
        let limiter = RequestLimiter::default();
        let upgrades = Upgrades::new(consensus.clone(), archives.clone(), tasks.clone());
        Arc::new(Self {
            consensus,
            writes,
            confirmations,
            repetitions: Mutex::default(),
            limiter,
            sessions,
            archives,
            upgrades,
            authority,
            reader,
        })
    }

    /// Executes a request on this server, if the credential `by` has the permission. An upload is taken out of the
    /// request.
    ///
    /// # Errors
    /// [`AskError`]: `NotLeader` if only the leader can execute the request.
    pub async fn execute(&self, request: &mut Request, by: &Credential) -> Result<Response, AskError> {
        self.authorize(request, by).await?;
        match request {
            Request::Write(command) | Request::Commit(command) => self.write(command, by).await.map(Response::Written),
            Request::Barrier => self.barrier().await.map(Response::Index),
            Request::Servers { any_server } => self.consensus.report(*any_server).map(Response::Servers),
            // A server's handlers forward only to another server that leads.
            Request::Fetch(_) => Err(AskError::Rejected("a server tried to forward a request to itself".into())),
            Request::Renew(session) => match self.sessions.renew(*session) {
                Some(exists) => Ok(Response::Renewed(exists)),
                None => Err(AskError::NotLeader { leader: self.consensus.leader() }),
            },
            Request::SaveArchive(options) => self.archives.save(*options).await.map(Response::Archive),
            Request::RestoreArchive { pieces, options } => {
                self.archives.restore(mem::take(pieces), *options, &self.authority, by).await.map(Response::Restored)
            }
            Request::ListBackups { .. } => Ok(Response::Backups(self.archives.list().await)),
            Request::ChangeServers(change) => self.consensus.change_servers(change).await.map(Response::Changed),
            Request::FinishUpgrade => self.upgrades.finish(Initiator::Operator).await.map(Response::Changed),
        }
    }

    pub(crate) async fn barrier(&self) -> Result<Index, AskError> {
        let stopping = || Err(AskError::Unsent("this server is stopping".into()));
        self.confirmations.ask().await.unwrap_or_else(stopping)
    }

    pub(crate) fn begin_batch(&self) -> Batch {
        Batch { has_leader: self.consensus.leader().is_some(), barrier: OnceCell::new() }
    }

    /// Authorizes and proposes a write, until it is applied to a state for which it was authorized.
    pub(crate) async fn write(&self, command: &mut Command, by: &Credential) -> WriteResult {
        for attempt in 0..MAX_AUTHORIZATIONS {
            let takes_turns = attempt > 0 || mesh::screening::takes_turns(command);
            let _turn = if takes_turns { Some(self.repetitions.lock().await) } else { None };
            let result = match self.admit(command, by, &self.begin_batch()).await? {
                Admission::Propose(premises) => self.writes.write(command.clone().assuming(premises)).await,
                Admission::Unchanged(written) => Ok(written),
            };
            if !needs_new_authorization(&result) {
                return result;
            }
        }
        Err(AskError::Rejected(format!("{}: try again", Refusal::FalsePremise)))
    }

    /// Checks that a write may be proposed now, and names its token.
    ///
    /// # Errors
    /// The caller lacks a permission, there is no leader, or the write is shed.
    pub(crate) async fn admit(
        &self,
        command: &mut Command,
        by: &Credential,
        batch: &Batch,
    ) -> Result<Admission, AskError> {
        // A leader without a majority would hold the write with an unknown outcome.
        if !batch.has_leader {
            return Err(AskError::NotLeader { leader: None });
        }
        let mut premises = self.authority.authorize(by, command).await?;
        if self.authority.is_unguarded(by, command) {
            self.reader.reach(batch.barrier.get_or_init(|| self.barrier()).await.clone()?).await;
            if let Some(written) = screening::without_effect(&self.reader.base_with_keys(), command) {
                return Ok(Admission::Unchanged(written));
            }
            // Its object may have appeared during the barrier.
            premises = self.authority.authorize(by, command).await?;
            let caller = self.authority.identify(by).await?;
            screening::check_queries(&self.reader.load(), &caller.rights, command)?;
        }

        premises.extend(last_management::check(&self.authority, &self.reader, by, command)?);
        screening::check_drains(&self.reader.load(), command)?;
        mesh::screening::check(&self.reader.load(), command)?;
        let rights = || self.authority.identify_locally(by).map(|caller| caller.rights.clone());
        mesh::screening::check_room(&self.reader.load(), command, rights)?;
        if self.limiter.sheds_write(command) {
            return Err(AskError::Shed);
        }
        command.set_token(self.authority.accessor(by));
        Ok(Admission::Propose(premises))
    }

    /// Checks that the caller has the permission for a request.
    async fn authorize(&self, request: &mut Request, by: &Credential) -> Result<(), AskError> {
        let (resource, level) = match request {
            // Permission to destroy a session includes permission to renew it.
            Request::Renew(session) => {
                self.authority.authorize(by, &Command::Session(SessionCommand::Destroy(*session))).await?;
                return Ok(());
            }
            // Nodes send barriers on their own behalf, which the Registry service checks. The HTTP interface
            // authorizes the requests that it answers, and `admit` the writes.
            Request::Write(_) | Request::Commit(_) | Request::Barrier | Request::Fetch(_) => return Ok(()),
            Request::Servers { .. } | Request::ListBackups { .. } => (Resource::Operator, Level::Read),
            Request::SaveArchive(_) | Request::RestoreArchive { .. } => (Resource::Acl, Level::Write),
            Request::ChangeServers(_) | Request::FinishUpgrade => (Resource::Operator, Level::Write),
        };
        Ok(self.authority.require(by, resource, level, "").await?)
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::command::KeyEntry;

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
