//! The leader deletes the issued tokens of hosts that have not been in the catalog for a long time.
//!
//! A host that is switched off leaves the catalog too, and needs its tokens when it returns. So the leader first notes the absence in
//! the registry, where later leaders and operators see it.

use std::{collections::HashMap, time::Duration};

use lictor_base::{tasks::Tasks, time::Time};
use lictor_registry::{
    command::{Command, HostCommand},
    model::{HostStatus, Key},
    state::State,
    view::Reader,
};

use crate::raft::{ProposeError, RaftNode};

/// The time between two sweeps. A short limit shortens it.
const PAUSE: Duration = Duration::from_mins(1);
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// A leader acts only on an absence in this many sweeps in a row. So a reboot causes no write, and hosts have time to
/// return after a restore or an outage of the whole cluster.
const SWEEPS: u32 = 10;

/// Starts the task. With a `limit` of zero, it deletes nothing.
pub(super) fn start(limit: Duration, raft: RaftNode, reader: Reader, tasks: &Tasks) {
    let limit = if limit.is_zero() { Duration::MAX } else { limit };
    tasks.spawn_loop("tokens of absent hosts", async move {
        let mut absences = Absences { limit, sweeps: HashMap::new() };
        loop {
            tokio::time::sleep((limit / SWEEPS).clamp(MIN_PAUSE, PAUSE)).await;
            if !raft.is_leader() {
                absences.sweeps.clear();
                continue;
            }
            let due = absences.sweep(&reader.base(), Time::now());
            if let Err(error) = propose_all(due, &raft).await {
                tracing::debug!(%error, "cannot update the tokens of absent hosts; retrying");
            }
        }
    });
}

async fn propose_all(due: Vec<HostCommand>, raft: &RaftNode) -> Result<(), ProposeError> {
    for command in due {
        // The state refuses it if the host has changed since the sweep.
        raft.propose(Command::Host(command)).await?;
    }
    Ok(())
}

struct Absences {
    limit: Duration,
    /// By name, how many sweeps in a row have missed the host's node.
    sweeps: HashMap<Key, u32>,
}

impl Absences {
    /// Returns the commands for the hosts that are absent or have returned.
    fn sweep(&mut self, state: &State, now: Time) -> Vec<HostCommand> {
        let before = std::mem::take(&mut self.sweeps);
        let mut due = Vec::new();
        for host in state.hosts().filter(|host| host.ended().is_none()) {
            let id = host.id.clone();
            if state.is_present(host) {
                if host.status != HostStatus::Joined {
                    due.push(HostCommand::NotePresence(id));
                }
                continue;
            }

            let count = before.get(&id.name.key()).map_or(1, |count| count.saturating_add(1));
            self.sweeps.insert(id.name.key(), count);
            match host.status {
                _ if count < SWEEPS => {}
                HostStatus::Absent(since) if Duration::from_millis(now.0.saturating_sub(since.0)) < self.limit => {}
                HostStatus::Absent(_) => due.push(HostCommand::Forget(id)),
                _ => due.push(HostCommand::NotePresence(id)),
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use lictor_registry::{
        command::{Deregistration, Registration},
        level::{ClusterLevel, LevelRise},
        model::{AccessToken, Check, Index, Node, SERF_HEALTH, Secret, TokenPurpose, timeline::Cause},
        state::{AccessRow, Loader, Record, StateWithKeys},
    };
    use uuid::Uuid;

    use super::*;

    const DAY_MS: u64 = 86_400_000;

    fn apply(state: &mut StateWithKeys, now: Time, command: &Command) {
        assert!(state.apply(Index(state.index().0 + 1), now, command).outcome.is_done());
    }

    fn state_with_host() -> StateWithKeys {
        let description = TokenPurpose::Agent.description("web");
        let token = AccessToken { description, is_local: true, ..AccessToken::new(Uuid::max(), Secret::new("secret")) };
        let mut loader = Loader::default();
        loader.push(Record::Access(AccessRow::Token(Arc::new(token))));
        let mut state = loader.finish(Index(1));
        apply(&mut state, Time(1), &Command::RaiseLevel(LevelRise::without_archive(ClusterLevel::SUPPORTED).into()));
        state
    }

    #[test]
    fn tokens_end_only_after_an_uninterrupted_absence() {
        let since = |day| Some(HostStatus::Absent(Time(day * DAY_MS)));
        let mut state = state_with_host();
        // The day, whether the node is there, the sweeps of a new leader, and the host's status.
        for (day, is_present, sweeps, expected) in [
            (1, false, SWEEPS - 1, Some(HostStatus::Joined)),
            (2, false, SWEEPS, since(2)),
            (31, false, SWEEPS, since(2)),
            (40, false, SWEEPS - 1, since(2)),
            (40, true, 1, Some(HostStatus::Joined)),
            (41, false, SWEEPS, since(41)),
            (71, false, SWEEPS, None),
        ] {
            let now = Time(day * DAY_MS);
            let node = Node { name: "Web".into(), address: "192.0.2.1".into(), ..Node::default() };
            let checks = vec![Check { id: SERF_HEALTH.into(), ..Check::default() }];
            let change = match is_present {
                true => Command::Register(Box::new(Registration { node, checks, ..Registration::default() })),
                false => Command::Deregister(Deregistration::Node(node.name)),
            };
            apply(&mut state, now, &change.by(Cause::Gossip));

            let mut absences = Absences { limit: Duration::from_millis(30 * DAY_MS), sweeps: HashMap::new() };
            let due = (0..sweeps).flat_map(|_| absences.sweep(&state, now));
            for command in due.map(Command::Host).collect::<Vec<_>>() {
                apply(&mut state, now, &command);
            }
            let status = state.current_host("web").map(|host| host.status);
            assert_eq!(status, expected, "day {day}");
            assert_eq!(state.access_token(Uuid::max()).is_some(), expected.is_some());
        }
    }
}
