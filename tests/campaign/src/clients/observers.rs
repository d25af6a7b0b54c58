//! Long-lived observers at every agent: blocking reads, `lictor.v1` and xDS. In a calm period, each must have the
//! passing instances that the leader gives its token. An observer connects again only when its connection ends.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    net::Ipv4Addr,
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use lictor_proto::{
    discovery::{
        ClusterLoadAssignment, DeltaDiscoveryRequest, HealthStatus,
        aggregated_discovery_service_client::AggregatedDiscoveryServiceClient,
    },
    v1::{Wanted, WatchServiceRequest, registry_client::RegistryClient, watch_service_response::Event},
};
use lictor_tests::http;
use prost::Message;
use tokio_stream::StreamExt;

use super::{Shared, Workload, locked};
use crate::{
    installation::{GRPC_PORT, HTTP_PORT, Installation, tokens},
    oracles::{Oracle, Violation, leader, ports},
};

/// A service that changes, one that never does, and one that the token may read only at times.
const SUBJECTS: [Subject; 3] = [("app", tokens::READER), ("web", tokens::READER), ("private", tokens::PROMOTED)];
pub const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// Longer than a run, so that a missed change stays missed.
const WAIT: Duration = Duration::from_secs(600);
/// Pause between two blocking reads, as clients limit their rate.
const READ_PAUSE: Duration = Duration::from_millis(250);

/// A service and a token.
type Subject = (&'static str, &'static str);
type Ports = BTreeSet<u32>;
/// What the observer of each agent and subject has, and why its last connection ended.
type Seen = BTreeMap<(usize, Subject), (Ports, String)>;
type Ended = Result<(), Box<dyn Error>>;

#[derive(Clone, Copy, Debug)]
pub enum Interface {
    Http,
    Grpc,
    Xds,
}

pub struct Observers {
    interface: Interface,
    seen: Arc<Mutex<Seen>>,
}

impl Observers {
    pub fn of(interface: Interface) -> Self {
        Self { interface, seen: Arc::default() }
    }
}

impl Workload for Observers {
    fn attach(&self, shared: &Arc<Shared>, agent: usize) {
        for subject in SUBJECTS {
            let shared = shared.clone();
            let seen = self.seen.clone();
            let interface = self.interface;
            thread::spawn(move || {
                let update = |ports| locked(&seen).entry((agent, subject)).or_default().0 = ports;
                loop {
                    let address = shared.timeline().members[agent].address;
                    let ended = address.and_then(|address| follow(interface, address, subject, &update).err());
                    let reason = ended.map(|error| error.to_string()).unwrap_or_default();
                    locked(&seen).insert((agent, subject), (Ports::new(), reason));
                    thread::sleep(RECONNECT_PAUSE);
                }
            });
        }
    }

    fn converged(&self, installation: &Installation) -> Result<(), Violation> {
        let seen = locked(&self.seen).clone();
        for ((agent, (service, token)), (found, ended)) in seen {
            let node = &installation.nodes[agent];
            if node.has_left {
                continue;
            }
            let leader = leader(installation, node.datacenter)?.http().showing(Some(token));
            let expected = ports(&leader.json(&format!("/v1/health/service/{service}?passing"))?);
            if found != expected {
                let interface = self.interface;
                let name = &node.name;
                let observer =
                    format!("the {interface:?} observer of {service} at {name} (last disconnected by {ended:?})");
                return Err(
                    Oracle::Agreement.violated(format!("{observer} has {found:?}, the leader has {expected:?}"))
                );
            }
        }
        Ok(())
    }
}

/// Passes every state of the subject to `update`, until the connection ends.
fn follow(interface: Interface, address: Ipv4Addr, subject: Subject, update: &dyn Fn(Ports)) -> Ended {
    let url = format!("http://{address}:{GRPC_PORT}");
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build();
    match interface {
        Interface::Http => follow_http(address, subject, update),
        Interface::Grpc => runtime()?.block_on(follow_grpc(url, subject, update)),
        Interface::Xds => runtime()?.block_on(follow_xds(url, subject, update)),
    }
}

fn follow_http(address: Ipv4Addr, (service, token): Subject, update: &dyn Fn(Ports)) -> Ended {
    let client = http::Client::at((address, HTTP_PORT).into()).showing(Some(token)).with_time_out(2 * WAIT);
    // As in Consul, a change of permissions does not wake a blocking read.
    let wait = if token == tokens::PROMOTED { 2 } else { WAIT.as_secs() };
    let mut index = 0;
    loop {
        let answer = client.get(&format!("/v1/health/service/{service}?passing&index={index}&wait={wait}s"))?;
        let next: u64 =
            answer.header("x-consul-index").filter(|_| answer.status == 200).ok_or(answer.text())?.parse()?;
        update(ports(&serde_json::from_slice(&answer.body)?));
        // Consul's rule for an index that goes back.
        index = if next < index { 0 } else { next };
        thread::sleep(READ_PAUSE);
    }
}

pub fn with_token<T>(message: T, token: &'static str) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert("x-consul-token", tonic::metadata::MetadataValue::from_static(token));
    request
}

async fn follow_grpc(url: String, (service, token): Subject, update: &dyn Fn(Ports)) -> Ended {
    let request = WatchServiceRequest { service: service.into(), wanted: Wanted::Passing.into(), ..Default::default() };
    let mut stream = RegistryClient::connect(url).await?.watch_service(with_token(request, token)).await?.into_inner();
    let mut instances = Vec::new();
    while let Some(response) = stream.message().await? {
        match response.event {
            Some(Event::Whole(whole)) => instances = whole.instances,
            Some(Event::Delta(delta)) => {
                let replaced: Vec<_> =
                    delta.upserted.iter().filter_map(|new| new.id.as_ref()).chain(&delta.removed).collect();
                instances.retain(|old| old.id.as_ref().is_none_or(|id| !replaced.contains(&id)));
                instances.extend(delta.upserted);
            }
            Some(Event::Resumed(_) | Event::Heartbeat(_)) | None => {}
        }
        update(instances.iter().map(|instance| instance.port).collect());
    }
    Ok(())
}

async fn follow_xds(url: String, (service, token): Subject, update: &dyn Fn(Ports)) -> Ended {
    let request = DeltaDiscoveryRequest {
        type_url: "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment".into(),
        resource_names_subscribe: vec![service.into()],
        ..Default::default()
    };
    let requests = with_token(tokio_stream::iter([request]).chain(tokio_stream::pending()), token);
    let mut client = AggregatedDiscoveryServiceClient::connect(url).await?;
    let mut stream = client.delta_aggregated_resources(requests).await?.into_inner();
    while let Some(response) = stream.message().await? {
        let resource = response.resources.into_iter().find_map(|resource| resource.resource);
        let assignment = ClusterLoadAssignment::decode(resource.unwrap_or_default().value)?;
        let endpoints = assignment.endpoints.into_iter().flat_map(|locality| locality.lb_endpoints);
        let healthy = endpoints.filter(|endpoint| endpoint.health_status() == HealthStatus::Healthy);
        update(healthy.filter_map(|endpoint| Some(endpoint.endpoint?.address?.socket_address?.port_value)).collect());
    }
    Ok(())
}
