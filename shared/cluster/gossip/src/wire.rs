//! The messages on streams, inside the envelope (`envelope`).
//!
//! A frame consists of its length (4 bytes, big-endian) and the sealed bytes. An
//! exchange is one frame in each direction.
//!
//! **No compression.** The table of 1,000 members has 157 kB, or 39 kB with deflate (0.5 ms), and is sent only between
//! members whose tables differ. That does not justify a second frame format, a limit on the
//! decompressed size, and lengths that reveal something about the encrypted content.

use std::{fmt, marker::PhantomData};

use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, Error, SeqAccess, Visitor},
};

use super::{
    limits::{MAX_EVENTS, MAX_MEMBERS},
    member::Record,
    user_event::UserEvent,
};

/// All or part of a node's data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PoolState {
    /// Members. In a complete table, the sender's own record comes first.
    #[serde(deserialize_with = "bounded::<_, _, MAX_MEMBERS>")]
    pub records: Vec<Record>,
    /// The latest user events.
    #[serde(deserialize_with = "bounded::<_, _, MAX_EVENTS>")]
    pub events: Vec<UserEvent>,
    /// The Lamport time of the sender's event clock.
    pub event_time: u64,
    /// The name of the member that a request is meant for (see `clusters`).
    pub addressee: Option<String>,
}

/// The request of the peer that opened the stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Request {
    /// Exchange tables: contains the sender's data and requests the receiver's.
    PushPull(PoolState),
    /// Request the receiver's own record.
    Describe,
    /// Exchange only events, if the receiver's table has this digest. Otherwise it refuses.
    Compare([u8; 16], PoolState),
}

/// The response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Reply {
    /// The receiver's data. For [`Request::Describe`], its own record only.
    Known(PoolState),
    /// The request was rejected, with the reason.
    Refused(String),
}

/// Why bytes are not the encoding of the expected type.
pub(super) type FormatError = postcard::DeserializerError<postcard::UnexpectedEnd, !>;

/// Why a message is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum DecodeError {
    #[error("the frame is damaged: {0}")]
    Format(#[from] FormatError),
    #[error(transparent)]
    Record(#[from] super::member::RecordError),
}

pub(super) fn encode<M: Serialize>(message: &M) -> Vec<u8> {
    postcard::to_vec(message).expect("plain data in memory always encodes")
}

pub(super) fn decode<M: DeserializeOwned + ContainsPoolState>(payload: &[u8]) -> Result<M, DecodeError> {
    let message: M = postcard::from_bytes(payload)?;
    for record in message.pool_state().map_or(&[][..], |pool_state| &pool_state.records) {
        record.check()?;
    }
    Ok(message)
}

/// Decodes at most `MOST` items. The frame size alone would allow many times that.
fn bounded<'de, D, T, const MOST: usize>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    struct Bounded<T, const MOST: usize>(PhantomData<T>);
    impl<'de, T: Deserialize<'de>, const MOST: usize> Visitor<'de> for Bounded<T, MOST> {
        type Value = Vec<T>;

        fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(formatter, "at most {MOST} items")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Vec<T>, A::Error> {
            let mut items = Vec::new();
            while let Some(item) = sequence.next_element()? {
                if items.len() == MOST {
                    return Err(A::Error::invalid_length(MOST + 1, &self));
                }
                items.push(item);
            }
            Ok(items)
        }
    }
    deserializer.deserialize_seq(Bounded::<T, MOST>(PhantomData))
}

/// A message whose records must be validated before use. Events are validated when they are stored.
pub(super) trait ContainsPoolState {
    fn pool_state(&self) -> Option<&PoolState>;
}

impl ContainsPoolState for Request {
    fn pool_state(&self) -> Option<&PoolState> {
        match self {
            Self::PushPull(pool_state) | Self::Compare(_, pool_state) => Some(pool_state),
            Self::Describe => None,
        }
    }
}

impl ContainsPoolState for Reply {
    fn pool_state(&self) -> Option<&PoolState> {
        match self {
            Self::Known(pool_state) => Some(pool_state),
            Self::Refused(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use proptest::prelude::*;

    use super::{
        super::{identity::Identity, limits::MAX_TAGS, member::DepartureFacts},
        *,
    };

    fn record(port: u16) -> Record {
        let identity = Identity { address: SocketAddr::from(([127, 0, 0, 1], port)), generation: 5, renewal: 0 };
        let tags = [("role".to_owned(), "node".to_owned())].into();
        Record { name: format!("node-{port}"), identity, tags, revision: 1, facts: DepartureFacts::default(), age_s: 0 }
    }

    fn knowing(records: Vec<Record>) -> PoolState {
        PoolState { records, ..PoolState::default() }
    }

    #[test]
    fn a_cut_frame_is_refused() {
        let bytes = encode(&Request::PushPull(knowing(vec![record(8301)])));
        for length in 0..=bytes.len() {
            assert_eq!(decode::<Request>(&bytes[..length]).is_ok(), length == bytes.len(), "{length} bytes");
        }
    }

    #[test]
    fn frames_beyond_the_limits_are_refused_while_they_are_read() {
        let most = vec![record(8301); MAX_MEMBERS];
        assert!(decode::<Request>(&encode(&Request::PushPull(knowing(most.clone())))).is_ok());
        let mut more = most;
        more.push(record(8302));
        assert!(decode::<Request>(&encode(&Request::PushPull(knowing(more)))).is_err());
        let events = vec![UserEvent { name: "deploy".into(), time: 1, ..UserEvent::default() }; MAX_EVENTS + 1];
        let eventful = PoolState { events, ..PoolState::default() };
        assert!(decode::<Request>(&encode(&Request::PushPull(eventful))).is_err());
        let tags = (0..=MAX_TAGS).map(|index| (index.to_string(), String::new())).collect();
        let many_tags = Record { tags, ..record(8301) };
        assert!(decode::<Reply>(&encode(&Reply::Known(knowing(vec![many_tags])))).is_err());
    }

    proptest! {
        #[test]
        fn no_bytes_make_decoding_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let _ = decode::<Request>(&bytes);
            let _ = decode::<Reply>(&bytes);
            let _ = postcard::from_bytes::<crate::protocol::round_trip::RoundTrip>(&bytes);
            let _ = crate::protocol::broadcast::Broadcast::decode(&bytes);
            let _ = super::super::identity::addresses_of(&bytes);
        }
    }
}
