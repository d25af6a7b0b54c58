//! The subscribers of keys at one node. Those with the same subject and the same permissions share a *source*: one copy, and one
//! request at a server. A subscriber only reads the latest version of the copy, so a slow one delays no other.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock, Weak},
};

use lictor_acl::{Credential, Rights};
use lictor_net::limits::{Capacity, Claimant, Exhausted};
use lictor_registry::{
    model::Index,
    view::{Age, Contact},
};
use lictor_telemetry::metrics::ExceededLimit;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{KeySet, KeySubject, former_versions::FormerVersions, updater::Updater};
use crate::{Caller, Confirmed, Reads};

/// The most memory of one copy, in bytes.
pub const MAX_WATCHED_BYTES: usize = 256 << 20;

/// Why a subscription has ended.
#[derive(Clone, Debug, thiserror::Error)]
pub enum KeyWatchError {
    /// A server refuses the token, with its reason.
    #[error("{0}")]
    Denied(String),
    #[error("the watched keys take more than {} MiB (watch a longer prefix)", MAX_WATCHED_BYTES >> 20)]
    TooLarge,
    #[error(transparent)]
    Exhausted(#[from] Exhausted),
}

/// The subject, and the fingerprint of the permissions.
type SourceName = (KeySubject, Vec<u8>);

/// The sources of a node. The limit on streams limits their number.
pub(crate) struct KeySources {
    sources: Mutex<HashMap<SourceName, Weak<Source>>>,
    /// A copy counts against the client that has caused it, and so do the two below.
    pub(super) memory: Capacity,
    /// Separate, so that slow subscribers cannot end a copy.
    former_memory: Capacity,
    /// The responses of servers that are being received and applied.
    pub(super) response_memory: Capacity,
}

impl Default for KeySources {
    fn default() -> Self {
        let memory = |per_client| Capacity::memory(ExceededLimit::WatchedKeys, per_client);
        Self {
            sources: Mutex::default(),
            // Two of the largest copies fit, although each counts twice and leaves a part to short requests.
            memory: memory(5 * MAX_WATCHED_BYTES),
            former_memory: memory(MAX_WATCHED_BYTES),
            response_memory: memory(MAX_WATCHED_BYTES),
        }
    }
}

/// Its task ends with its last subscription.
struct Source {
    content: watch::Receiver<Content>,
    subscribers: Subscribers,
    former_versions: FormerVersions,
}

impl Source {
    /// See [`KeySubscription::keep`].
    async fn keep(self: Arc<Self>, held: Option<KeySet>) -> KeyWatchError {
        let mut content = self.content.clone();
        while let Some(held) = &held {
            if let Err(error) = self.admit(held, &content.borrow_and_update()) {
                return error;
            }
            if content.changed().await.is_err() {
                // The node is stopping.
                break;
            }
        }
        std::future::pending().await
    }

    fn admit(&self, held: &KeySet, content: &Content) -> Result<(), KeyWatchError> {
        match (&content.failure, &content.latest) {
            (Some(failure), _) => Err(failure.clone()),
            (None, Some(latest)) => Ok(self.former_versions.admit(held, &latest.keys)?),
            (None, None) => Ok(()),
        }
    }
}

/// In the order of their arrival.
pub(super) type Subscribers = Arc<Mutex<Vec<Weak<Subscriber>>>>;

pub(super) struct Subscriber {
    pub token: Credential,
    pub claimant: Claimant,
    /// The reason for which a server has refused the token.
    pub denial: OnceLock<String>,
}

#[derive(Default)]
pub(super) struct Content {
    /// `None` until the first set is complete.
    pub latest: Option<KeyUpdate>,
    /// Whether a request waits for the changes after `latest`.
    pub is_following: bool,
    /// Whether new subscribers need another source.
    pub is_retired: bool,
    pub failure: Option<KeyWatchError>,
}

/// A version of a copy.
#[derive(Clone, Debug)]
pub struct KeyUpdate {
    pub keys: KeySet,
    /// The index of the state that has these keys.
    pub index: Index,
    /// Grows when the copy begins again, after a gap or a restore.
    pub generation: u64,
    pub confirmed: Confirmed,
}

/// Keys that are followed until all their subscriptions are dropped.
pub struct KeySubscription {
    reads: Arc<Reads>,
    source: Arc<Source>,
    subscriber: Arc<Subscriber>,
}

impl Reads {
    /// Follows the keys that a caller with these permissions may read. The caller must end the subscription when its permissions
    /// change, and check that after each [`KeySubscription::latest`].
    pub fn subscribe_to_keys(
        self: &Arc<Self>,
        subject: KeySubject,
        caller: Caller<'_>,
        rights: &Arc<Rights>,
    ) -> KeySubscription {
        let subscriber = Subscriber { token: caller.token.clone(), claimant: caller.claimant, denial: OnceLock::new() };
        let subscriber = Arc::new(subscriber);

        let mut sources = self.key_sources.sources.lock();
        // Ended sources are removed before the table would grow.
        if sources.len() == sources.capacity() {
            sources.retain(|_, source| source.strong_count() > 0);
        }
        let entry = sources.entry((subject.clone(), rights.fingerprint().to_vec())).or_default();
        let source = match entry.upgrade().filter(|source| !source.content.borrow().is_retired) {
            Some(source) => {
                let mut subscribers = source.subscribers.lock();
                subscribers.retain(|other| other.strong_count() > 0);
                subscribers.push(Arc::downgrade(&subscriber));
                drop(subscribers);
                source
            }
            None => self.start_source(subject, &subscriber, rights),
        };
        *entry = Arc::downgrade(&source);

        KeySubscription { reads: self.clone(), source, subscriber }
    }

    fn start_source(
        self: &Arc<Self>,
        subject: KeySubject,
        first: &Arc<Subscriber>,
        rights: &Arc<Rights>,
    ) -> Arc<Source> {
        let (sender, content) = watch::channel(Content::default());
        let subscribers = Arc::new(Mutex::new(vec![Arc::downgrade(first)]));
        let updater = Updater {
            reads: self.clone(),
            subject,
            rights: rights.clone(),
            subscribers: subscribers.clone(),
            content: sender,
        };
        self.tasks.spawn_short(updater.run(first.claimant));
        let former_versions = FormerVersions::new(&self.key_sources.former_memory, first.claimant);
        Arc::new(Source { content, subscribers, former_versions })
    }
}

impl KeySubscription {
    /// Returns when [`Self::latest`] may differ from its result at this call.
    pub fn next(&self) -> impl Future<Output = ()> + use<> {
        let mut content = self.source.content.clone();
        content.mark_unchanged();
        async move {
            if content.changed().await.is_err() {
                // The source has failed, or the node is stopping.
                std::future::pending::<()>().await;
            }
        }
    }

    /// The latest version. `None` while the keys are not known.
    ///
    /// # Errors
    /// The subscription has ended.
    pub fn latest(&self) -> Result<Option<KeyUpdate>, KeyWatchError> {
        if let Some(reason) = self.subscriber.denial.get() {
            return Err(KeyWatchError::Denied(reason.clone()));
        }
        let content = self.source.content.borrow();
        content.failure.clone().map_or_else(|| Ok(content.latest.clone()), Err)
    }

    /// Counts the memory of the oldest version that the subscriber needs, now and after each change. Poll it while the subscriber sends.
    /// Returns when the subscriber must end: it is too far behind, or the copy has failed and counts nowhere.
    pub fn keep(&self, version: Option<&KeyUpdate>) -> impl Future<Output = KeyWatchError> + use<> {
        self.source.clone().keep(version.map(|version| version.keys.clone()))
    }

    /// How current a version is that [`Self::latest`] has returned.
    pub fn contact(&self, version: Option<&KeyUpdate>) -> Contact {
        let of_view = self.reads.backend.contact();
        let Some(version) = version else { return Contact { age: Age::Unknown, ..of_view } };
        let content = self.source.content.borrow();
        let is_latest = content.latest.as_ref().is_some_and(|latest| latest.keys.digest() == version.keys.digest());

        if !content.is_following {
            version.confirmed.in_outage()
        } else if is_latest && version.confirmed.contact.is_current() {
            // The request waits at the server that the view follows, so that server's heartbeats confirm both.
            of_view
        } else {
            version.confirmed.contact()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;
    use lictor_registry::model::KeyValue;

    use super::*;
    use crate::keys::messages::{Changes, WrittenKey};

    #[tokio::test]
    async fn subscribers_that_send_nothing_lose_the_oldest_versions() {
        let capacity = Capacity::memory(ExceededLimit::WatchedKeys, 10_000_000);
        let (sender, content) = watch::channel(Content::default());
        let former_versions = FormerVersions::new(&capacity, Claimant::AGENT);
        let source = Arc::new(Source { content, subscribers: Subscribers::default(), former_versions });
        let mut keys = KeySet::empty(&KeySubject::Prefix("".into()));

        let mut stalled = Vec::new();
        for expected in [1, 2, 3, 4, 4, 4] {
            let row = KeyValue { key: "a".into(), value: vec![0; 4_000_000].into(), ..KeyValue::default() };
            keys.apply(Changes { written: vec![WrittenKey(row)], ..Changes::default() }, &Rights::all());
            let confirmed = Confirmed::now(Contact::new(true, Duration::ZERO));
            let latest = KeyUpdate { keys: keys.clone(), index: Index(1), generation: 1, confirmed };
            sender.send_replace(Content { latest: Some(latest), ..Content::default() });

            stalled.push(Box::pin(source.clone().keep(Some(keys.clone()))));
            stalled.retain_mut(|kept| kept.now_or_never().is_none());
            assert_eq!(stalled.len(), expected);
        }

        sender.send_replace(Content { failure: Some(KeyWatchError::TooLarge), ..Content::default() });
        assert!(stalled.iter_mut().all(|kept| kept.now_or_never().is_some()), "a failed copy counts nowhere");
    }
}
