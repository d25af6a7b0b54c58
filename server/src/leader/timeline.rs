//! The leader's duties for the timeline: it applies its settings, and lets old entries expire.

use std::{sync::Arc, time::Duration};

use lictor_base::{tasks::Tasks, ticks::next_tick, time::Time};
use lictor_config::Config;
use lictor_registry::{
    command::{Command, TimelineCommand},
    level::Feature,
    model::{Index, NodeName, timeline::Exclusions},
    state::{Retention, State},
    view::Reader,
};
use tokio::{
    task::JoinError,
    time::{sleep, timeout},
};

use crate::raft::RaftNode;

/// The time between two comparisons of the timeline with its limits.
const EXPIRY_PAUSE: Duration = Duration::from_millis(500);
/// The same without writes.
const IDLE_PAUSE: Duration = Duration::from_secs(4);
/// The pause ends this early once [`BUSY_COMMANDS`] commands are applied. Entries written between two comparisons
/// exceed the limit, and the file keeps that size.
const BUSY_PAUSE: Duration = Duration::from_millis(50);
const BUSY_COMMANDS: u64 = 8;

/// The keys that this server does not record. `None` if the timeline is disabled.
pub fn exclusions(config: &Config) -> Option<Arc<Exclusions>> {
    let values = &config.values;
    let prefixes = values.history_exclude_prefixes.clone();
    let locked = values.history_exclude_locked;
    values.history_enabled.then(|| Arc::new(Exclusions { prefixes, locked }))
}

/// The command with which a leader begins its term, unless `state` has it.
pub(super) fn command(
    state: &State,
    leader: &NodeName,
    term: u64,
    exclusions: Option<Arc<Exclusions>>,
) -> Option<Command> {
    let head = state.timeline();
    let is_applied = head.exclusions == exclusions && (head.term == term || exclusions.is_none());
    let lead = TimelineCommand::Lead { leader: leader.clone(), term, exclusions };
    (state.level().has(Feature::Timeline) && !is_applied).then_some(Command::Timeline(lead))
}

/// Starts the task that proposes expiries while this server leads.
pub fn start(config: &Config, raft: RaftNode, reader: Reader, tasks: &Tasks) {
    let retention =
        Retention { max_age: config.values.history_max_age, max_bytes: config.values.history_max_bytes as u64 };
    let stopping = tasks.stopping();
    tasks.spawn("expiry of the history", async move {
        let mut checked = Index(0);
        while stopping.run_until_cancelled(next_check(&reader, checked)).await.is_some() {
            checked = reader.base().index();
            if !raft.is_leader() {
                continue;
            }
            let state = reader.base_with_keys();
            let expiry = tokio::task::spawn_blocking(move || state.expiry(retention, Time::now()));
            if let Some(expiry) = expiry.await?
                && let Some(Err(error)) = stopping.run_until_cancelled(raft.propose(Command::Timeline(expiry))).await
            {
                tracing::debug!(%error, "cannot expire old entries of the history; retrying");
            }
        }
        Ok::<_, JoinError>(())
    });
}

/// Without a write after the index `checked`, only the age of entries can require an expiry.
async fn next_check(reader: &Reader, checked: Index) {
    tokio::select! {
        () = reader.reach(Index(checked.0.saturating_add(1))) => pause(reader).await,
        () = next_tick(IDLE_PAUSE) => {}
    }
}

async fn pause(reader: &Reader) {
    let busy = Index(reader.base().index().0.saturating_add(BUSY_COMMANDS));
    sleep(BUSY_PAUSE).await;
    let _ = timeout(EXPIRY_PAUSE.saturating_sub(BUSY_PAUSE), reader.reach(busy)).await;
}

#[cfg(test)]
mod tests {
    use lictor_registry::state::StateWithKeys;
    use lictor_registry::{command::KeyCommand, view};
    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn many_writes_shorten_the_pause() {
        for (index, expected) in [(1, EXPIRY_PAUSE), (100, BUSY_PAUSE)] {
            let (mut writer, reader) = view::new();
            let mut state = StateWithKeys::default();
            state.apply(Index(index), Time(0), &Command::Key(KeyCommand::Delete("a".into())));

            let start = Instant::now();
            tokio::join!(pause(&reader), async { writer.replace(state) });
            assert_eq!(start.elapsed(), expected);
        }
    }
}
