//! The instances of a cluster as endpoints.

use std::{collections::BTreeMap, net::IpAddr};

use lictor_proto::discovery::{
    Address, ClusterLoadAssignment, Endpoint, HealthStatus, LbEndpoint, Locality, LocalityEndpoints, SocketAddress,
    UInt32Value,
};
use lictor_registry::{
    model::Status,
    state::{Instance, Requester, Steering, Verdict},
};

/// The endpoints of a cluster at the port with this name, by locality. `requester` is `None` for another datacenter.
pub(super) fn endpoints<'a>(
    cluster: &str,
    port: Option<&str>,
    instances: impl Iterator<Item = &'a Instance>,
    requester: Option<&Requester>,
) -> ClusterLoadAssignment {
    let mut localities: BTreeMap<[&str; 2], Vec<LbEndpoint>> = BTreeMap::new();
    for ((address, port), (instance, verdict)) in by_address(instances, port, requester) {
        localities.entry(instance.place()).or_default().push(endpoint(address, port, instance, verdict));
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

/// Clients accept only IP addresses, and each of them once: of instances with the same address, the healthiest counts.
fn by_address<'a>(
    instances: impl Iterator<Item = &'a Instance>,
    port: Option<&str>,
    requester: Option<&Requester>,
) -> BTreeMap<(IpAddr, u16), (&'a Instance, Verdict)> {
    let usable = instances.filter_map(|instance| {
        let port = instance.service.port_named(port).filter(|port| *port > 0)?;
        Some(((instance.address().parse().ok()?, port), instance, instance.status() != Status::Critical))
    });
    let usable: Vec<((IpAddr, u16), &Instance, bool)> = usable.collect();
    let steering = Steering::of(usable.iter().map(|(_, instance, is_healthy)| (*instance, *is_healthy)), requester);

    let mut unique: BTreeMap<(IpAddr, u16), (&Instance, Verdict)> = BTreeMap::new();
    for (address, instance, is_healthy) in usable {
        let verdict = steering.verdict(instance, is_healthy);
        if verdict != Verdict::Distant {
            let known = unique.entry(address).or_insert((instance, verdict));
            if (!verdict.is_served(), instance.status()) < (!known.1.is_served(), known.0.status()) {
                *known = (instance, verdict);
            }
        }
    }
    unique
}

fn endpoint(address: IpAddr, port: u16, instance: &Instance, verdict: Verdict) -> LbEndpoint {
    let socket = SocketAddress { address: address.to_string(), port_value: port.into() };
    let weight = instance.weight().max(1);
    LbEndpoint {
        endpoint: Some(Endpoint { address: Some(Address { socket_address: Some(socket) }) }),
        health_status: health(instance, verdict).into(),
        load_balancing_weight: Some(UInt32Value { value: weight }),
    }
}

fn health(instance: &Instance, verdict: Verdict) -> HealthStatus {
    match instance.status() {
        // A hint leaves it out.
        Status::Passing | Status::Warning if !verdict.is_served() => HealthStatus::Unhealthy,
        // The protocol has no weight 0. Envoy uses such an endpoint only if too few are healthy, and gRPC never does.
        Status::Warning if instance.weight() == 0 => HealthStatus::Degraded,
        Status::Passing | Status::Warning => HealthStatus::Healthy,
        // Clients would not use it with any other status.
        Status::Critical if verdict == Verdict::LastResort => HealthStatus::Healthy,
        // It finishes the requests that it has.
        Status::Critical if instance.is_in_maintenance() => HealthStatus::Draining,
        Status::Critical => HealthStatus::Unhealthy,
    }
}
