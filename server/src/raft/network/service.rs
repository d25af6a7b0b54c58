//! The server of Raft's RPCs: checks the target and the sender of a request, passes it to openraft and returns the answer.
//!
//! A peer can neither cause a panic nor unbounded memory use: message sizes are limited, and only one
//! snapshot is received at a time. A snapshot is read and verified completely before openraft receives it.

use std::{
    fmt::{self, Display},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use lictor_base::tasks::Tasks;
use lictor_proto::connection::ConnectInfo;
use lictor_telemetry::refusals::{self, Protocol};
use openraft::{
    Raft, RaftState,
    async_runtime::WatchReceiver,
    raft::{AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteResponse},
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};
use tonic::{
    Request, Response, Status, Streaming,
    codegen::{Body, BoxFuture, Service, StdError, http},
    server::{ClientStreamingService, Grpc, NamedService, UnaryService},
};

use super::{
    MAX_MESSAGE_BYTES, Method, NO_ROOM, NO_SUCH_METHOD, NOT_ADMITTED, SERVICE, SNAPSHOT, TOO_OLD,
    direct::DirectService,
    frame::RawCodec,
    last_append::{Append, LastAppend},
};
use crate::raft::{
    LogId, ServerAddress, SnapshotMeta, TypeConfig, Vote,
    admission::Admission,
    contact::LeaderContact,
    environment,
    format::{self, LevelClaim, Trailer},
    levels::{Levels, Mismatch},
    log::LogReader,
    machine::Machine,
    node::LatestConnection,
    room::{DiskRoom, Room},
    snapshot::{Snapshot, SnapshotData, SnapshotError, SnapshotReceiver},
    store::StateStore,
};

/// The longest wait for the next piece of a snapshot. Until the end of it, this server cannot store its own changes.
const PIECE_LIMIT: Duration = Duration::from_secs(30);
/// After an append of less than this time, most of the leader's lease remains.
const QUICK_APPEND: Duration = Duration::from_millis(100);
/// How long a part of a request stands for the heartbeats that wait behind it.
pub(super) const PART_AS_HEARTBEAT: Duration = Duration::from_secs(2);

/// The gRPC service that other servers call. Served on the RPC port.
#[derive(Clone)]
pub struct RaftService {
    server: Arc<Server>,
}

/// The parts of a node that answer requests.
pub(in crate::raft) struct Server {
    pub id: u64,
    pub address: ServerAddress,
    pub raft: Raft<TypeConfig, Machine>,
    pub log: LogReader,
    pub contact: Arc<LeaderContact>,
    pub leader_connection: Arc<LatestConnection>,
    pub admission: Arc<Admission>,
    pub levels: Arc<Levels>,
    pub store: Arc<StateStore>,
    pub disk: Arc<DiskRoom>,
    pub tasks: Tasks,
    pub last_append: LastAppend,
    /// Limits incoming snapshots to one at a time.
    pub receiving: Semaphore,
}

impl fmt::Debug for RaftService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RaftService").field("id", &self.server.id).finish_non_exhaustive()
    }
}

impl RaftService {
    pub(in crate::raft) fn new(server: Server) -> Self {
        Self { server: Arc::new(server) }
    }

    /// The same service for direct connections.
    pub fn direct(&self) -> DirectService {
        DirectService { server: self.server.clone() }
    }
}

impl Server {
    pub(super) async fn answer(
        &self,
        method: Method,
        request: &[u8],
        peer: Option<&ConnectInfo>,
    ) -> Result<Bytes, Status> {
        match method {
            Method::Append => self.append(request, peer).await,
            Method::Vote | Method::PreVote => self.vote(method, request).await,
            Method::Transfer => self.transfer(request).await,
            Method::Describe => self.describe(request),
        }
    }

    /// Notes that a further part of a leader's request has arrived.
    pub(super) fn note_part(&self) {
        self.contact.record_message();
        self.log.election_hold().extend(PART_AS_HEARTBEAT);
    }

    /// Refuses a sender of another cluster, lineage or level. `entries` are IDs from its log, if it leads.
    async fn admit(
        &self,
        vote: &Vote,
        trailer: &Trailer,
        entries: impl IntoIterator<Item = LogId>,
    ) -> Result<(), Status> {
        let sender = &trailer.sender;
        let peer = &sender.address;
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        self.admission.check(vote, sender, &members, entries.into_iter()).map_err(|error| not_admitted(peer, error))?;
        if let Err(error) = self.levels.check(trailer.levels, peer) {
            // The sender leads a running cluster, whose upgrade cannot be finished while this server refuses it.
            if vote.is_committed() && matches!(error, Mismatch::BelowFloor(_)) {
                self.tasks.fail(error.to_string());
            }
            return Err(too_old(peer, error));
        }

        let is_ours = self.admission.adopt(sender.lineage.cluster).await;
        match is_ours.inspect_err(|error| self.tasks.fail(error.to_string())).map_err(unavailable)? {
            true => Ok(()),
            false => Err(Status::unavailable("this server has just joined another cluster")),
        }
    }

    /// Gives the data directory the level of a leader's, unless openraft is going to refuse that leader.
    async fn follow_level(&self, leader: &Vote, claim: LevelClaim) -> Result<(), Status> {
        if self.admission.is_deposed(leader) {
            return Ok(());
        }
        self.levels.raise_data(claim.data).await.map_err(unavailable)
    }

    fn reply<T: Serialize>(&self, answer: &T) -> Result<Bytes, Status> {
        let committed = self.admission.committed().map(Into::into);
        format::encode_response(answer, committed, self.levels.own(), self.disk.own()).map_err(internal)
    }

    fn describe(&self, request: &[u8]) -> Result<Bytes, Status> {
        let ((), trailer) = self.read(request)?;
        let peer = trailer.sender.address;
        // The sender decides. The operator of this server must see the reason too.
        if let Err(error) = self.levels.check(trailer.levels, &peer) {
            refusals::report_too_old(&peer, error);
        }
        self.reply(&self.address)
    }

    async fn vote(&self, method: Method, request: &[u8]) -> Result<Bytes, Status> {
        let (request, trailer) = self.read::<format::VoteRequest>(request)?;
        let denial = self.denial().await?;
        let request = request.at_voter(denial.vote);
        self.admit(&request.vote, &trailer, []).await?;

        let answer = if self.admission.lacks_committed(request.last_log_id) {
            denial
        } else if method == Method::Vote {
            self.raft.vote(request).await.map_err(unavailable)?
        } else if self.leader_connection.has_returned(&denial.vote) && self.contact.is_within_lease() {
            // openraft has ended this leader's lease for the rest of the term.
            denial
        } else {
            self.raft.pre_vote(request).await.map_err(unavailable)?
        };
        self.reply(&format::VoteResponse::from(answer))
    }

    /// The response with which openraft denies a vote while a leader's lease is valid.
    async fn denial(&self) -> Result<VoteResponse<TypeConfig>, Status> {
        let denial =
            |state: &RaftState<TypeConfig>| VoteResponse::new(state.vote_ref(), state.log_ids.last().copied(), false);
        self.raft.with_raft_state(denial).await.map_err(unavailable)
    }

    async fn transfer(&self, request: &[u8]) -> Result<Bytes, Status> {
        let (request, trailer) = self.read::<format::TransferRequest>(request)?;
        let request = TransferLeaderRequest::from(request);
        self.admit(request.from_leader(), &trailer, []).await?;
        if *request.to_node_id() != self.id {
            self.log.hold_elections_for_transfer();
        }
        let answer = self.raft.handle_transfer_leader(request).await.map_err(unavailable)?;
        self.reply(&format::TransferResponse::from(answer))
    }

    async fn append(&self, request: &[u8], peer: Option<&ConnectInfo>) -> Result<Bytes, Status> {
        let (request, trailer) = self.read::<format::AppendRequest>(request)?;
        let request = AppendEntriesRequest::from(request);
        if !consecutive(&request) {
            return Err(Status::invalid_argument("the entries are not consecutive"));
        }
        let leader = request.vote;
        let entries = request.prev_log_id.into_iter().chain(request.entries.iter().map(|entry| entry.log_id));
        self.admit(&leader, &trailer, entries.collect::<Vec<_>>()).await?;
        let is_deposed = self.admission.is_deposed(&leader);
        if !is_deposed {
            self.contact.confirm_commit(leader, request.leader_commit, trailer.stamp);
        }
        if !request.entries.is_empty() {
            if !is_deposed {
                self.disk.admit_entries(&request.entries).map_err(no_room)?;
            }
            self.follow_level(&leader, trailer.levels).await?;
        } else if !is_deposed {
            // A heartbeat brings nothing of the new level. If it waited for a slow disk, the leader would lose its lease.
            self.levels.begin_raising_data(trailer.levels.data).await;
        }

        let committed = request.leader_commit;
        let began = Instant::now();
        let answer = self.append_unless_repeated(request, began).await?;
        if !matches!(answer, Err(AppendError::HigherVote(_))) {
            self.contact.record_message();
            self.admission.note_committed(committed);
            if began.elapsed() < QUICK_APPEND {
                self.log.election_hold().release();
            }
            if let Some(peer) = peer {
                self.leader_connection.used(&leader, &peer.closed);
            }
        }
        self.reply(&format::AppendResponse::from(answer))
    }

    async fn append_unless_repeated(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
        arrival: Instant,
    ) -> Result<AppendResult<TypeConfig>, Status> {
        let append = Append { leader: request.vote, last: request.last_log_id(), committed: request.leader_commit };
        if request.entries.is_empty() && self.last_append.covers(append, arrival, self.log.vote_and_committed().0) {
            return Ok(Ok(append.last));
        }

        let answer = self.raft.append_entries(request).await.map_err(unavailable)?;
        if answer.is_ok() {
            self.last_append.set(append, arrival);
        }
        Ok(answer)
    }

    async fn receive_snapshot(&self, mut pieces: Streaming<Bytes>) -> Result<Bytes, Status> {
        let busy = || Status::resource_exhausted("another snapshot is being received");
        let _one_at_a_time = self.receiving.try_acquire().map_err(|_| busy())?;
        let opening = pieces.message().await?.ok_or_else(|| Status::invalid_argument("an empty stream"))?;
        let (opening, trailer) = self.read::<format::SnapshotOpening>(&opening)?;
        let vote = Vote::from(opening.leader);
        let meta = SnapshotMeta::from(opening.meta);
        self.admit(&vote, &trailer, meta.last_log_id).await?;
        self.follow_level(&vote, trailer.levels).await?;

        let store = self.store.clone();
        let mut receiving = blocking(move || {
            let keys = store.receive_keys().map_err(internal)?;
            Ok(SnapshotReceiver::new(Some(keys)))
        })
        .await?;
        let too_slow = |_| Status::deadline_exceeded("the rest of the snapshot did not arrive");
        while let Some(piece) = timeout(PIECE_LIMIT, pieces.message()).await.map_err(too_slow)?? {
            receiving = blocking(move || receiving.push(&piece).map_err(rejected).map(|()| receiving)).await?;
            self.contact.record_message();
        }

        let expected = meta.clone();
        let snapshot = blocking(move || finish_snapshot(receiving, &expected)).await?;
        let answer = self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await.map_err(unavailable)?;
        self.reply(&format::Vote::from(answer.vote))
    }

    fn read<T: DeserializeOwned>(&self, request: &[u8]) -> Result<(T, Trailer), Status> {
        let malformed = |error: format::DecodeError| Status::invalid_argument(format!("a Raft message: {error}"));
        let target = format::decode_target(request).map_err(malformed)?;
        if target != self.id {
            let reason = format!("wrong Raft ID: the request is for {target}, this server is {}", self.id);
            return Err(Status::failed_precondition(reason));
        }
        format::decode_request(request).map_err(malformed)
    }
}

pub(super) fn consecutive(request: &AppendEntriesRequest<TypeConfig>) -> bool {
    let before = request.prev_log_id.map(|id| id.index);
    let indexes = before.into_iter().chain(request.entries.iter().map(|entry| entry.log_id.index));
    let indexes: Vec<u64> = indexes.collect();
    indexes.windows(2).all(|pair| pair[0].checked_add(1) == Some(pair[1]))
}

fn finish_snapshot(receiving: SnapshotReceiver, expected: &SnapshotMeta) -> Result<SnapshotData, Status> {
    let received = receiving.finish().map_err(rejected)?;
    if received.stored.meta != *expected {
        return Err(Status::data_loss("the snapshot differs from its announcement"));
    }
    Ok(SnapshotData::Received(Box::new(received)))
}

fn not_admitted(peer: &str, reason: impl Display) -> Status {
    refusals::report(Protocol::Raft, peer, &reason);
    Status::new(NOT_ADMITTED, reason.to_string())
}

fn too_old(peer: &str, reason: impl Display) -> Status {
    refusals::report_too_old(peer, &reason);
    Status::new(TOO_OLD, reason.to_string())
}

fn no_room(room: Room) -> Status {
    Status::new(
        NO_ROOM,
        format!("its disk has no room for the entries ({} MiB free); free some space", room.free >> 20),
    )
}

fn rejected(error: SnapshotError) -> Status {
    match error {
        SnapshotError::Damaged(_) => Status::data_loss(error.to_string()),
        other => internal(other),
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, Status> + Send + 'static) -> Result<T, Status> {
    environment::blocking(work).await.map_err(internal)?
}

fn internal(error: impl Display) -> Status {
    Status::internal(error.to_string())
}

/// Maps an error of openraft, which has stopped or whose storage failed: the process is about to end.
fn unavailable(error: impl Display) -> Status {
    Status::unavailable(error.to_string())
}

/// Adapts a unary method to tonic's trait.
struct Unary(Arc<Server>, Method);

impl UnaryService<Bytes> for Unary {
    type Response = Bytes;
    type Future = BoxFuture<Response<Bytes>, Status>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let server = self.0.clone();
        let method = self.1;
        Box::pin(async move {
            let peer = request.extensions().get::<ConnectInfo>();
            server.answer(method, request.get_ref(), peer).await.map(Response::new)
        })
    }
}

/// Adapts the snapshot stream to tonic's trait.
struct ReceiveSnapshot(Arc<Server>);

impl ClientStreamingService<Bytes> for ReceiveSnapshot {
    type Response = Bytes;
    type Future = BoxFuture<Response<Bytes>, Status>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let server = self.0.clone();
        Box::pin(async move { server.receive_snapshot(request.into_inner()).await.map(Response::new) })
    }
}

impl NamedService for RaftService {
    const NAME: &'static str = SERVICE;
}

impl<B> Service<http::Request<B>> for RaftService
where
    B: Body + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
{
    type Response = http::Response<tonic::body::Body>;
    type Error = !;
    type Future = BoxFuture<Self::Response, !>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        let server = self.server.clone();
        let method = Method::ALL.into_iter().find(|method| method.path() == request.uri().path());
        Box::pin(async move {
            let mut grpc = Grpc::new(RawCodec)
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES);
            Ok(match method {
                Some(method) => grpc.unary(Unary(server, method), request).await,
                None if request.uri().path() == SNAPSHOT => {
                    grpc.client_streaming(ReceiveSnapshot(server), request).await
                }
                None => Status::unimplemented(NO_SUCH_METHOD).into_http(),
            })
        })
    }
}
