//! Rows shared by all streams of the same subject. The first stream that sees a new snapshot
//! computes its rows from the previous ones; the other streams reuse them.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use lictor_registry::{
    model::{Index, Key},
    state::State,
};
use parking_lot::Mutex;

use crate::subject::{Content, Subject};

/// A watched subject. It exists while a stream watches it.
pub struct Feed<S: Subject> {
    pub subject: S,
    newest: Mutex<Newest<S>>,
}

struct Newest<S: Subject> {
    /// Identifies the snapshot by its address only. The weak reference prevents the address
    /// from being reused, but does not keep the rows alive.
    state: Weak<State>,
    /// Orders the snapshots of a view, whose index may decrease when it is replaced.
    order: (u64, Index),
    content: Arc<Content<S::Row>>,
}

impl<S: Subject> Feed<S> {
    /// Creates a feed without content.
    pub fn new(subject: S) -> Self {
        let newest = Newest { state: Weak::new(), order: (0, Index(0)), content: Arc::default() };
        Self { subject, newest: Mutex::new(newest) }
    }

    /// The subject's content in `state`. It is the same allocation as before if nothing has changed.
    pub fn at(&self, state: &Arc<State>) -> Arc<Content<S::Row>> {
        let mut newest = self.newest.lock();
        if std::ptr::eq(newest.state.as_ptr(), Arc::as_ptr(state)) {
            return newest.content.clone();
        }

        let content = self.subject.list(state, &newest.content);
        let content = if content.is_same(&newest.content) { newest.content.clone() } else { Arc::new(content) };
        // Another stream may have seen a newer snapshot already.
        let order = (state.replacements(), state.index());
        if order >= newest.order {
            *newest = Newest { state: Arc::downgrade(state), order, content: content.clone() };
        }
        content
    }
}

/// The feeds of all watched subjects of one kind. The number of streams limits their number.
pub struct Feeds<S: Subject> {
    feeds: Mutex<HashMap<Key, Weak<Feed<S>>>>,
}

impl<S: Subject> Default for Feeds<S> {
    fn default() -> Self {
        Self { feeds: Mutex::default() }
    }
}

impl<S: Subject> Feeds<S> {
    /// Returns the feed of the subject with this name. Creates it if necessary.
    pub fn get(&self, name: &Key, subject: impl FnOnce(Key) -> S) -> Arc<Feed<S>> {
        let mut feeds = self.feeds.lock();
        if let Some(feed) = feeds.get(name).and_then(Weak::upgrade) {
            return feed;
        }
        feeds.retain(|_, feed| feed.strong_count() > 0);
        let feed = Arc::new(Feed::new(subject(name.clone())));
        feeds.insert(name.clone(), Arc::downgrade(&feed));
        feed
    }
}
