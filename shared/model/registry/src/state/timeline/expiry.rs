//! Decides which entries expire. The leader proposes the result, so that all servers remove the same ones.
//!
//! Each expiry makes the servers commit their databases. So it waits until it can remove a share of the limit in one
//! command.

use std::time::Duration;

use lictor_base::time::Time;

use crate::{
    command::TimelineCommand,
    model::{Index, timeline::Log},
    state::StateWithKeys,
};

/// Entries are kept for up to this part of their age limit longer.
const AGE_SLACK_DIVISOR: u32 = 64;
/// A timeline that is too large loses this part of its size limit in addition.
const SIZE_SLACK_DIVISOR: u64 = 16;

/// The limits of the timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub max_age: Duration,
    /// For both logs together. The larger one loses entries.
    pub max_bytes: u64,
}

impl Retention {
    /// The room that an expiry leaves below the size limit.
    pub fn slack_bytes(self) -> u64 {
        self.max_bytes / SIZE_SLACK_DIVISOR
    }
}

/// Measures the growth of a timeline between two states, without reading from the disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct GrowthMark {
    /// The state's index.
    pub index: Index,
    appended_bytes: u64,
    stored_at: Index,
}

impl GrowthMark {
    /// `None` after a commit: only then do the entries of large deleted trees have a size.
    pub fn bytes_since(self, earlier: Self) -> Option<u64> {
        self.appended_bytes.checked_sub(earlier.appended_bytes).filter(|_| self.stored_at == earlier.stored_at)
    }
}

impl StateWithKeys {
    pub fn growth_mark(&self) -> GrowthMark {
        let logs = &self.timeline.logs;
        GrowthMark { index: self.index, appended_bytes: logs.appended_bytes, stored_at: logs.stored_at }
    }

    /// The command that removes entries beyond the limits, if there are enough of them. Reads from the disk.
    pub fn expiry(&self, retention: Retention, now: Time) -> Option<TimelineCommand> {
        self.timeline.head.exclusions.as_ref()?;
        let by_age = Log::ALL.iter().filter_map(|log| Some((*log, self.too_old(*log, retention.max_age, now)?)));
        let mut excesses = self.too_large(retention).into_iter().chain(by_age);
        excesses.find_map(|(log, index)| Some(TimelineCommand::Expire(log, self.timeline.last_mark(log, index)?)))
    }

    /// Until the next commit, the sizes include expired entries. These are the oldest, so the result is the same
    /// without them.
    fn too_large(&self, retention: Retention) -> Option<(Log, Index)> {
        let logs = &self.timeline.logs;
        let total: u64 = Log::ALL.iter().map(|log| logs.bytes(*log)).sum();
        let log = *Log::ALL.iter().max_by_key(|log| logs.bytes(**log)).filter(|_| total > retention.max_bytes)?;

        let mut excess = total - retention.max_bytes + retention.slack_bytes();
        let first_kept = logs.sizes(log).find(|(_, bytes)| {
            let is_kept = excess == 0;
            excess = excess.saturating_sub(*bytes);
            is_kept
        });
        let Some((first_kept, _)) = first_kept else { return Some((log, self.index)) };

        // The entries of one command expire together, even if they fill more blocks than necessary.
        let is_first = logs.sizes(log).next().is_some_and(|(first, _)| first == first_kept);
        Some((log, Index(first_kept.0 - u64::from(!is_first))))
    }

    fn too_old(&self, log: Log, max_age: Duration, now: Time) -> Option<Index> {
        let ago = |age: Duration| Time(now.0.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX)));
        let forgotten = self.timeline.head.forgotten[log as usize].index;
        let first = self.timeline.logs.sizes(log).map(|(index, _)| index).find(|index| *index > forgotten);
        let oldest = self.timeline.last_mark(log, first.unwrap_or(self.index))?;
        if oldest.time > ago(max_age.saturating_add(max_age / AGE_SLACK_DIVISOR)) {
            return None;
        }
        Some(self.timeline.index_at(log, ago(max_age), self.index).unwrap_or(oldest.index))
    }
}
