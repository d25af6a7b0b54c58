//! A client that maintains keys from the events, and asserts what the `.proto` file guarantees.

use std::{collections::BTreeMap, mem, time::Duration};

use futures_util::StreamExt;
use lictor_proto::v1::{
    Freshness, KeyValue, KeysDelta, Position, WatchKeysRequest, WatchKeysResponse, registry_server::Registry,
    watch_keys_request::Subject, watch_keys_response::Event,
};
use lictor_registry::state::StateWithKeys;
use tokio::time::timeout;
use tonic::{Request, Status};

use crate::{Events, RegistryService};

/// Longer than any pause between two requests to a server, and shorter than the time between two heartbeats.
const NOTHING_COMES: Duration = Duration::from_secs(3);

pub type Keys = BTreeMap<String, KeyValue>;

pub struct Watcher {
    pub subject: Subject,
    pub token: String,
    pub stream: Option<Events<WatchKeysResponse>>,
    pub keys: Keys,
    /// The last position with a digest.
    pub position: Option<Position>,
    /// Of the last heartbeat.
    pub freshness: Freshness,
    /// The status with which the stream has ended.
    pub end: Option<Status>,
    /// The received events, without heartbeats.
    events: Vec<String>,
    parts: KeysDelta,
}

impl Watcher {
    pub fn of(subject: Subject, token: &str) -> Self {
        Self {
            subject,
            token: token.into(),
            stream: None,
            keys: Keys::new(),
            position: None,
            freshness: Freshness::default(),
            end: None,
            events: Vec::new(),
            parts: KeysDelta::default(),
        }
    }

    /// Starts to watch a folder.
    pub async fn start(service: &RegistryService, prefix: &str, token: &str) -> Self {
        let mut watcher = Self::of(Subject::Prefix(prefix.into()), token);
        watcher.connect(service).await.unwrap();
        watcher
    }

    /// Opens a stream that resumes from the last position.
    pub async fn connect(&mut self, service: &RegistryService) -> Result<(), Status> {
        let request =
            WatchKeysRequest { subject: Some(self.subject.clone()), resume: self.position, ..Default::default() };
        let mut request = Request::new(request);
        request.metadata_mut().insert("x-consul-token", self.token.parse().unwrap());
        self.parts = KeysDelta::default();
        self.stream = Some(service.watch_keys(request).await?.into_inner());
        Ok(())
    }

    /// The watched keys in a state.
    pub fn expected(&self, state: &StateWithKeys) -> Keys {
        let rows: Vec<_> = match &self.subject {
            Subject::Key(key) => state.key(key).into_iter().collect(),
            Subject::Prefix(prefix) => state.keys_below(prefix).collect(),
        };
        rows.iter().map(|row| (row.key.to_string(), KeyValue::from(&**row))).collect()
    }

    /// Reads one message. Returns false if none arrives within the limit.
    pub async fn read(&mut self, limit: Duration) -> bool {
        let Some(stream) = &mut self.stream else { return false };
        let Ok(message) = timeout(limit, stream.next()).await else { return false };
        match message.expect("a stream ends with a status") {
            Ok(message) => self.take(message),
            Err(status) => {
                self.end = Some(status);
                self.stream = None;
            }
        }
        true
    }

    /// Reads all pending messages, and returns the events since the last call, such as `delta a/1 -a/2`.
    pub async fn catch_up(&mut self) -> Vec<String> {
        while self.read(NOTHING_COMES).await {}
        mem::take(&mut self.events)
    }

    fn take(&mut self, message: WatchKeysResponse) {
        let position = message.position.expect("every message has a position");
        let is_in_parts = self.parts != KeysDelta::default();
        let (is_whole, part) = match message.event.expect("every message has an event") {
            Event::Whole(part) => {
                (true, KeysDelta { upserted: part.keys, removed: Vec::new(), complete: part.complete })
            }
            Event::Delta(part) => (false, part),
            Event::Resumed(_) => {
                assert_eq!(self.position.map(|former| former.digest), Some(position.digest));
                self.events.push("resumed".into());
                return self.advance(position);
            }
            Event::Heartbeat(heartbeat) => {
                assert!(!is_in_parts, "a heartbeat between parts");
                self.freshness = heartbeat.freshness.expect("a heartbeat has a freshness");
                if position.digest != 0 {
                    self.advance(position);
                }
                return;
            }
        };

        assert_eq!(part.complete, position.digest != 0, "only the last part has a digest");
        self.parts.upserted.extend(part.upserted);
        self.parts.removed.extend(part.removed);
        if part.complete {
            self.apply_parts(is_whole, position);
        } else {
            self.events.push("part".into());
        }
    }

    fn apply_parts(&mut self, is_whole: bool, position: Position) {
        let KeysDelta { upserted, removed, .. } = mem::take(&mut self.parts);
        assert!(upserted.is_sorted_by(|one, next| one.key < next.key) && removed.is_sorted());
        let mut event = String::from(if is_whole { "whole" } else { "delta" });
        if is_whole {
            self.keys.clear();
            self.position = Some(position);
        }
        self.advance(position);

        for row in upserted {
            assert_ne!(self.keys.get(&row.key), Some(&row), "an unchanged key was sent");
            event = format!("{event} {}", row.key);
            self.keys.insert(row.key.clone(), row);
        }
        for key in removed {
            assert!(self.keys.remove(&key).is_some(), "{key} was removed and is not there");
            event = format!("{event} -{key}");
        }
        self.events.push(event);
    }

    fn advance(&mut self, position: Position) {
        let former = self.position.replace(position).expect("the first set is whole");
        assert!(position.index >= former.index, "the index went back from {} to {}", former.index, position.index);
    }
}
