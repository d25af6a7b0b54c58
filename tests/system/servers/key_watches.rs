//! `WatchKeys` at real agents: the loss of servers, and a server of the previous release.

use std::time::{Duration, Instant};

use lictor_proto::v1::{
    WatchKeysRequest, WatchKeysResponse, registry_client::RegistryClient, watch_keys_request::Subject,
    watch_keys_response::Event,
};
use lictor_tests::{agent::Agent, cluster::Cluster, former, wait};
use serde_json::json;
use tokio::{runtime::Runtime, time::timeout};
use tonic::{Status, Streaming};

const LIMIT: Duration = Duration::from_secs(60);

struct Watch {
    events: Streaming<WatchKeysResponse>,
    runtime: Runtime,
}

impl Watch {
    fn start(agent: &Agent) -> Self {
        let runtime = Runtime::new().unwrap();
        let request = WatchKeysRequest { subject: Some(Subject::Prefix("app/".into())), ..Default::default() };
        let events = runtime.block_on(async {
            let mut client =
                RegistryClient::connect(format!("http://{}", agent.address(agent.ports.grpc))).await.unwrap();
            client.watch_keys(request).await.unwrap().into_inner()
        });
        Self { events, runtime }
    }

    fn next(&mut self) -> Result<Event, Status> {
        let message = self.runtime.block_on(async { timeout(LIMIT, self.events.message()).await }).unwrap()?;
        Ok(message.unwrap().event.unwrap())
    }

    /// The kind of the next set, and the numbers of its keys and deletions.
    fn next_set(&mut self) -> Result<(&'static str, usize, usize), Status> {
        let started = Instant::now();
        loop {
            match self.next()? {
                Event::Whole(whole) => return Ok(("whole", whole.keys.len(), 0)),
                Event::Delta(delta) => return Ok(("delta", delta.upserted.len(), delta.removed.len())),
                Event::Resumed(_) | Event::Heartbeat(_) => assert!(started.elapsed() < LIMIT, "no set"),
            }
        }
    }
}

#[test]
fn a_watch_continues_through_the_loss_of_the_leader_and_reports_the_loss_of_all_servers() {
    let mut cluster = Cluster::start(3, 1);
    let leader = cluster.leader();
    let host = cluster.sidecars[0].http();
    for key in 0..70 {
        host.put(&format!("/v1/kv/app/many/{key}"), &json!(1)).unwrap();
    }
    let mut watches = [&cluster.sidecars[0], &cluster.servers[(leader + 1) % 3]].map(Watch::start);
    let mut expect = |set| watches.iter_mut().for_each(|watch| assert_eq!(watch.next_set().unwrap(), set));
    expect(("whole", 70, 0));

    cluster.servers[leader].kill();
    let operation = |verb, key| json!({"KV": {"Verb": verb, "Key": key}});
    let transaction = json!([operation("delete-tree", "app/many/"), operation("set", "app/many/new")]);
    wait::until("a new leader", LIMIT, || host.json("/v1/catalog/nodes?consistent"));
    host.put("/v1/txn", &transaction).unwrap();
    expect(("delta", 1, 70));

    cluster.servers.iter_mut().filter(|server| server.is_running()).for_each(Agent::kill);
    let [at_sidecar, _] = &mut watches;
    let shows_outage = |event| match event {
        Event::Heartbeat(heartbeat) => {
            heartbeat.freshness.is_some_and(|own| !own.known_leader && own.last_contact_ms > 2000)
        }
        other => panic!("{other:?}"),
    };
    assert!((0..12).any(|_| shows_outage(at_sidecar.next().unwrap())));
}

#[test]
fn keys_are_watched_before_and_after_the_upgrade_of_the_server() {
    let Some(former) = former::find() else { return };
    let mut server = Agent::server("server", 1).of_program(&former).started();
    let sidecar = Agent::sidecar("host").joining([&server.ports]).started();
    server.http().put("/v1/kv/app/a", &json!(1)).unwrap();
    assert_eq!(Watch::start(&sidecar).next_set().unwrap(), ("whole", 1, 0));

    server.kill();
    server.upgrade();
    server.start();
    assert_eq!(Watch::start(&sidecar).next_set().unwrap(), ("whole", 1, 0));
}
