//! All limits of a pool. Nothing that a peer sends can use more resources than these.

use std::time::Duration;

/// Members, whatever their status. Further ones are ignored.
pub(super) const MAX_MEMBERS: usize = 16_384;
/// Length of a node name in bytes (a DNS label has at most 63, serf accepts 128).
pub(super) const MAX_NAME_BYTES: usize = 128;
/// Number of tags of one member.
pub(super) const MAX_TAGS: usize = 64;
/// Size of one member's tags in bytes, keys and values together.
pub(super) const MAX_TAG_BYTES: usize = 4096;
/// Size of a UDP packet in bytes, including encryption. It fits into an Ethernet frame, so it is not fragmented there.
pub(super) const MAX_PACKET_BYTES: usize = 1400;
/// Size of a broadcast description in bytes. A larger one would displace other items from the packet, so only a notice
/// is broadcast, and the description is fetched over TCP.
pub(super) const MAX_BROADCAST_BYTES: usize = 800;
/// Size of a frame on a stream in bytes.
pub(super) const MAX_FRAME_BYTES: usize = 16 << 20;
/// Incoming streams served concurrently, a quarter of them for one address.
pub(super) const MAX_INCOMING_STREAMS: usize = 16;
/// Accepted streams; further ones wait in the listener's backlog. One address may have half of them.
pub(super) const MAX_ACCEPTED_STREAMS: usize = 128;
/// Concurrent exchanges started by this node, not counting joins.
pub(super) const MAX_EXCHANGES: usize = 8;
/// Addresses of one `join` that are tried concurrently.
pub(super) const MAX_JOINS_AT_ONCE: usize = 8;
/// Packets processed before other work gets its turn.
pub(super) const MAX_PACKETS_PER_TURN: usize = 64;
/// Timeout for connecting.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the first bytes of a connected peer's frame.
pub(super) const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout of a complete exchange on a stream.
pub(super) const STREAM_TIMEOUT: Duration = Duration::from_secs(20);
/// Joins that concurrently wait for the result of a name conflict.
pub(super) const MAX_CLAIMS: usize = 8;
/// How long such a join waits: longer than the detection of a failure takes in a pool of a
/// hundred, and well below [`STREAM_TIMEOUT`].
pub(super) const CLAIM_TIMEOUT: Duration = Duration::from_secs(15);
/// User events that are kept and exchanged.
pub(super) const MAX_EVENTS: usize = 256;
/// Size of a user event in bytes: name, payload and filters together.
pub(super) const MAX_EVENT_BYTES: usize = 512;
/// Size of an encoded user event in bytes.
pub(super) const MAX_SEALED_EVENT_BYTES: usize = MAX_EVENT_BYTES + 64;
/// The largest accepted Lamport time. Following a larger one would leave no room for the next event.
pub(super) const MAX_EVENT_TIME: u64 = 1 << 48;
/// Length of the broadcast queue above which other nodes' events are not queued. They then spread by table exchange.
pub(super) const MAX_BACKLOG: usize = 512;
/// Events waiting for this node's agent. If it falls further behind, it loses the oldest ones.
pub(super) const MAX_WAITING_EVENTS: usize = 256;
/// Keys in a keyring. Each of them is tried on a packet that cannot be decrypted.
pub(super) const MAX_KEYS: usize = 8;
/// Members whose keyrings are requested concurrently.
pub(super) const MAX_KEY_REQUESTS: usize = 32;
/// Timeout of a request about a member's keyring.
pub(super) const KEY_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Size of a frame in an exchange about keys, in bytes.
pub(super) const MAX_KEY_FRAME_BYTES: usize = 4096;
