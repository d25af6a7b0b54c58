//! Reads the versions of keys: their changes, their rows at an earlier index, and the differences between two indexes.
//!
//! The first change of a key after an index has the key's row at that index. Without such a change, the present row
//! applies. What this rule cannot answer is reported as [`Incomplete`] or as a [`Gap`].

use std::{collections::BTreeMap, sync::Arc};

use lictor_base::time::{Time, moment};
use smol_str::SmolStr;

use crate::{
    model::{
        Index, KeyValue,
        timeline::{Entry, Exclusions, Log, Mark, Past, Place, Scope},
    },
    state::StateWithKeys,
};

/// A moment of the past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    Index(Index),
    Time(Time),
}

/// Why the timeline cannot answer a question.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Incomplete {
    #[error("No history is kept: the leader has history.enabled = false")]
    NotRecorded,
    #[error("The history of keys begins at index {} ({}); choose a later point", .0.index, moment(.0.time))]
    Forgotten(Mark),
    #[error(
        "A snapshot was restored at index {} ({}), so earlier values are unknown; choose a later point",
        .0.index, moment(.0.time)
    )]
    Restored(Mark),
    #[error("Index {0} is not reached yet; the registry is at index {1}")]
    Future(Index, Index),
    #[error("The value of {:?} at that point is unknown: {}", .0.scope.key, .0.reason)]
    Gap(Gap),
}

/// Keys whose earlier values are unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub scope: Scope,
    pub reason: GapReason,
}

/// Why the earlier values of keys are unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GapReason {
    #[error("history.exclude_prefixes excludes it")]
    Excluded,
    #[error("it was purged or excluded up to index {} ({})", .0.index, moment(.0.time))]
    Purged(Mark),
    #[error("the changes by the snapshot that was restored at index {} ({}) are not recorded", .0.index, moment(.0.time))]
    Restored(Mark),
    #[error("a session held it, and history.exclude_locked excludes such values")]
    Locked,
}

/// The keys that a caller may see.
pub trait VisibleKeys {
    fn has(&self, key: &str) -> bool;

    /// The largest parts of a scope that have such keys, under names that the caller may know.
    fn parts_of(&self, scope: &Scope) -> Vec<Scope>;
}

/// For a caller that may see every key.
pub struct AllKeys;

impl VisibleKeys for AllKeys {
    fn has(&self, _: &str) -> bool {
        true
    }

    fn parts_of(&self, scope: &Scope) -> Vec<Scope> {
        vec![scope.clone()]
    }
}

/// The part of the keys that one response has.
#[derive(Clone, Copy)]
pub struct PageLimits<'a> {
    /// The last key of the previous page.
    pub after: Option<&'a str>,
    /// The most keys; at least 1.
    pub keys: usize,
    /// The most bytes of keys and values at one index. A page has one key even if that is larger.
    pub bytes: usize,
    /// The keys whose earlier values the caller may see.
    pub visible: &'a dyn VisibleKeys,
}

/// Results for keys, in their order.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyPage<T> {
    pub rows: Vec<T>,
    /// The keys that are left out. The first page has those that are excluded or purged.
    pub gaps: Vec<Gap>,
    /// The key after which the next page begins. `None` on the last page.
    pub next: Option<SmolStr>,
}

/// A key whose value or flags differ between two indexes. `None`: it does not exist.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyDifference {
    pub key: SmolStr,
    pub before: Option<Arc<KeyValue>>,
    pub after: Option<Arc<KeyValue>>,
}

/// The lowest keys that fit into a page, collected in any order.
struct Window<'a> {
    limits: PageLimits<'a>,
    rows: BTreeMap<SmolStr, Past>,
    bytes: usize,
    /// The last key, once a higher one did not fit.
    end: Option<SmolStr>,
}

impl<'a> Window<'a> {
    fn new(limits: PageLimits<'a>, end: Option<SmolStr>) -> Self {
        Self { limits, rows: BTreeMap::new(), bytes: 0, end }
    }

    fn is_past_end(&self, key: &str) -> bool {
        self.end.as_deref().is_some_and(|end| key > end)
    }

    /// Inserts or replaces a row, if its key belongs to the page.
    fn put(&mut self, key: &SmolStr, past: Past) {
        if self.limits.after.is_some_and(|after| key.as_str() <= after)
            || self.is_past_end(key)
            || !self.limits.visible.has(key)
        {
            return;
        }

        let bytes = |key: &str, past: &Past| key.len() + if let Past::Row(row) = past { row.value.len() } else { 0 };
        self.bytes += bytes(key, &past);
        self.bytes -= self.rows.insert(key.clone(), past).map_or(0, |former| bytes(key, &former));
        while self.rows.len() > self.limits.keys || (self.bytes > self.limits.bytes && self.rows.len() > 1) {
            self.bytes -= self.rows.pop_last().map_or(0, |(key, past)| bytes(&key, &past));
            self.end = self.rows.last_key_value().map(|(key, _)| key.clone());
        }
    }
}

/// The row at an index, given the next known row. `Err` if that row is newer, because updates of a locked key are not
/// recorded.
fn row_at(past: Past, at: Index) -> Result<Option<Arc<KeyValue>>, GapReason> {
    match past {
        Past::Absent => Ok(None),
        Past::Row(row) if row.modify_index <= at => Ok(Some(row)),
        Past::Row(_) | Past::Locked => Err(GapReason::Locked),
    }
}

impl StateWithKeys {
    fn exclusions(&self) -> Result<&Exclusions, Incomplete> {
        self.timeline.head.exclusions.as_deref().ok_or(Incomplete::NotRecorded)
    }

    /// The index after which the entries of a log are later than a point.
    ///
    /// # Errors
    /// No timeline is recorded.
    pub fn last_index_at(&self, log: Log, point: Point) -> Result<Index, Incomplete> {
        self.exclusions()?;
        Ok(match point {
            Point::Index(index) => index,
            Point::Time(time) => self.timeline.index_at(log, time, self.index).unwrap_or_default(),
        })
    }

    /// The index at which the keys were as at a point.
    ///
    /// # Errors
    /// The versions since then are not complete.
    pub fn keys_index_at(&self, point: Point) -> Result<Index, Incomplete> {
        let head = &self.timeline.head;
        let mut index = self.last_index_at(Log::Versions, point)?;
        let forgotten = head.forgotten[Log::Versions as usize];
        if let Point::Time(time) = point {
            let marks = [&forgotten, &head.restored].into_iter().chain(self.timeline.purges.values());
            index = marks.filter(|mark| mark.time <= time).map(|mark| mark.index).fold(index, Index::max);
        }
        match index {
            index if index > self.index => Err(Incomplete::Future(index, self.index)),
            index if index < head.restored.index && head.restored > forgotten => {
                Err(Incomplete::Restored(head.restored))
            }
            index if index < forgotten.index => Err(Incomplete::Forgotten(forgotten)),
            index => Ok(index),
        }
    }

    /// The changes of keys from a place back to those after an index, the newest first.
    pub fn key_changes<'a>(&'a self, scope: &'a Scope, from: Place, after: Index) -> impl Iterator<Item = Entry> + 'a {
        let entries = self.timeline.entries(Log::Versions, from, after, &scope.key);
        entries.filter(|entry| entry.version().is_some_and(|version| scope.has(&version.key)))
    }

    /// The keys of a scope whose changes after an index are not all there, as far as the caller may know of them.
    pub fn gaps(&self, scope: &Scope, after: Index, visible: &dyn VisibleKeys) -> Vec<Gap> {
        let excluded = self.timeline.head.exclusions.iter().flat_map(|exclusions| &exclusions.prefixes);
        let excluded = excluded.map(|prefix| Gap { scope: Scope::prefix(prefix.clone()), reason: GapReason::Excluded });
        let purged = self.timeline.purges.iter().filter(|(scope, mark)| {
            mark.index > after && !self.exclusions().is_ok_and(|excluded| excluded.has(&scope.key))
        });
        let purged = purged.map(|(scope, mark)| Gap { scope: scope.clone(), reason: GapReason::Purged(*mark) });
        let restored = Some(self.timeline.head.restored).filter(|restored| restored.index > after);
        let restored = restored.map(|mark| Gap { scope: scope.clone(), reason: GapReason::Restored(mark) });

        let narrowed = |gap: Gap| if gap.scope.covers(scope) { Gap { scope: scope.clone(), ..gap } } else { gap };
        let gaps = excluded.chain(purged).chain(restored).map(narrowed);
        let visible_parts =
            |Gap { scope, reason }| visible.parts_of(&scope).into_iter().map(move |scope| Gap { scope, reason });
        gaps.filter(|gap| scope.covers(&gap.scope)).flat_map(visible_parts).collect()
    }

    /// The rows that keys had at an index, as [`StateWithKeys::keys_index_at`] returns it.
    ///
    /// # Errors
    /// None of the keys is known at that index.
    pub fn keys_at(
        &self,
        scope: &Scope,
        at: Index,
        limits: PageLimits<'_>,
    ) -> Result<KeyPage<Arc<KeyValue>>, Incomplete> {
        let mut page = self.empty_page(scope, at, limits)?;
        if limits.visible.parts_of(scope).is_empty() {
            return Ok(page);
        }

        let mut window = self.changed_since(scope, at, Window::new(limits, None));
        let start = limits.after.filter(|after| *after > scope.key.as_str()).unwrap_or(&scope.key);
        for row in self.keys_from(&scope.key, start).take_while(|row| scope.has(&row.key)) {
            if window.is_past_end(&row.key) {
                break;
            }
            if !window.rows.contains_key(&row.key) && !self.is_in_gap(&row.key, at) {
                window.put(&row.key.clone(), Past::Row(row));
            }
        }

        for (key, past) in window.rows {
            match row_at(past, at) {
                Ok(row) => page.rows.extend(row),
                Err(reason) => page.add_gap(scope, key, reason)?,
            }
        }
        Ok(KeyPage { next: window.end, ..page })
    }

    /// The keys that differ between two indexes, as [`StateWithKeys::keys_index_at`] returns them. `from` is the lower
    /// one.
    ///
    /// # Errors
    /// None of the keys is known at these indexes.
    pub fn key_differences(
        &self,
        scope: &Scope,
        (from, to): (Index, Index),
        limits: PageLimits<'_>,
    ) -> Result<KeyPage<KeyDifference>, Incomplete> {
        let mut page = self.empty_page(scope, from, limits)?;
        if limits.visible.parts_of(scope).is_empty() {
            return Ok(page);
        }

        let mut before = self.changed_since(scope, from, Window::new(limits, None));
        for (_, key) in self.keys.held.iter().filter(|(_, key)| scope.has(key) && !self.is_in_gap(key, from)) {
            if !before.rows.contains_key(key) && self.key(key).is_some_and(|row| row.modify_index > from) {
                before.put(key, Past::Locked);
            }
        }

        let mut after = self.changed_since(scope, to, Window::new(limits, before.end.clone()));
        for key in before.rows.keys() {
            if !after.is_past_end(key) && !after.rows.contains_key(key) {
                after.put(key, self.key(key).map_or(Past::Absent, Past::Row));
            }
        }

        for (key, before) in before.rows {
            let Some(after) = after.rows.remove(&key) else { break };
            let content = |row: &Option<Arc<KeyValue>>| row.as_ref().map(|row| (row.value.clone(), row.flags));
            match (row_at(before, from), row_at(after, to)) {
                (Ok(before), Ok(after)) if content(&before) == content(&after) => {}
                (Ok(before), Ok(after)) => page.rows.push(KeyDifference { key, before, after }),
                (Err(reason), _) | (_, Err(reason)) => page.add_gap(scope, key, reason)?,
            }
        }
        Ok(KeyPage { next: after.end, ..page })
    }

    fn empty_page<T>(&self, scope: &Scope, at: Index, limits: PageLimits<'_>) -> Result<KeyPage<T>, Incomplete> {
        let mut gaps = self.gaps(scope, at, limits.visible);
        if let Some(gap) = gaps.iter().find(|gap| gap.scope == *scope) {
            return Err(Incomplete::Gap(gap.clone()));
        }
        gaps.retain(|_| limits.after.is_none());
        Ok(KeyPage { rows: Vec::new(), gaps, next: None })
    }

    fn is_in_gap(&self, key: &str, at: Index) -> bool {
        self.exclusions().is_ok_and(|excluded| excluded.has(key))
            || (!self.timeline.purges.is_empty() && self.timeline.purged_at(key) > at)
    }

    /// Fills a window with the former rows of the first changes after an index.
    fn changed_since<'a>(&self, scope: &Scope, at: Index, mut window: Window<'a>) -> Window<'a> {
        for entry in self.key_changes(scope, Place::END, at) {
            let version = entry.version().filter(|version| !version.is_purge() && !window.is_past_end(&version.key));
            if let Some(version) = version.filter(|version| !self.is_in_gap(&version.key, at)) {
                window.put(&version.key, version.former.clone());
            }
        }
        window
    }
}

impl<T> KeyPage<T> {
    /// Fails if the question is about this key alone.
    fn add_gap(&mut self, question: &Scope, key: SmolStr, reason: GapReason) -> Result<(), Incomplete> {
        let gap = Gap { scope: Scope::key(key), reason };
        if !question.is_prefix {
            return Err(Incomplete::Gap(gap));
        }
        self.gaps.push(gap);
        Ok(())
    }
}
