//! The tables of the timeline, and the implementation of each [`TimelineCommand`].
//!
//! | table | key | row |
//! |---|---|---|
//! | versions | place | a change of a key, with its former value |
//! | events | place | a change of the catalog, of access control or of the cluster |
//! | purges | key or prefix | the index up to which its versions were removed |
//! | series | node, check ID | the recent changes of a check's status |
//!
//! Commands append the entries while they are applied (`recording`), so all servers have the same ones. The first two
//! tables are on disk (`logs`). They have no index: a reader scans backwards from the newest entry (`versions`,
//! `events`, `health`).
//!
//! **Limits.** The size of a log depends on when a server has committed it. So the leader decides what expires
//! (`expiry`), and proposes that as a command.
//!
//! Sidecars and archives get none of this, and a restore keeps it.

mod events;
mod excluded;
mod expiry;
mod health;
mod logs;
mod recording;
#[cfg(test)]
mod tests;
mod versions;

use std::sync::Arc;

use imbl::OrdMap;
use lictor_base::time::Time;

use self::logs::Logs;
pub use self::{
    expiry::{GrowthMark, Retention},
    health::{InstanceHealth, Slot},
    logs::StoredTimeline,
    versions::{AllKeys, Gap, GapReason, Incomplete, KeyDifference, KeyPage, PageLimits, Point, VisibleKeys},
};
use super::{
    Edit, Record, State, StateWithKeys, Table, Topic,
    apply::Changes,
    common_prefix,
    keys::expiring::Expiring,
    stored::{Edits, edits},
};
use crate::{
    command::{KeyCommand, TimelineCommand},
    model::{
        Index, NodeName,
        timeline::{Block, Entry, Event, EventKind, Exclusions, Head, KeyOperation, Log, Mark, Place, Scope, Series},
    },
};

/// Limit on the remembered purges. Beyond it, the versions up to the median purge expire.
const MAX_PURGES: usize = 1 << 16;
/// Limit on the series. The oldest ones end first.
const MAX_SERIES: usize = 1 << 16;
/// Limit on the ended series that one command removes, to bound its duration.
const MAX_ENDED_PER_COMMAND: usize = 256;

#[derive(Clone, Debug, Default)]
pub(super) struct Timeline {
    pub head: Head,
    pub logs: Logs,
    pub purges: OrdMap<Scope, Mark>,
    pub series: Expiring<Series>,
    /// The index of the last command that has hidden entries. The next commit removes them from the database.
    hidden_at: Index,
}

impl Log {
    /// The table with its blocks.
    #[must_use]
    pub fn table(self) -> Table {
        match self {
            Self::Versions => Table::Versions,
            Self::Events => Table::Events,
        }
    }
}

impl Timeline {
    /// The entries from a place back to those after an index, the newest first. May omit entries without `text` in
    /// their key.
    fn entries<'a>(
        &'a self,
        log: Log,
        from: Place,
        after: Index,
        text: &'a str,
    ) -> impl Iterator<Item = Entry> + Send + 'a {
        let after = after.max(self.head.forgotten[log as usize].index);
        self.logs.entries(log, from, after, text).filter(|entry| !self.has_hidden_entries() || !self.is_hidden(entry))
    }

    fn has_hidden_entries(&self) -> bool {
        self.hidden_at > self.logs.stored_at
    }

    fn is_hidden(&self, entry: &Entry) -> bool {
        let index = entry.stamp.at.index;
        index <= self.head.forgotten[entry.log() as usize].index
            || entry.version().is_some_and(|version| !version.is_purge() && index <= self.purged_at(&version.key))
    }

    /// The index of the latest purge of a key; 0 if there was none.
    fn purged_at(&self, key: &str) -> Index {
        let mut latest = self.purges.get(&Scope::key(key)).map_or(Index(0), |mark| mark.index);
        let mut longest = Some(key);
        while let Some(text) = longest
            && let Some((scope, mark)) = self.purges.get_prev(&Scope::prefix(text))
            && scope.is_prefix
        {
            longest = Some(common_prefix(text, &scope.key));
            if scope.has(key) {
                latest = latest.max(mark.index);
                longest = scope.key.char_indices().next_back().map(|(end, _)| &key[..end]);
            }
        }
        latest
    }

    /// The index and time of a log's last entry at or before an index.
    fn last_mark(&self, log: Log, index: Index) -> Option<Mark> {
        self.entries(log, Place::end_of(index), Index(0), "").next().map(|entry| entry.stamp.at)
    }

    /// The index of a log's last entry at or before a time, found by binary search up to `highest`.
    fn index_at(&self, log: Log, time: Time, highest: Index) -> Option<Index> {
        let mut low = self.head.forgotten[log as usize].index.0;
        let mut high = highest.0;
        while low < high {
            let middle = low + (high - low).div_ceil(2);
            match self.last_mark(log, Index(middle)) {
                Some(mark) if mark.time > time => high = mark.index.0 - 1,
                _ => low = middle,
            }
        }
        self.last_mark(log, Index(low)).map(|mark| mark.index)
    }

    /// Removes the series that have ended.
    pub fn forget(&mut self, now: Time) {
        self.series.forget(now, MAX_ENDED_PER_COMMAND, MAX_SERIES);
    }

    fn expire(&mut self, log: Log, up_to: Mark, now: Index) {
        let forgotten = &mut self.head.forgotten[log as usize];
        if up_to.index <= forgotten.index || up_to.index > now {
            return;
        }

        *forgotten = up_to;
        self.hidden_at = now;
        if log == Log::Versions {
            let expired = self.purges.iter().filter(|(_, mark)| mark.index <= up_to.index);
            for scope in expired.map(|(scope, _)| scope.clone()).collect::<Vec<_>>() {
                self.purges.remove(&scope);
            }
        }
    }

    fn purge(&mut self, scope: Scope, now: Mark) {
        self.purges.insert(scope, now);
        self.hidden_at = now.index;
        if self.purges.len() > MAX_PURGES {
            let mut marks: Vec<Mark> = self.purges.values().copied().collect();
            self.expire(Log::Versions, *marks.select_nth_unstable(MAX_PURGES / 2).1, now.index);
        }
    }

    fn configure(&mut self, exclusions: Option<&Arc<Exclusions>>, now: Mark) {
        if self.head.exclusions.as_ref() != exclusions {
            self.head.excluded_deleted = None;
        }
        match (std::mem::replace(&mut self.head.exclusions, exclusions.cloned()), exclusions) {
            (None, None) => {}
            (None, Some(_)) => self.head.forgotten = [Mark { index: Index(now.index.0.saturating_sub(1)), ..now }; 2],
            (Some(_), None) => {
                Log::ALL.iter().for_each(|log| self.expire(*log, now, now.index));
                self.series = Expiring::default();
            }
            // The versions of a newly excluded prefix must go, and those of a newly included one are missing.
            (Some(old), Some(new)) => {
                let all = old.prefixes.iter().chain(&new.prefixes);
                let changed = all.filter(|prefix| old.prefixes.contains(prefix) != new.prefixes.contains(prefix));
                changed.for_each(|prefix| self.purge(Scope::prefix(prefix.clone()), now));
            }
        }
    }

    /// The record of the head, unless nothing was ever recorded.
    pub fn head_record(&self) -> Option<Record> {
        (self.head != Head::default()).then(|| Record::TimelineHead(self.head.clone()))
    }

    /// All entries of a log, as blocks that do not depend on how they are stored.
    pub fn records(&self, log: Log) -> impl Iterator<Item = Record> + Send {
        logs::pack(self.entries(log, Place::END, Index(0), "")).map(Record::Timeline)
    }

    /// The edits that bring the stored version of a log to this state.
    pub fn log_edits(&self, log: Log) -> Edits<'_> {
        let edit = move |place: Place, record| Edit { table: log.table(), key: place.to_bytes().into(), record };

        let changed = self
            .blocks_with_hidden_entries(log)
            .filter(|block| block.entries().iter().any(|entry| self.is_hidden(entry)));
        let rewritten = changed.flat_map(move |block| {
            let remaining = block.entries().iter().filter(|entry| !self.is_hidden(entry)).cloned();
            let remaining =
                logs::pack(remaining).map(|remaining| edit(remaining.place(), Some(Record::Timeline(remaining))));
            [edit(block.place(), None)].into_iter().chain(remaining).collect::<Vec<_>>()
        });

        let recent = self.logs.recent(log, Place::END, Index(0));
        let recent = recent.filter(|entry| !self.has_hidden_entries() || !self.is_hidden(entry));
        Box::new(rewritten.chain(logs::pack(recent).map(move |new| edit(new.place(), Some(Record::Timeline(new))))))
    }

    /// The stored blocks that may have hidden entries.
    fn blocks_with_hidden_entries(&self, log: Log) -> impl Iterator<Item = Block> {
        let forgotten = self.head.forgotten[log as usize].index;
        let stored = self.logs.stored.as_deref().filter(|_| self.has_hidden_entries());
        stored.into_iter().flat_map(move |stored| {
            let purges = self.purges.iter().filter(|(_, at)| log == Log::Versions && at.index > self.logs.stored_at);
            let text = purges.map(|(scope, _)| scope.key.as_str()).reduce(common_prefix);
            let purged = text.map(|text| stored.blocks(log, Place::END, forgotten, text)).into_iter().flatten();
            let expired = stored.blocks(log, Place::end_of(forgotten), Index(0), "");
            purged.filter(move |block| block.place().index > forgotten).chain(expired)
        })
    }

    pub fn purge_edits<'a>(&'a self, old: &'a Self) -> Edits<'a> {
        edits(Table::Purges, &old.purges, &self.purges, |scope, mark| Record::Purge(scope.clone(), mark))
    }

    pub fn series_edits<'a>(&'a self, old: &'a Self) -> Edits<'a> {
        edits(Table::Series, &old.series.rows, &self.series.rows, |check, (end, series)| {
            Record::Series(check.clone(), series, end)
        })
    }
}

impl StateWithKeys {
    /// Whether the database still has deleted trees, or purged or expired entries, until its next commit.
    pub fn has_pending_removals(&self) -> bool {
        self.timeline.has_hidden_entries() || self.deleted_trees().next().is_some()
    }

    /// Whether the timeline continues one in a database. Otherwise its [`StateWithKeys::edits`] are for empty tables.
    pub fn has_stored_timeline(&self) -> bool {
        self.timeline.logs.stored.is_some()
    }
}

impl State {
    /// The settings and the bounds of the timeline.
    pub fn timeline(&self) -> &Head {
        &self.timeline.head
    }

    pub(super) fn write_timeline(&mut self, command: &TimelineCommand, changes: &mut Changes) {
        let now = Mark { index: self.index, time: changes.time };
        match command {
            TimelineCommand::Lead { leader, term, exclusions } => {
                self.timeline.configure(exclusions.as_ref(), now);
                self.record_leader(leader, *term, changes);
                changes.touched.insert(Topic::Timeline);
            }
            TimelineCommand::Expire(log, up_to) => self.timeline.expire(*log, *up_to, now.index),
            TimelineCommand::Purge(scope) => {
                let key = scope.key.clone();
                let (deletion, operation) = match scope.is_prefix {
                    true => (KeyCommand::DeleteTree(key), KeyOperation::PurgeTree),
                    false => (KeyCommand::Delete(key), KeyOperation::Purge),
                };
                // A deletion without a condition cannot fail.
                drop(self.write_key(&deletion, changes));
                if self.timeline.head.exclusions.is_some() {
                    self.timeline.purge(scope.clone(), now);
                    self.record_purge(scope, operation, changes);
                }
            }
        }
    }

    fn record_leader(&mut self, leader: &NodeName, term: u64, changes: &mut Changes) {
        if std::mem::replace(&mut self.timeline.head.term, term) != term {
            let detail = format!("term {term}").into();
            self.record(Event { kind: EventKind::Leader, node: leader.clone(), detail, ..Event::default() }, changes);
        }
    }
}
