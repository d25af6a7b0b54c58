//! Lookup policies, drains and hints give the same instances in watches, `Resolve` and xDS. All three count as consumers.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use lictor_base::time::Time;
use lictor_proto::{
    discovery::HealthStatus,
    v1::{ResolveRequest, WatchServiceRequest, registry_server::Registry},
};
use lictor_registry::{
    command::{Command, DrainCommand, NewDrain},
    model::{Key, Locality, Selector, Status},
    state::{Hints, HostCondition, HostHint, InstanceDigest, PREFER, WHEN_UNHEALTHY},
};
use lictor_usage::{Interface, Ledger};
use tonic::Request;

use super::{
    discovery::{ENDPOINTS, endpoints, incremental, subscribe},
    test_registry::{World, register, register_node},
    watcher::Watcher,
};

/// The instance with this port, which is also its ID. Those below 3 are in the agent's zone.
fn instance(port: u16, status: Status) -> Command {
    let Command::Register(mut row) = register("n2", &port.to_string(), "web", &[], port, status) else { panic!() };
    let service = row.service.as_mut().unwrap();
    service.meta = [(PREFER.into(), "zone".into()), (WHEN_UNHEALTHY.into(), "all".into())].into();
    service.locality = Locality::new("r", if port < 3 { "near" } else { "far" });
    Command::Register(row)
}

/// Checks the endpoints of xDS, `Resolve`, and a watch.
async fn all_return(world: &World, endpoints: BTreeMap<u32, HealthStatus>, watcher: &mut Watcher, expected: &[&str]) {
    let healthy = endpoints.iter().filter(|(_, health)| **health == HealthStatus::Healthy);
    assert_eq!(healthy.map(|(port, _)| port.to_string()).collect::<Vec<_>>(), expected);

    let request = Request::new(ResolveRequest { service: "web".into(), ..Default::default() });
    let resolved = world.service.resolve(request).await.unwrap().into_inner().instances;
    let mut resolved: Vec<_> = resolved.iter().map(|instance| instance.port.to_string()).collect();
    resolved.sort();
    assert_eq!(resolved, expected);

    let deadline = Instant::now() + Duration::from_secs(20);
    while watcher.ids() != expected {
        assert!(Instant::now() < deadline, "{:?} against {expected:?}", watcher.ids());
        watcher.catch_up().await;
    }
}

#[tokio::test]
async fn all_interfaces_follow_hints() {
    let mut world = World::new();
    world.apply(&register_node("n2", Status::Passing));
    (1..=3).for_each(|port| _ = world.apply(&instance(port, Status::Passing)));
    let mut proxy = incremental(&world).await;
    proxy.ask(subscribe(ENDPOINTS, &["web"])).await;
    let mut watcher = Watcher::of(WatchServiceRequest { service: "web".into(), ..Default::default() });
    watcher.connect(&world).await;

    let node = Key::new("n2");
    for (failed, expected) in [(&["1"][..], &["2"][..]), (&["1", "2"], &["3"]), (&["1", "2", "3"], &["1", "2"])] {
        let digests = failed.iter().map(|id| InstanceDigest::of(&node, &Key::new(id)));
        let host = HostHint { address: [10, 0, 0, 1].into(), condition: HostCondition::Alive(digests.collect()) };
        world.reader.set_hints(Hints { hosts: [(node.clone(), host)].into(), ..Hints::default() });

        let found = endpoints(proxy.next().await.resources[0].resource.as_ref().unwrap());
        all_return(&world, found, &mut watcher, expected).await;
    }
}

#[tokio::test]
async fn all_interfaces_follow_the_policies() {
    let mut world = World::new();
    (1..=3).for_each(|port| _ = world.apply(&instance(port, Status::Passing)));
    let mut proxy = incremental(&world).await;
    let mut last = proxy.ask(subscribe(ENDPOINTS, &["web"])).await;
    let mut watcher = Watcher::of(WatchServiceRequest { service: "web".into(), ..Default::default() });
    watcher.connect(&world).await;
    let selector = Selector { service: "web".into(), id: "1".into(), ..Selector::default() };
    let drain = Command::Drain(DrainCommand::Begin(Box::new(NewDrain { selector, ..NewDrain::default() })));
    for (command, expected) in [
        (None, &["1", "2"][..]),
        (Some(drain), &["2"]),
        (Some(instance(2, Status::Critical)), &["3"]),
        (Some(instance(3, Status::Critical)), &["2", "3"]),
        (Some(instance(2, Status::Warning)), &["2"]),
    ] {
        if let Some(command) = &command {
            world.apply(command);
            last = proxy.next().await;
        }
        let found = endpoints(last.resources[0].resource.as_ref().unwrap());
        assert_eq!(found[&1] == HealthStatus::Draining, command.is_some());
        all_return(&world, found, &mut watcher, expected).await;
    }
    let ledger = Ledger::default();
    let state = world.reader.load_full();
    ledger.record(world.reads.usage.report("n1", lictor_usage::Scope::All, Instant::now()), &state, Time::now());
    let consumers = ledger.reports(&state, Time::now()).consumers("web", false).consumers;
    let consumers: Vec<_> = consumers.iter().map(|consumer| (consumer.interface, consumer.watches)).collect();
    assert_eq!(consumers, [(Interface::Grpc, 1), (Interface::Xds, 1)]);
}
