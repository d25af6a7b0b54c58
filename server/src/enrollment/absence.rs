//! The leader deletes the issued tokens of hosts that have not been in the catalog for a long time.
//!
//! A host that is switched off leaves the catalog too, and needs its tokens when it returns. So the leader first notes the absence in
//! their descriptions, where later leaders and operators see it.

use std::{collections::HashMap, sync::Arc, time::Duration};

use lictor_acl::{
    Settings,
    host_token::{self, HostToken},
};
use lictor_base::{tasks::Tasks, time::Time};
use lictor_config::Config;
use lictor_registry::{
    command::{AccessCommand, Command, Named, Presence},
    model::AccessToken,
    state::{AccessRow, State},
    view::Reader,
};
use uuid::Uuid;

use crate::raft::RaftNode;

/// The time between two sweeps. A short limit shortens it.
const PAUSE: Duration = Duration::from_secs(60);
const MIN_PAUSE: Duration = Duration::from_millis(500);
/// A leader acts only on an absence in this many sweeps in a row. So a reboot causes no write, and hosts have time to
/// return after a restore or an outage of the whole cluster.
const SWEEPS: u32 = 10;

/// Starts the task, unless it is switched off.
pub(super) fn start(config: Arc<Config>, raft: RaftNode, reader: Reader, tasks: &Tasks) {
    let limit = config.values.forget_hosts_after;
    if limit.is_zero() {
        return;
    }
    tasks.spawn_loop("tokens of absent hosts", async move {
        let mut absences = Absences { limit, sweeps: HashMap::new() };
        loop {
            tokio::time::sleep((limit / SWEEPS).clamp(MIN_PAUSE, PAUSE)).await;
            if !raft.is_leader() {
                absences.sweeps.clear();
                continue;
            }
            let due = absences.sweep(&reader.base(), &config.acl.settings);
            for accessor in due {
                // From the current row, because an update also writes the grants.
                let Some(command) = absences.command(&reader.base(), accessor, Time::now()) else { continue };
                if let Err(error) = raft.propose(Command::Access(command)).await {
                    tracing::debug!(%error, "cannot update the tokens of absent hosts; retrying");
                    break;
                }
            }
        }
    });
}

struct Absences {
    limit: Duration,
    /// By accessor ID, how many sweeps in a row have missed the token's node.
    sweeps: HashMap<Uuid, u32>,
}

impl Absences {
    /// Returns the tokens whose hosts are absent or have returned.
    fn sweep(&mut self, state: &State, settings: &Settings) -> Vec<Uuid> {
        let before = std::mem::take(&mut self.sweeps);
        let mut due = Vec::new();
        for (host, token) in host_token::all(state, settings) {
            if state.node(host.node).is_some() {
                due.extend(host.absent_since.map(|_| token.accessor));
                continue;
            }
            let count = before.get(&token.accessor).map_or(1, |count| count.saturating_add(1));
            self.sweeps.insert(token.accessor, count);
            due.extend((count >= SWEEPS).then_some(token.accessor));
        }
        due
    }

    fn command(&self, state: &State, accessor: Uuid, now: Time) -> Option<AccessCommand> {
        let token = state.access_token(accessor)?;
        let host = HostToken::of(token)?;
        let absent_since = match host.absent_since {
            _ if state.node(host.node).is_some() => None,
            None => Some(now),
            Some(since) => {
                let is_over = Duration::from_millis(now.0.saturating_sub(since.0)) >= self.limit;
                return is_over.then(|| AccessCommand::Remove(vec![AccessRow::TokenGone(accessor)]));
            }
        };
        let description = HostToken { absent_since, ..host }.description();
        let row = AccessRow::Token(Arc::new(AccessToken { description, ..AccessToken::clone(token) }));
        Some(AccessCommand::Put { row, named: Named::default(), presence: Presence::Present })
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::state::StateWithKeys;
    use lictor_registry::{
        command::{Deregistration, Registration},
        model::{Index, Node, Secret},
        state::{Loader, Record},
    };

    use super::*;

    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn tokens_end_only_after_an_uninterrupted_absence() {
        let id = Uuid::from_u128(7);
        let description = "Agent of node web, issued by auto_config".into();
        let token = AccessToken { description, ..AccessToken::new(id, Secret::new("secret")) };
        let mut loader = Loader::default();
        loader.push(Record::Access(AccessRow::Token(Arc::new(token))));
        let mut state = loader.finish(Index(1));
        let apply =
            |state: &mut StateWithKeys, command| drop(state.apply(Index(state.index().0 + 1), Time(1), &command));

        // The day, whether the node is there, the sweeps of a new leader, and the day in the token, if it exists.
        for (day, is_present, sweeps, expected) in [
            (1, false, SWEEPS - 1, Some(None)),
            (2, false, SWEEPS, Some(Some(2))),
            (31, false, SWEEPS, Some(Some(2))),
            (40, false, SWEEPS - 1, Some(Some(2))),
            (40, true, 1, Some(None)),
            (41, false, SWEEPS, Some(Some(41))),
            (71, false, SWEEPS, None),
        ] {
            let node = Node { name: "Web".into(), address: "192.0.2.1".into(), ..Node::default() };
            let change = match is_present {
                true => Command::Register(Box::new(Registration { node, ..Registration::default() })),
                false => Command::Deregister(Deregistration::Node(node.name)),
            };
            apply(&mut state, change);

            let mut absences = Absences { limit: Duration::from_millis(30 * DAY_MS), sweeps: HashMap::new() };
            let due: Vec<_> = (0..sweeps).flat_map(|_| absences.sweep(&state, &Settings::default())).collect();
            if let Some(command) = due.first().and_then(|id| absences.command(&state, *id, Time(day * DAY_MS))) {
                apply(&mut state, Command::Access(command));
            }
            let host = state.access_token(id).and_then(|token| HostToken::of(token));
            assert_eq!(host.map(|host| host.absent_since.map(|time| time.0 / DAY_MS)), expected, "day {day}");
        }
    }
}
