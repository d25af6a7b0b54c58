//! A watch of keys. It compares the latest version of the node's shared copy with the version that it has sent, and so queues
//! nothing for a slow watcher.

use lictor_proto::{
    metering,
    v1::{self, WatchKeysResponse, watch_keys_request::Subject, watch_keys_response::Event},
};
use lictor_reads::keys::{KeyChange, KeySubject, KeySubscription, KeyUpdate, KeyWatchError};
use lictor_registry::view::Age;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::{
    chunks::{Change, Chunk, FRAMING_BYTES, next_chunk},
    queue::Sender,
    stream::{Authorization, CloseReason, HEARTBEAT},
};

/// The longest key or prefix in a request, in bytes.
pub const MAX_KEY_BYTES: usize = 8 << 10;
/// The most bytes of a key in a message without its name and value: four numbers, a session and the framing.
const ROW_BYTES: usize = 80 + 3 * FRAMING_BYTES;

/// Validates the subject of a request.
pub fn subject(subject: Option<Subject>) -> Result<KeySubject, Status> {
    let (field, subject) = match subject {
        None => return Err(Status::invalid_argument("subject: missing (give a key or a prefix)")),
        Some(Subject::Key(key)) if key.is_empty() => return Err(Status::invalid_argument("key: empty (give a name)")),
        Some(Subject::Key(key)) => ("key", KeySubject::Key(key.into())),
        Some(Subject::Prefix(prefix)) => ("prefix", KeySubject::Prefix(prefix.into())),
    };

    let length = subject.name().len();
    if length > MAX_KEY_BYTES {
        return Err(Status::invalid_argument(format!("{field}: {length} bytes, the maximum is {MAX_KEY_BYTES}")));
    }
    Ok(subject)
}

pub struct KeyWatch {
    subscription: KeySubscription,
    authorization: Authorization,
    sender: Sender<WatchKeysResponse>,
    /// The position from an earlier stream.
    resume: Option<v1::Position>,
    started: Instant,
    /// The version that the watcher has.
    sent: Option<KeyUpdate>,
}

impl KeyWatch {
    pub fn new(
        subscription: KeySubscription,
        authorization: Authorization,
        resume: Option<v1::Position>,
        sender: Sender<WatchKeysResponse>,
    ) -> Self {
        Self { subscription, authorization, sender, resume, started: Instant::now(), sent: None }
    }

    pub async fn run(mut self) -> Result<!, CloseReason> {
        let access = self.authorization.changes();
        let mut next_heartbeat = self.send_heartbeat().await?;
        loop {
            // Register before reading, so that no change is missed in between.
            let next = self.subscription.next();
            let revoked = access.next();
            let latest = self.subscription.latest();
            // In this order, a write that follows a revocation is never sent.
            if !self.authorization.is_current() {
                return Err(CloseReason::Revoked);
            }

            if let Some(latest) = latest.map_err(refusal)? {
                let overtaken = self.subscription.keep(Some(self.sent.as_ref().unwrap_or(&latest)));
                tokio::select! {
                    biased;
                    sent = self.send_version(latest) => sent?,
                    error = overtaken => return Err(refusal(error)),
                }
            }
            if Instant::now() >= next_heartbeat {
                next_heartbeat = self.send_heartbeat().await?;
            }

            tokio::select! {
                () = self.sender.closed() => return Err(CloseReason::Disconnected),
                _ = timeout_at(next_heartbeat, next) => {}
                () = revoked => {}
            }
        }
    }

    async fn send_version(&mut self, latest: KeyUpdate) -> Result<(), CloseReason> {
        let position = position_of(&latest);
        let whole = |part: v1::KeysDelta| Event::Whole(v1::Keys { keys: part.upserted, complete: part.complete });

        match (&self.sent, self.resume) {
            (Some(sent), _) if sent.generation == latest.generation => {
                let mut changes = latest.keys.since(&sent.keys).peekable();
                if changes.peek().is_some() {
                    self.send_parts(changes, &latest, Event::Delta).await?;
                }
            }
            (None, Some(resume)) if resume.index > position.index && self.may_lag(&latest) => return Ok(()),
            (None, Some(resume)) if resume.index <= position.index && resume.digest == position.digest => {
                self.send(position, Event::Resumed(v1::Resumed {})).await?;
            }
            _ => self.send_parts(latest.keys.whole(), &latest, whole).await?,
        }
        self.sent = Some(latest);
        Ok(())
    }

    /// Whether a version may lack what another agent has sent to the watcher before this stream. Otherwise a higher index of
    /// the watcher belongs to another registry.
    fn may_lag(&self, version: &KeyUpdate) -> bool {
        version.confirmed.contact().age > Age::Known(self.started.elapsed())
    }

    async fn send_parts<'a>(
        &self,
        changes: impl Iterator<Item = KeyChange<'a>> + Send,
        version: &KeyUpdate,
        event: fn(v1::KeysDelta) -> Event,
    ) -> Result<(), CloseReason> {
        let mut rest = changes.peekable();
        loop {
            let Chunk { changes, is_last, room } = next_chunk(&mut rest, &self.sender).await?;
            let mut part = v1::KeysDelta { complete: is_last, ..v1::KeysDelta::default() };
            for change in changes {
                match change {
                    KeyChange::Written(row) => part.upserted.push(row.into()),
                    KeyChange::Deleted(key) => part.removed.push(key.to_owned()),
                }
            }

            let mut position = position_of(version);
            if !is_last {
                position.digest = 0;
            }
            self.sender.send_in(room, &WatchKeysResponse { position: Some(position), event: Some(event(part)) })?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Returns the time of the next one.
    async fn send_heartbeat(&self) -> Result<Instant, CloseReason> {
        let next = Instant::now() + HEARTBEAT;
        let position = self.sent.as_ref().map_or_default(position_of);
        let freshness = Some(self.subscription.contact(self.sent.as_ref()).into());
        tokio::select! {
            // First, so that the memory of versions that nobody has any longer is released.
            biased;
            error = self.subscription.keep(self.sent.as_ref()) => Err(refusal(error)),
            sent = self.send(position, Event::Heartbeat(v1::Heartbeat { freshness })) => sent.map(|()| next),
        }
    }

    async fn send(&self, position: v1::Position, event: Event) -> Result<(), CloseReason> {
        self.sender.send(WatchKeysResponse { position: Some(position), event: Some(event) }).await
    }
}

impl Change for KeyChange<'_> {
    fn bytes(&self) -> usize {
        match self {
            Self::Written(row) => row.key.len() + row.value.len() + ROW_BYTES,
            Self::Deleted(key) => key.len() + FRAMING_BYTES,
        }
    }
}

fn position_of(version: &KeyUpdate) -> v1::Position {
    v1::Position { index: version.index.0, digest: version.keys.digest() }
}

fn refusal(error: KeyWatchError) -> CloseReason {
    CloseReason::Refused(match error {
        KeyWatchError::Denied(reason) => Status::permission_denied(reason),
        KeyWatchError::TooLarge => Status::failed_precondition(error.to_string()),
        KeyWatchError::Exhausted(exhausted) => metering::refusal(exhausted),
    })
}
