//! The membership pool of a datacenter (LAN) or of the servers of all datacenters (WAN): the members with their names,
//! addresses and tags, and which of them have failed or left.
//!
//! **Data model.** A member is one run of a process at an address: an *identity* (address, generation, renewal), small
//! enough for every packet. Its *record* adds the node name, the tags with a revision, and facts against its being
//! alive (it leaves, it is down, it was pruned). These facts accumulate for an identity; a later identity starts
//! without any. So records can be merged in any order with the same result.
//!
//! **Protocol.** `foca` runs SWIM (Das, Gupta, Motivala 2002) over UDP: probes, indirect probes, suspicion, and updates
//! piggybacked on packets. The same packets carry descriptions (name and tags), departures, user events, and notices of
//! descriptions too large for a packet. Complete tables are exchanged over TCP on the same port: at a join, about every
//! 30 s with a random member, and about every 30 s with a failed one, so that the sides of a healed partition merge. A
//! restarted process has a later generation (the wall clock) and takes over its address immediately. A process wrongly
//! declared down takes the next renewal. *Leaving is not failing*: a leaving node spreads its intent before it stops,
//! and members that received it report `left`, not `failed`.
//!
//! **Limits** are in `limits`; nothing that a peer sends grows a pool beyond them. Without encryption keys, a pool
//! trusts its network: any host that can send packets to it can join.
//!
//! | file | content |
//! |---|---|
//! | `config`, `error` | the configuration of a pool, and its errors |
//! | `member`, `table`, `identity` | records and their merge rules, pure |
//! | `protocol`, `push_pull`, `dissemination`, `broadcast` | the behaviour of one node, without sockets or a clock |
//! | `health_score`, `suspicion` | adapt timeouts to the node's own health and to other members' suspicions (Lifeguard) |
//! | `isolation` | notices when this node gets no packets |
//! | `pending_updates` | updates the table from the failure detector |
//! | `conflicts`, `duplicates` | two nodes that claim the same name or node ID |
//! | `clusters`, `join` | keep the pools of different clusters apart; join a pool, and change to another cluster |
//! | `missing_datacenters` | the datacenters that a restarted server has not found again |
//! | `tcp_probe` | probes over TCP, for networks that block UDP |
//! | `user_event` | messages to all nodes and which of them are kept, pure |
//! | `coordinate`, `round_trip` | this node's network coordinate, pure; the measurements for it |
//! | `envelope`, `replay` | encryption of all messages; detection of replayed packets |
//! | `keyring`, `key_rounds` | the encryption keys of a pool, and how they are changed on all members |
//! | `wire` | the frames on streams |
//! | `transport`, `runtime` | sockets and tasks |

mod admission;
mod config;
mod coordinate;
mod duplicates;
mod envelope;
mod error;
mod identity;
mod join;
mod key_rounds;
mod keyring;
mod limits;
mod member;
mod missing_datacenters;
mod protocol;
mod replay;
mod runtime;
mod table;
pub mod tags;
mod transport;
mod user_event;
mod wire;

#[cfg(any(test, feature = "simulation"))]
pub mod scale_simulation;
#[cfg(any(test, feature = "simulation"))]
mod test_network;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    fmt,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use lictor_base::{coordinate::Coordinate, tasks::Tasks};
use tokio::{
    sync::{broadcast as channel, watch},
    time::Instant,
};

pub use self::{
    admission::{Admission, NotAdmitted},
    config::{PoolConfig, Timing},
    error::{ExchangeError, JoinError, PoolError, UnknownMember},
    key_rounds::{KeyringChange, KeyringReport},
    keyring::{GossipKey, KeyError, Keyring, KeyringError},
    member::{Member, MemberStatus, RecordError},
    transport::ReservedPort,
    user_event::{EventError, UserEvent},
};
use self::{
    identity::{Identity, is_reachable},
    protocol::Protocol,
    runtime::Shared,
};

/// How long to wait for the last packets to be sent before leaving.
const FLUSH_DELAY: Duration = Duration::from_millis(50);

/// A node's membership in a pool. Clones share it. The sockets close when the [`Tasks`] it was started with stop. Call
/// [`Pool::leave`] before that, or other members will report a failure.
#[derive(Clone)]
pub struct Pool {
    shared: Arc<Shared>,
}

impl Pool {
    /// Binds UDP and TCP and starts a pool with this node as the only member.
    ///
    /// # Errors
    /// The port is in use, the address cannot be bound or advertised, or the name or tags exceed the limits.
    pub async fn start(config: PoolConfig, tasks: &Tasks) -> Result<Self, PoolError> {
        member::check_name(&config.name)?;
        member::check_tags(&config.name, &config.tags)?;

        let (socket, listener) = transport::bind(config.bind).await?;
        let listen = |reason| PoolError::Listen { protocol: "udp", address: config.bind, reason };
        let bound = socket.local_addr().map_err(listen)?;
        let mut address = config.advertise.unwrap_or(bound);
        if address.port() == 0 {
            address.set_port(bound.port());
        }
        if !is_reachable(address) {
            return Err(PoolError::Advertise(address));
        }

        let identity = Identity { address, generation: wall_clock_ms(), renewal: 0 };
        let protocol = Protocol::new(&config, identity, rand::random());
        let shared = Shared::start(protocol, config.cluster.clone(), socket, listener, tasks).map_err(listen)?;
        Ok(Self { shared })
    }

    /// The address that the pool listens on, with the bound port.
    pub fn local_address(&self) -> SocketAddr {
        self.shared.local_address
    }

    /// The keys of this node alone.
    pub fn own_keyring(&self) -> &Keyring {
        &self.shared.envelope.keyring
    }

    /// The key that encrypts messages, in base64; `None` without encryption.
    pub fn encryption_key(&self) -> Option<String> {
        self.shared.envelope.keyring.reveal().into_iter().next()
    }

    /// Leaves the pool: announces the intent, waits until that has spread (at most [`Timing::leave`]), then
    /// stops sending and answering probes. Other members show this one as `left`. The member table remains
    /// readable. Joining again requires a new pool.
    pub async fn leave(&self) {
        if self.own().status == MemberStatus::Left {
            return;
        }
        self.shared.with(|protocol, now| protocol.begin_leave(now));

        let limit = self.shared.lock().timing.leave;
        let deadline = Instant::now() + limit;
        loop {
            let progress = self.shared.progress.notified();
            if self.shared.lock().is_spread() {
                break;
            }
            if tokio::time::timeout_at(deadline, progress).await.is_err() {
                tracing::warn!("leave message may not have reached all members within {limit:?}");
                break;
            }
        }

        self.shared.with(|protocol, now| protocol.complete_leave(now));
        // The process may exit when this returns, so give the system time to send the last packets.
        tokio::time::sleep(FLUSH_DELAY).await;
    }

    /// Marks a failed member as left. With `prune`, a failed or left member is also hidden. A member that answers is
    /// not changed, because it would refute the claim. Any server of a missing datacenter stands for all of them.
    ///
    /// # Errors
    /// No member has this name.
    pub fn force_leave(&self, name: &str, prune: bool) -> Result<(), UnknownMember> {
        match self.shared.with(|protocol, now| protocol.force_leave(now, name, prune)) {
            Err(_) if self.forget_datacenter_of(name) => Ok(()),
            result => result,
        }
    }

    /// A snapshot of all known members, including this one, sorted by name.
    pub fn members(&self) -> Vec<Member> {
        self.shared.lock().members()
    }

    /// Those of [`Pool::members`] that announce themselves as servers.
    pub fn servers(&self) -> Vec<Member> {
        self.members_with(tags::has_server_role)
    }

    /// Those of [`Pool::members`] whose tags are `selected`.
    pub fn members_with(&self, selected: impl Fn(&BTreeMap<String, String>) -> bool) -> Vec<Member> {
        let protocol = self.shared.lock();
        let records = protocol.table.all().filter(|record| !record.facts.pruned && selected(&record.tags));
        records.map(member::Record::member).collect()
    }

    /// The number of [`Pool::members`], without copying them.
    pub fn member_count(&self) -> usize {
        self.shared.lock().table.all().filter(|record| !record.facts.pruned).count()
    }

    /// The addresses of the live members that answer probes only over TCP.
    pub fn members_without_udp(&self) -> Vec<SocketAddr> {
        self.shared.lock().members_without_udp()
    }

    /// The number of members that are alive, with this one.
    pub fn alive_count(&self) -> usize {
        self.shared.lock().foca.num_members() + 1
    }

    /// As [`Pool::members`], including members hidden by [`Pool::force_leave`], which have the status `left`.
    pub fn known(&self) -> Vec<Member> {
        self.shared.lock().table.known().collect()
    }

    /// This node, as the other members see it.
    pub fn own(&self) -> Member {
        self.shared.lock().own().member()
    }

    /// Replaces the tags of this node and announces them.
    ///
    /// # Errors
    /// There are more than 64 keys or 4096 bytes. The old tags stay.
    pub fn set_tags(&self, tags: BTreeMap<String, String>) -> Result<(), RecordError> {
        self.shared.with(|protocol, now| protocol.set_tags(now, tags))
    }

    /// Announces the value of [`tags::FAILURES`], [`tags::ROLES`] or [`tags::NAMES`], which [`Pool::set_tags`] keeps. An empty
    /// one removes the tag.
    ///
    /// # Errors
    /// As [`Pool::set_tags`].
    pub fn report(&self, tag: &str, report: String) -> Result<(), RecordError> {
        // Callers repeat their report, which must not wake the pool's task.
        if self.shared.lock().own().tags.get(tag).map_or("", String::as_str) == report {
            return Ok(());
        }
        self.shared.with(|protocol, now| protocol.report(now, tag, report))
    }

    /// Sends an event to every node of the pool, including this one. Returns it with its Lamport time.
    ///
    /// # Errors
    /// The event has no name or is too large, or this node has left.
    pub fn fire(&self, event: UserEvent) -> Result<Arc<UserEvent>, EventError> {
        self.shared.with(|protocol, now| protocol.fire(now, event))
    }

    /// Subscribes to future events. A receiver that is more than 256 events behind loses the oldest ones.
    pub fn events(&self) -> channel::Receiver<Arc<UserEvent>> {
        self.shared.events.subscribe()
    }

    /// This node's network coordinate, computed from the round trips to other members.
    pub fn coordinate(&self) -> Coordinate {
        self.shared.lock().round_trips.own()
    }

    /// The last known coordinates of the members by name, including this one. Members that
    /// have not sent a coordinate are missing.
    pub fn coordinates(&self) -> Vec<(String, Coordinate)> {
        self.shared.lock().coordinates()
    }

    /// This node's health score, which extends its probe timeouts; 0 is healthy.
    pub fn health_score(&self) -> u32 {
        self.shared.lock().health.points()
    }

    /// Whether a member has reached this node at its advertised address since the start.
    pub fn was_reached(&self) -> bool {
        self.shared.lock().was_reached()
    }

    /// Whether this node has recently had no packet for seconds, so that the statuses of the members may be wrong.
    pub fn was_isolated(&self) -> bool {
        self.shared.with(|protocol, now| protocol.was_isolated(now))
    }

    /// Returns a counter that increases with every change of [`Pool::members`].
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.shared.revision.subscribe()
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Pool").field("local_address", &self.shared.local_address).finish_non_exhaustive()
    }
}

/// Milliseconds since 1970. This is larger than in any previous run unless the clock was set back. In that case, the
/// first exchange reveals the old generation, and the node takes the next one.
fn wall_clock_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(identity::MAX_GENERATION).min(identity::MAX_GENERATION)
}
