//! The instances of a cluster as endpoints.

use std::{collections::BTreeMap, net::IpAddr};

use lictor_proto::discovery::{
    Address, ClusterLoadAssignment, Endpoint, HealthStatus, LbEndpoint, Locality, LocalityEndpoints, SocketAddress,
    UInt32Value,
};
use lictor_registry::{
    model::{MAINTENANCE, Status},
    state::Instance,
};

/// The endpoints of a cluster at the port with this name, by locality. Clients accept only IP addresses, and each of them
/// once: of instances with the same address, the healthiest counts.
pub(super) fn endpoints<'a>(
    cluster: &str,
    port: Option<&str>,
    instances: impl Iterator<Item = &'a Instance>,
) -> ClusterLoadAssignment {
    let mut unique: BTreeMap<(IpAddr, u16), &Instance> = BTreeMap::new();
    for instance in instances {
        let port = instance.service.port_named(port).filter(|port| *port > 0);
        let Some(address) = instance.address().parse().ok().zip(port) else { continue };
        let known = unique.entry(address).or_insert(instance);
        if instance.status() < known.status() {
            *known = instance;
        }
    }
    let mut localities: BTreeMap<[&str; 2], Vec<LbEndpoint>> = BTreeMap::new();
    for ((address, port), instance) in unique {
        localities.entry(locality(instance)).or_default().push(endpoint(address, port, instance));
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

/// The region and the zone. Without a locality, they are `region` and `zone` in the node's metadata.
fn locality(instance: &Instance) -> [&str; 2] {
    let in_meta = || ["region", "zone"].map(|key| instance.node.meta.get(key).map_or("", |value| value.as_str()));
    instance.locality().map_or_else(in_meta, |locality| [&locality.region, &locality.zone])
}

fn endpoint(address: IpAddr, port: u16, instance: &Instance) -> LbEndpoint {
    let socket = SocketAddress { address: address.to_string(), port_value: port.into() };
    let weight = instance.weight().max(1);
    LbEndpoint {
        endpoint: Some(Endpoint { address: Some(Address { socket_address: Some(socket) }) }),
        health_status: health(instance).into(),
        load_balancing_weight: Some(UInt32Value { value: weight }),
    }
}

fn health(instance: &Instance) -> HealthStatus {
    let in_maintenance =
        || instance.checks.iter().any(|check| check.kind == MAINTENANCE && check.status == Status::Critical);
    match instance.status() {
        // The protocol has no weight 0. Envoy uses such an endpoint only if too few are healthy, and gRPC never does.
        Status::Warning if instance.weight() == 0 => HealthStatus::Degraded,
        Status::Passing | Status::Warning => HealthStatus::Healthy,
        // It finishes the requests that it has.
        Status::Critical if in_maintenance() => HealthStatus::Draining,
        Status::Critical => HealthStatus::Unhealthy,
    }
}
