//! A server's answer to a node that follows keys: the changes since the node's position, and the next page of the folder.
//!
//! It reads only the keys that the log names, and keeps no state while it waits.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::StatusCode;
use lictor_acl::{Denial, Level, Resource, Rights};
use lictor_backend::{BackendError, Fetch};
use lictor_base::text::hex;
use lictor_registry::{
    lineage::Continuity,
    model::KeyValue,
    state::{StateWithKeys, Topic},
    view::ChangedKeys,
};
use lictor_telemetry::metrics::BLOCKED_READERS;
use smol_str::SmolStr;
use tokio::time::{Instant, timeout};

use super::{
    KeySubject,
    content::row_bytes,
    messages::{Access, Changes, Cursor, KeyRequest, KeyResponse, WAIT, WrittenKey},
};
use crate::{Mode, Reads, ViewFault, scans};

/// A page ends after this many bytes of keys and values.
const PAGE_BYTES: usize = 1 << 20;
/// Larger changes are a gap: the node reads the folder again, in pages. A quarter of its room is a further limit.
const MAX_CHANGES_BYTES: usize = 16 << 20;
/// Reading more changed keys is a scan.
const MAX_DIRECT_KEYS: usize = 16;
/// How often a waiting request reads the log, so that writes to other folders do not push its position out.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Why a server sends no changes.
#[derive(Debug, thiserror::Error)]
pub enum KeyAnswerError {
    #[error("Request decode failed: {0}")]
    Invalid(#[from] serde_json::Error),
    #[error(transparent)]
    Denied(#[from] Denial),
    #[error(transparent)]
    View(#[from] ViewFault),
    #[error(transparent)]
    Unavailable(#[from] BackendError),
}

impl KeyAnswerError {
    /// The status of the response. The node repeats its request, except after 403.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Invalid(_) => StatusCode::BAD_REQUEST,
            Self::Denied(Denial::NotFound | Denial::Missing { .. }) => StatusCode::FORBIDDEN,
            Self::Denied(Denial::Unknown(_)) | Self::View(_) | Self::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

impl Reads {
    /// Answers a request for [`KEY_CHANGES_PATH`](lictor_backend::routes::KEY_CHANGES_PATH). Only a server has the keys for that.
    ///
    /// # Errors
    /// [`KeyAnswerError`].
    pub async fn answer_key_changes(&self, fetch: &Fetch) -> Result<Bytes, KeyAnswerError> {
        let KeyRequest { subject, mut cursor, waits, fingerprint, room } = serde_json::from_slice(&fetch.body)?;
        self.reach_cursor(cursor.as_ref()).await?;

        let deadline = Instant::now() + if waits { WAIT } else { Duration::ZERO };
        let stopping = self.tasks.stopping();
        let changes = self.reader.wait_for(&subject.topic());
        loop {
            // Subscribe before reading the state, so that no change is missed.
            let next = changes.next();
            let response = self.key_response(&subject, cursor.as_ref(), room, fetch).await?;
            let has_other_rights =
                response.access.as_ref().is_some_and(|own| Some(&own.fingerprint) != fingerprint.as_ref());
            let has_news = response.begins_again || !response.changes.is_empty() || has_other_rights;
            if has_news || Instant::now() >= deadline {
                return Ok(serde_json::to_vec(&response)?.into());
            }
            cursor = Some(response.cursor);

            let _blocked = BLOCKED_READERS.hold();
            if stopping.run_until_cancelled(timeout(LOG_INTERVAL, next)).await.is_none() {
                return Err(BackendError::Failed("this server is stopping".into()).into());
            }
        }
    }

    /// Makes sure that this server's state takes the node back in time only if the leader has that state.
    async fn reach_cursor(&self, cursor: Option<&Cursor>) -> Result<(), BackendError> {
        let Some(cursor) = cursor else { return self.ensure(Mode::Leader).await.map(drop) };
        let continuity = self.reader.load().lineage().continuity(cursor.position);
        match continuity {
            Continuity::Continues | Continuity::Restored => Ok(()),
            Continuity::Ahead | Continuity::Diverged | Continuity::Unknown => {
                self.ensure(Mode::Consistent).await.map(drop)
            }
        }
    }

    async fn key_response(
        &self,
        subject: &KeySubject,
        cursor: Option<&Cursor>,
        room: Option<usize>,
        fetch: &Fetch,
    ) -> Result<KeyResponse, KeyAnswerError> {
        self.check_view(&self.reader.load(), Mode::Stale(None))?;
        let contact = self.backend.contact();
        let caller = self.authority.identify_for(&fetch.token, fetch.claimant).await?;
        subject.require_read(&self.authority, &caller.rights)?;

        // A scan waits for its turn, and must keep no version of the database meanwhile. So it takes the state again.
        let read = |may_scan: bool| {
            let (state, log) = self.reader.base_with_key_log();
            let changed = cursor.and_then(|cursor| log.since(cursor.position, &state, subject.name()));
            let visible = VisibleKeys { state: &state, subject, rights: &caller.rights, room };
            if !may_scan && visible.is_scan(cursor.zip(changed.as_ref())) {
                return None;
            }

            let continued = cursor.zip(changed).and_then(|(cursor, changed)| visible.continue_from(cursor, changed));
            let begins_again = continued.is_none();
            let (changes, cursor, size) = match continued {
                Some((changes, cursor)) => (changes, cursor, None),
                None => visible.first_page(),
            };
            let access =
                || Access { fingerprint: hex(caller.rights.fingerprint()), index: state.index_of(&Topic::Access) };
            Some(KeyResponse {
                cursor,
                begins_again,
                changes,
                size,
                access: self.authority.is_enabled().then(access),
                known_leader: contact.known_leader,
                age_ms: contact.age.reported_ms(),
            })
        };
        let response = match read(false) {
            Some(response) => response,
            None => scans::run(fetch.claimant, || read(true)).await.expect("a scan always has a result"),
        };

        // The state may be newer than the permissions.
        if !self.authority.still_has(&fetch.token, &caller.rights) {
            return Err(BackendError::Failed("the permissions have changed during the read".into()).into());
        }
        Ok(response)
    }
}

/// The keys of a subject that a caller may read.
struct VisibleKeys<'a> {
    state: &'a StateWithKeys,
    subject: &'a KeySubject,
    rights: &'a Rights,
    /// See [`KeyRequest::room`].
    room: Option<usize>,
}

impl VisibleKeys<'_> {
    fn contains(&self, key: &str) -> bool {
        self.subject.contains(key) && self.rights.allow(Resource::Key, Level::Read, key)
    }

    /// Whether the response may need many rows from the disk.
    fn is_scan(&self, continued: Option<(&Cursor, &ChangedKeys)>) -> bool {
        let is_few = |(cursor, changed): (&Cursor, &ChangedKeys)| {
            cursor.next_page.is_none() && changed.keys.len() <= MAX_DIRECT_KEYS
        };
        matches!(self.subject, KeySubject::Prefix(_)) && !continued.is_some_and(is_few)
    }

    /// The changes of the keys that the node has, and its next page. `None` if the changes are too large.
    fn continue_from(&self, cursor: &Cursor, changed: ChangedKeys) -> Option<(Changes, Cursor)> {
        let is_visible_tree = |tree: &SmolStr| {
            self.subject.contains(tree) && self.rights.allow_any_below(Resource::Key, Level::Read, tree)
        };
        let deleted_trees = changed.trees.into_iter().filter(is_visible_tree).collect();
        let mut changes = Changes { deleted_trees, ..Changes::default() };

        let is_at_node = |key: &SmolStr| cursor.next_page.as_ref().is_none_or(|next| key < next);
        let max_bytes = self.room.map_or(MAX_CHANGES_BYTES, |room| (room / 4).clamp(PAGE_BYTES, MAX_CHANGES_BYTES));
        let mut bytes = 0;
        for key in changed.keys.into_iter().filter(|key| is_at_node(key) && self.contains(key)) {
            let Some(row) = self.state.key(&key) else {
                changes.deleted.push(key);
                continue;
            };
            if bytes > max_bytes {
                return None;
            }
            bytes += row_bytes(&row);
            changes.written.push(WrittenKey(Arc::unwrap_or_clone(row)));
        }

        Some(match &cursor.next_page {
            Some(start) => self.add_page(changes, start.max(self.subject.name())),
            None => (changes, Cursor { position: self.state.position(), next_page: None }),
        })
    }

    /// The first page, with [`KeyResponse::size`].
    fn first_page(&self) -> (Changes, Cursor, Option<usize>) {
        let start = self.subject.name();
        let (page, cursor) = self.add_page(Changes::default(), start);
        let (Some(room), Some(next_page)) = (self.room, &cursor.next_page) else { return (page, cursor, None) };

        let mut size: usize = page.written.iter().map(|WrittenKey(row)| row_bytes(row)).sum();
        for row in self.rows_from(next_page).filter(|row| self.contains(&row.key)) {
            size += row_bytes(&row);
            if size > room {
                // A node that has more room by now goes on from here.
                let at_start = Cursor { position: cursor.position, next_page: Some(start.clone()) };
                return (Changes::default(), at_start, Some(size));
            }
        }
        (page, cursor, Some(size))
    }

    /// Adds the keys from `start` on, until the page is full.
    fn add_page(&self, mut changes: Changes, start: &str) -> (Changes, Cursor) {
        let mut cursor = Cursor { position: self.state.position(), next_page: None };
        let mut bytes = 0;
        for row in self.rows_from(start).filter(|row| self.contains(&row.key)) {
            if bytes >= PAGE_BYTES {
                cursor.next_page = Some(row.key.clone());
                break;
            }
            bytes += row_bytes(&row);
            changes.written.push(WrittenKey(Arc::unwrap_or_clone(row)));
        }
        (changes, cursor)
    }

    fn rows_from<'a>(&'a self, start: &'a str) -> Box<dyn Iterator<Item = Arc<KeyValue>> + 'a> {
        match self.subject {
            KeySubject::Key(key) => Box::new(self.state.key(key).into_iter()),
            KeySubject::Prefix(prefix) if self.rights.allow_any_below(Resource::Key, Level::Read, prefix) => {
                Box::new(self.state.keys_from(prefix, start))
            }
            KeySubject::Prefix(_) => Box::new(std::iter::empty()),
        }
    }
}

#[cfg(test)]
mod tests {
    use lictor_base::time::Time;
    use lictor_registry::{
        command::{Command, KeyCommand, KeyEntry},
        model::Index,
    };

    use super::*;

    #[test]
    fn a_folder_that_exceeds_the_room_of_a_node_is_not_sent() {
        let mut state = StateWithKeys::default();
        for number in 1..=8 {
            let entry = KeyEntry { key: format!("a/{number}").into(), value: vec![0; 499_805].into(), flags: 0 };
            state.apply(Index(number), Time(number), &Command::Key(KeyCommand::Set(entry)));
        }
        let subject = KeySubject::Prefix("a/".into());

        for (room, expected) in [
            (None, (3, "a/4", None)),
            (Some(4_000_000), (3, "a/4", Some(4_000_000))),
            (Some(3_999_999), (0, "a/", Some(4_000_000))),
            (Some(2_200_000), (0, "a/", Some(2_500_000))),
        ] {
            let visible = VisibleKeys { state: &state, subject: &subject, rights: &Rights::all(), room };
            let (page, cursor, size) = visible.first_page();
            assert_eq!((page.written.len(), cursor.next_page.unwrap().as_str(), size), expected, "{room:?}");
        }
    }
}
