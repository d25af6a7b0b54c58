//! The gossip protocol of one node, without sockets or a clock: foca, the member table and the timers.
//!
//! The caller passes the time since the start with each call, delivers incoming messages, and afterwards executes
//! [`Protocol::take_output`]. [`super::runtime`] does this with sockets, the simulation in the tests with queues.
//!
//! Foca decides which members are alive. The table adds names, tags and intents to leave, and
//! [`self::pending_updates`] updates it from foca. [`self::timers`] keeps foca's timers, so their durations can be
//! adapted: [`self::health_score`] extends the probe timeouts, [`self::suspicion`] sets the suspicion timeouts.
//! [`self::push_pull`] merges the tables of peers, [`self::dissemination`] their broadcasts.

pub mod broadcast;
pub mod clusters;
pub mod conflicts;
pub mod dissemination;
pub mod health_score;
mod isolation;
pub mod pending_updates;
pub mod push_pull;
pub mod round_trip;
pub mod suspicion;
pub mod tcp_probe;
mod timers;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, HashMap, HashSet},
    net::SocketAddr,
    sync::{Arc, mpsc},
    time::Duration,
};

use foca::{AccumulatingRuntime, Codec, Foca, OwnedNotification, State, Timer};
use lictor_base::{coordinate::Coordinate, time::Time};
use lictor_telemetry::metrics::{
    GOSSIP_DROPPED, GOSSIP_HEALTH, GossipDrop,
    consul::{MEMBER_FAILED, MEMBER_JOIN, MEMBER_LEFT, MEMBER_UPDATE},
};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use self::{
    broadcast::{Broadcast, Relay},
    clusters::Expelled,
    conflicts::Conflicts,
    health_score::Health,
    isolation::Isolation,
    pending_updates::PendingUpdates,
    round_trip::RoundTrips,
    suspicion::Suspicions,
    tcp_probe::TcpProbe,
    timers::ScheduledTimer,
};
use super::{
    admission::Admission,
    config::{PoolConfig, Timing},
    envelope::{Envelope, MessageKind, OpenError},
    identity::{CheckedCodec, Identity},
    limits::{MAX_EXCHANGES, MAX_MEMBERS, MAX_PACKET_BYTES},
    member::{DepartureFacts, Member, MemberStatus, Record},
    replay::ReplayGuard,
    table::Table,
    tags,
    user_event::{EventBuffer, UserEvent},
    wire::{PoolState, Request},
};

/// Number of gossip intervals to wait for the description of a new member before it is requested over TCP.
pub(super) const FETCH_TURNS: u32 = 5;
/// If more descriptions are missing, one complete table is requested instead.
const MAX_FETCHES: usize = 4;
/// How often expired members are removed, per reap time.
const REAPS_PER_PERIOD: u32 = 100;

/// Whether this node takes part in the pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Present,
    Leaving,
    Left,
}

/// The actions that the caller must execute after a call.
#[derive(Debug, Default)]
pub(super) struct Output {
    /// Sealed UDP packets.
    pub packets: Vec<(SocketAddr, Vec<u8>)>,
    /// Exchanges to start. [`Protocol::finish_exchange`] or [`Protocol::finish_refused`] must be called at the end of each.
    pub exchanges: Vec<(SocketAddr, Request)>,
    /// New user events.
    pub events: Vec<Arc<UserEvent>>,
}

/// The protocol state of one node. See the module documentation.
pub(super) struct Protocol {
    pub(super) name: String,
    pub(super) timing: Timing,
    pub(super) foca: Foca<Identity, CheckedCodec, SmallRng, Relay>,
    /// The packets, timers and notifications that foca has produced, until [`Protocol::settle`] handles them.
    pub(super) foca_output: AccumulatingRuntime<Identity>,
    pub(super) table: Table,
    pub(super) presence: Presence,
    pub(super) envelope: Envelope,
    pub(super) admission: Admission,
    replay: ReplayGuard,
    isolation: Isolation,
    pub(super) tcp_probe: TcpProbe,
    pub(super) health: Health,
    pub(super) suspicions: Suspicions,
    received: mpsc::Receiver<Broadcast>,
    timers: BinaryHeap<Reverse<ScheduledTimer>>,
    timer_count: u64,
    /// The timers for rounds of gossip, while there is nothing to spread.
    paused_timers: Vec<Timer<Identity>>,
    pub(super) pending_updates: PendingUpdates,
    /// Alive members whose description is missing or outdated, with the time to request it.
    pub(super) missing_descriptions: BTreeMap<SocketAddr, Duration>,
    /// Down identities without a record, as found when expired members were last removed.
    forgettable: HashSet<Identity>,
    /// The exchanges in progress.
    in_flight: HashMap<SocketAddr, Exchange>,
    pub(super) expelled: Expelled,
    pub(super) rejoin: Vec<SocketAddr>,
    pub(super) former_members: Vec<SocketAddr>,
    pub(super) missing_datacenters: BTreeMap<String, Time>,
    rejoin_turn: usize,
    push_pull_at: Duration,
    reconnect_at: Duration,
    reap_at: Duration,
    pub(super) conflicts: Conflicts,
    /// The pool size for which foca is configured.
    pub(super) sized_for: usize,
    /// The state of each member when it was last logged, by name.
    logged: HashMap<String, LoggedState>,
    /// The logged status changes, for the simulation.
    #[cfg(any(test, feature = "simulation"))]
    pub(super) status_changes: Vec<(String, MemberStatus)>,
    pub(super) user_events: EventBuffer,
    pub(super) round_trips: RoundTrips,
    pub(super) random: SmallRng,
    pub(super) output: Output,
}

#[derive(Clone, Copy)]
struct LoggedState {
    address: SocketAddr,
    status: MemberStatus,
    revision: u64,
}

/// The kind of an exchange in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exchange {
    Tables,
    Description,
    Comparison,
}

impl Protocol {
    /// Creates a node without other members at time zero. `seed` determines all random decisions.
    pub fn new(config: &PoolConfig, identity: Identity, seed: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        let foca_random = SmallRng::seed_from_u64(random.random());
        let (relay, received) = Relay::new();
        let timing = config.timing.clamped();
        let foca = Foca::with_custom_broadcast(identity, timing.foca(1), foca_random, CheckedCodec, relay);

        let mut protocol = Self {
            name: config.name.clone(),
            timing,
            foca,
            foca_output: AccumulatingRuntime::new(),
            table: Table::new(timing.reap, timing.reap_left),
            presence: Presence::Present,
            envelope: Envelope::new(&config.label, config.keyring.clone()),
            admission: config.admission.clone(),
            replay: ReplayGuard::default(),
            isolation: Isolation::default(),
            tcp_probe: TcpProbe::default(),
            health: Health::with_gauge(config.exports_health.then_some(&GOSSIP_HEALTH)),
            suspicions: Suspicions::default(),
            received,
            timers: BinaryHeap::new(),
            timer_count: 0,
            paused_timers: Vec::new(),
            pending_updates: PendingUpdates::default(),
            missing_descriptions: BTreeMap::new(),
            forgettable: HashSet::new(),
            in_flight: HashMap::new(),
            expelled: Expelled::default(),
            rejoin: config.rejoin.clone(),
            former_members: config.former_members.clone(),
            missing_datacenters: config.former_datacenters.clone(),
            rejoin_turn: 0,
            push_pull_at: Duration::ZERO,
            reconnect_at: if config.rejoin.is_empty() { timing.reconnect } else { Duration::ZERO },
            reap_at: timing.reap.min(timing.reap_left) / REAPS_PER_PERIOD,
            conflicts: Conflicts::default(),
            sized_for: 1,
            logged: HashMap::new(),
            #[cfg(any(test, feature = "simulation"))]
            status_changes: Vec::new(),
            user_events: EventBuffer::default(),
            round_trips: RoundTrips::default(),
            random,
            output: Output::default(),
        };
        protocol.push_pull_at = protocol.jittered(timing.push_pull);

        let name = config.name.clone();
        let mut tags = config.tags.clone();
        if let Some(cluster) = &config.cluster {
            tags.insert(tags::CLUSTER.into(), cluster.get().map_or_default(|id| id.to_string()));
        }
        let own = Record { name, identity, tags, revision: 1, facts: DepartureFacts::default(), age_s: 0 };
        protocol.broadcast(&Broadcast::describing(&own));
        protocol.table.set_own(own, Duration::ZERO);
        protocol
    }

    /// This node's record.
    pub fn own(&self) -> &Record {
        self.table.record(&self.name).expect("our own record is set at the start and never reaped")
    }

    /// All visible members, sorted by name.
    pub fn members(&self) -> Vec<Member> {
        self.table.members().collect()
    }

    /// The known coordinates of members, including this one, by name.
    pub fn coordinates(&self) -> Vec<(String, Coordinate)> {
        let of = |(name, address, _): (&str, SocketAddr, MemberStatus)| {
            let own = (name == self.name).then(|| self.round_trips.own());
            Some((name.to_owned(), own.or_else(|| self.round_trips.of(address))?))
        };
        self.table.statuses().filter_map(of).collect()
    }

    /// Returns the actions since the last call.
    pub fn take_output(&mut self) -> Output {
        std::mem::take(&mut self.output)
    }

    /// Processes a UDP packet. An invalid packet changes nothing.
    pub fn packet(&mut self, now: Duration, sealed: &[u8]) {
        // Foca rejoins when it learns that it was declared down, which must not happen after leaving.
        if self.presence == Presence::Left {
            return;
        }
        if let Err(reason) = self.handle_packet(now, sealed) {
            GOSSIP_DROPPED.count(reason as usize);
        }
    }

    fn handle_packet(&mut self, now: Duration, sealed: &[u8]) -> Result<(), GossipDrop> {
        if sealed.len() > MAX_PACKET_BYTES {
            return Err(GossipDrop::TooLarge);
        }
        let kind = MessageKind::of(sealed)
            .filter(|kind| matches!(kind, MessageKind::Swim | MessageKind::RoundTrip))
            .ok_or(GossipDrop::Foreign)?;
        let opened = self.envelope.open(kind, sealed).map_err(OpenError::reason)?;
        if opened.nonce.is_some_and(|nonce| !self.replay.is_new(nonce)) {
            return Err(GossipDrop::Replayed);
        }

        if kind == MessageKind::RoundTrip {
            self.handle_trip(now, &opened.payload);
            return Ok(());
        }
        if self.expelled.sent(&opened.payload) {
            return Err(GossipDrop::OtherPool);
        }
        if !self.has_room_for(&opened.payload) {
            return Err(GossipDrop::NoRoom);
        }

        self.isolation.record_packet(now);
        self.record_addressee(&opened.payload);
        self.tcp_probe.received(&opened.payload);
        self.acknowledge_request(&opened.payload);
        let handled = self.foca.handle_data(&opened.payload, &mut self.foca_output);
        self.settle(now);
        handled.map_err(|error| {
            tracing::debug!(%error, "gossip packet dropped");
            GossipDrop::Malformed
        })
    }

    /// Executes all timers that are due at `now`.
    pub fn advance(&mut self, now: Duration) {
        self.run_timers(now);
        if self.reap_at <= now {
            self.reap_at = now + self.timing.reap.min(self.timing.reap_left) / REAPS_PER_PERIOD;
            self.reap(now);
        }
        if self.presence == Presence::Present {
            self.start_due_exchanges(now);
            self.start_due_round_trip(now);
        }
        self.settle(now);
    }

    /// Sends a packet of foca.
    fn send(&mut self, to: Identity, data: &[u8]) {
        if let Ok(header) = CheckedCodec.decode_header(&mut &*data) {
            self.health.sent(to.address, &header);
            if self.tcp_probe.sent(to, &header) {
                self.notify_probed(to);
            }
        }
        self.output.packets.push((to.address, self.envelope.seal(MessageKind::Swim, data)));
    }

    /// The time at which [`Protocol::advance`] has to be called next.
    pub fn next_deadline(&self) -> Duration {
        let timer = self.timers.peek().map(|Reverse(due)| due.at);
        let own = [self.push_pull_at, self.reconnect_at, self.round_trips.next_at]
            .into_iter()
            .chain(self.missing_descriptions.values().copied());
        let own = own.filter(|_| self.presence == Presence::Present);
        own.chain(timer).fold(self.reap_at, Duration::min)
    }

    /// Removes expired members. Also removes foca's down identities if they had no record
    /// at the last call and still lack it.
    fn reap(&mut self, now: Duration) {
        let Self { table, round_trips, .. } = self;
        table.reap(&self.name, now);
        round_trips.retain(|address| table.has_address(address));

        let down = self.foca.iter_membership_state().filter(|member| member.state() == State::Down);
        let unknown = down.map(|member| *member.id()).filter(|identity| !self.table.has_address(identity.address));
        let (gone, recent): (HashSet<_>, HashSet<_>) =
            unknown.partition(|identity| self.forgettable.contains(identity));
        self.forgettable = recent;
        for identity in gone {
            if let Err(error) = self.foca.handle_timer(Timer::RemoveDown(identity), &mut self.foca_output) {
                tracing::debug!(%error, "cannot remove identity");
            }
        }
    }

    fn start_due_exchanges(&mut self, now: Duration) {
        if self.push_pull_at <= now {
            self.push_pull_at = now + self.jittered(self.timing.push_pull * push_pull_scale(self.foca.num_members()));
            let own = self.foca.identity().address;
            let alive: Vec<_> = self.table.addresses(MemberStatus::Alive).filter(|address| *address != own).collect();
            if let Some(address) = self.pick(&alive) {
                self.start_exchange(address, self.comparison());
            }
        }

        if self.reconnect_at <= now {
            let failed: Vec<_> = self.table.addresses(MemberStatus::Failed).collect();
            let known = self.pick(&failed);
            let former = if self.foca.num_members() == 0 { self.next_rejoin() } else { None };
            // Retry faster while this node is alone and knows addresses to rejoin.
            let pause = if former.is_some() { self.timing.probe_period } else { self.timing.reconnect };
            self.reconnect_at = now + self.jittered(pause);
            for address in known.into_iter().chain(former) {
                self.start_push_pull(now, address);
            }
        }
        self.fetch_descriptions(now);
    }

    /// Requests missing descriptions from the members themselves, or a complete table from
    /// a random member if many are missing.
    fn fetch_descriptions(&mut self, now: Duration) {
        if self.missing_descriptions.values().all(|at| *at > now) {
            return;
        }
        let active: HashMap<_, _> =
            self.foca.iter_members().map(|member| (member.id().address, *member.id())).collect();
        let Self { missing_descriptions, table, .. } = self;
        missing_descriptions
            .retain(|address, _| active.get(address).is_some_and(|identity| !table.describes(*identity)));

        let due: Vec<_> =
            missing_descriptions.iter().filter(|(_, at)| **at <= now).map(|(address, _)| *address).collect();
        let retry_after =
            self.timing.gossip * if due.len() > MAX_FETCHES { FETCH_TURNS } else { FETCH_TURNS * FETCH_TURNS };
        for address in &due {
            self.missing_descriptions.insert(*address, now + retry_after);
        }

        if due.len() > MAX_FETCHES {
            if let Some(address) = self.pick(&due) {
                self.start_push_pull(now, address);
            }
        } else {
            for address in due {
                self.start_exchange(address, Request::Describe);
            }
        }
    }

    fn start_push_pull(&mut self, now: Duration, address: SocketAddr) {
        self.start_exchange(address, self.push_pull_request(now, self.addressee(address)));
    }

    pub(super) fn start_exchange(&mut self, address: SocketAddr, request: Request) {
        if self.in_flight.len() < MAX_EXCHANGES && !self.in_flight.contains_key(&address) {
            let kind = match request {
                Request::PushPull(_) => Exchange::Tables,
                Request::Describe => Exchange::Description,
                Request::Compare(..) => Exchange::Comparison,
            };
            self.in_flight.insert(address, kind);
            self.output.exchanges.push((address, request));
        }
    }

    /// Ends an exchange of [`Output`] that the peer has refused.
    pub fn finish_refused(&mut self, now: Duration, address: SocketAddr) {
        if self.in_flight.remove(&address) == Some(Exchange::Comparison) && self.presence == Presence::Present {
            self.start_push_pull(now, address);
        }
    }

    /// Ends any other exchange of [`Output`], with its response if there was one.
    pub fn finish_exchange(&mut self, now: Duration, address: SocketAddr, answer: Option<PoolState>) {
        let is_description = self.in_flight.remove(&address) == Some(Exchange::Description);
        let Some(theirs) = answer else { return };
        if is_description && theirs.records.first().is_some_and(|record| !self.accepts_description(now, record)) {
            return self.settle(now);
        }
        self.handle_tcp_answer(address, &theirs);
        self.merge_remote(now, theirs);
    }

    /// Handles the response to a join. Announces this node again, since the first announcement may have reached no
    /// member. Events from before the join are ignored.
    pub fn finish_join(&mut self, now: Duration, theirs: PoolState) {
        self.user_events.ignore_until(theirs.event_time);
        self.merge_remote(now, theirs);
        if self.presence == Presence::Present {
            self.broadcast(&Broadcast::describing(&self.own().clone()));
            self.resume_gossip(now);
        }
    }

    fn next_rejoin(&mut self) -> Option<SocketAddr> {
        let own = self.foca.identity().address;
        let addresses: Vec<_> = self.rejoin.iter().copied().filter(|address| *address != own).collect();
        self.rejoin_turn = self.rejoin_turn.wrapping_add(1);
        addresses.get(self.rejoin_turn % addresses.len().max(1)).copied()
    }

    pub(super) fn pick(&mut self, addresses: &[SocketAddr]) -> Option<SocketAddr> {
        if addresses.is_empty() { None } else { Some(addresses[self.random.random_range(0..addresses.len())]) }
    }

    pub(super) fn jittered(&mut self, interval: Duration) -> Duration {
        interval.mul_f64(self.random.random_range(0.8..1.2))
    }

    /// Queues an item for dissemination.
    pub(super) fn broadcast(&mut self, item: &Broadcast) {
        if let Err(error) = self.foca.add_broadcast(&item.encode()) {
            tracing::debug!(%error, "cannot queue broadcast");
        }
    }

    /// Passes member updates to foca.
    pub(super) fn update_foca(&mut self, updates: Vec<foca::Member<Identity>>) {
        if let Err(error) = self.foca.apply_many(updates.into_iter(), true, &mut self.foca_output) {
            tracing::debug!(%error, "cannot apply member updates");
        }
    }

    /// Executes foca's requests and applies its notifications until none are left.
    pub(super) fn settle(&mut self, now: Duration) {
        loop {
            while let Some((to, data)) = self.foca_output.to_send() {
                self.send(to, &data);
            }
            while let Some((wanted, timer)) = self.foca_output.to_schedule() {
                let after = self.timer_duration(now, wanted, &timer);
                self.set_timer(now + after, timer);
            }
            if let Some(notification) = self.foca_output.to_notify() {
                self.handle_notification(notification, now);
            } else if let Ok(item) = self.received.try_recv() {
                self.handle_broadcast(item, now);
            } else if !self.apply_pending_updates(now) {
                break;
            }
        }
        self.resume_gossip(now);
        self.log_changes(now);
    }

    fn handle_notification(&mut self, notification: OwnedNotification<Identity>, now: Duration) {
        match notification {
            OwnedNotification::Rejoin(_) => {
                self.health.was_declared_down();
                self.log_new_identity();
                self.identity_changed(now);
            }
            // There was no other member until now, so earlier packets may have reached none.
            OwnedNotification::Active => self.broadcast(&Broadcast::describing(&self.own().clone())),
            OwnedNotification::MemberUp(identity)
            | OwnedNotification::MemberDown(identity)
            | OwnedNotification::Rename(_, identity) => self.pending_updates.note(identity.address),
            OwnedNotification::Idle | OwnedNotification::Defunct => {}
        }
    }

    pub(super) fn log_new_identity(&self) {
        let Identity { address, generation, renewal } = *self.foca.identity();
        tracing::info!(%address, generation, renewal,
            "other members reported this node as failed: rejoining with a new identity");
    }

    /// Foca uses a new identity. Updates this node's record and announces it.
    pub(super) fn identity_changed(&mut self, now: Duration) {
        let identity = *self.foca.identity();
        let leaves = self.presence != Presence::Present;
        let facts = DepartureFacts { leaves, ..DepartureFacts::default() };
        self.announce_own_record(now, Record { identity, facts, ..self.own().clone() });
        if leaves {
            self.broadcast(&Broadcast::Departure { identity, facts });
        }
        // After a change of identity, foca is disconnected. This makes it probe again immediately.
        self.update_foca(Vec::new());
    }

    /// False if foca's member list is full and the packet contains an unknown address.
    fn has_room_for(&self, payload: &[u8]) -> bool {
        // An update has at least 12 bytes, which limits the number of addresses in a packet.
        if self.foca.iter_membership_state().len() + MAX_PACKET_BYTES / 12 < MAX_MEMBERS {
            return true;
        }
        let known: HashSet<_> = self.foca.iter_membership_state().map(|member| member.id().address).collect();
        super::identity::addresses_of(payload).is_some_and(|named| named.iter().all(|address| known.contains(address)))
    }

    fn log_changes(&mut self, now: Duration) {
        for name in self.table.take_touched() {
            let Some(record) = self.table.record(&name).filter(|record| !record.facts.pruned) else {
                self.logged.remove(&name);
                continue;
            };
            let identity = record.identity;
            let status = record.facts.status();
            let address = identity.address;
            let revision = record.revision;
            let former = self.logged.insert(name.clone(), LoggedState { address, status, revision });

            if former.is_none_or(|former| former.address != address || former.status != status) {
                match status {
                    MemberStatus::Alive => MEMBER_JOIN.increment(),
                    MemberStatus::Failed => MEMBER_FAILED.increment(),
                    MemberStatus::Left => MEMBER_LEFT.increment(),
                    MemberStatus::Leaving => {}
                }
                tracing::info!(member = name, %address, %status, "gossip member changed");
                if let Some(ahead) = self.foca.identity().clock_behind(now, identity) {
                    tracing::warn!(member = name, %address, ?ahead, "member's clock is ahead of this host's: \
                        synchronize both (NTP)");
                }
                #[cfg(any(test, feature = "simulation"))]
                self.status_changes.push((name, status));
            } else if former.is_some_and(|former| former.revision != revision) {
                MEMBER_UPDATE.increment();
            }
        }
    }
}

/// Large pools exchange tables less often, as with memberlist, because the total
/// work grows with the square of the size.
fn push_pull_scale(members: usize) -> u32 {
    match members {
        0..=32 => 1,
        _ => members.ilog2().saturating_sub(3),
    }
}
