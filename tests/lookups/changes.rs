//! Watches of `lictor.v1` that follow another datacenter or a prepared query through changes.

use lictor_proto::v1::{
    ResolveRequest, ServiceState, WatchServiceRequest, WatchServiceResponse, registry_client::RegistryClient,
    watch_service_response::Event,
};
use serde_json::json;
use tokio::time::timeout;
use tonic::Streaming;

use crate::{
    ask::{LIMIT, Lookup},
    world::{
        Health::{Critical, Passing},
        Setup, World,
    },
};

struct Watch {
    request: WatchServiceRequest,
    events: Streaming<WatchServiceResponse>,
}

impl Watch {
    fn start(world: &World, lookup: Lookup<'_>) -> Self {
        let request = lookup.request();
        let events = world.runtime.block_on(async {
            let mut client = RegistryClient::connect(format!("http://{}", world.sidecar.grpc)).await.unwrap();
            client.watch_service(request.clone()).await.unwrap().into_inner()
        });
        Self { request, events }
    }

    fn next(&mut self, world: &World) -> Event {
        let message = world.runtime.block_on(async { timeout(LIMIT, self.events.message()).await });
        message.unwrap().unwrap().unwrap().event.unwrap()
    }

    /// Requires that the next set has this state and this datacenter, and that `Resolve` agrees.
    #[track_caller]
    fn expect(&mut self, world: &World, state: ServiceState, datacenter: &str) {
        let started = std::time::Instant::now();
        let sent = loop {
            match self.next(world) {
                Event::Whole(whole) => break (whole.state(), whole.datacenter),
                Event::Delta(delta) => break (delta.state(), delta.datacenter),
                Event::Resumed(_) | Event::Heartbeat(_) => assert!(started.elapsed() < LIMIT, "no set"),
            }
        };
        assert_eq!(sent, (state, datacenter.into()));

        let WatchServiceRequest { service, query, datacenter, .. } = self.request.clone();
        let resolved = world.runtime.block_on(async {
            let mut client = RegistryClient::connect(format!("http://{}", world.sidecar.grpc)).await.unwrap();
            client
                .resolve(ResolveRequest { service, query, datacenter, ..Default::default() })
                .await
                .unwrap()
                .into_inner()
        });
        assert_eq!((resolved.state(), resolved.datacenter), sent);
    }
}

#[test]
fn a_watch_follows_a_query_to_another_datacenter_and_back() {
    let mut world = World::start(Setup::default());
    world.server.register_web(&[Passing], &[]);
    world.remote.register_web(&[Passing], &[]);
    world.sync();
    let mut watch =
        Watch::start(&world, Lookup { is_query: true, ..Lookup::of(&world.runtime, &world.sidecar, "any") });
    watch.expect(&world, ServiceState::Unknown, "dc1");

    let definition = json!({"Name": "any", "Service": {"Service": "web", "Failover": {"Datacenters": ["dc2"]}}});
    let created = world.server.manage("POST", "/v1/query", &definition);
    world.sync();
    watch.expect(&world, ServiceState::Available, "dc1");

    for (health, datacenter) in [(Critical, "dc2"), (Passing, "dc1")] {
        world.server.register_web(&[health], &[]);
        world.sync();
        watch.expect(&world, ServiceState::Available, datacenter);
    }

    let path = format!("/v1/query/{}", created["ID"].as_str().unwrap());
    let changed = json!({"Name": "any", "Service": {"Service": "other"}});
    lictor_tests::http::Client::at(world.server.http).require("PUT", &path, changed.to_string().as_bytes()).unwrap();
    world.sync();
    watch.expect(&world, ServiceState::NoneHealthy, "dc1");
}

#[test]
fn a_watch_of_another_datacenter_keeps_its_set_during_an_outage() {
    let mut world = World::start(Setup::default());
    world.server.register_web(&[Passing], &[]);
    world.sync();
    let lookup = Lookup { datacenter: Some("dc2"), ..Lookup::of(&world.runtime, &world.sidecar, "web") };
    let mut watch = Watch::start(&world, lookup);
    watch.expect(&world, ServiceState::Unknown, "dc2");
    for (health, state) in [(Critical, ServiceState::NoneHealthy), (Passing, ServiceState::Available)] {
        world.remote.register_web(&[health], &[]);
        watch.expect(&world, state, "dc2");
    }

    world.sidecar.backend.cut(true);
    // Ends the blocking query, which the cut has left open.
    world.remote.register("web", 0, Passing, &["changed"], &[]);
    let is_outage = |event| match event {
        Event::Heartbeat(heartbeat) => !heartbeat.freshness.unwrap().known_leader,
        Event::Delta(delta) if delta.removed.is_empty() => false,
        other => panic!("{other:?}"),
    };
    assert!((0..4).any(|_| is_outage(watch.next(&world))));
}
