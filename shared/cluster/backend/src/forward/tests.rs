//! Tests forwarding to the leader, with scripted servers.

use std::{collections::VecDeque, ops::Deref, sync::Mutex, time::Duration};

use lictor_acl::Credential;
use lictor_registry::{
    command::{Command, Deregistration, KeyCommand, Outcome, Refusal, WriteId, Written},
    view,
};
use tokio::time::Instant;

use super::*;
use crate::{ByteStream, Fetch, Fetched, RestoreOptions, Restored, ServersChange};

const SHORT: Timeouts = Timeouts { hold: Duration::from_secs(3), response: Duration::from_secs(20) };

/// The scripted index with which a write is refused as forgotten.
const FORGOTTEN: Index = Index(999);

/// Servers that return scripted responses in order and record which of them was called.
#[derive(Default)]
struct Scripted {
    leader: Option<String>,
    all: Vec<String>,
    answers: Mutex<VecDeque<Result<u64, AskError>>>,
    asked: Mutex<Vec<String>>,
    leaderless_for: Duration,
    /// The leader that servers name in a probe; `None`: none answers.
    probed: Option<String>,
    /// Servers that never answer.
    frozen: Vec<String>,
    pool_size: usize,
    probes: Mutex<usize>,
    /// The IDs of all sent writes.
    ids: Mutex<Vec<WriteId>>,
}

impl Scripted {
    fn answer(&self, server: &str) -> Result<Index, AskError> {
        self.asked.lock().unwrap().push(server.into());
        let next = self.answers.lock().unwrap().pop_front();
        next.unwrap_or(Err(AskError::NotLeader { leader: None })).map(Index)
    }
}

#[async_trait]
impl Servers for Scripted {
    fn leader(&self) -> Option<String> {
        self.leader.clone()
    }

    fn leader_changes(&self) -> BoxStream<'static, ()> {
        Box::pin(futures_util::stream::pending())
    }

    async fn condition_of(&self, server: &str) -> Result<ServerCondition, AskError> {
        *self.probes.lock().unwrap() += 1;
        let leader = self.probed.clone().filter(|_| !self.frozen.iter().any(|frozen| frozen == server));
        let leader = leader.ok_or(AskError::Unknown("no answer".into()))?;
        Ok(ServerCondition { leader: Some(leader), age: view::Age::Known(Duration::ZERO) })
    }

    fn is_relayed(&self) -> bool {
        true
    }

    fn pool_size(&self) -> usize {
        self.pool_size
    }

    fn candidates(&self) -> Vec<String> {
        self.all.clone()
    }

    fn peers(&self) -> Vec<String> {
        self.all.clone()
    }

    fn contact(&self) -> Contact {
        Contact::new(self.leader.is_some(), self.leaderless_for)
    }

    async fn send_to(&self, server: &str, request: &mut Request, _: &Credential) -> Result<Response, AskError> {
        if let Request::Write(Command::Once(id, _)) = request {
            self.ids.lock().unwrap().push(*id);
        }
        if self.frozen.iter().any(|frozen| frozen == server) {
            self.asked.lock().unwrap().push(server.into());
            return std::future::pending().await;
        }
        let index = self.answer(server)?;
        match request {
            Request::Write(_) if index == FORGOTTEN => {
                Ok(Response::Written(Written { index, outcome: Outcome::Refused(Refusal::Forgotten) }))
            }
            Request::Write(_) => Ok(Response::Written(Written { index, outcome: Outcome::Done })),
            Request::Barrier => Ok(Response::Index(index)),
            Request::Fetch(_) => {
                Ok(Response::Fetched(Fetched { body: server.to_owned().into(), ..Fetched::default() }))
            }
            Request::RestoreArchive { .. } => Ok(Response::Restored(Restored { index, ..Restored::default() })),
            Request::ChangeServers(_) => Ok(Response::Changed(())),
            _ => Err(AskError::Rejected("not scripted".into())),
        }
    }
}

/// Gives the tests the typed methods of the backend.
impl Deref for Forward<Scripted> {
    type Target = dyn Backend;

    fn deref(&self) -> &Self::Target {
        self
    }
}

fn not_leader(leader: Option<&str>) -> Result<u64, AskError> {
    Err(AskError::NotLeader { leader: leader.map(Into::into) })
}

fn unsent() -> Result<u64, AskError> {
    Err(AskError::Unsent("connection refused".into()))
}

fn forward(leader: Option<&str>, all: &[&str], answers: Vec<Result<u64, AskError>>) -> Forward<Scripted> {
    forward_to(scripted(leader, all, answers))
}

fn scripted(leader: Option<&str>, all: &[&str], answers: Vec<Result<u64, AskError>>) -> Scripted {
    let all = all.iter().map(ToString::to_string).collect();
    let leader = leader.map(Into::into);
    let answers = Mutex::new(answers.into());
    Scripted { leader, all, answers, ..Scripted::default() }
}

fn forward_to(scripted: Scripted) -> Forward<Scripted> {
    let (mut writer, reader) = view::new();
    let mut state = lictor_registry::state::State::default();
    state.skip_to(Index(1000));
    writer.replace(state);
    Forward::new(scripted, SHORT, reader, &Tasks::new())
}

fn command() -> Command {
    Command::Deregister(Deregistration::Node("n".into()))
}

fn asked(forward: &Forward<Scripted>) -> Vec<String> {
    std::mem::take(&mut forward.servers().asked.lock().unwrap())
}

#[tokio::test(start_paused = true)]
async fn a_hint_is_followed_and_remembered() {
    let forward = forward(Some("a"), &["a", "b"], vec![not_leader(Some("b")), Ok(5), Ok(6)]);
    assert_eq!(forward.write(command(), &Credential::none()).await.unwrap().index, Index(5));
    assert_eq!(asked(&forward), ["a", "b"]);
    assert_eq!(forward.barrier().await, Ok(Index(6)));
    assert_eq!(asked(&forward), ["b"]);
}

#[tokio::test(start_paused = true)]
async fn an_election_is_waited_for() {
    let mut answers = vec![unsent()];
    answers.extend((0..5).map(|_| not_leader(None)));
    answers.push(Ok(9));
    let forward = forward(Some("a"), &["a", "b", "c"], answers);
    let started = Instant::now();
    assert_eq!(forward.write(command(), &Credential::none()).await.unwrap().index, Index(9));
    assert!(started.elapsed() >= RETRY_PAUSE * 5);
    let servers = asked(&forward);
    assert_eq!(servers.iter().filter(|server| *server == "a").count(), 1, "the dead leader is not asked again");
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_a_write_gives_up_in_time_and_a_barrier_sooner() {
    let forward = forward(None, &["a", "b"], vec![]);
    let started = Instant::now();
    assert_eq!(forward.write(command(), &Credential::none()).await, Err(BackendError::NoLeader));
    assert!(started.elapsed() >= SHORT.hold - RETRY_PAUSE * 2);
    let started = Instant::now();
    assert_eq!(forward.barrier().await, Err(BackendError::NoLeader));
    assert!(started.elapsed() >= BARRIER_HOLD - RETRY_PAUSE * 2);
}

#[tokio::test(start_paused = true)]
async fn barrier_fails_immediately_without_servers() {
    let forward = forward(Some("a"), &["a", "b", "c"], (0..9).map(|_| unsent()).collect());
    assert_eq!(forward.barrier().await, Err(BackendError::NoServers));
    let mut servers = asked(&forward);
    servers.sort();
    assert_eq!(servers, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn barrier_fails_without_a_request_after_long_leader_loss() {
    let scripted = Scripted { leaderless_for: LEADERLESS_LIMIT, ..scripted(None, &["a", "b"], vec![]) };
    let forward = forward_to(scripted);
    assert_eq!(forward.barrier().await, Err(BackendError::NoLeader));
    assert!(asked(&forward).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_refused_write_is_not_tried_again_and_an_unknown_one_is() {
    let rejected = Err(AskError::Rejected("too large".into()));
    let forward = forward(Some("a"), &["a"], vec![rejected, Err(AskError::Unknown("reset".into())), Ok(3)]);
    assert_eq!(forward.write(command(), &Credential::none()).await, Err(BackendError::Failed("too large".into())));
    assert_eq!(forward.write(command(), &Credential::none()).await.unwrap().index, Index(3));
}

#[tokio::test(start_paused = true)]
async fn without_any_server_the_error_says_so() {
    let forward = forward(None, &[], vec![]);
    assert_eq!(forward.write(command(), &Credential::none()).await, Err(BackendError::NoServers));
    let started = Instant::now();
    assert_eq!(forward.barrier().await, Err(BackendError::NoServers));
    assert!(started.elapsed() < BARRIER_HOLD, "the node has something to answer from");
}

#[tokio::test(start_paused = true)]
async fn unanswered_request_is_sent_to_another_server() {
    let reset = || Err(AskError::Unknown("reset".into()));
    let forward = forward(Some("a"), &["a", "b"], vec![Ok(1), unsent(), Ok(1), Ok(1), Ok(1), reset(), Ok(1)]);
    let fetch = |any_server| Fetch { any_server, limit: Duration::from_secs(5), ..Fetch::default() };
    let body = |fetched: Result<Fetched, BackendError>| fetched.unwrap().body;
    assert_eq!(body(forward.fetch(fetch(false)).await), "a");
    assert_eq!(body(forward.fetch(fetch(false)).await), "b", "the first could not be reached");
    let one = body(forward.fetch(fetch(true)).await);
    let other = body(forward.fetch(fetch(true)).await);
    assert_ne!(one, other);
    asked(&forward);
    forward.fetch(fetch(true)).await.unwrap();
    let servers = asked(&forward);
    assert!(servers.len() == 2 && servers[0] != servers[1], "{servers:?}");
}

#[tokio::test(start_paused = true)]
async fn stale_reads_go_to_the_followed_server() {
    let servers = scripted(Some("a"), &["a", "b"], vec![Ok(1), Ok(1), Ok(1), unsent(), Ok(1)]);
    let forward = forward_to(servers);
    forward.router().set_followed(Some("b".into()));
    for (any_server, expected) in [(true, "b"), (true, "b"), (false, "a"), (true, "a")] {
        let fetch = Fetch { any_server, limit: Duration::from_secs(5), ..Fetch::default() };
        assert_eq!(forward.fetch(fetch).await.unwrap().body, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_is_behind_is_passed_over() {
    let behind = || Err(AskError::Behind);
    let long_ago = Duration::from_mins(1);
    for (case, any_server, leaderless_for, second, expected) in [
        ("another one is current", true, long_ago, Ok(1), Ok(())),
        ("a stale read does not wait", true, Duration::ZERO, unsent(), Err(BackendError::OlderServers)),
        ("other requests wait for an election", false, Duration::ZERO, behind(), Ok(())),
        ("but not in an outage", false, long_ago, behind(), Err(BackendError::NoLeader)),
    ] {
        let servers = scripted(None, &["a", "b"], vec![behind(), second, Ok(1)]);
        let forward = forward_to(Scripted { leaderless_for, ..servers });
        let fetch = Fetch { any_server, once: !any_server, limit: Duration::from_secs(5), ..Fetch::default() };
        assert_eq!(forward.fetch(fetch).await.map(drop), expected, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocking_stale_read_moves_with_the_stream() {
    let forward =
        forward_to(Scripted { frozen: vec!["b".into()], ..scripted(Some("a"), &["a", "b", "c"], vec![Ok(1)]) });
    forward.router().set_followed(Some("b".into()));
    let path_and_query = "/v1/kv/a?stale&index=5".into();
    let fetch = Fetch { path_and_query, any_server: true, limit: Duration::from_secs(60), ..Fetch::default() };
    let change_server = async {
        for followed in [None, Some("b"), Some("c")] {
            tokio::time::sleep(Duration::from_secs(1)).await;
            forward.router().set_followed(followed.map(Into::into));
        }
    };
    let (fetched, ()) = tokio::join!(forward.fetch(fetch), change_server);
    assert_eq!(fetched.unwrap().body, "c");
    assert_eq!(asked(&forward), ["b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn remote_request_uses_any_server() {
    let reset = || Err(AskError::Unknown("reset".into()));
    let fetch = |once| Fetch { datacenter: "dc2".into(), once, limit: Duration::from_secs(5), ..Fetch::default() };
    let forward = forward(None, &["a", "b"], vec![reset(), unsent(), Ok(1), reset(), Ok(1)]);
    let unknown = forward.fetch(fetch(true)).await.unwrap_err();
    assert!(unknown.to_string().contains("may or may not have been executed"), "{unknown}");
    assert_eq!(asked(&forward).len(), 1);
    forward.fetch(fetch(true)).await.unwrap();
    assert_eq!(asked(&forward).len(), 2, "the first did not get it");
    forward.fetch(fetch(false)).await.unwrap();
    assert_eq!(asked(&forward).len(), 2, "a read may be put to another");
}

#[tokio::test(start_paused = true)]
async fn change_of_servers_and_restore_are_sent_once_to_the_confirmed_leader() {
    let reset = || Err(AskError::Unknown("reset".into()));
    let answers = vec![not_leader(Some("b")), Ok(1), reset(), Ok(1), reset(), Ok(1), Ok(7)];
    let forward = forward(Some("a"), &["a", "b"], answers);
    let by = Credential::none();
    let change = || ServersChange::TransferLeader(None);
    assert_eq!(forward.change_servers(change(), &by).await, Err(BackendError::Failed("reset".into())));
    assert_eq!(asked(&forward), ["a", "b", "b"]);
    let unknown = BackendError::Refused("the restore may or may not happen: reset".into());
    assert_eq!(forward.restore_archive(ByteStream::default(), RestoreOptions::default(), &by).await, Err(unknown));
    assert_eq!(
        forward
            .restore_archive(ByteStream::default(), RestoreOptions::default(), &by)
            .await
            .map(|restored| restored.index),
        Ok(Index(7))
    );
    assert_eq!(asked(&forward), ["b"; 4]);
}

fn delete_key() -> Command {
    Command::Key(KeyCommand::Delete("a".into()))
}

#[tokio::test(start_paused = true)]
async fn a_write_leaves_a_silent_leader_with_its_id_and_later_ones_do_not_try_it() {
    for (named, target) in [("a", "b"), ("b", "b")] {
        let probed = Some(named.into());
        let frozen = vec!["a".into()];
        let servers = Scripted { probed, frozen, ..scripted(Some("a"), &["a", "b"], vec![Ok(1), Ok(2)]) };
        let forward = forward_to(servers);
        let started = Instant::now();
        for _ in 0..2 {
            forward.write(delete_key(), &Credential::none()).await.unwrap();
        }
        assert!(started.elapsed() < Duration::from_secs(1));
        assert_eq!(asked(&forward), ["a", target, target]);
        let ids = forward.servers().ids.lock().unwrap().clone();
        assert!(ids[0] == ids[1] && ids[2] == WriteId { sequence: 2, ..ids[0] }, "{ids:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_is_repeated_only_where_that_is_safe() {
    let reset = || Err(AskError::Unknown("reset".into()));
    let denied = || Err(AskError::Denied(DenialCause::Other, "no".into()));
    // The servers' answers, the sequence numbers sent, and whether the write succeeds.
    let table = [
        (vec![reset(), Ok(1)], vec![1, 1], true),
        (vec![Ok(FORGOTTEN.0), Ok(1)], vec![1, 2], true),
        (vec![reset(), Ok(FORGOTTEN.0), Ok(1)], vec![1, 1], false),
        (vec![reset(), denied()], vec![1, 1], false),
    ];
    for (answers, sequences, succeeds) in table {
        let forward = forward(Some("a"), &["a"], answers);
        let written = forward.write(delete_key(), &Credential::none()).await;
        assert!(
            if succeeds { written.is_ok() } else { matches!(written, Err(BackendError::TimedOut(_))) },
            "{written:?}"
        );
        assert_eq!(forward.servers().ids.lock().unwrap().iter().map(|id| id.sequence).collect::<Vec<_>>(), sequences);
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_for_its_only_server_until_the_response_timeout() {
    let forward = forward_to(Scripted { frozen: vec!["a".into()], ..scripted(Some("a"), &["a"], vec![]) });
    assert_eq!(forward.write(delete_key(), &Credential::none()).await, Err(BackendError::TimedOut(SHORT.response)));
    assert_eq!(asked(&forward), ["a"]);
}

#[tokio::test(start_paused = true)]
async fn a_large_pool_sends_struggling_servers_fewer_requests_and_probes() {
    let mut counts = Vec::new();
    for pool_size in [5, 200] {
        let forward = forward_to(Scripted { pool_size, ..scripted(None, &["a", "b"], vec![]) });
        for _ in 0..10 {
            assert_eq!(forward.write(command(), &Credential::none()).await, Err(BackendError::NoLeader));
        }
        counts.push([asked(&forward).len(), *forward.servers().probes.lock().unwrap()]);
    }
    assert!(counts[0].iter().zip(counts[1]).all(|(small, large)| *small > 4 * large), "{counts:?}");
}
