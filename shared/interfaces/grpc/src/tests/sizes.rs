//! Large responses on a socket: their messages fit a default client, and a burst of them fits a small share.

use futures_util::{StreamExt, future::join_all, stream};
use lictor_proto::{
    discovery::{DiscoveryRequest, aggregated_discovery_service_client::AggregatedDiscoveryServiceClient},
    v1::{WatchServiceRequest, registry_client::RegistryClient, watch_service_response::Event},
};
use lictor_registry::model::Status as Health;
use tonic::{Code, Status, transport::Channel};

use super::{
    discovery::{CLUSTER, ENDPOINTS, incremental, subscribe},
    port::served_within,
    test_registry::{World, register},
};

/// Registers instances of `web` with a tag of this length.
fn world_with(instances: u16, tag_bytes: usize) -> World {
    let mut world = World::new();
    for port in 1..=instances {
        world.apply(&register("n1", &format!("web-{port}"), "web", &[&"a".repeat(tag_bytes)], port, Health::Passing));
    }
    world
}

/// The number of instances in each part of the first set.
async fn parts(channel: Channel) -> Result<Vec<usize>, Status> {
    let request = WatchServiceRequest { service: "web".into(), ..Default::default() };
    let mut events = RegistryClient::new(channel).watch_service(request).await?.into_inner();
    let mut parts = Vec::new();
    loop {
        if let Some(Event::Whole(part)) = events.message().await?.unwrap().event {
            parts.push(part.instances.len());
            if part.complete {
                return Ok(parts);
            }
        }
    }
}

/// The number of resources in the first response.
async fn resources(channel: Channel, kind: &str, name: &str) -> Result<usize, Status> {
    let request = DiscoveryRequest { type_url: kind.into(), resource_names: vec![name.into()], ..Default::default() };
    let requests = stream::iter([request]).chain(stream::pending());
    let mut client = AggregatedDiscoveryServiceClient::new(channel);
    let mut responses = client.stream_aggregated_resources(requests).await?.into_inner();
    Ok(responses.message().await?.unwrap().resources.len())
}

#[tokio::test]
async fn a_part_ends_before_a_row_overfills_it() {
    let mut world = world_with(5, 50_000);
    let channel = served_within(&world, usize::MAX).await;
    assert_eq!(parts(channel.clone()).await.unwrap(), [5]);

    world.apply(&register("n2", "large", "web", &[&"a".repeat(4_000_000)], 80, Health::Passing));
    assert_eq!(parts(channel).await.unwrap(), [5, 1, 0]);
}

#[tokio::test]
async fn many_resources_come_in_several_responses() {
    const SERVICES: usize = 2000;
    let mut world = World::new();
    for number in 0..SERVICES {
        let name = format!("{number:a>200}");
        world.apply(&register(&format!("n{number}"), &name, &name, &[], 80, Health::Passing));
    }
    let mut proxy = incremental(&world).await;
    let mut received = proxy.ask(subscribe(CLUSTER, &[])).await.resources.len();
    assert!((1..SERVICES).contains(&received), "{received} in the first response");
    while received < SERVICES {
        received += proxy.next().await.resources.len();
    }
    assert_eq!(received, SERVICES);
}

#[tokio::test]
async fn a_burst_of_readers_waits_for_a_small_share() {
    const READERS: usize = 50;
    // The calls take 1.7 MiB, and the messages of each kind at least 2 MiB.
    const SHARE_BYTES: usize = 5 << 19;
    for (instances, tag_bytes) in [(1500, 1), (4, 100_000)] {
        let world = world_with(instances, tag_bytes);
        let channel = served_within(&world, SHARE_BYTES).await;
        for parts in join_all((0..READERS).map(|_| parts(channel.clone()))).await {
            assert_eq!(parts.unwrap().iter().sum::<usize>(), usize::from(instances));
        }

        let channel = served_within(&world, SHARE_BYTES).await;
        for count in join_all((0..READERS).map(|_| resources(channel.clone(), ENDPOINTS, "web"))).await {
            assert_eq!(count.unwrap(), 1);
        }
    }
}

#[tokio::test]
async fn what_exceeds_the_share_is_refused_with_its_setting() {
    let mut world = world_with(1, 300_000);
    for number in 0..1000 {
        world.apply(&register("n2", &format!("s{number}"), &format!("s{number}"), &[], 80, Health::Passing));
    }
    let channel = served_within(&world, 256 << 10).await;
    let row = parts(channel.clone()).await.unwrap_err();
    let all_clusters = resources(channel, CLUSTER, "*").await.unwrap_err();
    for status in [row, all_clusters] {
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert!(status.message().contains("limits.request_memory_per_client"), "{status}");
    }
}
