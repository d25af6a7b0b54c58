//! Encrypts and authenticates everything a pool sends ([`Envelope::seal`]) and receives ([`Envelope::open`]).
//!
//! ```text
//! plain:  1 (1 byte) | kind (1 byte) | pool (4 bytes, a hash of its label) | payload
//! sealed: 2 (1 byte) | kind (1 byte) | pool (4 bytes) | nonce (12 bytes) | AES-GCM of payload | tag (16 bytes)
//! ```
//!
//! The header, the pool's complete label and the context are authenticated, too. The context of a reply on a stream is
//! the nonce of the request, so a recorded reply is not accepted for another request.
//!
//! **Nonces** follow the deterministic construction of NIST SP 800-38D (8.2.1): 8 random bytes, drawn for each process
//! and again after 2^32 messages, and a counter. A nonce is reused under the same key only if two of these random
//! values are equal. For a million processes the probability is below 2^-24, however many messages they send.
//!
//! **Replay.** With [`Opened::nonce`], `replay` drops duplicate packets. A packet from before the receiver's start,
//! or older than its window, is accepted: it repeats information that is outdated but was correct. Identities,
//! incarnations and Lamport times mark it as older than the current information (`table`, `user_event`), and the
//! response to a probe must have that probe's number. Replayed changes of the keyring would be harmful, so they
//! need a new challenge (`key_rounds`).

use std::{borrow::Cow, sync::Arc};

use aws_lc_rs::aead::{Aad, Nonce};
use lictor_telemetry::metrics::GossipDrop;
use parking_lot::Mutex;

use super::keyring::Keyring;

/// The version byte of a plain message.
const PLAIN: u8 = 1;
/// The version byte of a sealed message.
const SEALED: u8 = 2;
const HEADER_BYTES: usize = 6;
const NONCE_BYTES: usize = 12;
const TAG_BYTES: usize = 16;
/// The maximum overhead of a sealed message, in bytes.
pub(super) const SEAL_BYTES: usize = HEADER_BYTES + NONCE_BYTES + TAG_BYTES;

/// The type of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MessageKind {
    /// A foca packet.
    Swim = 0,
    /// A [`super::wire::Request`].
    Exchange = 1,
    /// A [`crate::protocol::round_trip::RoundTrip`].
    RoundTrip = 2,
    /// A [`super::wire::Reply`].
    Reply = 3,
    /// A [`super::key_rounds::KeyRequest`], or the hello before it.
    Keys = 4,
    /// A [`super::key_rounds::KeyReply`].
    KeysReply = 5,
}

impl MessageKind {
    /// The type in the header, which is not authenticated yet.
    pub fn of(sealed: &[u8]) -> Option<Self> {
        [Self::Swim, Self::Exchange, Self::RoundTrip, Self::Reply, Self::Keys, Self::KeysReply]
            .into_iter()
            .find(|kind| sealed.get(1) == Some(&(*kind as u8)))
    }

    /// Whether the message may only be sent encrypted, because it contains keys.
    fn is_secret(self) -> bool {
        matches!(self, Self::Keys | Self::KeysReply)
    }
}

/// Identifies one sealed message.
pub(super) type MessageNonce = [u8; NONCE_BYTES];

/// The content of a message.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Opened<'bytes> {
    pub payload: Cow<'bytes, [u8]>,
    /// `None` for a plain message.
    pub nonce: Option<MessageNonce>,
}

/// Why a message was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum OpenError {
    #[error("not a gossip message of version {PLAIN} or {SEALED}")]
    Foreign,
    #[error(
        "it belongs to another pool: each datacenter has its own LAN pool (8301), and only servers are in the WAN \
         pool (8302)"
    )]
    OtherPool,
    #[error("it is not encrypted, but this pool is: give that node the pool's key (encrypt)")]
    Plain,
    #[error("it is encrypted, but this node has no key: give it the pool's key (encrypt)")]
    NoKey,
    #[error("no key of this node decrypts it: it was encrypted with another key, or altered in transit")]
    Unopened,
}

impl OpenError {
    /// The label in the metrics.
    pub fn reason(self) -> GossipDrop {
        match self {
            Self::Foreign => GossipDrop::Foreign,
            Self::OtherPool => GossipDrop::OtherPool,
            Self::Plain => GossipDrop::Plain,
            Self::NoKey => GossipDrop::NoKey,
            Self::Unopened => GossipDrop::Unopened,
        }
    }
}

/// Seals and opens all messages of a pool. Clones share the same state.
#[derive(Clone, Debug)]
pub(super) struct Envelope {
    label: Arc<str>,
    hash: [u8; 4],
    pub keyring: Keyring,
    nonces: Arc<Mutex<Nonces>>,
}

#[derive(Debug)]
struct Nonces {
    prefix: [u8; 8],
    count: u32,
}

impl Nonces {
    fn next(&mut self) -> MessageNonce {
        let mut nonce = [0; NONCE_BYTES];
        nonce[..8].copy_from_slice(&self.prefix);
        nonce[8..].copy_from_slice(&self.count.to_be_bytes());
        self.count = self.count.wrapping_add(1);
        if self.count == 0 {
            self.prefix = rand::random();
        }
        nonce
    }
}

impl Envelope {
    pub fn new(label: &str, keyring: Keyring) -> Self {
        // FNV-1a. It only has to detect pools joined by mistake.
        let hash = label.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        let nonces = Nonces { prefix: rand::random(), count: 0 };
        Self { label: label.into(), hash: hash.to_be_bytes(), keyring, nonces: Arc::new(Mutex::new(nonces)) }
    }

    /// Seals a message that is not a reply.
    pub fn seal(&self, kind: MessageKind, payload: &[u8]) -> Vec<u8> {
        self.seal_reply(kind, None, payload)
    }

    /// Seals a reply to the message with the nonce `request_nonce`.
    pub fn seal_reply(&self, kind: MessageKind, request_nonce: Option<MessageNonce>, payload: &[u8]) -> Vec<u8> {
        let mut sealed = Vec::with_capacity(payload.len() + SEAL_BYTES);
        let keys = self.keyring.keys();
        let key = keys.first().filter(|_| self.keyring.seals() || kind.is_secret());
        sealed.extend_from_slice(&[if key.is_some() { SEALED } else { PLAIN }, kind as u8]);
        sealed.extend_from_slice(&self.hash);
        let Some(key) = key else {
            sealed.extend_from_slice(payload);
            return sealed;
        };

        let associated_data = self.associated_data(&sealed, request_nonce);
        let nonce = self.nonces.lock().next();
        sealed.extend_from_slice(&nonce);
        let start = sealed.len();
        sealed.extend_from_slice(payload);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(associated_data), &mut sealed[start..]);
        // Fails only above 64 GiB, which the frame limit excludes. Never send a message that could not be sealed.
        match tag {
            Ok(tag) => sealed.extend_from_slice(tag.as_ref()),
            Err(_) => sealed.clear(),
        }
        sealed
    }

    /// Opens a message that is not a reply.
    pub fn open<'bytes>(&self, kind: MessageKind, sealed: &'bytes [u8]) -> Result<Opened<'bytes>, OpenError> {
        self.open_reply(kind, None, sealed)
    }

    /// Opens a reply to the message with the nonce `request_nonce`.
    pub fn open_reply<'bytes>(
        &self,
        kind: MessageKind,
        request_nonce: Option<MessageNonce>,
        sealed: &'bytes [u8],
    ) -> Result<Opened<'bytes>, OpenError> {
        let (header, rest) = sealed.split_at_checked(HEADER_BYTES).ok_or(OpenError::Foreign)?;
        if header[1] != kind as u8 || !matches!(header[0], PLAIN | SEALED) {
            return Err(OpenError::Foreign);
        }
        if header[2..] != self.hash {
            return Err(OpenError::OtherPool);
        }

        let keys = self.keyring.keys();
        if header[0] == PLAIN {
            let secret = kind.is_secret() && self.keyring.is_encrypted();
            let is_accepted = self.keyring.opens_plain() && !secret;
            return if is_accepted { Ok(Opened { payload: rest.into(), nonce: None }) } else { Err(OpenError::Plain) };
        }
        if keys.all().is_empty() {
            return Err(OpenError::NoKey);
        }

        let (nonce, ciphertext) = rest.split_first_chunk::<NONCE_BYTES>().ok_or(OpenError::Unopened)?;
        let associated_data = self.associated_data(header, request_nonce);
        for key in keys.all() {
            let mut bytes = ciphertext.to_vec();
            let aead_nonce = Nonce::assume_unique_for_key(*nonce);
            if let Ok(payload) = key.open_in_place(aead_nonce, Aad::from(&associated_data), &mut bytes) {
                let length = payload.len();
                bytes.truncate(length);
                return Ok(Opened { payload: bytes.into(), nonce: Some(*nonce) });
            }
        }
        Err(OpenError::Unopened)
    }

    /// The nonce of a message sealed here; `None` if it is plain.
    pub fn nonce_of(sealed: &[u8]) -> Option<MessageNonce> {
        let nonce = sealed.get(HEADER_BYTES..)?.first_chunk::<NONCE_BYTES>()?;
        (sealed[0] == SEALED).then_some(*nonce)
    }

    fn associated_data(&self, header: &[u8], request_nonce: Option<MessageNonce>) -> Vec<u8> {
        [header, request_nonce.as_ref().map_or(&[][..], |nonce| nonce), self.label.as_bytes()].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::{super::keyring::GossipKey, *};

    fn key(byte: u8) -> GossipKey {
        GossipKey::parse(&base64::Engine::encode(&base64::engine::general_purpose::STANDARD, [byte; 32])).unwrap()
    }

    fn keyed(label: &str, keys: &[u8]) -> Envelope {
        Envelope::new(label, Keyring::in_memory(keys.iter().map(|byte| key(*byte)).collect()))
    }

    fn lenient(keys: &[u8], opens_plain: bool, seals: bool) -> Envelope {
        let keyring = Keyring::in_memory(keys.iter().map(|byte| key(*byte)).collect());
        Envelope::new("lan dc1", keyring.lenient(opens_plain, seals))
    }

    fn verdict(receiver: &Envelope, kind: MessageKind, sealed: &[u8]) -> Result<Vec<u8>, OpenError> {
        receiver.open(kind, sealed).map(|opened| opened.payload.into_owned())
    }

    #[test]
    fn keys_that_open_a_message() {
        let plain = keyed("lan dc1", &[]);
        let table = [
            ("no keys at all", &plain, keyed("lan dc1", &[]), Ok(b"payload".to_vec())),
            ("another pool", &plain, keyed("wan", &[]), Err(OpenError::OtherPool)),
            ("the same key", &keyed("lan dc1", &[1]), keyed("lan dc1", &[1]), Ok(b"payload".to_vec())),
            ("an older key", &keyed("lan dc1", &[1]), keyed("lan dc1", &[2, 1]), Ok(b"payload".to_vec())),
            ("a key that is gone", &keyed("lan dc1", &[1]), keyed("lan dc1", &[2]), Err(OpenError::Unopened)),
            ("another pool's", &keyed("wan", &[1]), keyed("lan dc1", &[1]), Err(OpenError::OtherPool)),
            ("without a key", &keyed("lan dc1", &[1]), keyed("lan dc1", &[]), Err(OpenError::NoKey)),
            ("not sealed", &plain, keyed("lan dc1", &[1]), Err(OpenError::Plain)),
            ("not sealed, allowed", &plain, lenient(&[1], true, true), Ok(b"payload".to_vec())),
            ("sent plain", &lenient(&[1], true, false), keyed("lan dc1", &[]), Ok(b"payload".to_vec())),
        ];
        for (what, sender, receiver, expected) in table {
            assert_eq!(
                verdict(&receiver, MessageKind::Swim, &sender.seal(MessageKind::Swim, b"payload")),
                expected,
                "{what}"
            );
        }
    }

    #[test]
    fn other_kinds_and_what_is_not_gossip_are_not_opened() {
        let envelope = keyed("lan dc1", &[]);
        let good = envelope.seal(MessageKind::Exchange, b"payload");
        for garbage in [&b""[..], b"\x01", b"\x02\x00", b"GET / HTTP/1.1", &good] {
            assert_eq!(verdict(&envelope, MessageKind::Swim, garbage), Err(OpenError::Foreign));
        }
    }

    #[test]
    fn keys_travel_sealed_even_where_little_else_is() {
        let careless = lenient(&[1], true, false);
        assert_eq!(
            verdict(&keyed("lan dc1", &[]), MessageKind::Keys, &careless.seal(MessageKind::Keys, b"")),
            Err(OpenError::NoKey)
        );
        let plain = keyed("lan dc1", &[]).seal(MessageKind::Keys, b"");
        assert_eq!(verdict(&careless, MessageKind::Keys, &plain), Err(OpenError::Plain));
    }

    #[test]
    fn no_byte_of_a_sealed_message_can_be_changed_or_left_out() {
        let envelope = keyed("lan dc1", &[1]);
        let sealed = envelope.seal(MessageKind::Swim, b"payload");
        assert_eq!(sealed.len(), 7 + SEAL_BYTES);
        assert!(!sealed.windows(7).any(|window| window == b"payload"));
        for place in 0..sealed.len() {
            for bit in 0..8 {
                let mut changed = sealed.clone();
                changed[place] ^= 1 << bit;
                assert!(verdict(&envelope, MessageKind::Swim, &changed).is_err(), "bit {bit} of byte {place}");
            }
            assert!(verdict(&envelope, MessageKind::Swim, &sealed[..place]).is_err(), "{place} bytes");
        }
        // With another type, also in the header.
        let mut other = sealed;
        other[1] = MessageKind::RoundTrip as u8;
        assert_eq!(verdict(&envelope, MessageKind::RoundTrip, &other), Err(OpenError::Unopened));
    }

    #[test]
    fn a_reply_belongs_to_its_question_alone() {
        let envelope = keyed("lan dc1", &[1]);
        let nonce_of = |sealed: &[u8]| envelope.open(MessageKind::Exchange, sealed).unwrap().nonce;
        let first = nonce_of(&envelope.seal(MessageKind::Exchange, b"?"));
        let second = nonce_of(&envelope.seal(MessageKind::Exchange, b"?"));
        assert_ne!(first, second);
        let reply = envelope.seal_reply(MessageKind::Reply, first, b"!");
        assert!(envelope.open_reply(MessageKind::Reply, first, &reply).is_ok());
        assert_eq!(envelope.open_reply(MessageKind::Reply, second, &reply), Err(OpenError::Unopened));
        assert_eq!(envelope.open_reply(MessageKind::Reply, None, &reply), Err(OpenError::Unopened));
    }

    #[test]
    fn nonces_never_repeat_when_the_count_ends() {
        let mut nonces = Nonces { prefix: [7; 8], count: u32::MAX };
        let last = nonces.next();
        let next = nonces.next();
        assert_eq!(last[8..], [255; 4]);
        assert_eq!(next[8..], [0; 4]);
        assert_ne!(last[..8], next[..8]);
    }
}
