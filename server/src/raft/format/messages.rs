//! The bodies of requests and responses. The response to a snapshot is the receiver's [`Vote`].

use openraft::raft::{
    self as rpc, AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse,
};
use serde::{Deserialize, Serialize};

use super::{Entry, LogId, SnapshotMeta, Vote};
use crate::raft::{self, TypeConfig};

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AppendRequest {
    leader: Vote,
    previous: Option<LogId>,
    entries: Vec<Entry>,
    committed: Option<LogId>,
}

impl From<AppendEntriesRequest<TypeConfig>> for AppendRequest {
    fn from(request: AppendEntriesRequest<TypeConfig>) -> Self {
        Self {
            leader: request.vote.into(),
            previous: request.prev_log_id.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            committed: request.leader_commit.map(Into::into),
        }
    }
}

impl From<AppendRequest> for AppendEntriesRequest<TypeConfig> {
    fn from(request: AppendRequest) -> Self {
        Self {
            vote: request.leader.into(),
            prev_log_id: request.previous.map(Into::into),
            entries: request.entries.into_iter().map(Into::into).collect(),
            leader_commit: request.committed.map(Into::into),
        }
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AppendResponse {
    /// All entries are durable.
    Success,
    /// No release sends it.
    Reserved,
    /// The log lacks the entry before the new ones.
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote.into()),
        }
    }
}

impl AppendResponse {
    /// The result of a request with the entries after `previous` up to `last`. `None` if the response cannot belong to it.
    pub fn into_result(
        self,
        previous: Option<raft::LogId>,
        last: Option<raft::LogId>,
    ) -> Option<AppendResult<TypeConfig>> {
        match self {
            Self::Success => Some(Ok(last)),
            Self::Reserved => None,
            Self::Conflict => Some(Err(AppendError::Conflict { log_id: previous?, hint: None })),
            Self::HigherVote(vote) => Some(Err(AppendError::HigherVote(vote.into()))),
        }
    }
}

/// Requests a vote or a pre-vote.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoteRequest {
    vote: Vote,
    last: Option<LogId>,
    /// Whether the leader of the preceding term has asked the candidate to take over.
    is_transfer: bool,
}

impl From<rpc::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(request: rpc::VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote.into(),
            last: request.last_log_id.map(Into::into),
            is_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl VoteRequest {
    /// The request at a server with the vote `own`. A delayed transfer must not end the lease of a later term's leader.
    pub fn at_voter(self, own: raft::Vote) -> rpc::VoteRequest<TypeConfig> {
        let vote = raft::Vote::from(self.vote);
        let is_next_term = vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
        rpc::VoteRequest {
            vote,
            last_log_id: self.last.map(Into::into),
            leadership_transfer_from: (self.is_transfer && is_next_term).then_some(own),
        }
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VoteResponse {
    vote: Vote,
    is_granted: bool,
    last: Option<LogId>,
}

impl From<rpc::VoteResponse<TypeConfig>> for VoteResponse {
    fn from(response: rpc::VoteResponse<TypeConfig>) -> Self {
        Self {
            vote: response.vote.into(),
            is_granted: response.vote_granted,
            last: response.last_log_id.map(Into::into),
        }
    }
}

impl From<VoteResponse> for rpc::VoteResponse<TypeConfig> {
    fn from(response: VoteResponse) -> Self {
        Self {
            vote: response.vote.into(),
            vote_granted: response.is_granted,
            last_log_id: response.last.map(Into::into),
        }
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TransferRequest {
    leader: Vote,
    successor: u64,
    /// The entry that the successor must have.
    last: Option<LogId>,
}

impl From<TransferLeaderRequest<TypeConfig>> for TransferRequest {
    fn from(request: TransferLeaderRequest<TypeConfig>) -> Self {
        Self {
            leader: (*request.from_leader()).into(),
            successor: *request.to_node_id(),
            last: request.last_log_id().copied().map(Into::into),
        }
    }
}

impl From<TransferRequest> for TransferLeaderRequest<TypeConfig> {
    fn from(request: TransferRequest) -> Self {
        Self::new(request.leader.into(), request.successor, request.last.map(Into::into))
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TransferResponse(Result<(), TransferRefusal>);

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum TransferRefusal {
    OtherVote { expected: Vote, actual: Vote },
    LogBehind { expected: Option<LogId>, actual: Option<LogId> },
}

impl From<TransferLeaderResponse<TypeConfig>> for TransferResponse {
    fn from(response: TransferLeaderResponse<TypeConfig>) -> Self {
        Self(response.map_err(|error| match error {
            TransferLeaderError::VoteChanged { expected, actual } => {
                TransferRefusal::OtherVote { expected: expected.into(), actual: actual.into() }
            }
            TransferLeaderError::LogNotFlushed { expected, actual } => {
                TransferRefusal::LogBehind { expected: expected.map(Into::into), actual: actual.map(Into::into) }
            }
        }))
    }
}

impl From<TransferResponse> for TransferLeaderResponse<TypeConfig> {
    fn from(response: TransferResponse) -> Self {
        response.0.map_err(|refusal| match refusal {
            TransferRefusal::OtherVote { expected, actual } => {
                TransferLeaderError::VoteChanged { expected: expected.into(), actual: actual.into() }
            }
            TransferRefusal::LogBehind { expected, actual } => TransferLeaderError::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        })
    }
}

/// The first message of a snapshot stream. The chunks of the file follow.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotOpening {
    pub leader: Vote,
    pub meta: SnapshotMeta,
}
