//! Connects [`Protocol`] to sockets and the clock.
//!
//! The protocol is protected by a lock that is held for single calls only, never across an await, so handles can use it
//! directly. One task receives packets and runs the timers, another one accepts streams. Each stream and each exchange
//! started by this node is a short task; their numbers are limited.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use lictor_base::{cluster::OwnCluster, tasks::Tasks};
use lictor_net::{
    limits::{Capacity, Claimant, Turns},
    sources::Explanations,
};
use lictor_sys::sockets::{PacketSocket, is_oversized};
use lictor_telemetry::metrics::{
    ExceededLimit,
    consul::{GOSSIP_SENDING, GOSSIP_TCP_ACCEPT, GOSSIP_UDP_RECEIVED, GOSSIP_UDP_SENT},
};
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Notify, Semaphore, broadcast, watch},
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    admission::Admission,
    envelope::Envelope,
    error::ExchangeError,
    limits::{
        FIRST_BYTES_TIMEOUT, MAX_ACCEPTED_STREAMS, MAX_CLAIMS, MAX_INCOMING_STREAMS, MAX_PACKETS_PER_TURN,
        MAX_WAITING_EVENTS,
    },
    protocol::{Output, Protocol},
    transport,
    user_event::UserEvent,
    wire::Request,
};

/// Pause after a system error, such as a lack of buffers or file descriptors.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The data that the handles and tasks of a pool share.
pub(super) struct Shared {
    protocol: Mutex<Protocol>,
    started: Instant,
    pub local_address: SocketAddr,
    pub envelope: Envelope,
    pub admission: Admission,
    /// The version of the member table, updated after each change.
    pub revision: watch::Sender<u64>,
    /// Tells the packet task to check its deadline again.
    wake: Notify,
    /// Distributes received user events.
    pub events: broadcast::Sender<Arc<UserEvent>>,
    /// Notified after each turn of the packet task.
    pub progress: Notify,
    /// Permits for joins in [`Shared::settle_claim`].
    pub claims: Semaphore,
    /// The node's cluster, if the pool has the tag for it.
    pub cluster: Option<OwnCluster>,
    /// Locked during a join while the node knows no cluster.
    pub first_joins: tokio::sync::Mutex<()>,
    /// See [`Pool::duplicate`](crate::Pool::duplicate).
    pub duplicate: watch::Sender<Option<SocketAddr>>,
    /// A weak reference: the port is released when the tasks end, even if handles remain.
    socket: Weak<PacketSocket>,
    tasks: Tasks,
}

impl Shared {
    /// Starts the tasks of a pool.
    pub fn start(
        protocol: Protocol,
        cluster: Option<OwnCluster>,
        socket: PacketSocket,
        listener: TcpListener,
        tasks: &Tasks,
    ) -> io::Result<Arc<Self>> {
        let socket = Arc::new(socket);
        let shared = Arc::new(Self {
            started: Instant::now(),
            local_address: socket.local_addr()?,
            envelope: protocol.envelope.clone(),
            admission: protocol.admission.clone(),
            revision: watch::Sender::new(protocol.table.version()),
            protocol: Mutex::new(protocol),
            wake: Notify::new(),
            events: broadcast::Sender::new(MAX_WAITING_EVENTS),
            progress: Notify::new(),
            claims: Semaphore::new(MAX_CLAIMS),
            cluster,
            first_joins: tokio::sync::Mutex::default(),
            duplicate: watch::Sender::default(),
            socket: Arc::downgrade(&socket),
            tasks: tasks.clone(),
        });
        tasks.spawn("gossip packets", run_packets(Arc::clone(&shared), socket));
        tasks.spawn("gossip streams", run_streams(Arc::clone(&shared), listener));
        if let Some(cluster) = shared.cluster.clone() {
            tasks.spawn("gossip cluster", publish_cluster(Arc::clone(&shared), cluster));
        }
        Ok(shared)
    }

    /// Locks the protocol for reading.
    pub fn lock(&self) -> MutexGuard<'_, Protocol> {
        // A panic during a call has already ended its task with an error. The state is still the best available.
        self.protocol.lock()
    }

    /// Lets `call` change the protocol, and executes the resulting actions.
    pub fn with<R>(self: &Arc<Self>, call: impl FnOnce(&mut Protocol, Duration) -> R) -> R {
        let result = self.turn(call);
        self.wake.notify_one();
        result
    }

    fn turn<R>(self: &Arc<Self>, call: impl FnOnce(&mut Protocol, Duration) -> R) -> R {
        let now = self.started.elapsed();
        let (result, output, version) = {
            let mut protocol = self.lock();
            let result = call(&mut protocol, now);
            (result, protocol.take_output(), protocol.table.version())
        };
        self.execute(output);
        self.revision.send_if_modified(|revision| {
            let newer = version > *revision;
            *revision = version.max(*revision);
            newer
        });
        self.progress.notify_waiters();
        result
    }

    fn execute(self: &Arc<Self>, output: Output) {
        if let Some(socket) = self.socket.upgrade() {
            let _timer = (!output.packets.is_empty()).then(|| GOSSIP_SENDING.time());
            for (address, packet) in output.packets {
                GOSSIP_UDP_SENT.increase(packet.len() as u64);
                // UDP is unreliable anyway, so a full send buffer needs no special handling.
                if let Err(error) = socket.try_send_to(&packet, in_family_of(self.local_address, address)) {
                    tracing::debug!(%address, %error, "cannot send gossip packet");
                }
            }
        }
        for event in output.events {
            // An error means that there is no subscriber.
            let _ = self.events.send(event);
        }
        for (address, request) in output.exchanges {
            let shared = Arc::clone(self);
            let stopping = self.tasks.stopping();
            self.tasks.spawn_short(async move {
                tokio::select! {
                    () = stopping.cancelled() => {}
                    () = exchange(&shared, address, request) => {}
                }
            });
        }
    }
}

/// Unlike Linux, Windows refuses a plain IPv4 address on a socket of both families.
fn in_family_of(own: SocketAddr, peer: SocketAddr) -> SocketAddr {
    match (own, peer) {
        (SocketAddr::V6(_), SocketAddr::V4(peer)) => SocketAddr::new(peer.ip().to_ipv6_mapped().into(), peer.port()),
        _ => peer,
    }
}

/// Runs one exchange that the protocol requested.
async fn exchange(shared: &Arc<Shared>, address: SocketAddr, request: Request) {
    let answer = shared.ask_member(address, &request).await;
    if let Err(error) = &answer {
        tracing::debug!(%error, "gossip exchange failed");
    }
    shared.with(|protocol, now| match answer {
        Err(ExchangeError::Refused { .. }) => protocol.finish_refused(now, address),
        answer => protocol.finish_exchange(now, address, answer.ok()),
    });
}

/// Passes each change of the node's cluster to the protocol.
async fn publish_cluster(shared: Arc<Shared>, cluster: OwnCluster) -> Result<(), !> {
    let stopping = shared.tasks.stopping();
    let mut changes = cluster.changes();
    loop {
        if let Some(id) = cluster.get() {
            shared.with(|protocol, now| protocol.set_cluster(now, id));
        }
        if stopping.run_until_cancelled(changes.changed()).await.is_none() {
            return Ok(());
        }
    }
}

/// Receives packets and runs the timers.
async fn run_packets(shared: Arc<Shared>, socket: Arc<PacketSocket>) -> io::Result<()> {
    let stopping = shared.tasks.stopping();
    // One byte more than the maximum, to detect packets that are too long.
    let mut buffer = [0_u8; super::limits::MAX_PACKET_BYTES + 1];
    loop {
        let deadline = shared.started + shared.lock().next_deadline();
        tokio::select! {
            () = stopping.cancelled() => return Ok(()),
            () = shared.wake.notified() => {}
            () = sleep_until(deadline) => {}
            readable = socket.readable() => readable?,
        }
        // Read packets before running timers: after a stall, responses that arrived in time must count.
        for _ in 0..MAX_PACKETS_PER_TURN {
            match socket.try_recv_from(&mut buffer) {
                Ok((_, source)) if shared.admission.enforce(source.ip()).is_err() => {}
                Ok((length, _)) => {
                    GOSSIP_UDP_RECEIVED.increase(length as u64);
                    shared.turn(|protocol, now| protocol.packet(now, &buffer[..length]));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if is_oversized(&error) => shared.turn(|protocol, now| protocol.packet(now, &buffer)),
                Err(error) => {
                    tracing::warn!(%error, "cannot receive gossip packet");
                    sleep(ERROR_PAUSE).await;
                    break;
                }
            }
        }
        shared.turn(|protocol, now| protocol.advance(now));
    }
}

/// Accepts streams, up to the limit on concurrent ones.
async fn run_streams(shared: Arc<Shared>, listener: TcpListener) -> Result<(), !> {
    let stopping = shared.tasks.stopping();
    let permits = Arc::new(Semaphore::new(MAX_ACCEPTED_STREAMS));
    let shares = Capacity::new(ExceededLimit::GossipConnections, usize::MAX, MAX_ACCEPTED_STREAMS / 2);
    let explanations = Explanations::default();
    let turns = Arc::new(Turns::new(MAX_INCOMING_STREAMS, MAX_INCOMING_STREAMS / 4));
    loop {
        let accepted = async {
            let permit = Arc::clone(&permits).acquire_owned().await.map_err(io::Error::other)?;
            let (stream, peer) = listener.accept().await?;
            Ok::<_, io::Error>((permit, stream, peer))
        };
        tokio::select! {
            () = stopping.cancelled() => return Ok(()),
            accepted = accepted => match accepted {
                Ok((permit, stream, peer)) => {
                    GOSSIP_TCP_ACCEPT.increment();
                    if let Err(refusal) = shared.admission.enforce(peer.ip()) {
                        let envelope = shared.envelope.clone();
                        let exchange = async move { transport::refuse(stream, &envelope, refusal.to_string()).await };
                        if let Some(explanation) = explanations.admit(peer.ip(), exchange) {
                            shared.tasks.spawn_cancellable(explanation);
                        }
                        continue;
                    }
                    let Ok(share) = shares.take(Claimant::node(peer.ip()), 1) else { continue };
                    let serving = serve(shared.clone(), stream, peer, turns.clone());
                    shared.tasks.spawn_cancellable(async move {
                        serving.await;
                        drop((permit, share));
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept gossip connection");
                    sleep(ERROR_PAUSE).await;
                }
            },
        }
    }
}

async fn serve(shared: Arc<Shared>, stream: TcpStream, peer: SocketAddr, turns: Arc<Turns>) {
    // A silent peer gets no turn.
    if timeout(FIRST_BYTES_TIMEOUT, stream.readable()).await.is_err() {
        return;
    }
    let _turn = turns.wait(Claimant::node(peer.ip())).await;

    let shared = &shared;
    let Ok(local) = stream.local_addr() else { return };
    let answer = |request| async move {
        shared.lock().record_connection(local.ip());
        shared.settle_claim(&request).await;
        shared.with(|protocol, now| protocol.answer(now, request))
    };
    if let Err(error) = transport::serve(stream, &shared.envelope, answer).await {
        tracing::debug!(%peer, %error, "gossip connection dropped");
    }
}
