//! Selects the keys that an application wants, and watches them.

use lictor_proto::v1::{KeyValue, WatchKeysRequest, WatchKeysResponse, watch_keys_request, watch_keys_response::Event};

use crate::{
    Client, KeySnapshot,
    assembly::{self, Assembly, SetChange, SetError},
    follow::{Opened, Subject},
};

/// An agent's limit for all keys and values of a watch. A message can be as large as one value, whose limit is a setting.
const MAX_BYTES: usize = 256 << 20;
/// The most keys accepted in one step. An agent reaches [`MAX_BYTES`] earlier.
const MAX_KEYS: usize = MAX_BYTES / 4;

/// A key or a folder. Names are case-sensitive, and have no leading slash: `app/color`.
#[derive(Clone, Debug)]
pub struct Keys {
    subject: watch_keys_request::Subject,
}

impl Keys {
    /// Exactly this key. The snapshot is empty while it does not exist.
    #[must_use]
    pub fn named(key: &str) -> Self {
        Self { subject: watch_keys_request::Subject::Key(key.to_owned()) }
    }

    /// All keys that start with this text, for example `app/config/`, and that the token may read.
    #[must_use]
    pub fn with_prefix(prefix: &str) -> Self {
        Self { subject: watch_keys_request::Subject::Prefix(prefix.to_owned()) }
    }
}

/// The latest state of a watch of keys. A clone does not copy the keys.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WatchedKeys {
    /// The last known content. `None` until the agent has sent it.
    pub snapshot: Option<KeySnapshot>,
    /// Why the agent is unreachable or refuses the watch, so that the snapshot may be out of date. `None` while the watch works.
    pub trouble: Option<String>,
}

pub(crate) struct KeyWatch {
    keys: Keys,
    snapshot: KeySnapshot,
    assembly: Assembly<KeyValue, String>,
}

impl KeyWatch {
    pub(crate) fn new(keys: Keys) -> Self {
        Self { keys, snapshot: KeySnapshot::default(), assembly: Assembly::new(MAX_KEYS) }
    }
}

impl Subject for KeyWatch {
    type Message = WatchKeysResponse;
    type Published = WatchedKeys;

    const PERMISSIONS: &'static str = "key:read";

    fn name(&self) -> &str {
        match &self.keys.subject {
            watch_keys_request::Subject::Key(name) | watch_keys_request::Subject::Prefix(name) => name,
        }
    }

    async fn open(&mut self, mut client: Client) -> Opened<Self::Message> {
        self.assembly.begin();
        let request = WatchKeysRequest {
            subject: Some(self.keys.subject.clone()),
            resume: self.assembly.position(),
            ..Default::default()
        };
        client.watch_keys(request).await
    }

    fn take(&mut self, message: Self::Message) -> Result<SetChange, SetError> {
        let event = match message.event {
            Some(Event::Whole(part)) => assembly::Event::Whole { entries: part.keys, complete: part.complete },
            Some(Event::Delta(part)) => {
                assembly::Event::Delta { upserted: part.upserted, removed: part.removed, complete: part.complete }
            }
            Some(Event::Resumed(_)) => assembly::Event::Resumed,
            Some(Event::Heartbeat(_)) => assembly::Event::Heartbeat,
            None => assembly::Event::Unknown,
        };
        let change =
            self.assembly.take(message.position.unwrap_or_default(), event, |step| self.snapshot.apply(step))?;
        self.snapshot.index = self.assembly.position().map_or(0, |position| position.index);
        Ok(change)
    }

    fn publish(&self, published: &mut WatchedKeys, _: SetChange) {
        published.snapshot = Some(self.snapshot.clone());
    }

    fn trouble(published: &mut WatchedKeys) -> &mut Option<String> {
        &mut published.trouble
    }
}

#[cfg(test)]
mod tests {
    use lictor_proto::v1::{self, KeysDelta, Position};

    use super::*;

    fn entries(keys: &[&str]) -> Vec<KeyValue> {
        keys.iter().map(|key| KeyValue { key: (*key).into(), ..KeyValue::default() }).collect()
    }

    fn whole(keys: &[&str], complete: bool) -> Event {
        Event::Whole(v1::Keys { keys: entries(keys), complete })
    }

    fn delta(upserted: &[&str], removed: &[&str], complete: bool) -> Event {
        let removed = removed.iter().map(|key| (*key).into()).collect();
        Event::Delta(KeysDelta { upserted: entries(upserted), removed, complete })
    }

    #[test]
    fn parts_apply_together_and_a_restore_may_lower_the_index() {
        let mut watch = KeyWatch::new(Keys::with_prefix(""));
        for (index, digest, event, change, keys, begins_again) in [
            (5, 0, whole(&["a"], false), SetChange::Part, "", false),
            (5, 1, whole(&["b"], true), SetChange::Changed, "a b", true),
            (6, 0, delta(&["A"], &[], false), SetChange::Part, "a b", false),
            (6, 2, delta(&[], &["b"], true), SetChange::Changed, "A a", false),
            (3, 3, whole(&["c"], true), SetChange::Changed, "c", true),
        ] {
            let earlier = watch.snapshot.clone();
            let message = WatchKeysResponse { position: Some(Position { index, digest }), event: Some(event) };
            assert_eq!(watch.take(message), Ok(change));

            let found: Vec<_> = watch.snapshot.iter().map(|entry| entry.key.as_str()).collect();
            assert_eq!(found.join(" "), keys);
            assert_eq!(watch.snapshot.began_again_since(&earlier), begins_again, "{keys}");
            assert_eq!(watch.snapshot.index(), if digest == 0 { earlier.index() } else { index });
        }
    }
}
