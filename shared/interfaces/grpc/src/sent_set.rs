//! The set that a stream has sent, and the difference to a newer one. Pure functions.

use std::{
    cmp::Ordering,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use lictor_proto::v1;
use lictor_reads::{Known, Snapshot, Standing};
use prost::Message;
use smol_str::SmolStr;

use crate::{
    chunks::{Change, FRAMING_BYTES},
    selection::{Selection, service_state},
    subject::{Content, Entry, Row, Subject, digest},
};

/// The memory of a row that no other watcher shares, in bytes: this much, and twice its encoded size.
const UNSHARED_ROW_BYTES: usize = 1024;

/// The part of the content that is not a row.
#[derive(Clone, Debug, PartialEq)]
pub struct Trailer {
    /// The state of a service.
    pub state: v1::ServiceState,
    /// The node, if a node is watched and exists.
    pub node: Option<v1::Node>,
    /// The datacenter of the rows.
    pub datacenter: SmolStr,
}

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
    /// The memory that only this watcher needs.
    pub bytes: usize,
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
        let bytes = content.entries.iter().map(|entry| UNSHARED_ROW_BYTES + 2 * entry.bytes).sum();
        let mut sent = Self { content, admitted, standings, trailer, digest: 0, bytes };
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
        let bytes = size_of_val(&*admitted) + size_of_val(&*standings);
        let mut sent = Self { content, admitted, standings, trailer, digest: 0, bytes };
        sent.digest = sent.digest_of_all();
        Some(sent)
    }

    /// Whether this set was made from the same allocation.
    pub fn is_of(&self, content: &Arc<Content<R>>) -> bool {
        Arc::ptr_eq(&self.content, content)
    }

    /// The difference for a watcher that has nothing.
    pub fn whole(&self) -> Difference<'_, R> {
        Difference { old: Served { entries: &[], standings: &[] }, new: self.served(), trailer: Some(&self.trailer) }
    }

    /// The difference for a watcher that has `before`.
    pub fn since<'a>(&'a self, before: &'a Self) -> Difference<'a, R> {
        Difference { old: before.served(), ..self.whole() }
    }

    fn served(&self) -> Served<'_, R> {
        Served { entries: &self.content.entries, standings: &self.standings }
    }

    fn digest_of_all(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        i32::from(self.trailer.state).hash(&mut hasher);
        self.trailer.datacenter.to_ascii_lowercase().hash(&mut hasher);
        self.trailer.node.as_ref().map(digest).hash(&mut hasher);
        self.served().for_each(|entry| entry.digest.hash(&mut hasher));
        hasher.finish().max(1)
    }
}

/// The remaining entries of a set that are sent.
struct Served<'a, R> {
    entries: &'a [Arc<Entry<R>>],
    standings: &'a [Standing],
}

impl<'a, R> Served<'a, R> {
    fn peek(&mut self) -> Option<&'a Entry<R>> {
        while !self.standings.first()?.is_served() {
            self.skip_first();
        }
        Some(self.entries.first()?)
    }

    fn skip_first(&mut self) {
        self.entries.split_off_first();
        self.standings.split_off_first();
    }
}

impl<'a, R> Iterator for Served<'a, R> {
    type Item = &'a Entry<R>;

    fn next(&mut self) -> Option<Self::Item> {
        let entry = self.peek()?;
        self.skip_first();
        Some(entry)
    }
}

/// An item of a [`Difference`].
pub enum RowChange<'a, R> {
    /// A new or changed entry.
    Upserted(&'a Entry<R>),
    /// An entry that the watcher has and must remove.
    Removed(&'a Entry<R>),
    End(&'a Trailer),
}

impl<R> Change for RowChange<'_, R> {
    fn bytes(&self) -> usize {
        match self {
            Self::Upserted(entry) => entry.bytes + FRAMING_BYTES,
            Self::Removed(Entry { identity: (node, id), .. }) => {
                node.as_str().len() + id.as_str().len() + 3 * FRAMING_BYTES
            }
            Self::End(trailer) => trailer.node.as_ref().map_or(0, Message::encoded_len) + trailer.datacenter.len(),
        }
    }
}

/// The changes for a watcher, sorted by identity, and then the end. They are found as they are sent, so a slow watcher holds no list.
pub struct Difference<'a, R> {
    old: Served<'a, R>,
    new: Served<'a, R>,
    trailer: Option<&'a Trailer>,
}

impl<R: Row> Difference<'_, R> {
    pub fn has_rows(&mut self) -> bool {
        self.seek_change().is_some()
    }

    /// Skips the rows that the watcher has, and returns the order of the next old and the next new one.
    fn seek_change(&mut self) -> Option<Ordering> {
        loop {
            let (old, new) = match (self.old.peek(), self.new.peek()) {
                (None, None) => return None,
                (Some(_), None) => return Some(Ordering::Less),
                (None, Some(_)) => return Some(Ordering::Greater),
                (Some(old), Some(new)) => (old, new),
            };
            let is_same = std::ptr::eq(old, new) || (old.identity == new.identity && old.row == new.row);
            if !is_same {
                return Some(old.identity.cmp(&new.identity));
            }
            self.old.skip_first();
            self.new.skip_first();
        }
    }
}

impl<'a, R: Row> Iterator for Difference<'a, R> {
    type Item = RowChange<'a, R>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.seek_change() {
            None => self.trailer.take().map(RowChange::End),
            Some(Ordering::Less) => self.old.next().map(RowChange::Removed),
            Some(Ordering::Greater) => self.new.next().map(RowChange::Upserted),
            Some(Ordering::Equal) => {
                self.old.skip_first();
                self.new.next().map(RowChange::Upserted)
            }
        }
    }
}
