//! The cached responses that one UDP thread has sent within the last second. A repeated query then needs no parsing and no lock.
//!
//! A message is valid until its TTLs change. The caller discards all of them when the setup changes.

use std::{collections::HashMap, sync::Arc, time::Duration};

use lictor_telemetry::metrics::recursors::CacheUse;
use tokio::time::Instant;

use super::{RecursorAnswer, response::RawResponse};

/// At this number of entries, all are discarded.
const MAX_ENTRIES: usize = 2048;
/// Limit on a query and its response together, in bytes.
const MAX_ENTRY_BYTES: usize = 768;
const ID_BYTES: usize = 2;

/// By the query's packet without its ID.
#[derive(Default)]
pub(crate) struct RecentResponses(HashMap<Box<[u8]>, Entry>);

struct Entry {
    message: Box<[u8]>,
    valid_until: Instant,
    received: Arc<RawResponse>,
}

impl RecentResponses {
    /// Stores the `message` made from `cached`, at `now` or later, as the response to `packet`.
    pub fn keep(&mut self, packet: &[u8], message: &[u8], cached: RecursorAnswer, now: Instant) {
        if cached.is_expired(now)
            || packet.len() + message.len() > MAX_ENTRY_BYTES
            || !cached.answer.is_whole_in(message)
        {
            return;
        }
        if self.0.len() >= MAX_ENTRIES {
            self.0.clear();
        }

        let valid_until = cached.since + Duration::from_secs(now.duration_since(cached.since).as_secs() + 1);
        self.0
            .insert(packet[ID_BYTES..].into(), Entry { message: message.into(), valid_until, received: cached.answer });
    }

    /// Writes the response to `packet` into the empty `message`, if there is one and the client `may_recurse`.
    pub fn answer(&self, packet: &[u8], now: Instant, may_recurse: impl Fn() -> bool, message: &mut Vec<u8>) -> bool {
        let Some((id, key)) = packet.split_at_checked(ID_BYTES) else { return false };
        let Some(entry) = self.0.get(key).filter(|entry| now < entry.valid_until && may_recurse()) else {
            return false;
        };

        message.extend_from_slice(id);
        message.extend_from_slice(&entry.message[ID_BYTES..]);
        entry.received.rotate_addresses(message);
        CacheUse::Hit.count();
        true
    }
}
