//! Where a proxy connects to: its application, and the proxies of its upstreams.

use std::time::Duration;

use lictor_local_mesh::plan::{Application, ExposedPort, PublicPort, UpstreamPort};
use lictor_mesh::ServiceUri;
use lictor_net::outbound::literal_ip;
use lictor_proto::discovery::{
    Address, Cluster, ClusterLoadAssignment, ConfigSource, EdsClusterConfig, Endpoint, HealthStatus, LbEndpoint,
    LocalityEndpoints, Pipe,
};
use lictor_reads::Known;

use super::tls;
use crate::xds::{
    self,
    resources::{cluster_of_instances, http_options, tcp_address, this_stream, time, unlimited_cluster},
};

pub(super) const APPLICATION: &str = "local_app";
/// The value of `Cluster.type` for clusters whose endpoints are host names.
const WITH_NAMES: i32 = 1;
const ONLY_IPV4: i32 = 1;
/// How long a new Envoy delays its ports for the instances of an upstream, whose datacenter may be down.
const ENDPOINTS_LIMIT: Duration = Duration::from_secs(3);

/// It has no endpoint for a service that only calls others.
pub(super) fn application(port: &PublicPort) -> Cluster {
    local(APPLICATION, port.application.as_ref(), port.connect_timeout)
}

pub(super) fn exposed(port: &ExposedPort) -> Cluster {
    let protocol = if port.is_http2 { "_http2" } else { "" };
    let name = match &port.application {
        Application::Tcp(_, number) => format!("exposed_cluster_{number}{protocol}"),
        Application::Unix(_) => format!("exposed_cluster{protocol}"),
    };
    Cluster {
        typed_extension_protocol_options: [http_options(port.is_http2, None)].into(),
        ..local(&name, Some(&port.application), port.connect_timeout)
    }
}

fn local(name: &str, application: Option<&Application>, connect_timeout: Duration) -> Cluster {
    let mut cluster = unlimited_cluster(name, connect_timeout);
    let address = application.map(|application| match application {
        Application::Unix(path) => Address { socket_address: None, pipe: Some(Pipe { path: path.clone(), mode: 0 }) },
        Application::Tcp(host, port) => match literal_ip(host) {
            Some(ip) => tcp_address(ip.to_string(), *port),
            None => {
                cluster.r#type = WITH_NAMES;
                cluster.dns_lookup_family = ONLY_IPV4;
                tcp_address(host.clone(), *port)
            }
        },
    });

    let endpoint =
        |address| LbEndpoint { endpoint: Some(Endpoint { address: Some(address) }), ..LbEndpoint::default() };
    let locality =
        LocalityEndpoints { lb_endpoints: Vec::from_iter(address.map(endpoint)), ..LocalityEndpoints::default() };
    Cluster {
        load_assignment: Some(ClusterLoadAssignment { cluster_name: name.to_owned(), endpoints: vec![locality] }),
        ..cluster
    }
}

pub(super) fn upstream(name: &str, port: &UpstreamPort, identity: &ServiceUri) -> Cluster {
    let source = ConfigSource { initial_fetch_timeout: Some(time(ENDPOINTS_LIMIT)), ..this_stream() };
    Cluster {
        eds_cluster_config: Some(EdsClusterConfig { eds_config: Some(source) }),
        transport_socket: Some(tls::client(name, identity)),
        ..cluster_of_instances(name, port.connect_timeout)
    }
}

pub(super) fn endpoints(cluster: &str, known: &Known) -> ClusterLoadAssignment {
    let mut assignment = xds::endpoints::endpoints(cluster, None, known);
    // As with the other proxies of the mesh, the weight 0 means no calls at all.
    for endpoint in assignment.endpoints.iter_mut().flat_map(|locality| &mut locality.lb_endpoints) {
        if endpoint.health_status() == HealthStatus::Degraded {
            endpoint.set_health_status(HealthStatus::Unhealthy);
        }
    }
    assignment
}
