//! Warnings about settings that are ignored or not used as written.

use std::collections::BTreeSet;

use super::{Listen, host::Host, layer::Partial};
use crate::sections::{enrollment, gossip, limits, listen::UNIX, providers, telemetry, tls};

/// Settings without an effect on this node, without duplicates.
pub fn ignored(given: &Partial, in_wan_pool: bool) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let wan = (!in_wan_pool && !given.retry_join_wan.is_empty()).then(|| "retry_join_wan".to_string());
    given.ignored.iter().cloned().chain(wan).filter(|name| seen.insert(name.clone())).collect()
}

/// Settings that are not used as written, one sentence each.
pub fn warnings(given: &Partial, listen: &Listen, node_name: &str, host: Host) -> Vec<String> {
    let mut warnings = given.warnings.clone();
    warnings.extend(providers::warnings(given, host));
    warnings.extend(sockets(given));
    let lacks_http_address =
        listen.http.is_empty() && listen.http_paths.is_empty() && given.http_port.is_none_or(|port| port > 0);
    if lacks_http_address {
        warnings.push("client_addr: this host has no such address, so HTTP is disabled (set another address)".into());
    }
    let is_known_to_dns = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if !node_name.chars().all(is_known_to_dns) {
        warnings
            .push(format!("node_name: {node_name:?} cannot be looked up with DNS (use letters, digits and dashes)"));
    }
    warnings.extend(limits::warnings(given));
    warnings.extend(tls::warnings(given));
    warnings.extend(enrollment::warnings(given, tls::has_certificate(given, "internal_rpc")));
    warnings.extend(gossip::warnings(given));
    warnings.extend(telemetry::warnings(given));
    warnings
}

/// Unix sockets of interfaces other than HTTP.
fn sockets(given: &Partial) -> impl Iterator<Item = String> {
    let interfaces = [
        ("addresses.https", &given.https_addr),
        ("addresses.dns_encrypted", &given.dns_encrypted_addr),
        ("addresses.grpc", &given.grpc_addr),
        ("addresses.grpc_tls", &given.grpc_tls_addr),
    ];
    let named = interfaces.into_iter().filter(|(_, text)| text.as_ref().is_some_and(|text| text.contains(UNIX)));
    named.map(|(setting, _)| format!("{setting}: only HTTP can be on a unix socket (give an IP address)"))
}
