//! Tests of the API on a socket: health, reflection, watches, and a shutdown that frees the port.

use std::{net::SocketAddr, time::Duration};

use lictor_net::limits::Connections;
use lictor_proto::v1::{WatchServiceRequest, registry_client::RegistryClient};
use lictor_registry::model::Status;
use tokio::{
    io::AsyncReadExt,
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tonic::{Code, transport::Channel};
use tonic_health::pb::{HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient};
use tonic_reflection::pb::v1::{
    ServerReflectionRequest, server_reflection_client::ServerReflectionClient,
    server_reflection_request::MessageRequest, server_reflection_response::MessageResponse,
};

use super::test_registry::{World, register};
use crate::{Applications, KeyGuard};

/// The time limit for each step.
const LIMIT: Duration = Duration::from_secs(20);

pub(super) async fn served(world: &World) -> (SocketAddr, Channel) {
    served_with(world, Connections::default(), usize::MAX).await
}

async fn served_with(world: &World, connections: Connections, streams_per_client: usize) -> (SocketAddr, Channel) {
    guarded(world, connections, streams_per_client, KeyGuard::default()).await
}

pub(super) async fn guarded(
    world: &World,
    connections: Connections,
    streams_per_client: usize,
    guard: KeyGuard,
) -> (SocketAddr, Channel) {
    listen(Applications { connections, streams_per_client, ..unlimited(world) }, guard).await
}

pub(super) async fn served_within(world: &World, memory_per_client: usize) -> Channel {
    listen(Applications { memory_per_client, ..unlimited(world) }, KeyGuard::default()).await.1
}

fn unlimited(world: &World) -> Applications {
    Applications {
        domain: "consul".into(),
        interface: None,
        mesh: None,
        reads: world.reads.clone(),
        tasks: world.tasks.clone(),
        connections: Connections::default(),
        streams_per_client: usize::MAX,
        memory_per_client: usize::MAX,
    }
}

async fn listen(applications: Applications, guard: KeyGuard) -> (SocketAddr, Channel) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    crate::GrpcServer::start(applications).serve(listener, None, guard);
    (address, Channel::from_shared(format!("http://{address}")).unwrap().connect().await.unwrap())
}

#[tokio::test]
async fn health_says_whether_the_registry_is_known() {
    let mut world = World::new();
    let (_, channel) = served(&world).await;
    let mut health = HealthClient::new(channel);
    let request = |service: &str| HealthCheckRequest { service: service.into() };
    let mut statuses = health.watch(request("lictor.v1.Registry")).await.unwrap().into_inner();
    let mut next = async || timeout(LIMIT, statuses.message()).await.unwrap().unwrap();
    assert_eq!(next().await.unwrap().status(), ServingStatus::NotServing);
    assert_eq!(health.check(request("")).await.unwrap().into_inner().status(), ServingStatus::Serving);
    world.apply(&register("n1", "web", "web", &[], 80, Status::Passing));
    assert_eq!(next().await.unwrap().status(), ServingStatus::Serving);
    assert!(world.tasks.shutdown(LIMIT).await);
    while let Ok(Some(status)) = timeout(LIMIT, statuses.message()).await.unwrap() {
        assert_eq!(status.status(), ServingStatus::NotServing);
    }
}

#[tokio::test]
async fn reflection_names_the_services() {
    let world = World::new();
    let (_, channel) = served(&world).await;
    let ask = |message| ServerReflectionRequest { host: String::new(), message_request: Some(message) };
    let questions = [
        ask(MessageRequest::ListServices(String::new())),
        ask(MessageRequest::FileContainingSymbol("lictor.v1.Registry.WatchService".into())),
    ];
    let answers =
        ServerReflectionClient::new(channel).server_reflection_info(tokio_stream::iter(questions)).await.unwrap();
    let mut answers = answers.into_inner();
    let Some(MessageResponse::ListServicesResponse(list)) = answers.message().await.unwrap().unwrap().message_response
    else {
        panic!("no list")
    };
    let names: Vec<_> = list.service.iter().map(|service| service.name.as_str()).collect();
    assert!(names.contains(&"lictor.v1.Registry") && names.contains(&"grpc.health.v1.Health"), "{names:?}");
    let file = answers.message().await.unwrap().unwrap().message_response;
    assert!(matches!(file, Some(MessageResponse::FileDescriptorResponse(_))), "{file:?}");
}

#[tokio::test]
async fn watches_end_at_shutdown_and_the_port_can_be_bound_again() {
    let mut world = World::new();
    world.apply(&register("n1", "web", "web", &[], 80, Status::Passing));
    let (address, channel) = served(&world).await;
    let request = WatchServiceRequest { service: "web".into(), ..Default::default() };
    let mut stream = RegistryClient::new(channel).watch_service(request).await.unwrap().into_inner();
    stream.message().await.unwrap().unwrap();
    assert!(world.tasks.shutdown(LIMIT).await);
    let end = loop {
        match timeout(LIMIT, stream.message()).await.unwrap() {
            Ok(Some(_)) => {}
            end => break end,
        }
    };
    assert_eq!(end.unwrap_err().code(), Code::Unavailable);
    TcpListener::bind(address).await.unwrap();
}

#[tokio::test]
async fn one_client_has_its_share_of_watches() {
    let mut world = World::new();
    world.apply(&register("n1", "web", "web", &[], 80, Status::Passing));
    let (_, channel) = served_with(&world, Connections::default(), 2).await;
    let mut client = RegistryClient::new(channel);
    let request = || WatchServiceRequest { service: "web".into(), ..Default::default() };
    let mut held = Vec::new();
    for _ in 0..2 {
        held.push(client.watch_service(request()).await.unwrap().into_inner());
    }
    let refused = client.watch_service(request()).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert!(refused.message().contains("limits.grpc_max_streams_per_client"), "{refused}");
    held.pop();
    let deadline = tokio::time::Instant::now() + LIMIT;
    while client.watch_service(request()).await.is_err() {
        assert!(tokio::time::Instant::now() < deadline, "the place was not given back");
    }
    assert!(world.tasks.shutdown(LIMIT).await);
}

#[tokio::test]
async fn excess_and_idle_connections_are_closed() {
    let world = World::new();
    let connections = Connections { per_client: 2, first_data_timeout: Duration::from_millis(200) };
    // The channel uses one connection of the limit.
    let (address, channel) = served_with(&world, connections, usize::MAX).await;
    let mut silent = TcpStream::connect(address).await.unwrap();
    let mut surplus = TcpStream::connect(address).await.unwrap();
    for stream in [&mut surplus, &mut silent] {
        // The stream may contain the server's HTTP/2 preface before its end.
        let ended = timeout(LIMIT, stream.read_to_end(&mut Vec::new())).await;
        assert!(ended.is_ok(), "it stays open");
    }
    let health = HealthClient::new(channel).check(HealthCheckRequest::default()).await;
    assert_eq!(health.unwrap().into_inner().status(), ServingStatus::Serving, "other streams continue");
    assert!(world.tasks.shutdown(LIMIT).await);
}
