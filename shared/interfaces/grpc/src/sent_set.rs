//! The set that a stream has sent, and the difference to a newer one. Pure functions.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use lictor_reads::{Snapshot, Standing};

use crate::{
    chunks::Trailer,
    selection::{Selection, service_state},
    subject::{Content, Entry, Row, Subject, digest},
};

/// The set that a watcher has. Its rows are shared with all watchers of the same subject.
#[derive(Debug)]
pub struct SentSet<R> {
    content: Arc<Content<R>>,
    /// Whether the selection admits each entry in `content`. The next set can reuse that.
    admitted: Vec<bool>,
    standings: Vec<Standing>,
    /// The part of the content that is not a row.
    pub trailer: Trailer,
    /// A digest of the whole set. Never 0.
    pub digest: u64,
}

/// The changes for a watcher, sorted by identity.
pub struct Difference<R> {
    /// New or changed entries.
    pub upserted: Vec<Arc<Entry<R>>>,
    /// Entries that the watcher has and must remove.
    pub removed: Vec<Arc<Entry<R>>>,
}

impl<R: Row> SentSet<R> {
    /// Selects the rows of `content` for a watch. `content` is that of the snapshot. `None` if the set is not known.
    pub fn new<S>(
        selection: &S,
        snapshot: &Snapshot<'_>,
        content: Arc<Content<R>>,
        before: Option<&Self>,
    ) -> Option<Self>
    where
        S: Selection,
        S::Subject: Subject<Row = R>,
    {
        let mut known = before
            .map(|set| set.content.entries.iter().zip(set.admitted.iter().copied()))
            .into_iter()
            .flatten()
            .peekable();
        let admits = |entry: &Arc<Entry<R>>| {
            while known.next_if(|(known, _)| known.identity < entry.identity).is_some() {}
            match known.peek() {
                Some((known, is_admitted)) if Arc::ptr_eq(known, entry) => *is_admitted,
                _ => selection.admits(entry),
            }
        };
        let admitted: Vec<bool> = content.entries.iter().map(admits).collect();
        let standings = selection.standings(snapshot, &content.entries, &admitted)?;

        let trailer = Trailer { state: service_state(standings.iter().copied()), node: content.node.clone() };
        let mut sent = Self { content, admitted, standings, trailer, digest: 0 };
        sent.digest = sent.digest_of_all();
        Some(sent)
    }

    /// Whether this set was made from the same allocation.
    pub fn is_of(&self, content: &Arc<Content<R>>) -> bool {
        Arc::ptr_eq(&self.content, content)
    }

    /// The entries that are sent.
    pub fn selected(&self) -> impl Iterator<Item = &Arc<Entry<R>>> {
        self.all().filter(|(_, standing)| standing.is_served()).map(|(entry, _)| entry)
    }

    /// The difference for a watcher that has `before`.
    pub fn since(&self, before: &Self) -> Difference<R> {
        let mut difference = Difference { upserted: Vec::new(), removed: Vec::new() };
        let mut old = before.selected().peekable();
        for entry in self.selected() {
            while let Some(gone) = old.next_if(|old| old.identity < entry.identity) {
                difference.removed.push(gone.clone());
            }
            match old.next_if(|old| old.identity == entry.identity) {
                Some(old) if Arc::ptr_eq(old, entry) || old.row == entry.row => {}
                _ => difference.upserted.push(entry.clone()),
            }
        }
        difference.removed.extend(old.cloned());
        difference
    }

    fn all(&self) -> impl Iterator<Item = (&Arc<Entry<R>>, Standing)> {
        self.content.entries.iter().zip(self.standings.iter().copied())
    }

    fn digest_of_all(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        i32::from(self.trailer.state).hash(&mut hasher);
        self.trailer.node.as_ref().map(digest).hash(&mut hasher);
        self.selected().for_each(|entry| entry.digest.hash(&mut hasher));
        hasher.finish().max(1)
    }
}
