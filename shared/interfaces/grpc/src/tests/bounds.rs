//! What a client can make the agent keep: names, remote services, and copies of the catalog.

use std::{ops::Range, time::Duration};

use futures_util::{FutureExt, StreamExt};
use lictor_proto::{
    discovery::DeltaDiscoveryRequest,
    v1::{WatchServicesRequest, registry_server::Registry, watch_services_response::Event},
};
use lictor_registry::model::Status;
use tokio::time::timeout;
use tonic::{Code, Request};

use super::{
    discovery::{CLUSTER, ENDPOINTS, incremental, names, subscribe},
    test_registry::{World, register},
};

const LIMIT: Duration = Duration::from_mins(1);

/// Subscribes to a cluster for each number, whose name ends with `suffix`.
fn numbered(numbers: Range<usize>, suffix: &str) -> DeltaDiscoveryRequest {
    let names = numbers.map(|number| format!("s{number}{suffix}")).collect();
    DeltaDiscoveryRequest { resource_names_subscribe: names, ..subscribe(CLUSTER, &[]) }
}

#[tokio::test]
async fn a_stream_ends_at_its_limits() {
    let long = "x".repeat(900_000);
    for (requests, expected) in [
        (vec![subscribe(CLUSTER, &["*"]), numbered(0..20_001, "")], "20001 names of one kind"),
        (vec![numbered(0..1, &long), numbered(1..2, &long), numbered(2..3, &long)], "bytes of names of one kind"),
        (vec![numbered(0..1025, ".dc2")], "1025 clusters of other datacenters"),
    ] {
        // The view is empty, so the stream sends no resources.
        let world = World::new();
        let mut proxy = incremental(&world).await;
        for request in requests {
            proxy.requests.send(request).await.unwrap();
        }
        let status = timeout(LIMIT, proxy.answers.message()).await.unwrap().unwrap_err();
        assert!(status.code() == Code::InvalidArgument && status.message().contains(expected), "{status}");
    }
}

#[tokio::test]
async fn versions_count_only_in_the_first_request() {
    let mut world = World::new();
    world.apply(&register("n1", "web", "web", &[], 80, Status::Passing));
    let mut proxy = incremental(&world).await;
    proxy.ask(subscribe(ENDPOINTS, &["*"])).await;
    let mut request = subscribe(ENDPOINTS, &["web"]);
    request.initial_resource_versions.insert("other".into(), "1".into());
    let response = proxy.ask(request).await;
    assert_eq!((names(&response), response.removed_resources.len()), (vec!["web"], 0));
}

#[tokio::test]
async fn a_client_without_permissions_causes_no_copy() {
    let mut world = World::denying();
    world.apply(&register("n1", "web", "web", &[], 80, Status::Passing));
    world.restrict_to([]);
    let mut proxy = incremental(&world).await;
    assert!(proxy.ask(subscribe(CLUSTER, &["*"])).await.resources.is_empty());
    assert_eq!(proxy.ask(subscribe(ENDPOINTS, &["web"])).await.removed_resources, ["web"]);

    let watch = world.service.watch_services(Request::new(WatchServicesRequest::default())).await.unwrap();
    let mut events = watch.into_inner().map(|response| response.unwrap().event.unwrap());
    assert!(matches!(events.next().await, Some(Event::Heartbeat(_))));
    assert!(matches!(events.next().await, Some(Event::Whole(_))));

    assert!(!world.writer.is_whole_required() && world.reader.copies_waited_for().is_empty());
    assert!(world.writer.demand().now_or_never().is_none_or(|demand| demand.topics.is_empty()));
}
