//! The client of Raft's RPCs. Each peer has one connection for votes, heartbeats and replication, without gRPC (`direct`).
//! A snapshot uses a separate one, with gRPC.
//!
//! A connection is established on first use and again after it broke. While a peer is unreachable, calls fail
//! within the connect timeout and openraft backs off. The other limits measure silence: a slow disk or a narrow link
//! is no reason to send the same request again.
//!
//! The address of a peer is the one last discovered in the LAN gossip pool and proven ([`Peers::set_addresses`]),
//! otherwise the one in the membership. A server that restarted with a new address is therefore
//! reachable immediately, even while no leader can write that address to the log.

use std::{
    collections::BTreeMap,
    future::Future,
    io::{self, Read},
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    Stream, StreamExt, TryStreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use lictor_net::tls::Tls;
use lictor_proto::{
    client::{Connector, preamble::Preamble},
    connection::pinging_endpoint,
};
use lictor_reads::spool::{Pieces, Spools};
use lictor_registry::level::ClusterLevel;
use lictor_telemetry::{
    metrics::consul::{RAFT_APPEND_ENTRIES, RAFT_APPENDED_ENTRIES, RAFT_HEARTBEAT},
    refusals::{self, Protocol},
};
use openraft::{
    errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    runtime::Handle,
    sync::mpsc,
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, client::Grpc, codegen::http::uri::PathAndQuery, transport::Channel};

use super::{
    MAX_MESSAGE_BYTES, Method, NO_ROOM, NOT_ADMITTED, PIECE_BYTES, SNAPSHOT, TOO_OLD, commit_notices,
    direct::{self, DirectConnection},
    frame::RawCodec,
    peer_log::PeerLog,
    service::PART_AS_HEARTBEAT,
};
use crate::raft::{
    RaftSettings, ServerAddress, TypeConfig, Vote,
    admission::Admission,
    catch_ups::CatchUps,
    contact::LeaderContact,
    environment, format,
    levels::{Levels, Mismatch},
    room::DiskRoom,
    snapshot::{Snapshot, SnapshotData},
};

/// The time for a TCP connection.
const CONNECT_LIMIT: Duration = Duration::from_millis(500);
/// The time for a connection with gRPC, including TLS and the preamble.
const GRPC_CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// An idle connection is probed after this long and closed if the probe is not answered for as long again.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
/// The time for a probe while no piece of a snapshot moves, and the longest time after failed transfers.
const SNAPSHOT_PROBE_LIMIT: Duration = Duration::from_secs(6);
const LONGEST_SNAPSHOT_PROBE_LIMIT: Duration = Duration::from_secs(96);
/// The time for a peer to take a piece of a snapshot, and to install all of them. A dead peer is detected much earlier.
const SNAPSHOT_STEP_LIMIT: Duration = Duration::from_mins(10);
/// The most cached connections. A cluster never has that many servers.
const MAX_CONNECTIONS: usize = 64;

/// Creates the clients for all peers.
#[derive(Clone)]
pub(in crate::raft) struct Peers {
    id: u64,
    /// The time limit of a replication request.
    append_limit: Duration,
    step: Duration,
    admission: Arc<Admission>,
    levels: Arc<Levels>,
    contact: Arc<LeaderContact>,
    disk: Arc<DiskRoom>,
    log: Arc<PeerLog>,
    pub catch_ups: Arc<CatchUps>,
    spools: Arc<Spools>,
    /// By address.
    direct: Arc<Mutex<BTreeMap<String, ConnectionSlot>>>,
    /// The connection of the last request to each Raft ID.
    in_use: Arc<Mutex<BTreeMap<u64, Weak<DirectConnection>>>>,
    /// The last discovered RPC address of each Raft ID.
    discovered: Arc<Mutex<BTreeMap<u64, String>>>,
    /// By Raft ID, for the peers whose last snapshot has failed.
    snapshot_probe_limits: Arc<Mutex<BTreeMap<u64, Duration>>>,
    tls: Arc<Tls>,
    preamble: Option<Arc<dyn Preamble>>,
    datacenter: Arc<str>,
    /// Serves the connections, whichever task has opened them.
    runtime: Handle,
}

/// The latest direct connection to a peer. Locked while a new one is opened.
type ConnectionSlot = Arc<tokio::sync::Mutex<Option<Arc<DirectConnection>>>>;

impl Peers {
    /// Creates the clients of the server with these settings. Their connections are served by the current runtime.
    pub fn new(
        settings: &RaftSettings,
        admission: Arc<Admission>,
        levels: Arc<Levels>,
        contact: Arc<LeaderContact>,
        disk: Arc<DiskRoom>,
    ) -> Self {
        Self {
            id: settings.raft_id,
            append_limit: settings.append_limit(),
            step: settings.step(),
            admission,
            levels,
            contact,
            disk,
            log: Arc::default(),
            catch_ups: Arc::default(),
            spools: Spools::new(settings.data_dir.as_deref()),
            direct: Arc::default(),
            in_use: Arc::default(),
            discovered: Arc::default(),
            snapshot_probe_limits: Arc::default(),
            tls: settings.tls.clone(),
            preamble: settings.preamble.clone(),
            datacenter: settings.datacenter.as_str().into(),
            runtime: Handle::current(),
        }
    }

    /// Sets the discovered addresses, which override those in the membership. Replaces the previous ones.
    pub fn set_addresses(&self, addresses: BTreeMap<u64, String>) {
        *self.discovered.lock() = addresses;
    }

    /// The last discovered address of a server.
    pub fn address(&self, target: u64) -> Option<String> {
        self.discovered.lock().get(&target).cloned()
    }

    /// Whether a server is receiving a large request of this leader, and therefore starts no election.
    pub fn is_receiving(&self, target: u64) -> bool {
        let connection = self.in_use.lock().get(&target).and_then(Weak::upgrade);
        connection.and_then(|connection| connection.got_part()).is_some_and(|at| at.elapsed() < PART_AS_HEARTBEAT)
    }

    /// The client for a server, which need not be a member.
    pub fn client(&self, target: u64, address: &str) -> Peer {
        Peer {
            peers: self.clone(),
            target,
            member_address: address.into(),
            last_discovered: Mutex::default(),
            has_answered: false,
        }
    }

    /// The direct connection to a server.
    async fn direct(&self, address: &str) -> Result<Arc<DirectConnection>, Status> {
        let slot = {
            let mut direct = self.direct.lock();
            if direct.len() >= MAX_CONNECTIONS && !direct.contains_key(address) {
                direct.clear();
            }
            direct.entry(address.to_owned()).or_default().clone()
        };
        let mut slot = slot.lock_owned().await;
        if let Some(connection) = slot.as_ref().filter(|connection| connection.is_open()) {
            return Ok(connection.clone());
        }

        // The caller's time limit must not end a handshake with a slow peer, which would then never be completed.
        let Self { tls, datacenter, preamble, .. } = self.clone();
        let address = address.to_owned();
        let opening = self.runtime.spawn(async move {
            let connection = direct::connect(&address, &tls, &datacenter, preamble.as_deref(), CONNECT_LIMIT).await;
            let connection = connection.map_err(|error| Status::unavailable(format!("{address}: {error}")))?;
            Ok(slot.insert(Arc::new(connection)).clone())
        });
        opening.await.map_err(|error| Status::unavailable(error.to_string()))?
    }

    /// A gRPC client with a connection of its own, which is established on first use.
    fn grpc(&self, address: &str, probe_limit: Duration) -> Result<Grpc<Channel>, CallError> {
        let endpoint = pinging_endpoint(address, KEEP_ALIVE)
            .map_err(|error| CallError::Failed(Status::unavailable(format!("{address}: {error}"))))?
            .connect_timeout(GRPC_CONNECT_LIMIT)
            .keep_alive_while_idle(true);
        let connector = Connector::new(self.tls.clone(), &self.datacenter, KEEP_ALIVE + probe_limit)
            .with_preamble(self.preamble.clone());
        let grpc = Grpc::new(environment::channel(&endpoint, connector));
        Ok(grpc.max_decoding_message_size(MAX_MESSAGE_BYTES).max_encoding_message_size(MAX_MESSAGE_BYTES))
    }
}

impl RaftNetworkFactory<TypeConfig> for Peers {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &ServerAddress) -> Peer {
        self.client(target, &node.rpc)
    }
}

/// The client for one peer.
pub(in crate::raft) struct Peer {
    peers: Peers,
    target: u64,
    /// The peer's address in the membership.
    member_address: String,
    /// Its last discovered address. The pool stops reporting it when the peer leaves, but the removal may need its vote.
    last_discovered: Mutex<Option<String>>,
    /// Whether it has answered since the last attempt to send it a snapshot.
    has_answered: bool,
}

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub(in crate::raft) enum CallError {
    #[error("no response within {0:?}")]
    TimedOut(Duration),
    #[error("{}", .0.message())]
    Failed(Status),
}

impl CallError {
    /// Whether one side has refused the other. That is already logged, with a rate limit.
    pub fn is_refusal(&self) -> bool {
        matches!(self, Self::Failed(status) if matches!(status.code(), NOT_ADMITTED | TOO_OLD))
    }
}

async fn unary(mut grpc: Grpc<Channel>, method: Method, body: Bytes) -> Result<Bytes, Status> {
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let answer = grpc.unary(Request::new(body), PathAndQuery::from_static(method.path()), RawCodec).await?;
    Ok(answer.into_inner())
}

impl Peer {
    /// Asks whether the peer's program supports this level, and reports it if not.
    pub async fn require_level(&self, needed: ClusterLevel) -> Result<(), CallError> {
        let ServerAddress { .. } = self.call(Method::Describe, (), self.peers.append_limit).await?;
        let support = self.peers.levels.of_peer(self.target, Duration::MAX);
        if support.is_some_and(|support| support.program >= needed) {
            return Ok(());
        }
        Err(self.refuse(&Mismatch::TooOld { address: self.address(), needed }))
    }

    fn refuse(&self, mismatch: &Mismatch) -> CallError {
        refusals::report_too_old(&self.address(), mismatch);
        CallError::Failed(Status::new(TOO_OLD, mismatch.to_string()))
    }

    /// Checks that the claimed address has a server's certificate, this Raft ID and the claimed identity. The server may be of another
    /// cluster, so nothing of its response is kept, and neither is the connection.
    pub async fn verify(&self, claimed: &ServerAddress) -> Result<(), CallError> {
        let grpc = self.peers.grpc(&claimed.rpc, KEEP_ALIVE)?;
        let limit = GRPC_CONNECT_LIMIT + self.peers.append_limit;
        let answer = timeout(limit, unary(grpc, Method::Describe, self.request(())?)).await;
        let answer = answer.map_err(|_| CallError::TimedOut(limit))?.map_err(CallError::Failed)?;
        let (actual, ..) = format::decode_response::<ServerAddress>(&answer).map_err(internal)?;
        if actual == *claimed { Ok(()) } else { Err(internal(format!("the server there is {}", actual.name))) }
    }

    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: Method,
        body: Q,
        limit: Duration,
    ) -> Result<A, CallError> {
        let body = self.request(body)?;
        let address = self.address();
        let began = Instant::now();
        let connection = timeout(limit, self.peers.direct(&address)).await;
        let connection = connection.map_err(|_| CallError::TimedOut(limit))?.map_err(CallError::Failed)?;

        self.peers.in_use.lock().insert(self.target, Arc::downgrade(&connection));
        let answer = tokio::select! {
            biased;
            answer = connection.call(method, &body) => answer,
            () = connection.silence(began, limit) => {
                // The peer may have stopped, although its host still acknowledges data.
                connection.close();
                return Err(CallError::TimedOut(limit));
            }
        };
        self.response(answer)
    }

    fn request(&self, body: impl Serialize) -> Result<Bytes, CallError> {
        let Peers { admission, levels, contact, .. } = &self.peers;
        format::encode_request(self.target, &body, &admission.sender(), levels.own(), contact.stamp()).map_err(internal)
    }

    fn response<A: DeserializeOwned>(&self, answer: Result<Bytes, Status>) -> Result<A, CallError> {
        match answer.as_ref().map_err(|status| (status.code(), status.message())) {
            Err((NOT_ADMITTED, reason)) => refusals::report(Protocol::Raft, self.address(), reason),
            Err((TOO_OLD, reason)) => refusals::report_too_old(&self.address(), reason),
            _ => {}
        }
        let (response, committed, levels, room) =
            format::decode_response(&answer.map_err(CallError::Failed)?).map_err(internal)?;
        self.peers.admission.note_committed(committed.map(Into::into));
        self.peers.levels.note(self.target, levels);
        self.peers.disk.note_report(self.target, room);
        self.peers.levels.check(levels, &self.address()).map_err(|mismatch| self.refuse(&mismatch))?;
        Ok(response)
    }

    async fn append(&self, rpc: AppendEntriesRequest<TypeConfig>) -> Result<AppendResult<TypeConfig>, CallError> {
        if rpc.entries.first().is_some_and(|entry| self.peers.catch_ups.is_abandoned(entry.log_id.index)) {
            return Err(internal("the log is full and the server is too far behind; sending a snapshot instead"));
        }

        let previous = rpc.prev_log_id;
        let last = rpc.last_log_id();
        let request = format::AppendRequest::from(rpc);
        let response: format::AppendResponse = self.call(Method::Append, request, self.peers.append_limit).await?;
        response.into_result(previous, last).ok_or_else(|| internal("the response does not match the request"))
    }

    /// Requests a vote or a pre-vote. A vote does not count while this server lacks committed entries.
    async fn request_vote(
        &self,
        method: Method,
        rpc: VoteRequest<TypeConfig>,
        option: &RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let admission = &self.peers.admission;
        let last = rpc.last_log_id;
        let is_first = matches!(method, Method::PreVote) && !admission.has_report();
        let answer = self.call(method, format::VoteRequest::from(rpc), option.hard_ttl()).await;
        let answer: format::VoteResponse = answer.map_err(|error| self.rpc_error(RPCTypes::Vote, error))?;
        let answer = VoteResponse::from(answer);

        if answer.vote_granted && is_first {
            // Both servers may have returned from older disks. Give the others time to report their commit indexes.
            sleep(self.peers.step).await;
        }
        if answer.vote_granted && admission.lacks_committed(last) {
            return Err(Unreachable::from_string("this server lacks committed entries, and cannot lead").into());
        }
        Ok(answer)
    }

    /// The current address of the peer.
    fn address(&self) -> String {
        let mut last_discovered = self.last_discovered.lock();
        *last_discovered = self.peers.address(self.target).or(last_discovered.take());
        last_discovered.clone().unwrap_or_else(|| self.member_address.clone())
    }

    /// Finds out whether the peer answers. The result is always an error, after which openraft offers a new snapshot.
    async fn prepare_snapshot(&mut self) -> StreamingError<TypeConfig> {
        match self.call(Method::Describe, (), self.peers.append_limit).await {
            Ok(ServerAddress { .. }) => {
                self.has_answered = true;
                Unreachable::from_string("the server is ready for a snapshot now").into()
            }
            Err(error) => {
                let error = Unreachable::new(&error).into();
                self.peers.log.sent_snapshot(self.target, &self.member_address, Some(&error));
                error
            }
        }
    }

    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot,
        probe_limit: Duration,
    ) -> Result<format::Vote, CallError> {
        let body = format::SnapshotOpening { leader: vote.into(), meta: (&snapshot.meta).into() };
        let opening = self.request(body)?;
        let SnapshotData::Stored(stored) = snapshot.snapshot else {
            return Err(internal("the snapshot is not stored yet"));
        };
        let pinned_bytes = stored.pinned_bytes();
        let content = self.peers.spools.relay(read_pieces(stored.read()), pinned_bytes);
        let (sender, pieces) = mpsc::channel(1);

        // A separate connection, so that heartbeats do not queue behind megabytes of snapshot.
        let mut grpc = self.peers.grpc(&self.address(), probe_limit)?;
        let answer = async move {
            grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
            let pieces = Request::new(ReceiverStream::new(pieces));
            grpc.client_streaming(pieces, PathAndQuery::from_static(SNAPSHOT), RawCodec).await
        };

        let sending = async {
            send_pieces(opening, content, sender).await.map_err(internal)?;
            sleep(SNAPSHOT_STEP_LIMIT).await;
            Err(CallError::TimedOut(SNAPSHOT_STEP_LIMIT))
        };
        tokio::select! {
            biased;
            failed = sending => failed,
            answer = answer => self.response(answer.map(tonic::Response::into_inner)),
        }
    }

    fn rpc_error(&self, action: RPCTypes, error: CallError) -> RPCError<TypeConfig> {
        match error {
            CallError::TimedOut(timeout) => {
                RPCError::Timeout(Timeout { action, id: self.peers.id, target: self.target, timeout })
            }
            CallError::Failed(status) => RPCError::Unreachable(Unreachable::new(&status)),
        }
    }
}

/// Reads a snapshot on blocking threads.
fn read_pieces(reader: impl Read + Send + 'static) -> impl Stream<Item = io::Result<Bytes>> {
    stream::try_unfold(reader, |mut reader| async {
        let read = move || {
            let mut bytes = Vec::with_capacity(PIECE_BYTES);
            let length = reader.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut bytes)?;
            Ok((length > 0).then(|| (bytes.into(), reader)))
        };
        environment::blocking(read).await?
    })
}

/// Sends the opening and then the content. Stops early, without an error, if the receiver is gone.
async fn send_pieces(opening: Bytes, content: Pieces, sender: mpsc::Sender<Bytes>) -> io::Result<()> {
    let mut pieces = stream::iter([Ok(opening)]).chain(content);
    while let Some(piece) = pieces.try_next().await? {
        if timeout(SNAPSHOT_STEP_LIMIT, sender.send(piece)).await?.is_err() {
            break;
        }
    }
    Ok(())
}

fn internal(error: impl std::fmt::Display) -> CallError {
    CallError::Failed(Status::internal(error.to_string()))
}

type AppendResults<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let began = Instant::now();
        let entries = rpc.entries.len();
        let leader = rpc.vote;
        let previous = rpc.prev_log_id;
        let answer = self.append(rpc).await;
        let lacks_room = matches!(&answer, Err(CallError::Failed(status)) if status.code() == NO_ROOM);
        let answer = answer.map_err(|error| self.rpc_error(RPCTypes::AppendEntries, error));
        match &answer {
            Err(error) if lacks_room => self.peers.log.lacks_room(&self.member_address, error),
            _ => self.peers.log.appended(self.target, &self.member_address, leader, previous, &answer),
        }
        let answer = answer?;

        let histogram = if entries == 0 { &RAFT_HEARTBEAT } else { &RAFT_APPEND_ENTRIES };
        histogram.observe(began.elapsed());
        RAFT_APPENDED_ENTRIES.increase(entries as u64);
        Ok(answer)
    }

    fn stream_append<'s, S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RPCError<TypeConfig>>> {
        stream_append_sequential(self, commit_notices::merged(requests), option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(Method::Vote, rpc, &option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(Method::PreVote, rpc, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // openraft offers snapshots to an unreachable server without end. None of them must be kept or copied for it.
        if !std::mem::take(&mut self.has_answered) {
            drop(snapshot);
            return Err(self.prepare_snapshot().await);
        }

        let id = self.peers.id;
        let target = self.target;
        let catch_ups = &self.peers.catch_ups;
        if catch_ups.awaits_entries(target) {
            let server = &self.member_address;
            tracing::warn!(server, "server needs another snapshot; if this repeats, raise raft_trailing_logs");
        }
        let transfer = catch_ups.begin(target, snapshot.meta.last_log_id.map_or(0, |id| id.index));

        let began = Instant::now();
        let limits = &self.peers.snapshot_probe_limits;
        let probe_limit = limits.lock().remove(&target).unwrap_or(SNAPSHOT_PROBE_LIMIT);
        let sent = tokio::select! {
            closed = cancel => return Err(closed.into()),
            sent = self.send_snapshot(vote, snapshot, probe_limit) => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote.into())),
                Err(CallError::Failed(status)) => Err(Unreachable::new(&status).into()),
                Err(CallError::TimedOut(timeout)) => {
                    Err(Timeout { action: RPCTypes::InstallSnapshot, id, target, timeout }.into())
                }
            },
        };

        // A server that refuses the snapshot answers with a higher vote.
        if sent.as_ref().is_ok_and(|response| response.vote == vote) {
            catch_ups.installed(&transfer);
        }
        if sent.is_err() {
            // A failure before the limit had another cause.
            let factor = if began.elapsed() < probe_limit { 1 } else { 2 };
            limits.lock().insert(target, (probe_limit * factor).min(LONGEST_SNAPSHOT_PROBE_LIMIT));
        }
        self.peers.log.sent_snapshot(target, &self.member_address, sent.as_ref().err());
        sent
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer = self.call(Method::Transfer, format::TransferRequest::from(rpc), option.hard_ttl()).await;
        answer.map(format::TransferResponse::into).map_err(|error| self.rpc_error(RPCTypes::TransferLeader, error))
    }
}
