//! Compares every record and message with recorded bytes, which are the same in all releases since 0.2.0.

use std::{collections::BTreeMap, fmt::Debug};

use lictor_base::{cluster::ClusterId, time::Time};
use lictor_registry::{
    command::{Command, KeyCommand},
    level::ClusterLevel,
    lineage::Lineage,
};
use openraft::{
    EntryPayload,
    raft::{
        self as rpc, AppendEntriesRequest, AppendError, TransferLeaderError, TransferLeaderRequest,
        TransferLeaderResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};
use uuid::Uuid;

use super::*;
use crate::raft::room::{HistoryPressure, Room};
use crate::raft::{self, LeaderId, Membership, ServerAddress, StoredMembership, TypeConfig, proposal::Proposal};

/// A name and hexadecimal digits in each line.
const RECORDED: &str = include_str!("recorded-0.2.0.txt");
const LEADER: u64 = (1 << 63) + 5;

fn log_id(index: u64) -> raft::LogId {
    raft::LogId::new(LeaderId { term: 300, node_id: LEADER }, index)
}

fn vote(term: u64, committed: bool) -> raft::Vote {
    raft::Vote { leader_id: LeaderId { term, node_id: LEADER }, committed }
}

/// A change of the voters, with a non-voter.
fn membership() -> Membership {
    let server = |id: u64| {
        let rpc = format!("10.0.0.{id}:8300");
        (id, ServerAddress { rpc, node_id: Uuid::from_u128(id.into()), name: format!("s{id}").into() })
    };
    Membership::new(vec![[1].into(), [1, 2].into()], BTreeMap::from([1, 2, 3].map(server))).unwrap()
}

fn entries() -> Vec<raft::Entry> {
    let command = Proposal::new(Time(1_700_000_000_000), Command::Key(KeyCommand::Delete("a".into())));
    let payloads = [EntryPayload::Blank, EntryPayload::Normal(command), EntryPayload::Membership(membership())];
    (201..).zip(payloads).map(|(index, payload)| raft::Entry { log_id: log_id(index), payload }).collect()
}

fn meta() -> raft::SnapshotMeta {
    let last_membership = StoredMembership::new(Some(log_id(203)), membership());
    raft::SnapshotMeta { last_log_id: Some(log_id(210)), last_membership }
}

fn append_request() -> AppendEntriesRequest<TypeConfig> {
    AppendEntriesRequest {
        vote: vote(300, true),
        prev_log_id: Some(log_id(200)),
        entries: entries(),
        leader_commit: Some(log_id(199)),
    }
}

fn transfer_responses() -> [(&'static str, TransferLeaderResponse<TypeConfig>); 3] {
    [
        ("transfer-accepted", Ok(())),
        (
            "transfer-other-vote",
            Err(TransferLeaderError::VoteChanged { expected: vote(300, true), actual: vote(301, false) }),
        ),
        ("transfer-log-behind", Err(TransferLeaderError::LogNotFlushed { expected: Some(log_id(203)), actual: None })),
    ]
}

fn recorded(name: &str) -> Vec<u8> {
    let digits = RECORDED.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap();
    (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()).collect()
}

/// Checks that the value has the recorded bytes, and returns them decoded.
fn decoded<T: Serialize + DeserializeOwned>(name: &str, value: &T) -> T {
    assert_eq!(postcard::to_vec(value).unwrap(), recorded(name), "{name}");
    postcard::from_bytes(&recorded(name)).unwrap()
}

/// Checks both directions for a value of openraft with the format `F`.
fn check<F, T>(name: &str, value: &T)
where
    F: Serialize + DeserializeOwned + From<T> + Into<T>,
    T: Clone + Debug + PartialEq,
{
    assert_eq!(decoded(name, &F::from(value.clone())).into(), *value, "{name}");
}

#[test]
fn stored_records_keep_their_bytes() {
    check::<LogId, _>("log-id", &log_id(200));
    check::<Vote, _>("vote", &vote(300, true));
    for (name, entry) in ["blank-entry", "command-entry", "membership-entry"].into_iter().zip(entries()) {
        check::<Entry, _>(name, &entry);
    }
    for (name, meta) in [("snapshot-meta", meta()), ("empty-snapshot-meta", raft::SnapshotMeta::default())] {
        assert_eq!(raft::SnapshotMeta::from(decoded(name, &SnapshotMeta::from(&meta))), meta);
    }
}

#[test]
fn messages_of_replication_keep_their_bytes() {
    let sent = append_request();
    let received = AppendEntriesRequest::from(decoded("append-request", &AppendRequest::from(sent.clone())));
    assert_eq!(format!("{received:?}"), format!("{sent:?}"));
    for (name, result) in [
        ("append-success", Ok(Some(log_id(203)))),
        ("append-conflict", Err(AppendError::Conflict { log_id: log_id(200), hint: None })),
        ("append-higher-vote", Err(AppendError::HigherVote(vote(301, false)))),
    ] {
        let response = decoded(name, &AppendResponse::from(result.clone()));
        assert_eq!(response.into_result(sent.prev_log_id, sent.last_log_id()), Some(result));
    }

    let opening = SnapshotOpening { leader: vote(300, true).into(), meta: (&meta()).into() };
    assert_eq!(decoded("snapshot-opening", &opening), opening);
    check::<Vote, _>("snapshot-response", &vote(301, false));
}

#[test]
fn messages_of_elections_keep_their_bytes() {
    let leader = vote(300, true);
    for (name, leadership_transfer_from) in [("vote-request", None), ("vote-request-of-transfer", Some(leader))] {
        let request =
            rpc::VoteRequest { vote: vote(301, false), last_log_id: Some(log_id(203)), leadership_transfer_from };
        assert_eq!(decoded(name, &VoteRequest::from(request.clone())).at_voter(leader), request);
    }
    check::<VoteResponse, _>("vote-response", &rpc::VoteResponse::new(vote(301, false), Some(log_id(200)), true));
    check::<TransferRequest, _>("transfer-request", &TransferLeaderRequest::new(leader, 2, Some(log_id(203))));
    for (name, response) in transfer_responses() {
        check::<TransferResponse, _>(name, &response);
    }
}

#[test]
fn a_delayed_transfer_is_an_ordinary_election() {
    let request: VoteRequest = postcard::from_bytes(&recorded("vote-request-of-transfer")).unwrap();
    assert_eq!(request.at_voter(vote(301, true)).leadership_transfer_from, None);
}

#[test]
fn no_log_conflicts_with_the_start() {
    assert_eq!(AppendResponse::Conflict.into_result(None, Some(log_id(0))), None);
}

#[test]
fn whole_messages_keep_their_bytes() {
    let lineage = Lineage { cluster: Some(ClusterId(Uuid::from_u128(7))), ..Lineage::default() };
    let committed = Some(log_id(199).into());
    let sender = Sender { address: "10.0.0.1:8300".into(), committed, lineage };
    let claim = LevelClaim { program: ClusterLevel(4), data: ClusterLevel(3), cluster: ClusterLevel(2), holds: true };
    let followed = |name, rest: &[u8]| [&recorded(name), rest].concat();
    let body = || AppendRequest::from(append_request());
    let stamp = Stamp { clock_ms: 9, age_ms: 8 };
    assert_eq!(
        encode_request(2, &body(), &sender, claim, stamp).unwrap(),
        followed("whole-request", &[4, 3, 2, 1, 9, 8])
    );
    let room = Some(Room { free: 9, spare: 8, floor: 7, history: HistoryPressure::DeletedValues });
    assert_eq!(
        encode_response(&AppendResponse::Success, committed, claim, room).unwrap(),
        followed("whole-response", &[4, 3, 2, 1, 1, 9, 8, 7, 2])
    );

    // Also from a release that has added more.
    for rest in [&[4, 3, 2, 1, 9, 8][..], &[4, 3, 2, 1, 9, 8, 7]] {
        let request = decode_request(&followed("whole-request", rest));
        assert_eq!(request, Ok((body(), Trailer { sender: sender.clone(), levels: claim, stamp })));
    }
    for (rest, room) in [(&[4, 3, 2, 1][..], None), (&[4, 3, 2, 1, 1, 9, 8, 7, 2, 6], room)] {
        let response = decode_response(&followed("whole-response", rest));
        assert_eq!(response, Ok((AppendResponse::Success, committed, claim, room)));
    }
}
