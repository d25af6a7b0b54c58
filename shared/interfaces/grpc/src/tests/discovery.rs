//! Tests of the discovery API on a socket, in both variants of the protocol.

use std::{collections::BTreeMap, time::Duration};

use lictor_proto::discovery::{
    self, Cluster, ClusterLoadAssignment, DeltaDiscoveryRequest, DeltaDiscoveryResponse, DiscoveryRequest,
    DiscoveryResponse, HealthStatus, HttpProtocolOptions, LbPolicy, Listener, RouteConfiguration,
    aggregated_discovery_service_client::AggregatedDiscoveryServiceClient, explicit_http_config::ProtocolConfig,
    http_connection_manager::RouteSpecifier,
};
use lictor_registry::{
    command::{Command, Registration},
    model::{Check, Key, Locality, NamedPort, Node, Service, Status, Weights},
    state::Topic,
};
use prost::Message;
use tokio::{sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{
    port::served,
    test_registry::{World, deregister, register},
};

const LIMIT: Duration = Duration::from_secs(20);
/// The time in which nothing more arrives.
const SILENCE: Duration = Duration::from_millis(100);
pub(super) const CLUSTER: &str = "type.googleapis.com/envoy.config.cluster.v3.Cluster";
pub(super) const ENDPOINTS: &str = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment";
const LISTENER: &str = "type.googleapis.com/envoy.config.listener.v3.Listener";
const ROUTES: &str = "type.googleapis.com/envoy.config.route.v3.RouteConfiguration";

/// A stream with its requests.
pub(super) struct Stream<Q, A> {
    pub(super) requests: mpsc::Sender<Q>,
    pub(super) answers: Streaming<A>,
}

impl<Q, A> Stream<Q, A> {
    pub(super) async fn ask(&mut self, request: Q) -> A {
        self.requests.send(request).await.unwrap();
        self.next().await
    }

    pub(super) async fn next(&mut self) -> A {
        timeout(LIMIT, self.answers.message()).await.unwrap().unwrap().unwrap()
    }

    async fn is_silent(&mut self) -> bool {
        timeout(SILENCE, self.answers.message()).await.is_err()
    }
}

pub(super) type Incremental = Stream<DeltaDiscoveryRequest, DeltaDiscoveryResponse>;

pub(super) async fn incremental(world: &World) -> Incremental {
    let (requests, outgoing) = mpsc::channel(8);
    let mut client = AggregatedDiscoveryServiceClient::new(served(world).await.1);
    // The response starts with the first message.
    let answers = client.delta_aggregated_resources(ReceiverStream::new(outgoing)).await.unwrap().into_inner();
    Stream { requests, answers }
}

async fn whole(world: &World) -> Stream<DiscoveryRequest, DiscoveryResponse> {
    let (requests, outgoing) = mpsc::channel(8);
    let mut client = AggregatedDiscoveryServiceClient::new(served(world).await.1);
    let answers = client.stream_aggregated_resources(ReceiverStream::new(outgoing)).await.unwrap().into_inner();
    Stream { requests, answers }
}

pub(super) fn subscribe(kind: &str, names: &[&str]) -> DeltaDiscoveryRequest {
    let names = names.iter().map(ToString::to_string).collect();
    DeltaDiscoveryRequest { type_url: kind.into(), resource_names_subscribe: names, ..Default::default() }
}

pub(super) fn names(response: &DeltaDiscoveryResponse) -> Vec<&str> {
    response.resources.iter().map(|resource| resource.name.as_str()).collect()
}

/// The ports of the endpoints with their health.
pub(super) fn endpoints(resource: &discovery::Any) -> BTreeMap<u32, HealthStatus> {
    let assignment = ClusterLoadAssignment::decode(resource.value.clone()).unwrap();
    let endpoints = assignment.endpoints.iter().flat_map(|locality| &locality.lb_endpoints);
    let port = |endpoint: &discovery::LbEndpoint| {
        endpoint.endpoint.as_ref()?.address.as_ref()?.socket_address.as_ref().map(|socket| socket.port_value)
    };
    endpoints.map(|endpoint| (port(endpoint).unwrap(), endpoint.health_status())).collect()
}

#[tokio::test]
async fn a_proxy_follows_all_services() {
    let mut world = World::new();
    world.apply(&register("n1", "web-1", "web", &["v1"], 80, Status::Passing));
    world.apply(&register("n1", "db-1", "db", &[], 5432, Status::Critical));
    let mut proxy = incremental(&world).await;
    let clusters = proxy.ask(subscribe(CLUSTER, &[])).await;
    assert_eq!(names(&clusters), ["db", "web"]);
    let found = proxy.ask(subscribe(ENDPOINTS, &["db", "web"])).await;
    assert_eq!(endpoints(found.resources[0].resource.as_ref().unwrap()), [(5432, HealthStatus::Unhealthy)].into());
    assert_eq!(endpoints(found.resources[1].resource.as_ref().unwrap()), [(80, HealthStatus::Healthy)].into());

    let listener = proxy.ask(subscribe(LISTENER, &[])).await;
    let listener = Listener::decode(listener.resources[0].resource.as_ref().unwrap().value.clone()).unwrap();
    assert_eq!(listener.address.unwrap().socket_address.unwrap().port_value, 10_000);
    let routes = proxy.ask(subscribe(ROUTES, &["services"])).await;
    let routes = RouteConfiguration::decode(routes.resources[0].resource.as_ref().unwrap().value.clone()).unwrap();
    assert_eq!(routes.virtual_hosts[1].domains, ["web.service.consul", "web.service.dc1.consul", "web"]);

    // Only what changes is sent.
    world.apply(&register("n2", "web-2", "web", &[], 81, Status::Passing));
    let more = proxy.next().await;
    assert_eq!((more.type_url.as_str(), names(&more)), (ENDPOINTS, vec!["web"]));
    let ports: Vec<u32> = endpoints(more.resources[0].resource.as_ref().unwrap()).into_keys().collect();
    assert_eq!(ports, [80, 81]);
    assert!(proxy.is_silent().await);
    world.apply(&deregister("n1", "db-1"));
    assert_eq!(proxy.next().await.type_url, ENDPOINTS);
    assert_eq!(proxy.next().await.type_url, ROUTES, "no route may lead to a removed cluster");
    let gone = proxy.next().await;
    assert_eq!((gone.type_url.as_str(), gone.removed_resources), (CLUSTER, vec!["db".to_owned()]));
}

#[tokio::test]
async fn a_grpc_client_gets_what_it_names() {
    let mut world = World::new();
    world.apply(&register("n1", "other", "other", &[], 80, Status::Passing));
    let mut client = whole(&world).await;
    let node = discovery::Client { id: "a".into(), user_agent_name: "gRPC C-core".into(), ..Default::default() };
    let ask = |kind: &str, names: &[&str], nonce: &str| DiscoveryRequest {
        node: Some(node.clone()),
        type_url: kind.into(),
        resource_names: names.iter().map(ToString::to_string).collect(),
        response_nonce: nonce.into(),
        ..Default::default()
    };
    let listeners = client.ask(ask(LISTENER, &["web"], "")).await;
    let listener = Listener::decode(listeners.resources[0].value.clone()).unwrap();
    assert!(listener.name == "web" && listener.api_listener.is_some(), "{listener:?}");
    assert_eq!(client.ask(ask(CLUSTER, &["web"], "")).await.resources.len(), 1);
    // A service without instances has a cluster without endpoints, so that calls wait for the first one.
    let none = client.ask(ask(ENDPOINTS, &["web"], "")).await;
    assert!(endpoints(&none.resources[0]).is_empty());
    client.requests.send(ask(ENDPOINTS, &["web"], &none.nonce)).await.unwrap();
    assert!(client.is_silent().await, "an accepted response needs no other");
    world.apply(&register("n1", "web-1", "web", &["v1"], 81, Status::Warning));
    let mut found = client.next().await;
    // The settings of the service are those of its first instance.
    while found.type_url != ENDPOINTS {
        found = client.next().await;
    }
    assert_eq!(endpoints(&found.resources[0]), [(81, HealthStatus::Healthy)].into());
    let both = client.ask(ask(ENDPOINTS, &["web", "v2.web"], &found.nonce)).await;
    assert_eq!(both.resources.len(), 1);
    assert!(endpoints(&both.resources[0]).is_empty(), "no instance has this tag");
    world.apply(&register("n1", "other", "other", &[], 82, Status::Passing));
    assert!(client.is_silent().await);
}

#[tokio::test]
async fn a_service_sets_how_clients_use_it() {
    let mut world = World::new();
    let meta = |pairs: &[(&str, &str)]| pairs.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    for (id, address, port, settings, check) in [
        ("a", "10.0.0.1", 80, &[("proxy-protocol", "http"), ("proxy-balance", "random")][..], "maintenance"),
        ("b", "10.0.0.1", 80, &[], ""),
        ("f", "10.0.0.1", 82, &[], "maintenance"),
        ("c", "example.com", 80, &[], ""),
        ("d", "10.0.0.2", 0, &[], ""),
        ("e", "2001:db8::1", 81, &[("proxy-protocol", "grpc"), ("proxy-timeout", "1m"), ("proxy-balance", "?")], ""),
    ] {
        let service = Service { id: id.into(), name: "web".into(), port, meta: meta(settings), ..Service::default() };
        let status = if check.is_empty() { Status::Passing } else { Status::Critical };
        let check = Check { id: "c".into(), service_id: id.into(), kind: check.into(), status, ..Check::default() };
        let node = Node { name: id.into(), address: address.into(), meta: meta(&[("zone", "z1")]), ..Node::default() };
        let service = Some(service);
        world.apply(&Command::Register(Box::new(Registration {
            node,
            service,
            checks: vec![check],
            ..Default::default()
        })));
    }
    let mut proxy = incremental(&world).await;
    let clusters = proxy.ask(subscribe(CLUSTER, &["web"])).await;
    let cluster = Cluster::decode(clusters.resources[0].resource.as_ref().unwrap().value.clone()).unwrap();
    let options = cluster.typed_extension_protocol_options.values().next().unwrap();
    let options = HttpProtocolOptions::decode(options.value.clone()).unwrap();
    let protocol = options.explicit_http_config.unwrap().protocol_config.unwrap();
    assert!(matches!(protocol, ProtocolConfig::Http2ProtocolOptions(_)), "the last registration decides");
    assert_eq!(options.common_http_protocol_options.unwrap().max_stream_duration.unwrap().seconds, 60);
    assert_eq!(cluster.lb_policy(), LbPolicy::RoundRobin);
    let limits = cluster.circuit_breakers.unwrap().thresholds[0];
    for limit in [limits.max_connections, limits.max_pending_requests, limits.max_requests, limits.max_retries] {
        assert_eq!(limit.unwrap().value, 0x7fff_ffff);
    }
    let found = proxy.ask(subscribe(ENDPOINTS, &["web"])).await;
    let resource = found.resources[0].resource.as_ref().unwrap();
    assert_eq!(
        endpoints(resource),
        [(80, HealthStatus::Healthy), (81, HealthStatus::Healthy), (82, HealthStatus::Draining)].into()
    );
    let assignment = ClusterLoadAssignment::decode(resource.value.clone()).unwrap();
    assert_eq!(assignment.endpoints[0].locality.as_ref().unwrap().zone, "z1");
    assert_eq!(assignment.endpoints[0].load_balancing_weight.unwrap().value, 2, "only healthy instances count");

    let listener = proxy.ask(subscribe(LISTENER, &["web"])).await;
    let listener = Listener::decode(listener.resources[0].resource.as_ref().unwrap().value.clone()).unwrap();
    let manager = discovery::HttpConnectionManager::decode(listener.api_listener.unwrap().api_listener.unwrap().value);
    assert_eq!(manager.unwrap().common_http_protocol_options.unwrap().max_stream_duration.unwrap().seconds, 60);
}

#[tokio::test]
async fn calls_are_repeated_only_if_their_service_asks() {
    for (key, expected) in [("other", None), ("proxy-retry", Some("unavailable"))] {
        let mut world = World::new();
        let meta = [(key.into(), "unavailable".into())].into_iter().collect();
        let service = Some(Service { id: "pay".into(), name: "pay".into(), port: 80, meta, ..Service::default() });
        let node = Node { name: "n1".into(), address: "10.0.0.1".into(), ..Node::default() };
        world.apply(&Command::Register(Box::new(Registration { node, service, ..Default::default() })));

        let listener = incremental(&world).await.ask(subscribe(LISTENER, &["pay"])).await;
        let listener = Listener::decode(listener.resources[0].resource.as_ref().unwrap().value.clone()).unwrap();
        let manager =
            discovery::HttpConnectionManager::decode(listener.api_listener.unwrap().api_listener.unwrap().value);
        let Some(RouteSpecifier::RouteConfig(routes)) = manager.unwrap().route_specifier else { panic!("no routes") };
        let policy = routes.virtual_hosts[0].routes[0].route.as_ref().unwrap().retry_policy.as_ref();
        assert_eq!(policy.map(|policy| policy.retry_on.as_str()), expected);
    }
}

#[tokio::test]
async fn names_that_select_nothing_are_missing() {
    let mut world = World::new();
    world.apply(&register("n1", "web", "web", &[], 80, Status::Passing));
    let mut proxy = incremental(&world).await;
    let response = proxy.ask(subscribe(CLUSTER, &["a b", "a..b", "web"])).await;
    assert_eq!(names(&response), ["web"]);
    assert_eq!(response.removed_resources, ["a b", "a..b"]);
    let response = proxy.ask(subscribe(ROUTES, &["other"])).await;
    assert_eq!(response.removed_resources, ["other"]);
}

#[tokio::test]
async fn list_of_all_services_waits_for_the_whole_catalog() {
    let mut world = World::new();
    world.apply(&register("n1", "web-1", "web", &[], 80, Status::Passing));
    world.apply(&register("n1", "db-1", "db", &[], 5432, Status::Passing));
    let whole = world.restrict_to([Topic::Service(Key::new("web"))]);
    let mut proxy = incremental(&world).await;
    proxy.requests.send(subscribe(CLUSTER, &[])).await.unwrap();
    let is_required = async {
        while !world.writer.is_whole_required() {
            assert!(proxy.is_silent().await);
        }
    };
    timeout(LIMIT, is_required).await.unwrap();
    assert!(proxy.is_silent().await);
    world.writer.replace(whole);
    assert_eq!(names(&proxy.next().await), ["db", "web"]);
}

#[tokio::test]
async fn names_select_ports_and_services_with_dots() {
    let mut world = World::new();
    let Command::Register(mut web) = register("n1", "web", "web", &["api"], 80, Status::Warning) else { panic!() };
    let service = web.service.as_mut().unwrap();
    service.ports = vec![NamedPort { name: "Admin".into(), port: 90, is_default: false }];
    service.locality = Locality::new("r", "z");
    service.weights = Weights { passing: 1, warning: 0 };
    world.apply(&Command::Register(web));
    world.apply(&register("n1", "long", "my.long.name", &[], 81, Status::Passing));
    let mut proxy = incremental(&world).await;
    let asked = ["api.web", "my.long.name", "web.service.admin.port.consul", "web.service.other.port.consul"];
    let found = proxy.ask(subscribe(ENDPOINTS, &asked)).await;
    let all: Vec<_> = found.resources.iter().map(|found| endpoints(found.resource.as_ref().unwrap())).collect();
    let healthy = HealthStatus::Healthy;
    let degraded = HealthStatus::Degraded;
    assert_eq!(all, [[(80, degraded)].into(), [(81, healthy)].into(), [(90, degraded)].into(), [].into()]);
    let assignment =
        ClusterLoadAssignment::decode(found.resources[0].resource.as_ref().unwrap().value.clone()).unwrap();
    assert_eq!(assignment.endpoints[0].locality.as_ref().unwrap().region, "r");
    world.apply(&register("n1", "exact", "api.web", &[], 82, Status::Passing));
    assert_eq!(endpoints(proxy.next().await.resources[0].resource.as_ref().unwrap()), [(82, healthy)].into());
}

#[tokio::test]
async fn every_change_of_a_subscription_counts() {
    let mut world = World::new();
    world.apply(&register("n1", "a", "a", &[], 80, Status::Passing));
    let mut proxy = incremental(&world).await;
    let stale = |request| DeltaDiscoveryRequest { response_nonce: "of another stream".into(), ..request };
    let give_up = |names: &[&str]| {
        let resource_names_unsubscribe = names.iter().map(ToString::to_string).collect();
        DeltaDiscoveryRequest { resource_names_unsubscribe, ..subscribe(CLUSTER, &[]) }
    };
    assert_eq!(names(&proxy.ask(stale(subscribe(CLUSTER, &["*"]))).await), ["a"]);
    assert_eq!(names(&proxy.ask(stale(subscribe(CLUSTER, &["a", "b"]))).await), ["a", "b"]);
    let answer = proxy.ask(give_up(&["a", "b"])).await;
    assert_eq!((names(&answer), &answer.removed_resources[..]), (vec!["a"], &["b".to_owned()][..]));

    let mut client = whole(&world).await;
    let ask = |name: &str| DiscoveryRequest {
        type_url: CLUSTER.into(),
        resource_names: vec![name.into()],
        ..Default::default()
    };
    assert_eq!(client.ask(ask("*")).await.resources.len(), 1);
    assert_eq!(client.ask(ask("b")).await.resources.len(), 1, "`a` came only with `*`");
}
