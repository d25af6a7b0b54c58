//! The leader's duties for the timeline: it applies its settings, and lets old entries expire.

use std::{
    iter,
    sync::{Arc, Once},
    time::Duration,
};

use lictor_base::{tasks::Tasks, ticks::next_tick, time::Time};
use lictor_config::Config;
use lictor_registry::{
    command::{Command, TimelineCommand},
    model::{
        Index, NodeName,
        timeline::{Exclusions, Log},
    },
    state::{GrowthMark, Retention, State, StateWithKeys},
    view::Reader,
};
use tokio::{task::JoinError, time::timeout};

use crate::raft::{HistoryPressure, RaftNode};

/// The longest time between two comparisons of the timeline with its limits.
const EXPIRY_PAUSE: Duration = Duration::from_millis(500);
/// The same without writes.
const IDLE_PAUSE: Duration = Duration::from_secs(4);
/// The size of the entry for a command that replaces a value of the usual maximum size.
const LARGE_ENTRY_BYTES: u64 = 512 << 10;
/// The most commands between two looks at the growth. The view keeps each awaited index until it has it.
const MAX_UNSEEN_COMMANDS: u64 = 256;
/// A smaller timeline is not worth shortening for a disk.
const MIN_SHORTENED_BYTES: u64 = 1 << 20;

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
    (!is_applied).then_some(Command::Timeline(lead))
}

/// Starts the task that proposes expiries while this server leads.
pub fn start(config: &Config, raft: RaftNode, reader: Reader, tasks: &Tasks) {
    let retention =
        Retention { max_age: config.values.history_max_age, max_bytes: config.values.history_max_bytes as u64 };
    let stopping = tasks.stopping();
    tasks.spawn("expiry of the history", async move {
        let mut checked = GrowthMark::default();
        while stopping.run_until_cancelled(next_check(&reader, checked, retention.slack_bytes())).await.is_some() {
            let state = reader.base_with_keys();
            checked = state.growth_mark();
            if !raft.is_leader() {
                continue;
            }
            let node = raft.clone();
            let expiry = tokio::task::spawn_blocking(move || {
                state.expiry(retention, Time::now()).or_else(|| early_expiry(&state, retention, &node))
            });
            if let Some(expiry) = expiry.await?
                && let Some(Err(error)) = stopping.run_until_cancelled(raft.propose(Command::Timeline(expiry))).await
            {
                tracing::debug!(%error, "cannot expire old entries of the history; retrying");
            }
        }
        Ok::<_, JoinError>(())
    });
}

/// Makes room on the servers' disks. A deletion moves its values to the timeline, so it frees nothing until they expire.
/// A disk that other programs have filled costs no entries.
fn early_expiry(state: &StateWithKeys, retention: Retention, raft: &RaftNode) -> Option<TimelineCommand> {
    static WARNING: Once = Once::new();
    let now = Time::now();
    let expiry = match raft.history_pressure() {
        HistoryPressure::None => return None,
        HistoryPressure::OldestEntries => {
            let limits = iter::successors(Some(retention.max_bytes), |bytes| Some(bytes / 8 * 7));
            let mut limits = limits.take_while(|bytes| *bytes >= MIN_SHORTENED_BYTES);
            limits.find_map(|max_bytes| state.expiry(Retention { max_bytes, ..retention }, now))?
        }
        HistoryPressure::DeletedValues => {
            // The values that do not fit are the newest, so all versions expire.
            let all = state.expiry(Retention { max_age: Duration::ZERO, max_bytes: u64::MAX }, now);
            all.filter(|expiry| matches!(expiry, TimelineCommand::Expire(Log::Versions, _)))?
        }
    };
    WARNING.call_once(|| tracing::warn!("the disk has no room for the history; its oldest entries expire early"));
    Some(expiry)
}

/// Without a write since `checked`, only the age of entries can require an expiry.
///
/// Entries beyond the limit are committed too, and the file keeps that size. So the pause ends as soon as the timeline may
/// have grown by `slack_bytes`, whatever the rate of writes is.
async fn next_check(reader: &Reader, checked: GrowthMark, slack_bytes: u64) {
    tokio::select! {
        () = reader.reach(Index(checked.index.0.saturating_add(1))) => {
            let _ = timeout(EXPIRY_PAUSE, growth(reader, checked, slack_bytes)).await;
        }
        () = next_tick(IDLE_PAUSE) => {}
    }
}

/// Returns when the timeline may have grown by `bytes`. It looks again when large entries could have added the rest.
async fn growth(reader: &Reader, since: GrowthMark, bytes: u64) {
    loop {
        let now = reader.base_with_keys().growth_mark();
        let Some(grown) = now.bytes_since(since).filter(|grown| *grown < bytes) else { return };
        let commands = (bytes - grown).div_ceil(LARGE_ENTRY_BYTES).min(MAX_UNSEEN_COMMANDS);
        reader.reach(Index(now.index.0.saturating_add(commands))).await;
    }
}

#[cfg(test)]
mod tests {
    use lictor_base::cluster::ClusterId;
    use lictor_registry::{
        command::{KeyCommand, KeyEntry},
        state::StateWithKeys,
        view,
    };
    use tokio::time::{Instant, sleep};
    use uuid::Uuid;

    use super::*;

    const SLACK_BYTES: u64 = 250_000;
    const WRITE_TIME: Duration = Duration::from_millis(1);

    fn apply(state: &mut StateWithKeys, command: &Command) {
        state.apply(Index(state.index().0 + 1), Time(0), command);
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_ends_when_writes_have_filled_the_slack() {
        // The first write has no former value.
        for (value_bytes, expected) in [(100, WRITE_TIME + EXPIRY_PAUSE), (100_000, WRITE_TIME * 4)] {
            let (mut writer, reader) = view::new();
            let mut state = StateWithKeys::default();
            apply(&mut state, &Command::Identify(ClusterId(Uuid::from_u128(1))));
            let lead = command(&state, &"server".into(), 1, Some(Arc::default())).unwrap();
            apply(&mut state, &lead);
            let checked = state.growth_mark();

            let writes = async {
                for number in 0..1000 {
                    sleep(WRITE_TIME).await;
                    let value = format!("{number:10}").repeat(value_bytes / 10).into();
                    let entry = KeyEntry { key: "a".into(), value, flags: 0 };
                    apply(&mut state, &Command::Key(KeyCommand::Set(entry)));
                    writer.replace(state.clone());
                }
            };
            let start = Instant::now();
            tokio::select! {
                () = next_check(&reader, checked, SLACK_BYTES) => assert_eq!(start.elapsed(), expected),
                () = writes => panic!("no check with values of {value_bytes} bytes"),
            }
        }
    }
}
