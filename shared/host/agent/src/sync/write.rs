//! The write of one group: sends its commands to the servers, and logs the changed registrations.

use lictor_acl::Credential;
use lictor_backend::BackendError;
use lictor_registry::{
    command::{Command, Deregistration, Outcome, Refusal, Written},
    model::{
        CheckId, Index, Key, ServiceId,
        timeline::{Author, Cause, Sender},
    },
    state::State,
};

use crate::{Agent, host_file::Registered};

/// Why a write failed.
pub(super) enum WriteError {
    Unreachable(BackendError),
    Refused(Refusal),
    Denied(String),
}

pub(super) async fn write(
    agent: Agent,
    group: Key,
    commands: Vec<Command>,
    by: Vec<Credential>,
    news: Vec<CommittedChange>,
) -> (Key, Result<Index, WriteError>) {
    let announce = async {
        if let Some((file, _)) = agent.inner.host_file.get().filter(|_| !news.is_empty()) {
            file.update(|content| content.registered = Registered::Changing).await;
        }
    };
    let ((), written) = tokio::join!(announce, write_all(&agent, commands, &by));
    if written.is_ok() {
        news.into_iter().for_each(CommittedChange::log);
    }
    (group, written)
}

/// Writes each command with the first credential that may. Returns the index of the last one.
async fn write_all(agent: &Agent, commands: Vec<Command>, by: &[Credential]) -> Result<Index, WriteError> {
    let mut last = Index(0);
    for command in commands {
        let sender = Sender { node: agent.inner.node.name.clone(), address: None };
        let command = command.by(Author { sender, ..Cause::Agent.into() });
        let mut written = Err(BackendError::NoServers);
        for credential in by {
            let result = agent.inner.backend.write(command.clone(), credential).await;
            let is_denied = matches!(result, Err(BackendError::Denied(_)));
            // The first token's denial says most.
            if !is_denied || !matches!(written, Err(BackendError::Denied(_))) {
                written = result;
            }
            if !is_denied {
                break;
            }
        }
        match written {
            Err(BackendError::Denied(denial)) => return Err(WriteError::Denied(denial)),
            Ok(Written { outcome: Outcome::Refused(refusal), .. }) => {
                return Err(WriteError::Refused(refusal));
            }
            Ok(Written { index, .. }) => last = last.max(index),
            Err(error) => return Err(WriteError::Unreachable(error)),
        }
    }
    Ok(last)
}

/// The log message for a group that the servers have committed. A check's new status was logged before.
pub(super) enum CommittedChange {
    Service(ServiceId),
    Check(CheckId),
    Node,
    ServiceGone(ServiceId),
    CheckGone(CheckId),
}

impl CommittedChange {
    /// The messages are Consul's, because scripts search for them.
    fn log(self) {
        match self {
            Self::Service(service) => tracing::info!(%service, "Synced service"),
            Self::Check(check) => tracing::info!(%check, "Synced check"),
            Self::Node => tracing::info!("Synced node info"),
            Self::ServiceGone(service) => tracing::info!(%service, "Deregistered service"),
            Self::CheckGone(check) => tracing::info!(%check, "Deregistered check"),
        }
    }
}

pub(super) fn news(commands: &[Command], base: &State) -> Vec<CommittedChange> {
    let mut news = Vec::new();
    for command in commands {
        match command {
            Command::Register(registration) => {
                let node = &registration.node.name;
                news.extend((!registration.skip_node_update).then_some(CommittedChange::Node));
                news.extend(registration.service.iter().map(|service| CommittedChange::Service(service.id.clone())));
                let new = registration.checks.iter().filter(|check| base.node_check(node, &check.id).is_none());
                news.extend(new.map(|check| CommittedChange::Check(check.id.clone())));
            }
            Command::Deregister(Deregistration::Service(_, id)) => news.push(CommittedChange::ServiceGone(id.clone())),
            Command::Deregister(Deregistration::Check(_, id)) => news.push(CommittedChange::CheckGone(id.clone())),
            _ => {}
        }
    }
    news
}
