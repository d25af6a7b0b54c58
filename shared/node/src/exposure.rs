//! What protects each port. One without its protection accepts only the addresses of [`Sources`].
//!
//! | port | protection |
//! |---|---|
//! | gossip | a key that is required |
//! | the servers' port | client certificates that not everybody can get |
//! | HTTP, gRPC | ACLs that give a caller without a token only the anonymous token; with TLS also client certificates |
//! | encrypted DNS | client certificates |
//! | DNS, the service proxy | none: they use a token of the agent |

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use lictor_acl::{Authority, DownPolicy, OwnTokens, Settings as AclSettings};
use lictor_config::{Config, Enrollment};
use lictor_gossip::{Admission, NotAdmitted};
use lictor_net::{
    sources::{Gate, Protection, Sources, is_private},
    tls::{Tls, settings::Interface},
};

use crate::{membership::keyring, sockets::Port};

/// An agent that the other agents, or its clients, could not reach at its own address.
#[derive(Debug, thiserror::Error)]
pub enum ExposureError {
    #[error("this agent advertises the public address {address}, but its {port} port has no protection: {missing}")]
    Unprotected { address: IpAddr, port: &'static str, missing: Protection },
    #[error("this agent cannot be a member of its own pool: {0}")]
    Unlisted(NotAdmitted),
}

/// A port without its protection, which public addresses may reach.
struct OpenPort {
    name: &'static str,
    advertised: IpAddr,
    sources: Sources,
    missing: Protection,
}

/// Fails if the agent advertises an address that one of its own ports refuses.
pub fn check(config: &Config) -> Result<(), ExposureError> {
    for (pool, advertised) in pools(config) {
        if let listed @ Admission::Listed { .. } = admission(config, pool, false) {
            listed.check(advertised).map_err(ExposureError::Unlisted)?;
        }
    }
    match open_ports(config).into_iter().find(|port| !port.sources.admits(port.advertised)) {
        Some(port) => {
            Err(ExposureError::Unprotected { address: port.advertised, port: port.name, missing: port.missing })
        }
        None => Ok(()),
    }
}

/// Names the ports at which the previous release accepted public addresses, for `lictor validate`.
// COMPAT(0.5.0): delete this function.
pub fn changed_defaults(config: &Config) -> Option<String> {
    let mut names: Vec<&str> = open_ports(config).iter().map(|port| port.name).collect();
    names.dedup();
    (!names.is_empty() && config.allowed.sources == Sources::default()).then(|| {
        format!(
            "allowed_cidrs: the ports without a protection refuse public addresses: {} (list such networks)",
            names.join(", ")
        )
    })
}

fn open_ports(config: &Config) -> Vec<OpenPort> {
    let listen = &config.listen;
    // The servers issue a gossip key and their ACL settings to such a host, possibly only at this start.
    let gets_settings = config.enrollment.request.as_ref().is_some_and(|request| request.proof.is_some());
    let mut ports = Vec::new();

    for (pool, advertised) in pools(config) {
        let (name, bind) =
            if pool == "lan" { ("gossip", listen.serf_lan_bind) } else { ("WAN gossip", listen.serf_wan_bind) };
        if !bind.is_loopback() || !is_private(advertised) {
            let has_key = gets_settings || keyring::is_configured(config, pool);
            if let Admission::Unprotected(sources) = admission(config, pool, has_key) {
                ports.push(OpenPort { name, advertised, sources, missing: Protection::GossipKey });
            }
        }
    }

    if config.is_server()
        && (!config.tls.internal_rpc.verify_incoming || issues_to_anybody(&config.enrollment, &config.acl.settings))
    {
        let reachable = pools(config).filter(|(_, advertised)| !listen.bind.is_loopback() || !is_private(*advertised));
        ports.extend(reachable.map(|(_, advertised)| OpenPort {
            name: "RPC",
            advertised,
            sources: rpc_sources(config),
            missing: Protection::NodeCertificates,
        }));
    }

    let has_acl = gets_settings || requires_tokens(&config.acl.settings, &config.acl.tokens);
    let verifies =
        |interface: &Option<Interface>| interface.as_ref().is_some_and(|interface| interface.verify_incoming);
    let may_be_public = |address: SocketAddr| !is_private(address.ip());
    for port in Port::all(config).iter().filter(|port| port.address().is_some_and(may_be_public)) {
        let (name, missing, is_protected) = match port {
            Port::Http(_) | Port::HttpPath(..) => ("HTTP", Protection::AccessControl, has_acl),
            Port::Https(_) => ("HTTPS", Protection::AccessControl, has_acl || verifies(&config.tls.https)),
            Port::Grpc { is_secured, .. } => {
                ("gRPC", Protection::AccessControl, has_acl || (*is_secured && verifies(&config.tls.grpc)))
            }
            Port::Dns(_) => ("DNS", Protection::Unavailable, false),
            Port::DnsTls(_) | Port::DnsHttps(_) | Port::DnsQuic(_) => {
                ("encrypted DNS", Protection::Unavailable, config.dns.verifies_clients)
            }
            Port::Proxy(_) => ("service proxy", Protection::Unavailable, false),
        };
        if !is_protected {
            let is_dns = matches!(port, Port::Dns(_) | Port::DnsTls(_) | Port::DnsHttps(_) | Port::DnsQuic(_));
            let sources = if is_dns { &config.dns.sources } else { &config.allowed.sources };
            ports.push(OpenPort { name, advertised: config.advertise, sources: sources.clone(), missing });
        }
    }
    ports
}

/// The pools of a node, `lan` and `wan`, with its address in each.
fn pools(config: &Config) -> impl Iterator<Item = (&'static str, IpAddr)> {
    let wan = config.tagged_addresses.get("wan").and_then(|address| address.parse().ok()).unwrap_or(config.advertise);
    let is_in_wan_pool = config.is_server() && config.listen.serf_wan != 0;
    [("lan", config.advertise)].into_iter().chain(is_in_wan_pool.then_some(("wan", wan)))
}

/// Who may be a member of the pool `lan` or `wan`.
pub(crate) fn admission(config: &Config, pool: &str, has_key: bool) -> Admission {
    let (setting, networks) = match pool {
        "lan" => ("serf_lan_allowed_cidrs", &config.allowed.serf_lan),
        _ => ("serf_wan_allowed_cidrs", &config.allowed.serf_wan),
    };
    if !networks.is_empty() {
        Admission::Listed { setting, networks: networks.clone() }
    } else if has_key && config.gossip.verify_incoming {
        Admission::Anyone
    } else {
        Admission::Unprotected(config.allowed.sources.clone())
    }
}

/// The gate of the servers' port.
pub fn rpc_gate(config: &Config, tls: &Arc<Tls>, authority: &Arc<Authority>) -> Gate {
    let tls = tls.clone();
    let authority = authority.clone();
    let enrollment = config.enrollment.clone();
    let is_protected = move || tls.rpc_verifies() && !issues_to_anybody(&enrollment, &authority.settings());
    Gate::new(rpc_sources(config), Protection::NodeCertificates, is_protected)
}

/// Every member of a pool needs the servers' port.
fn rpc_sources(config: &Config) -> Sources {
    config.allowed.sources.with(&config.allowed.serf_lan).with(&config.allowed.serf_wan)
}

/// Whether a host without any credential gets a certificate from this server.
fn issues_to_anybody(enrollment: &Enrollment, acl: &AclSettings) -> bool {
    if acl.enabled {
        acl.allows_by_default
            && (enrollment.issues_certificates || enrollment.accepts_invitations || enrollment.introductions.is_some())
    } else {
        enrollment.issues_certificates
    }
}

/// The gate of a port of HTTP or gRPC.
pub(crate) fn client_gate(port: &Port, sources: &Sources, tls: &Arc<Tls>, authority: &Arc<Authority>) -> Gate {
    let verifies: fn(&Tls) -> bool = match port {
        Port::Https(_) => Tls::https_verifies,
        Port::Grpc { is_secured: true, .. } => Tls::grpc_verifies,
        _ => |_| false,
    };
    let tls = tls.clone();
    let authority = authority.clone();
    let is_protected = move || verifies(&tls) || requires_tokens(&authority.settings(), &authority.own());
    Gate::new(sources.clone(), Protection::AccessControl, is_protected)
}

/// Whether a caller without a token only ever has the permissions of the anonymous token.
fn requires_tokens(acl: &AclSettings, own: &OwnTokens) -> bool {
    let opens_in_outage = acl.is_sidecar && acl.down_policy == DownPolicy::Allow;
    acl.enabled && !acl.allows_by_default && own.default.is_none() && !opens_in_outage
}
