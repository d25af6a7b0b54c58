//! The set that a stream has sent, and the difference to a newer one. Pure functions.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use lictor_proto::v1;
use lictor_reads::{Known, Snapshot, Standing};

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

impl SentSet<v1::Instance> {
    /// The instances that a lookup has selected. They are not shared with other watchers.
    pub fn of_lookup(known: &Known, state: v1::ServiceState, datacenter: &str, before: Option<&Self>) -> Self {
        let mut served: Vec<_> = known.served().map(|candidate| &candidate.instance).collect();
        served.sort_by_cached_key(|instance| (instance.node.name.key(), instance.service.id.key()));
        let previous = before.map_or_default(|before| before.content.clone());
        let content = Arc::new(Content::of_instances(served.into_iter(), &previous));

        let admitted = vec![true; content.entries.len()];
        let standings = vec![Standing::Served; content.entries.len()];
        let trailer = Trailer { state, node: None, datacenter: datacenter.into() };
        let mut sent = Self { content, admitted, standings, trailer, digest: 0 };
        sent.digest = sent.digest_of_all();
        sent
    }
}

impl<R: Row> SentSet<R> {
    /// Selects the rows of `content` for a watch. `content` is that of the snapshot. `None` if the set is not known.
    pub fn new<S>(
        selection: &S,
        snapshot: &Snapshot<'_>,
        content: Arc<Content<R>>,
        datacenter: &str,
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

        let state = service_state(standings.iter().copied());
        let trailer = Trailer { state, node: content.node.clone(), datacenter: datacenter.into() };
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
        self.trailer.datacenter.to_ascii_lowercase().hash(&mut hasher);
        self.trailer.node.as_ref().map(digest).hash(&mut hasher);
        self.selected().for_each(|entry| entry.digest.hash(&mut hasher));
        hasher.finish().max(1)
    }
}
