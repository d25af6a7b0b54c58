//! The resources that clients ask for, except endpoints.

use std::{collections::BTreeSet, time::Duration};

use lictor_proto::discovery::{
    self, Address, Any, ApiListener, CircuitBreakers, Cluster, CommonHttpOptions, CommonLbConfig, ConfigSource,
    EdsClusterConfig, Empty, ExplicitHttpConfig, Filter, FilterChain, HeaderMatcher, HttpConnectionManager,
    HttpProtocolOptions, LbPolicy, Listener, OutlierDetection, Percent, Rds, RegexMatcher, RetryHostPredicate,
    RetryPolicy, Route, RouteAction, RouteConfiguration, RouteMatch, SocketAddress, StringMatcher, Thresholds,
    UInt32Value, UpgradeConfig, VirtualHost, explicit_http_config::ProtocolConfig,
    http_connection_manager::RouteSpecifier, route_match::PathSpecifier, string_matcher::MatchPattern,
};
use lictor_reads::{Balance, ServiceSettings};
use prost::Message;

use super::client::ClientSettings;

/// The name of a proxy's listener and of its routes.
pub(super) const SERVICES: &str = "services";
/// How often a request is sent again.
const RETRIES: u32 = 3;
/// Switches a circuit breaker off. By default, clients allow 1,024 requests and connections, and 3 retries (gRFC A32).
/// The value fits Java's signed integers.
const UNLIMITED: Option<UInt32Value> = Some(UInt32Value { value: i32::MAX.cast_unsigned() });
/// The failures after which a request was certainly not executed.
const RETRIED: &str = "connect-failure,refused-stream,reset-before-request";
/// The status after which gRPC clients repeat a call if its service asks for that. They cannot tell whether the instance has
/// crashed or has answered with it. Without a policy, they repeat only calls that no handler has seen (gRFC A6).
const RETRIED_CALLS: &str = "unavailable";
/// The failures after which a request that changes nothing is sent again.
const RETRIED_READS: &str = "connect-failure,refused-stream,reset,gateway-error";
const HTTP_OPTIONS: &str = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
/// The value of `Cluster.type` for clusters whose endpoints are a resource.
const WITH_ENDPOINTS: i32 = 3;
/// Version 3 of the resources.
const V3: i32 = 2;

/// The kinds of resources, in the order in which they must arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ResourceType {
    Cluster,
    Endpoints,
    Listener,
    Routes,
    /// Only for proxies of the mesh.
    Secret,
}

impl ResourceType {
    /// The kinds for clients outside the mesh.
    pub const ALL: [Self; 4] = [Self::Cluster, Self::Endpoints, Self::Listener, Self::Routes];

    /// The URL that identifies the type.
    pub fn url(self) -> &'static str {
        match self {
            Self::Cluster => "type.googleapis.com/envoy.config.cluster.v3.Cluster",
            Self::Endpoints => "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            Self::Listener => "type.googleapis.com/envoy.config.listener.v3.Listener",
            Self::Routes => "type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
            Self::Secret => "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret",
        }
    }

    /// Wraps a resource of this kind.
    pub fn wrap(self, resource: &impl Message) -> Any {
        Any { type_url: self.url().to_owned(), value: resource.encode_to_vec().into() }
    }
}

pub(super) fn any(name: &str, message: &impl Message) -> Any {
    Any { type_url: format!("type.googleapis.com/{name}"), value: message.encode_to_vec().into() }
}

pub(super) fn time(time: Duration) -> discovery::Duration {
    let seconds = i64::try_from(time.as_secs()).unwrap_or(i64::MAX);
    discovery::Duration { seconds, nanos: time.subsec_nanos().cast_signed() }
}

fn time_limit(settings: ServiceSettings) -> Option<CommonHttpOptions> {
    settings.timeout.map(|timeout| CommonHttpOptions { max_stream_duration: Some(time(timeout)) })
}

/// The stream on which the client asks.
pub(super) fn this_stream() -> ConfigSource {
    ConfigSource { ads: Some(Empty {}), initial_fetch_timeout: None, resource_api_version: V3 }
}

pub(super) fn tcp_address(address: String, port: u16) -> Address {
    let socket = SocketAddress { address, port_value: port.into(), ipv4_compat: false };
    Address { socket_address: Some(socket), pipe: None }
}

/// The field of a cluster that selects its version of HTTP.
pub(super) fn http_options(is_http2: bool, common: Option<CommonHttpOptions>) -> (String, Any) {
    let protocol = match is_http2 {
        true => ProtocolConfig::Http2ProtocolOptions(Empty {}),
        false => ProtocolConfig::HttpProtocolOptions(Empty {}),
    };
    let options = HttpProtocolOptions {
        common_http_protocol_options: common,
        explicit_http_config: Some(ExplicitHttpConfig { protocol_config: Some(protocol) }),
    };
    (HTTP_OPTIONS.to_owned(), any(HTTP_OPTIONS, &options))
}

/// The cluster of a service outside the mesh.
pub(super) fn cluster(name: &str, settings: ServiceSettings, client: &ClientSettings) -> Cluster {
    // gRPC clients know no other.
    let balance = match settings.balance {
        _ if client.is_grpc => LbPolicy::RoundRobin,
        Balance::RoundRobin => LbPolicy::RoundRobin,
        Balance::LeastRequest => LbPolicy::LeastRequest,
        Balance::Random => LbPolicy::Random,
    };
    Cluster {
        lb_policy: balance.into(),
        typed_extension_protocol_options: [http_options(settings.is_http2, time_limit(settings))].into(),
        ..cluster_of_instances(name, settings.connect_timeout)
    }
}

/// A cluster whose endpoints are a resource with the same name.
pub(super) fn cluster_of_instances(name: &str, connect_timeout: Duration) -> Cluster {
    Cluster {
        r#type: WITH_ENDPOINTS,
        eds_cluster_config: Some(EdsClusterConfig { eds_config: Some(this_stream()) }),
        outlier_detection: Some(OutlierDetection {}),
        // Otherwise, a proxy would use unhealthy instances when they are the majority.
        common_lb_config: Some(CommonLbConfig { healthy_panic_threshold: Some(Percent { value: 0.0 }) }),
        ..unlimited_cluster(name, connect_timeout)
    }
}

/// A cluster without endpoints and without circuit breakers.
pub(super) fn unlimited_cluster(name: &str, connect_timeout: Duration) -> Cluster {
    Cluster {
        name: name.to_owned(),
        connect_timeout: Some(time(connect_timeout)),
        circuit_breakers: Some(CircuitBreakers {
            thresholds: vec![Thresholds {
                max_connections: UNLIMITED,
                max_pending_requests: UNLIMITED,
                max_requests: UNLIMITED,
                max_retries: UNLIMITED,
            }],
        }),
        ..Cluster::default()
    }
}

/// The listener of a proxy, on the loopback address.
pub(super) fn proxy_listener(client: &ClientSettings) -> Listener {
    let routes = Rds { config_source: Some(this_stream()), route_config_name: SERVICES.to_owned() };
    let manager = HttpConnectionManager {
        strip_any_host_port: true,
        upgrade_configs: vec![UpgradeConfig { upgrade_type: "websocket".to_owned() }],
        ..connection_manager(RouteSpecifier::Rds(routes))
    };
    Listener {
        name: SERVICES.to_owned(),
        address: Some(tcp_address("127.0.0.1".to_owned(), client.port)),
        filter_chains: vec![FilterChain { filters: vec![http_filter(&manager)], ..FilterChain::default() }],
        ..Listener::default()
    }
}

pub(super) fn http_filter(manager: &HttpConnectionManager) -> Filter {
    Filter {
        name: "envoy.filters.network.http_connection_manager".to_owned(),
        typed_config: Some(any(HTTP_CONNECTION_MANAGER, manager)),
    }
}

/// The listener of a gRPC client for `xds:///NAME`, which leads to the cluster with this name.
pub(super) fn client_listener(name: &str, settings: ServiceSettings) -> Listener {
    let routes = vec![route(name, Vec::new(), settings.repeats_calls.then_some(RETRIED_CALLS))];
    let host = VirtualHost { name: name.to_owned(), domains: vec!["*".to_owned()], routes };
    let routes = RouteConfiguration { name: name.to_owned(), virtual_hosts: vec![host] };
    // gRPC clients read the time limit here, and not in the cluster (gRFC A31).
    let manager = HttpConnectionManager {
        common_http_protocol_options: time_limit(settings),
        ..connection_manager(RouteSpecifier::RouteConfig(routes))
    };
    let api_listener = Some(ApiListener { api_listener: Some(any(HTTP_CONNECTION_MANAGER, &manager)) });
    Listener { name: name.to_owned(), api_listener, ..Listener::default() }
}

const HTTP_CONNECTION_MANAGER: &str =
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";

pub(super) fn connection_manager(routes: RouteSpecifier) -> HttpConnectionManager {
    let router = Filter {
        name: "envoy.filters.http.router".to_owned(),
        typed_config: Some(any("envoy.extensions.filters.http.router.v3.Router", &Empty {})),
    };
    HttpConnectionManager {
        stat_prefix: SERVICES.to_owned(),
        route_specifier: Some(routes),
        http_filters: vec![router],
        ..HttpConnectionManager::default()
    }
}

/// The routes of a proxy: each cluster by its hosts.
pub(super) fn routes(clusters: impl Iterator<Item = (String, Vec<String>)>) -> RouteConfiguration {
    let reads = HeaderMatcher {
        name: ":method".to_owned(),
        string_match: Some(StringMatcher {
            match_pattern: Some(MatchPattern::SafeRegex(RegexMatcher { regex: "GET|HEAD|OPTIONS".to_owned() })),
            ignore_case: false,
        }),
    };
    // A proxy rejects all routes if two of them have the same host.
    let mut known = BTreeSet::new();
    let hosts = clusters.map(|(name, mut domains)| {
        domains.retain(|domain| known.insert(domain.clone()));
        let routes =
            vec![route(&name, vec![reads.clone()], Some(RETRIED_READS)), route(&name, Vec::new(), Some(RETRIED))];
        VirtualHost { name, domains, routes }
    });
    let hosts = hosts.filter(|host| !host.domains.is_empty());
    RouteConfiguration { name: SERVICES.to_owned(), virtual_hosts: hosts.collect() }
}

fn route(cluster: &str, headers: Vec<HeaderMatcher>, retry_on: Option<&str>) -> Route {
    let other_instance = "envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate";
    let predicate = RetryHostPredicate {
        name: "envoy.retry_host_predicates.previous_hosts".to_owned(),
        typed_config: Some(any(other_instance, &Empty {})),
    };
    let retries = retry_on.map(|retry_on| RetryPolicy {
        retry_on: retry_on.to_owned(),
        num_retries: Some(UInt32Value { value: RETRIES }),
        retry_host_predicate: vec![predicate],
        host_selection_retry_max_attempts: RETRIES.into(),
    });
    let action = RouteAction {
        cluster: cluster.to_owned(),
        // The cluster limits the time.
        timeout: Some(time(Duration::ZERO)),
        retry_policy: retries,
    };
    let matches = RouteMatch { path_specifier: Some(PathSpecifier::Prefix("/".to_owned())), headers };
    Route { r#match: Some(matches), route: Some(action) }
}
