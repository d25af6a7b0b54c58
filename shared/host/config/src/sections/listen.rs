//! The addresses and ports on which the agent listens, and those that it advertises.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::RangeInclusive,
    path::PathBuf,
};

use lictor_agent::sidecar::SIDECAR_PORTS;
use lictor_registry::model::Meta;
use smol_str::SmolStr;

use super::{http, tls};
use crate::{
    Listen,
    address::{is_forwardable, is_reserved},
    error::ConfigError,
    host::{Flags, Host, Interface},
    layer::Partial,
    resolve::Resolved,
};

const HTTP_PORT: u16 = 8500;
const DNS_PORT: u16 = 8600;
const GRPC_PORT: u16 = 8502;
const GRPC_TLS_PORT: u16 = 8503;
const SERF_LAN_PORT: u16 = 8301;
const SERF_WAN_PORT: u16 = 8302;
/// The prefix of a unix socket's address.
pub(crate) const UNIX: &str = "unix://";

/// The address of the RPC port and of gossip.
pub(crate) fn bind_address(given: &Partial, dev: bool, host: Host) -> Resolved<IpAddr> {
    match &given.bind_addr {
        Some(text) => required_ip("-bind", text, host),
        None if dev => Ok(Ipv4Addr::LOCALHOST.into()),
        None => Ok(Ipv4Addr::UNSPECIFIED.into()),
    }
}

fn required_ip(setting: &'static str, text: &str, host: Host) -> Resolved<IpAddr> {
    ip(setting, text, host)?
        .ok_or_else(|| ConfigError::setting(setting, format!("{text}: this host has no such address")))
}

/// Parses an address. `None` if a template finds no address on this host.
fn ip(setting: &'static str, text: &str, host: Host) -> Resolved<Option<IpAddr>> {
    match host.expand(setting, text)?.trim() {
        "" => Ok(None),
        address => parse_ip(setting, address).map(Some),
    }
}

fn parse_ip(setting: &'static str, text: &str) -> Resolved<IpAddr> {
    let text = text.trim_matches(['[', ']']);
    text.parse().map_err(|_| ConfigError::setting(setting, format!("invalid IP address {text:?} (example: 10.0.0.1)")))
}

/// The advertised address. Defaults to the bind address or, for a wildcard, to the only reachable address of the host.
pub(crate) fn advertise(given: &Partial, bind: IpAddr, host: Host) -> Resolved<IpAddr> {
    let given = given.advertise_addr.as_ref().map(|text| ip("-advertise", text, host)).transpose()?;
    if let Some(address) = given.flatten() {
        if address.is_unspecified() {
            return Err(ConfigError::setting("-advertise", format!("{address} is not reachable from other hosts")));
        }
        return Ok(address);
    }
    if !bind.is_unspecified() {
        return Ok(bind);
    }

    let interfaces = host.interfaces("-bind")?;
    match reachable(&interfaces, bind)[..] {
        [one] => Ok(one),
        [] => {
            Err(ConfigError::setting("-advertise", "the host has no private IPv4 address (give -bind or -advertise)"))
        }
        [first, second, ..] => {
            let problem =
                format!("the host has several private addresses, {first} and {second} (give -bind or -advertise)");
            Err(ConfigError::setting("-advertise", problem))
        }
    }
}

/// Candidates for the advertised address: all addresses of the first kind below that the host has. A host without a
/// network uses loopback.
fn reachable(interfaces: &[Interface], bind: IpAddr) -> Vec<IpAddr> {
    let up = interfaces.iter().filter(|interface| interface.flags.has(Flags::UP)).map(|interface| interface.address);
    let up: Vec<IpAddr> = up.collect();
    let has_no_network = up.iter().all(IpAddr::is_loopback);
    let kinds: [&dyn Fn(&IpAddr) -> bool; 4] = [
        &|address| matches!(address, IpAddr::V4(v4) if v4.is_private()),
        // Shared (RFC 6598) and link-local addresses.
        &|address| address.is_ipv4() && is_reserved(*address) && !address.is_loopback(),
        &|address| bind.is_ipv6() && address.is_ipv6() && is_forwardable(*address) && !is_reserved(*address),
        &|address| has_no_network && address.is_ipv4(),
    ];
    let of_kind = |kind: &dyn Fn(&IpAddr) -> bool| up.iter().copied().filter(kind).collect::<Vec<_>>();
    kinds.into_iter().map(of_kind).find(|found| !found.is_empty()).unwrap_or_default()
}

/// All addresses and ports.
pub(crate) fn listen(given: &Partial, bind: IpAddr, is_server: bool, host: Host) -> Resolved<Listen> {
    let required_port = |setting, given: Option<i32>, default| {
        let port = port(setting, given, default)?;
        port.ok_or_else(|| ConfigError::setting(setting, "this port cannot be disabled (give 1 to 65535)"))
    };
    let gossip_address = |setting, given| written(given).map_or(Ok(bind), |text| required_ip(setting, text, host));

    // An interface without a setting of its own listens on the client addresses. A template that finds nothing selects no other address.
    let client = host.expand("-client", given.client_addr.as_deref().unwrap_or("127.0.0.1"))?;
    let addresses = |setting, given| written(given).map_or(Ok(client.clone()), |text| host.expand(setting, text));
    let http = addresses("addresses.http", &given.http_addr)?;
    let dns = addresses("addresses.dns", &given.dns_addr)?;
    let grpc_is_wanted = given.grpc_port.is_some() || given.grpc_addr.is_some();
    // Consul's `-dev` names this port.
    let grpc = if grpc_is_wanted || given.dev == Some(true) {
        addresses("addresses.grpc", &given.grpc_addr)?
    } else {
        on_loopback(&client)
    };
    let grpc_port = port("-grpc-port", given.grpc_port, GRPC_PORT)?;

    let http_port = port("-http-port", given.http_port, HTTP_PORT)?;
    let http = http.split_whitespace();
    let (http_paths, http): (Vec<_>, Vec<_>) = http.partition(|text| text.starts_with(UNIX));
    let http_paths: Vec<PathBuf> = match http_port {
        Some(_) => http_paths.into_iter().map(|text| text.trim_start_matches(UNIX).into()).collect(),
        None => Vec::new(),
    };

    // Ports with TLS stay closed without a certificate.
    let https = addresses("addresses.https", &given.https_addr)?;
    let https_port = given.https_port.map_or(Ok(None), |given| port("-https-port", Some(given), 0))?;
    let https_port = https_port.filter(|_| tls::has_certificate(given, "https"));
    let grpc_tls_is_wanted = given.grpc_tls_port.is_some() || given.grpc_tls_addr.is_some();
    let grpc_tls =
        if grpc_tls_is_wanted { addresses("addresses.grpc_tls", &given.grpc_tls_addr)? } else { on_loopback(&client) };
    let grpc_tls_port = match (grpc_tls_is_wanted || is_server) && tls::has_certificate(given, "grpc") {
        true => port("-grpc-tls-port", given.grpc_tls_port, GRPC_TLS_PORT)?,
        false => None,
    };
    let encrypted_dns = addresses("addresses.dns_encrypted", &given.dns_encrypted_addr)?;
    let encrypted_dns = |setting, given_port: Option<i32>| {
        let port = given_port.map_or(Ok(None), |number| port(setting, Some(number), 0))?;
        let port = port.filter(|_| tls::has_certificate(given, "dns"));
        sockets("addresses.dns_encrypted", &encrypted_dns, port)
    };

    Ok(Listen {
        bind,
        serf_lan_bind: gossip_address("-serf-lan-bind", &given.serf_lan_addr)?,
        serf_wan_bind: gossip_address("-serf-wan-bind", &given.serf_wan_addr)?,
        serf_lan: required_port("-serf-lan-port", given.serf_lan_port, SERF_LAN_PORT)?,
        serf_wan: port("-serf-wan-port", given.serf_wan_port, SERF_WAN_PORT)?.unwrap_or(0),
        server: required_port("-server-port", given.server_port, lictor_net::peers::SERVER_PORT)?,
        http: sockets("addresses.http", &http.join(" "), http_port)?,
        unix_sockets: http::unix_sockets(given, !http_paths.is_empty())?,
        http_paths,
        dns: dns_sockets(&dns, port("-dns-port", given.dns_port, DNS_PORT)?)?,
        dns_tls: encrypted_dns("ports.dns_tls", given.dns_tls_port)?,
        dns_https: encrypted_dns("ports.dns_https", given.dns_https_port)?,
        dns_quic: encrypted_dns("ports.dns_quic", given.dns_quic_port)?,
        grpc: sockets("addresses.grpc", &grpc, grpc_port)?,
        grpc_is_wanted,
        https: sockets("addresses.https", &https, https_port)?,
        grpc_tls: sockets("addresses.grpc_tls", &grpc_tls, grpc_tls_port)?,
        grpc_tls_is_wanted,
    })
}

/// The addresses of a port that no setting names: the client addresses, with 127.0.0.1 in place of all that other hosts can reach.
fn on_loopback(client: &str) -> String {
    let mut addresses = Vec::new();
    for text in client.split_whitespace() {
        let is_reachable = parse_ip("-client", text).is_ok_and(|address| !address.to_canonical().is_loopback());
        let text = if is_reachable { "127.0.0.1" } else { text };
        if !addresses.contains(&text) {
            addresses.push(text);
        }
    }
    addresses.join(" ")
}

/// An empty text counts as no setting.
fn written(given: &Option<SmolStr>) -> Option<&str> {
    given.as_deref().filter(|text| !text.trim().is_empty())
}

/// Validates a port. `None` if the interface is disabled (zero or less, as in Consul).
fn port(setting: &'static str, given: Option<i32>, default: u16) -> Resolved<Option<u16>> {
    match given {
        None => Ok(Some(default)),
        Some(..=0) => Ok(None),
        Some(number) => u16::try_from(number).map(Some).map_err(|_| {
            ConfigError::setting(setting, format!("invalid port {number} (give 1 to 65535, or -1 to disable it)"))
        }),
    }
}

/// The ports from which `connect.sidecar_service` gets one.
pub(crate) fn sidecar_ports(given: &Partial) -> Resolved<RangeInclusive<u16>> {
    let first = port("ports.sidecar_min_port", given.sidecar_min_port, *SIDECAR_PORTS.start())?;
    let last = port("ports.sidecar_max_port", given.sidecar_max_port, *SIDECAR_PORTS.end())?;
    match first.zip(last) {
        Some((first, last)) if first > last => {
            let problem =
                format!("{first} exceeds ports.sidecar_max_port, {last} (set both to 0 to disable the range)");
            Err(ConfigError::setting("ports.sidecar_min_port", problem))
        }
        Some((first, last)) => Ok(first..=last),
        None => Ok(RangeInclusive::new(1, 0)),
    }
}

/// Ignores unix sockets, which only HTTP supports; `warnings` warns about them.
fn sockets(setting: &'static str, addresses: &str, port: Option<u16>) -> Resolved<Vec<SocketAddr>> {
    let Some(port) = port else { return Ok(Vec::new()) };
    let addresses = addresses.split_whitespace().filter(|text| !text.starts_with(UNIX));
    addresses.map(|text| Ok(SocketAddr::new(parse_ip(setting, text)?, port))).collect()
}

fn dns_sockets(addresses: &str, port: Option<u16>) -> Resolved<Vec<SocketAddr>> {
    if port.is_some() && addresses.contains(UNIX) {
        return Err(ConfigError::setting("addresses.dns", "DNS cannot be on a unix socket (give an IP address)"));
    }
    sockets("addresses.dns", addresses, port)
}

/// The addresses for specific networks, which may be templates.
pub(crate) fn tagged_addresses(given: &Partial, host: Host) -> Resolved<Meta> {
    let resolve = |(network, address): (&SmolStr, &SmolStr)| {
        let setting = if network == "wan" { "-advertise-wan" } else { "tagged_addresses" };
        Ok(ip(setting, address, host)?.map(|address| (network.clone(), address.to_string().into())))
    };
    given.tagged_addresses.iter().filter_map(|tagged| resolve(tagged).transpose()).collect()
}
