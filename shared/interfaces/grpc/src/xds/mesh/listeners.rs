//! The ports of a proxy. Their names and those of their metrics are Consul's.

use std::{net::SocketAddr, time::Duration};

use lictor_local_mesh::plan::{ExposedPort, Listen, PublicPort, UpstreamName};
use lictor_proto::discovery::{
    AdditionalAddress, Address, ConnectionLimit, Filter, FilterChain, HttpConnectionManager, Listener, Pipe, Route,
    RouteAction, RouteConfiguration, RouteMatch, SocketAddress, TcpProxy, UInt32Value, UInt64Value, VirtualHost,
    http_connection_manager::RouteSpecifier, route_match::PathSpecifier,
};
use prost::Message;

use super::{clusters::APPLICATION, config::Setup, rbac, tls};
use crate::xds::resources::{any, connection_manager, http_filter, time};

/// The beginning of the name of a public port.
pub(super) const PUBLIC: &str = "public_listener";
const BEFORE_MODE: &str = " mode ";
/// The most instances that one connection tries.
const MAX_ATTEMPTS: u32 = 5;

pub(super) fn public(at: &Listen, port: &PublicPort, setup: &Setup) -> Listener {
    let mut filters = vec![filter("rbac", "RBAC", &rbac::filter(&setup.callers, &setup.ca.trust_domain()))];
    if port.max_connections < u64::MAX {
        let max_connections = Some(UInt64Value { value: port.max_connections });
        let limit = ConnectionLimit { stat_prefix: "inbound_connection_limit".to_owned(), max_connections };
        filters.push(filter("connection_limit", "ConnectionLimit", &limit));
    }
    filters.push(tcp_proxy(PUBLIC.to_owned(), APPLICATION.to_owned(), 1));

    let chain = FilterChain {
        name: chain_name(setup),
        filters,
        transport_socket: Some(tls::server()),
        transport_socket_connect_timeout: Some(time(port.handshake_timeout)),
    };
    // Envoy rejects other addresses for a listener that it has, so they are a part of the name.
    let name = if port.check_address.is_some() { "public_listener_with_check" } else { PUBLIC };
    let for_check = port.check_address.map(|own| AdditionalAddress { address: Some(address(&Listen::Tcp(own))) });
    Listener { additional_addresses: Vec::from_iter(for_check), ..listener(name, at, chain) }
}

pub(super) fn upstream(at: &Listen, name: &UpstreamName, setup: &Setup) -> Listener {
    let metrics = format!("upstream.{}.default.default.{}", name.name, setup.datacenter_of(name));
    let filters = vec![tcp_proxy(metrics, setup.cluster_name(name), MAX_ATTEMPTS)];

    let kind = if name.is_query { "prepared_query:" } else { "" };
    let place = if name.datacenter.is_empty() { String::new() } else { format!("?dc={}", name.datacenter) };
    let chain = FilterChain { name: chain_name(setup), filters, ..FilterChain::default() };
    listener(&format!("{kind}{}{place}", name.name), at, chain)
}

/// It changes with each distrust, and never otherwise. Envoy then drains the connections of the former chain, whose peers it has
/// verified with the former roots.
fn chain_name(setup: &Setup) -> String {
    setup.ca.distrusted.last().map_or_default(|key| format!("after-distrust-{key}"))
}

/// Answers 404 for every other path.
pub(super) fn exposed(at: &Listen, port: &ExposedPort, cluster: &str) -> Listener {
    let name = format!("exposed_path_{}", port.path.replace(|letter: char| !letter.is_ascii_alphanumeric(), ""));
    let route = Route {
        r#match: Some(RouteMatch { path_specifier: Some(PathSpecifier::Path(port.path.clone())), headers: Vec::new() }),
        // The caller limits the time.
        route: Some(RouteAction {
            cluster: cluster.to_owned(),
            timeout: Some(time(Duration::ZERO)),
            retry_policy: None,
        }),
    };
    let host = VirtualHost { name: name.clone(), domains: vec!["*".to_owned()], routes: vec![route] };
    let routes = RouteSpecifier::RouteConfig(RouteConfiguration { name: name.clone(), virtual_hosts: vec![host] });
    let manager = HttpConnectionManager { stat_prefix: name.clone(), ..connection_manager(routes) };
    listener(&name, at, FilterChain { filters: vec![http_filter(&manager)], ..FilterChain::default() })
}

/// Whether these are the names of one unix socket with two modes.
pub(super) fn differ_in_mode(one: &str, other: &str) -> bool {
    one.rsplit_once(BEFORE_MODE).zip(other.rsplit_once(BEFORE_MODE)).is_some_and(|((one, _), (other, _))| one == other)
}

fn listener(name: &str, at: &Listen, chain: FilterChain) -> Listener {
    // Envoy sets the mode only for a new listener.
    let mode = match at {
        Listen::Unix { mode, .. } => format!("{BEFORE_MODE}{mode:o}"),
        Listen::Tcp(_) => String::new(),
    };
    Listener {
        name: format!("{name}:{at}{mode}"),
        address: Some(address(at)),
        filter_chains: vec![chain],
        ..Listener::default()
    }
}

fn address(at: &Listen) -> Address {
    match at {
        Listen::Tcp(own) => {
            let ipv4_compat = matches!(own, SocketAddr::V6(own) if own.ip().is_unspecified());
            let socket = SocketAddress { address: own.ip().to_string(), port_value: own.port().into(), ipv4_compat };
            Address { socket_address: Some(socket), pipe: None }
        }
        Listen::Unix { path, mode } => {
            Address { socket_address: None, pipe: Some(Pipe { path: path.clone(), mode: *mode }) }
        }
    }
}

fn tcp_proxy(stat_prefix: String, cluster: String, attempts: u32) -> Filter {
    let proxy = TcpProxy { stat_prefix, cluster, max_connect_attempts: Some(UInt32Value { value: attempts }) };
    filter("tcp_proxy", "TcpProxy", &proxy)
}

fn filter(package: &str, message: &str, config: &impl Message) -> Filter {
    let typed_config = Some(any(&format!("envoy.extensions.filters.network.{package}.v3.{message}"), config));
    Filter { name: format!("envoy.filters.network.{package}"), typed_config }
}
