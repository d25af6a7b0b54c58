//! The write of one group: sends its commands to the servers, and logs the changed registrations.

use lictor_acl::Credential;
use lictor_backend::BackendError;
use lictor_registry::{
    command::{Command, Deregistration, Outcome, Refusal, Written},
    model::{
        CheckId, Index, ServiceId,
        timeline::{Author, Cause, Sender},
    },
    state::State,
};

use super::unseen::CommittedWrite;
use crate::{Agent, host_file::Registered};

/// Why a write failed.
pub(super) enum WriteError {
    /// The outcome is unknown: the command may still be committed.
    Unreachable(BackendError),
    /// The registry does not accept the command.
    Refused(Refusal),
    /// No token has the permission.
    Denied(String),
}

pub(super) struct GroupWrite {
    commands: Vec<Command>,
    /// The tokens to try, in order.
    credentials: Vec<Credential>,
    changes: Vec<RegistrationChange>,
}

impl GroupWrite {
    pub(super) fn new(commands: Vec<Command>, credentials: Vec<Credential>, base: &State) -> Self {
        let changes = registration_changes(&commands, base);
        Self { commands, credentials, changes }
    }

    /// Whether it does more than update existing checks. Such a write invalidates the checkpoint.
    pub(super) fn changes_registrations(&self) -> bool {
        !self.changes.is_empty()
    }

    /// Does not wait for the view.
    pub(super) async fn send(self, agent: &Agent) -> Result<CommittedWrite, WriteError> {
        let host_file = agent.inner.host_file.get().filter(|_| self.changes_registrations());
        let invalidate_checkpoint = async {
            if let Some((file, _)) = host_file {
                file.update(|content| content.registered = Registered::Changing).await;
            }
        };
        let ((), written) = tokio::join!(invalidate_checkpoint, write_all(agent, self.commands, &self.credentials));

        if written.is_ok() {
            self.changes.into_iter().for_each(RegistrationChange::log);
        }
        written
    }
}

async fn write_all(
    agent: &Agent,
    commands: Vec<Command>,
    credentials: &[Credential],
) -> Result<CommittedWrite, WriteError> {
    let with_author = |command: Command| {
        let sender = Sender { node: agent.inner.node.name.clone(), address: None };
        command.by(Author { sender, ..Cause::Agent.into() })
    };
    let commands: Vec<Command> = commands.into_iter().map(with_author).collect();

    let mut last = Index(0);
    for command in &commands {
        match write_command(agent, command, credentials).await {
            Ok(Written { outcome: Outcome::Refused(refusal), .. }) => return Err(WriteError::Refused(refusal)),
            Ok(Written { index, .. }) => last = last.max(index),
            Err(BackendError::Denied(denial)) => return Err(WriteError::Denied(denial)),
            Err(error) => return Err(WriteError::Unreachable(error)),
        }
    }
    Ok(CommittedWrite { index: last, commands })
}

/// Writes with the first credential that has the permission. If all are denied, the first denial is the most useful.
async fn write_command(agent: &Agent, command: &Command, credentials: &[Credential]) -> Result<Written, BackendError> {
    let mut first_denial = None;
    for credential in credentials {
        match agent.inner.backend.commit(command.clone(), credential).await {
            Err(denial @ BackendError::Denied(_)) => first_denial = first_denial.or(Some(denial)),
            result => return result,
        }
    }
    Err(first_denial.unwrap_or(BackendError::NoServers))
}

/// A change that is logged after its commit. A check's new status was logged before.
enum RegistrationChange {
    Service(ServiceId),
    Check(CheckId),
    Node,
    ServiceRemoved(ServiceId),
    CheckRemoved(CheckId),
}

impl RegistrationChange {
    /// The messages are Consul's, because scripts search for them.
    fn log(self) {
        match self {
            Self::Service(service) => tracing::info!(%service, "Synced service"),
            Self::Check(check) => tracing::info!(%check, "Synced check"),
            Self::Node => tracing::info!("Synced node info"),
            Self::ServiceRemoved(service) => tracing::info!(%service, "Deregistered service"),
            Self::CheckRemoved(check) => tracing::info!(%check, "Deregistered check"),
        }
    }
}

fn registration_changes(commands: &[Command], base: &State) -> Vec<RegistrationChange> {
    let mut changes = Vec::new();
    for command in commands {
        match command {
            Command::Register(registration) => {
                let node = &registration.node.name;
                changes.extend((!registration.skip_node_update).then_some(RegistrationChange::Node));
                changes
                    .extend(registration.service.iter().map(|service| RegistrationChange::Service(service.id.clone())));
                let new = registration.checks.iter().filter(|check| base.node_check(node, &check.id).is_none());
                changes.extend(new.map(|check| RegistrationChange::Check(check.id.clone())));
            }
            Command::Deregister(Deregistration::Service(_, id)) => {
                changes.push(RegistrationChange::ServiceRemoved(id.clone()))
            }
            Command::Deregister(Deregistration::Check(_, id)) => {
                changes.push(RegistrationChange::CheckRemoved(id.clone()))
            }
            _ => {}
        }
    }
    changes
}
