//! The restrictions of HTTP, and other namespaces.

use std::sync::Arc;

use lictor_acl::{Credential, OwnTokens};
use lictor_net::limits::{Claimant, Connections};
use lictor_proto::{
    discovery::{
        Client, DeltaDiscoveryRequest, Struct, Value,
        aggregated_discovery_service_client::AggregatedDiscoveryServiceClient, value::Kind,
    },
    v1::{
        ResolveRequest, WatchNodeRequest, WatchServiceRequest, WatchServicesRequest, registry_client::RegistryClient,
    },
};
use lictor_registry::{
    lineage::Position,
    model::{ANONYMOUS, ANONYMOUS_SECRET, AccessToken, Index, Secret, Status},
    state::{AccessRow, Change, Row},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, transport::Channel};
use uuid::Uuid;

use super::{
    discovery::{CLUSTER, ENDPOINTS, Incremental, names, subscribe},
    port::guarded,
    test_registry::{World, register},
};
use crate::{HttpReach, KeyGuard};

async fn blocking(path: &str) -> (World, Channel) {
    let mut world = World::new();
    world.apply(&register("n1", "web", "web", &[], 80, Status::Passing));
    world.apply(&register("n1", "db", "db", &[], 5432, Status::Passing));
    let guard = KeyGuard { blocked_paths: vec![path.into()], ..KeyGuard::default() };
    let (_, channel) = guarded(&world, Connections::default(), usize::MAX, guard).await;
    (world, channel)
}

async fn proxy(channel: Channel) -> Incremental {
    let (requests, outgoing) = mpsc::channel(8);
    let mut client = AggregatedDiscoveryServiceClient::new(channel);
    let answers = client.delta_aggregated_resources(ReceiverStream::new(outgoing)).await.unwrap().into_inner();
    Incremental { requests, answers }
}

#[tokio::test]
async fn lookups_and_watches_of_blocked_data_are_refused() {
    // Whether these are refused: a lookup of the service, its watch, the watch of all names, and that of its node.
    for (path, expected) in [
        ("/v1/health/service/db", [true, true, false, true]),
        ("/v1/health/service/web", [false, false, false, true]),
        ("/v1/catalog/node/N1", [false, false, false, true]),
        ("/v1/catalog", [true; 4]),
        ("/v1/kv", [false; 4]),
    ] {
        let (_world, channel) = blocking(path).await;
        let mut client = RegistryClient::new(channel);
        let errors = [
            client.resolve(ResolveRequest { service: "DB".into(), ..Default::default() }).await.err(),
            client.watch_service(WatchServiceRequest { service: "db".into(), ..Default::default() }).await.err(),
            client.watch_services(WatchServicesRequest::default()).await.err(),
            client.watch_node(WatchNodeRequest { node: "n1".into(), ..Default::default() }).await.err(),
        ];
        let codes = errors.map(|error| error.map(|error| error.code()));
        assert_eq!(codes, expected.map(|is_refused| is_refused.then_some(Code::FailedPrecondition)), "{path}");
    }
}

#[tokio::test]
async fn a_proxy_does_not_get_a_blocked_service() {
    let (_world, channel) = blocking("/v1/health/service/DB").await;
    let mut proxy = proxy(channel).await;
    assert_eq!(names(&proxy.ask(subscribe(CLUSTER, &[])).await), ["web"]);
    assert_eq!(names(&proxy.ask(subscribe(ENDPOINTS, &["db", "db.service.consul", "web"])).await), ["web"]);
}

#[tokio::test]
async fn another_namespace_is_refused() {
    let (_world, channel) = blocking("/v1/kv").await;
    for (name, expected) in [("default", None), ("staging", Some(Code::InvalidArgument))] {
        let mut request = Request::new(ResolveRequest { service: "db".into(), ..Default::default() });
        request.metadata_mut().insert("x-consul-namespace", name.parse().unwrap());
        let resolved = RegistryClient::new(channel.clone()).resolve(request).await;
        assert_eq!(resolved.err().map(|error| error.code()), expected);

        let fields = [("partition".into(), Value { kind: Some(Kind::StringValue(name.into())) })].into();
        let node = Some(Client { metadata: Some(Struct { fields }), ..Client::default() });
        let mut proxy = proxy(channel.clone()).await;
        proxy.requests.send(DeltaDiscoveryRequest { node, ..subscribe(CLUSTER, &[]) }).await.unwrap();
        assert_eq!(proxy.answers.message().await.err().map(|error| error.code()), expected);
    }
}

#[tokio::test]
async fn only_a_token_of_its_own_gets_a_key_at_a_port_that_is_more_open_than_http() {
    let mut world = World::denying();
    let tokens = [(ANONYMOUS, ANONYMOUS_SECRET), (Uuid::from_u128(100), "default"), (Uuid::from_u128(101), "own")];
    let row = |(accessor, secret)| AccessRow::Token(Arc::new(AccessToken::new(accessor, Secret::new(secret))));
    let rows = tokens.map(row).map(Row::Access).into();
    let mut state = world.writer.state().without_keys();
    let touched = state.absorb(&Change { position: Position { epoch: None, index: Index(1) }, rows });
    world.writer.publish(state, &touched);
    world.reads.authority.set_own(OwnTokens { default: Credential::new("default"), ..OwnTokens::default() });

    let guard = KeyGuard { http: HttpReach::None, ..KeyGuard::default() };
    for (secret, gets_it) in [("", false), (ANONYMOUS_SECRET, false), ("default", false), ("own", true)] {
        let caller = world.service.authorization(Credential::new(secret), Claimant::AGENT).await.unwrap();
        assert_eq!(guard.check_leaf("db", &caller).is_ok(), gets_it, "{secret}");
        assert!(KeyGuard::default().check_leaf("db", &caller).is_ok());
    }
}
