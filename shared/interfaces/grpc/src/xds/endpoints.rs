//! The instances of a cluster as endpoints.

use std::{collections::BTreeMap, net::IpAddr};

use lictor_proto::discovery::{
    ClusterLoadAssignment, Endpoint, HealthStatus, LbEndpoint, Locality, LocalityEndpoints, UInt32Value,
};
use lictor_reads::{Candidate, Known, Standing};
use lictor_registry::{model::Status, state::Instance};

use super::resources::tcp_address;

/// Clients accept only IP addresses, and need a port.
fn socket_address(instance: &Instance, port: Option<&str>) -> Option<(IpAddr, u16)> {
    Some((instance.address().parse().ok()?, instance.service.port_named(port).filter(|port| *port > 0)?))
}

/// Whether an instance can be an endpoint. One with named ports has a default one.
pub(super) fn has_valid_address(instance: &Instance) -> bool {
    socket_address(instance, None).is_some()
}

/// The endpoints of a cluster at the port with this name, by locality.
pub(super) fn endpoints(cluster: &str, port: Option<&str>, known: &Known) -> ClusterLoadAssignment {
    let mut localities: BTreeMap<[&str; 2], Vec<LbEndpoint>> = BTreeMap::new();
    for ((address, port), candidate) in by_address(known, port) {
        localities.entry(candidate.instance.place()).or_default().push(endpoint(address, port, candidate));
    }

    let endpoints = localities.into_iter().map(|([region, zone], lb_endpoints)| {
        // gRPC clients choose a locality by this weight, however few of its endpoints are healthy (gRFC A27).
        let healthy = lb_endpoints.iter().filter(|endpoint| endpoint.health_status() == HealthStatus::Healthy);
        let weights = healthy.filter_map(|endpoint| endpoint.load_balancing_weight);
        let weight = weights.fold(0_u32, |sum, weight| sum.saturating_add(weight.value)).max(1);
        LocalityEndpoints {
            locality: Some(Locality { region: region.to_owned(), zone: zone.to_owned() }),
            lb_endpoints,
            // Without it, gRPC clients ignore the locality.
            load_balancing_weight: Some(UInt32Value { value: weight }),
        }
    });
    ClusterLoadAssignment { cluster_name: cluster.to_owned(), endpoints: endpoints.collect() }
}

/// Clients accept each address once: of instances with the same address, the healthiest counts.
fn by_address<'a>(known: &'a Known, port: Option<&str>) -> BTreeMap<(IpAddr, u16), &'a Candidate> {
    let rank = |candidate: &Candidate| (!candidate.standing.is_served(), candidate.instance.status());
    let is_listed = |own: &&Candidate| own.standing.is_served() || own.standing == Standing::Unhealthy;
    let mut unique = BTreeMap::new();
    for candidate in known.candidates().iter().filter(is_listed) {
        let Some(address) = socket_address(&candidate.instance, port) else { continue };
        let best = unique.entry(address).or_insert(candidate);
        if rank(candidate) < rank(best) {
            *best = candidate;
        }
    }
    unique
}

fn endpoint(address: IpAddr, port: u16, candidate: &Candidate) -> LbEndpoint {
    LbEndpoint {
        endpoint: Some(Endpoint { address: Some(tcp_address(address.to_string(), port)) }),
        health_status: health(candidate).into(),
        load_balancing_weight: Some(UInt32Value { value: candidate.weight().max(1) }),
    }
}

fn health(candidate @ Candidate { instance, standing }: &Candidate) -> HealthStatus {
    match standing.is_served() {
        // The protocol has no weight 0. Envoy uses such an endpoint only if too few are healthy, and gRPC never does.
        true if instance.status() == Status::Warning && candidate.weight() == 0 => HealthStatus::Degraded,
        true => HealthStatus::Healthy,
        // It finishes the requests that it has.
        false if instance.is_in_maintenance() => HealthStatus::Draining,
        false => HealthStatus::Unhealthy,
    }
}
