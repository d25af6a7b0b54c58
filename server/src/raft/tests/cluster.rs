//! Clusters of several servers in one process, over real connections on loopback.

use std::{
    collections::BTreeMap,
    fs,
    future::{Future, ready},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    time::{Duration, Instant},
};

use futures_util::{FutureExt, StreamExt};
use lictor_backend::{ServerName, ServersChange, forward::AskError};
use lictor_base::tasks::Tasks;
use lictor_net::limits::{Acceptor, Connections, Port};
use lictor_proto::connection::{self, Connection};
use lictor_registry::{
    command::Outcome,
    level::{ClusterLevel, LevelRise},
    model::Index,
    view::{self, Reader},
};
use lictor_test_support::ReservedPort;
use tempfile::TempDir;
use tokio::{net::TcpListener, runtime::Runtime, time::timeout};
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use uuid::Uuid;

use super::{Ignored, registration};
use crate::{
    leader::servers,
    raft::{
        BootstrapError, DirectService, Initiator, MembershipError, ProposeError, RaftNode, RaftSettings, RaiseError,
        ServerAddress, data_dir::new_raft_id, is_direct,
    },
};

/// The time limit for every step of a test.
const LIMIT: Duration = Duration::from_secs(20);

/// A running server.
struct Running {
    node: RaftNode,
    view: Reader,
    tasks: Tasks,
}

/// The parts of a server that survive a restart.
struct Place {
    raft_id: u64,
    port: ReservedPort,
    dir: Option<TempDir>,
    snapshot_entries: u64,
}

impl Place {
    fn new(on_disk: bool) -> Self {
        let dir = on_disk.then(|| tempfile::tempdir().unwrap());
        Self { raft_id: new_raft_id(), port: ReservedPort::free(), dir, snapshot_entries: 100_000 }
    }

    fn server(&self) -> ServerAddress {
        let name = format!("server-{}", self.port.address.port()).into();
        ServerAddress { rpc: self.port.address.to_string(), node_id: Uuid::from_u128(self.raft_id.into()), name }
    }

    async fn start(&self) -> Running {
        let tasks = Tasks::new();
        let (writer, view) = view::new();
        let settings = RaftSettings {
            data_dir: self.dir.as_ref().map(|dir| PathBuf::from(dir.path())),
            snapshot_entries: self.snapshot_entries,
            kept_entries: self.snapshot_entries / 10,
            ..RaftSettings::new(self.raft_id, self.server())
        };
        let node = RaftNode::start(settings, writer, Arc::new(Ignored), &tasks).await.unwrap();
        let listener = TcpListener::bind(self.port.address).await.unwrap();
        let service = node.service();
        let direct = service.direct();
        let stopping = tasks.stopping();
        tasks.spawn("rpc", async move {
            let acceptor = Acceptor::new(Port::Rpc, 100, Connections::default());
            let grpc = connection::accept(listener, None, Arc::new(acceptor))
                .map(|accepted| dispatch(accepted.unwrap(), direct.clone(), stopping.clone()))
                .buffer_unordered(100)
                .filter_map(|grpc| ready(grpc.map(Ok::<_, !>)));
            let serving = Server::builder().add_service(service);
            let served = serving.serve_with_incoming_shutdown(grpc, stopping.cancelled()).await;
            served.map_err(|error| error.to_string())
        });
        Running { node, view, tasks }
    }
}

/// Serves a direct connection in a task of its own, and returns any other.
async fn dispatch(mut accepted: Connection, direct: DirectService, stopping: CancellationToken) -> Option<Connection> {
    if !is_direct(accepted.first_byte().await.ok()?) {
        return Some(accepted);
    }
    tokio::spawn(stopping.run_until_cancelled_owned(async move { direct.serve(accepted).await }));
    None
}

async fn stop_all(servers: impl IntoIterator<Item = Running>) {
    for server in servers {
        server.stop().await;
    }
}

impl Running {
    async fn stop(self) {
        assert!(self.tasks.shutdown(LIMIT).await);
    }

    async fn raise_to_floor(&self) {
        self.node.raise_level(LevelRise::without_archive(ClusterLevel::FLOOR), Initiator::Leader).await.unwrap();
    }

    /// Forms a cluster of this server alone.
    async fn found(&self, place: &Place) {
        self.node.bootstrap([(place.raft_id, place.server())].into()).await.unwrap();
        until("it leads", || self.node.is_leader()).await;
        self.raise_to_floor().await;
    }

    async fn write(&self, name: &str) -> Index {
        let written = self.node.propose(registration(name)).await.unwrap();
        assert_eq!(written.outcome, Outcome::Done);
        assert!(self.view.load().index() >= written.index, "an answered write is visible");
        written.index
    }

    fn has(&self, name: &str) -> bool {
        self.view.load().node_service(name, "web").is_some()
    }
}

/// Polls a condition until it holds.
async fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + LIMIT;
    while !condition() {
        assert!(Instant::now() < deadline, "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn within<T>(what: impl Future<Output = T>) -> T {
    timeout(LIMIT, what).await.unwrap()
}

/// Starts three servers and forms a cluster. The leader comes first.
async fn three(on_disk: bool) -> (Vec<Place>, Vec<Running>) {
    let (places, running) = three_without_level(on_disk).await;
    running[0].raise_to_floor().await;
    (places, running)
}

async fn three_without_level(on_disk: bool) -> (Vec<Place>, Vec<Running>) {
    let places = [Place::new(on_disk), Place::new(on_disk), Place::new(on_disk)];
    let mut running = Vec::new();
    for place in &places {
        running.push(place.start().await);
    }
    let members: BTreeMap<_, _> = places.iter().map(|place| (place.raft_id, place.server())).collect();
    assert!(!running[0].node.is_initialized().await.unwrap());
    running[0].node.bootstrap(members.clone()).await.unwrap();
    until("all know the leader", || running.iter().all(|server| server.node.leader().is_some())).await;
    assert_eq!(running[1].node.bootstrap(members).await, Err(BootstrapError::AlreadyInitialized));
    let leader = running.iter().position(|server| server.node.is_leader()).unwrap();
    let mut places: Vec<_> = places.into();
    places.swap(0, leader);
    running.swap(0, leader);
    (places, running)
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_wait_for_the_floor_which_needs_only_a_quorum() {
    let (places, mut running) = three_without_level(true).await;
    let leader = running[0].node.clone();
    running.pop().unwrap().stop().await;
    assert!(matches!(leader.propose(registration("a")).await, Err(ProposeError::NotLeader { leader: None })));
    tokio::join!(running[0].write("b"), running[0].raise_to_floor());
    assert!(!running[0].has("a") && running[0].has("b"));

    let rise = LevelRise::without_archive(ClusterLevel::SUPPORTED);
    let unconfirmed = RaiseError::Unconfirmed(places[2].server().name);
    assert_eq!(leader.raise_level(rise.clone(), Initiator::Leader).await, Err(unconfirmed));
    assert!(leader.local_report().supports().all(|support| support.data == ClusterLevel::FLOOR));

    running.push(places[2].start().await);
    until("the server answers", || leader.local_report().common_level().is_some()).await;
    leader.raise_level(rise, Initiator::Leader).await.unwrap();
    assert_eq!(running[0].view.load().level(), ClusterLevel::SUPPORTED);
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_alone_keeps_nothing_on_disk() {
    let place = Place::new(false);
    let server = place.start().await;
    assert!(matches!(server.node.propose(registration("a")).await, Err(ProposeError::NotLeader { leader: None })));
    server.found(&place).await;
    let index = server.write("a").await;
    assert!(server.node.read_index().await.unwrap() >= index);
    assert!(server.has("a"));
    until("its view is current", || server.node.contact().age.reported().is_zero()).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_servers_agree_and_outlive_their_leader() {
    let (places, mut running) = three(true).await;
    for number in 0..20 {
        running[0].write(&format!("n{number}")).await;
    }
    let refused = running[1].node.propose(registration("x")).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(places[0].server()) }));
    let index = running[0].node.read_index().await.unwrap();
    within(running[1].view.reach(index)).await;
    assert!(running[1].has("n19"));
    until("the view was confirmed recently", || running[1].node.contact().age.reported().as_secs() < 1).await;

    running.remove(0).stop().await;
    until("a new leader", || running.iter().any(|server| server.node.is_leader())).await;
    let leader = running.iter().find(|server| server.node.is_leader()).unwrap();
    leader.write("after").await;

    // The old leader restarts and catches up.
    let old = places[0].start().await;
    assert!(old.has("n19"), "replayed before it answers");
    until("the old leader has caught up", || old.has("after")).await;
    stop_all(running).await;
    until("no majority, no leader", || old.node.leader().is_none()).await;
    assert!(!old.node.is_leader());
    assert_eq!(old.node.propose(registration("x")).await.unwrap_err(), ProposeError::NotLeader { leader: None });
    assert!(old.node.read_index().await.is_err());
    assert!(old.has("after"), "the view outlives the cluster");
    old.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn elections_do_not_lose_the_time_of_the_last_contact() {
    let (_places, running) = three(false).await;
    running[0].write("a").await;
    until("all have heard the leader", || running.iter().all(|server| server.has("a"))).await;
    let watch = async {
        loop {
            assert!(running.iter().all(|server| server.node.has_had_contact()));
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        transferred = running[0].node.transfer_leadership(None) => transferred.unwrap(),
        () = watch => {}
    }
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_of_all_loses_nothing() {
    let (places, running) = three(true).await;
    let mut last = Index(0);
    for number in 0..50 {
        last = running[0].write(&format!("n{number}")).await;
    }
    stop_all(running).await;
    let mut again = Vec::new();
    for place in &places {
        again.push(place.start().await);
    }
    until("a leader", || again.iter().any(|server| server.node.is_leader())).await;
    for server in &again {
        within(server.view.reach(last)).await;
        assert!((0..50).all(|number| server.has(&format!("n{number}"))));
        assert!(server.node.is_initialized().await.unwrap());
        assert!(server.node.wait_recovered(LIMIT).await);
    }
    stop_all(again).await;
}

/// Regression test: a leader that resumed its term after a restart served reads that missed acknowledged
/// writes, because its commit index was behind and it had no entry of a new term to wait for.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_restarts_is_elected_anew() {
    let place = Place::new(true);
    let before = place.start().await;
    before.found(&place).await;
    let last = before.write("n1").await;
    let term = last_term(&before);
    before.stop().await;

    let again = place.start().await;
    until("it leads again", || again.node.is_leader()).await;
    let index = again.node.read_index().await.unwrap();
    assert!(index > last, "{index} is not of an entry after {last}");
    assert!(last_term(&again) > term);
    again.stop().await;
}

fn last_term(server: &Running) -> u64 {
    server.node.report().expect("it leads").servers[0].last_term
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_far_behind_gets_a_snapshot() {
    for on_disk in [true, false] {
        let mut places = [Place::new(on_disk), Place::new(on_disk)];
        places.iter_mut().for_each(|place| place.snapshot_entries = 50);
        let first = places[0].start().await;
        first.found(&places[0]).await;
        for number in 0..300 {
            first.write(&format!("n{number}")).await;
        }
        until("the log was purged", || first.node.first_index() > Index(100)).await;
        let second = places[1].start().await;
        within(first.node.add_server(places[1].raft_id, places[1].server(), true)).await.unwrap();
        let last = first.write("last").await;
        within(second.view.reach(last)).await;
        assert!((0..300).all(|number| second.has(&format!("n{number}"))));
        assert_eq!(second.node.servers().iter().filter(|server| server.voter).count(), 2);

        // The received snapshot is on the server's own disk.
        if on_disk {
            second.stop().await;
            let second = places[1].start().await;
            assert!((0..300).all(|number| second.has(&format!("n{number}"))));
            second.stop().await;
        }
        first.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_writers_share_commits() {
    let (_places, running) = three(true).await;
    let before: u64 = running.iter().map(|server| server.node.log_commits()).sum();
    let writers = (0..64).map(|writer| {
        let node = running[0].node.clone();
        async move {
            for number in 0..10 {
                node.propose(registration(&format!("w{writer}-{number}"))).await.unwrap();
            }
        }
    });
    within(futures_util::future::join_all(writers)).await;
    assert_eq!(running[0].view.load().nodes().count(), 640);
    let commits = running.iter().map(|server| server.node.log_commits()).sum::<u64>() - before;
    assert!(commits < 3 * 640 / 4, "{commits} commits at three servers for 640 writes");
    stop_all(running).await;
}

fn files(directory: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path())
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_files_stop_the_start_by_name() {
    for (file, expected) in [("raft/state.redb", "state.redb is damaged ("), ("raft/log", "followed by valid ones")] {
        let mut place = Place::new(true);
        place.snapshot_entries = 20;
        let server = place.start().await;
        server.found(&place).await;
        for number in 0..60 {
            server.write(&format!("n{number}")).await;
        }
        until("the log was purged", || server.node.first_index() > Index(20)).await;
        server.stop().await;
        let mut path = place.dir.as_ref().unwrap().path().join(file);
        if path.is_dir() {
            path = files(&path).max().unwrap();
        }
        let whole = fs::read(&path).unwrap();
        // The end of the database may have only free pages.
        let mut damaged = whole[..whole.len() / 3].to_vec();
        if file == "raft/log" {
            let written = whole.len() - whole.iter().rev().take_while(|byte| **byte == 0).count();
            damaged = whole;
            // Longer than the padding between two frames.
            damaged[written / 2..written / 2 + 8].iter_mut().for_each(|byte| *byte ^= 1);
        }
        fs::write(&path, damaged).unwrap();
        let settings = RaftSettings {
            data_dir: place.dir.as_ref().map(|dir| dir.path().to_owned()),
            ..RaftSettings::new(place.raft_id, place.server())
        };
        let refused = RaftNode::start(settings, view::new().0, Arc::new(Ignored), &Tasks::new()).await;
        let error = refused.err().unwrap_or_else(|| panic!("{} is damaged, and it starts", path.display())).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_handed_over_and_servers_leave() {
    let (places, running) = three(false).await;
    within(running[0].node.transfer_leadership(Some(places[1].raft_id))).await.unwrap();
    until("the heir leads", || running[1].node.is_leader()).await;
    within(running[1].node.remove_server(places[0].raft_id)).await.unwrap();
    assert_eq!(running[1].node.servers().len(), 2);
    let moved = ServerAddress { name: "renamed".into(), ..places[2].server() };
    within(running[1].node.update_server(places[2].raft_id, moved.clone())).await.unwrap();
    let servers = running[1].node.servers();
    let renamed = servers.iter().find(|server| server.raft_id == places[2].raft_id).unwrap();
    assert!(renamed.address == moved && renamed.voter && !renamed.leader);
    running[1].write("after").await;
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_succeeds_beside_the_leaders_own_changes() {
    let (places, running) = three(false).await;
    let leader = &running[0].node;
    let duties = async {
        while leader.servers().len() == 3 {
            leader.complete_change().await?;
            leader.update_server(places[1].raft_id, places[1].server()).await?;
        }
        Ok(())
    };
    let results = within(async { tokio::join!(duties, leader.remove_server(places[2].raft_id)) }).await;
    assert_eq!(results, (Ok::<_, MembershipError>(()), Ok(())));
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_change_is_completed_before_the_next() {
    let (places, running) = three(false).await;
    let leader = &running[0].node;
    let membership = within(leader.lock_membership()).await.unwrap();
    // The removal of two voters has two steps. The first poll sends the first one.
    let removal = openraft::ChangeMembers::RemoveVoters([places[1].raft_id, places[2].raft_id].into());
    drop(membership.change(removal).now_or_never());
    drop(membership);
    drop(within(leader.lock_membership()).await.unwrap());
    assert_eq!(leader.servers().len(), 1);
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_removals_keep_the_quorum() {
    let (places, running) = three(false).await;
    let leader = &running[0].node;
    let place = Place::new(false);
    let fourth = place.start().await;
    within(leader.add_server(place.raft_id, place.server(), true)).await.unwrap();
    fourth.stop().await;
    running[0].write("before").await;
    // Either removal leaves two of three voters alive. Both would leave one of two.
    let [first, second] = [1, 2].map(|index| ServersChange::Remove(ServerName::Address(places[index].server().rpc)));
    let results =
        within(async { tokio::join!(servers::change(leader, &first), servers::change(leader, &second)) }).await;
    assert!(
        matches!(&results, (Ok(()), Err(AskError::Harmful(reason))) if reason.contains("only 1 of 2 voters")),
        "{results:?}"
    );
    running[0].write("after").await;
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_server_rejects_requests_for_its_former_id() {
    let (mut places, mut running) = three(true).await;
    running[0].write("before").await;
    running.remove(1).stop().await;
    let old = places[1].raft_id;
    places[1].raft_id = new_raft_id();
    places[1].dir = Some(tempfile::tempdir().unwrap());
    let wiped = places[1].start().await;
    // Two of three servers still form a majority. The wiped server rejects messages for its old ID.
    running[0].write("meanwhile").await;
    assert!(!wiped.node.is_initialized().await.unwrap());
    within(running[0].node.remove_server(old)).await.unwrap();
    within(running[0].node.add_server(places[1].raft_id, places[1].server(), true)).await.unwrap();
    until("it has everything", || wiped.has("before") && wiped.has("meanwhile")).await;
    running.push(wiped);
    stop_all(running).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_came_back_elsewhere_is_reached_where_it_was_found() {
    let (mut places, mut running) = three(true).await;
    running.remove(2).stop().await;
    running[0].write("meanwhile").await;
    places[2].port = ReservedPort::free();
    let moved = places[2].start().await;
    running[0].node.set_peer_addresses(BTreeMap::from([(places[2].raft_id, places[2].server().rpc)]));
    until("it has the writes made during its absence", || moved.has("meanwhile")).await;
    running.push(moved);
    stop_all(running).await;
}

/// Regression test: a thread that reads openraft's metrics while it already borrows them blocks
/// the core, and with it the server.
#[test]
fn listing_servers_does_not_affect_them() {
    const WRITES: usize = 100;
    const LOOKERS: usize = 2;
    let (sender, ended) = mpsc::channel();
    let run = move || {
        Runtime::new().unwrap().block_on(async {
            let (_, servers) = three(false).await;
            let server = &servers[0];
            until("it leads", || server.node.is_leader()).await;
            let written = AtomicBool::new(false);
            std::thread::scope(|scope| {
                for _ in 0..LOOKERS {
                    scope.spawn(|| {
                        while !written.load(Ordering::Relaxed) {
                            assert!(server.node.report().is_none_or(|report| report.servers.len() == 3));
                            std::thread::yield_now();
                        }
                    });
                }
                scope.spawn(|| {
                    let write = async {
                        for number in 0..WRITES {
                            // On a busy machine, the threads above may cause an election.
                            let leader = || servers.iter().find(|server| server.node.is_leader()).unwrap_or(server);
                            while leader().node.propose(registration(&format!("node-{number}"))).await.is_err() {
                                tokio::time::sleep(Duration::from_millis(5)).await;
                            }
                        }
                    };
                    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(write);
                    written.store(true, Ordering::Relaxed);
                });
            });
            stop_all(servers).await;
        });
        sender.send(()).unwrap();
    };
    std::thread::spawn(run);
    ended.recv_timeout(LIMIT).unwrap();
}
