//! What these settings did otherwise in the previous release, for `lictor validate` before an upgrade. Each has a step in the changelog.

use std::{
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
};

use lictor_agent::ScriptChecks;
use lictor_registry::model::Autopilot;
use lictor_sys::timed_files;

use crate::{Config, layer::Partial, sections::tls};

/// One sentence for each change that concerns this node, with the remedy.
// COMPAT(0.5.0): replace all changes with those since 0.6.0.
pub fn changed_defaults(given: &Partial, config: &Config) -> Vec<&'static str> {
    let listen = &config.listen;
    let is_remote = |address: &SocketAddr| !address.ip().is_loopback();
    let has_remote_http = listen.http.iter().chain(&listen.https).any(is_remote);
    let is_loopback =
        |word: &str| word.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback());
    let has_remote_clients = given.client_addr.as_deref().is_some_and(|text| !text.split_whitespace().all(is_loopback));
    let has_default_grpc = !listen.grpc_is_wanted || (!listen.grpc_tls_is_wanted && !listen.grpc_tls.is_empty());
    let acl = &config.acl.settings;
    let denies = acl.enabled && !acl.allows_by_default;
    let has_server_proof = config.tls.internal_rpc.verify_incoming
        || (config.gossip.key.is_some() && config.gossip.verify_incoming)
        || !config.acl.initial_management.is_none()
        || (acl.has_other_primary() && !config.acl.tokens.replication.is_none());
    // A node that has never run has no clients that know the former version.
    let is_missing =
        |directory| timed_files::metadata(directory).is_err_and(|error| error.kind() == ErrorKind::NotFound);
    let is_new = config.data_dir.as_deref().is_some_and(is_missing);

    let changes = [
        (
            given.consul_version.is_none() && !is_new,
            "consul_version: the default is \"1.21\" (set \"1.10\" for clients that expect its status codes)",
        ),
        (
            has_default_grpc && has_remote_clients,
            "ports.grpc: gRPC listens only on loopback (for other hosts, set ports.grpc or ports.grpc_tls)",
        ),
        (
            config.script_checks == ScriptChecks::Everywhere && (has_remote_http || config.relays_for_other_hosts()),
            "enable_script_checks: a script that may come from another host needs a token, under ACLs that deny (or define it in a file)",
        ),
        (
            config.page.is_on && config.http_access.hosts.is_empty() && !listen.http.is_empty() && !acl.enabled,
            "http_config.allowed_hosts: a browser without a token needs an IP address, localhost or the node's name (list other names)",
        ),
        (
            !config.http_access.blocked.is_empty(),
            "http_config.block_endpoints: it also blocks the history, gRPC and the web UI's routes to the same data",
        ),
        (
            config.is_server() && acl.enabled && !config.http_access.write_from.is_empty(),
            "http_config.allow_write_http_from: it also applies to logins by gRPC (add the networks of such clients)",
        ),
        (
            config.is_server() && denies && !has_server_proof,
            "acl.default_policy: a new or wiped server needs a proof to join (give it an agent token with acl:write)",
        ),
        (
            config.dns.max_stale.is_some(),
            "dns_config.allow_stale, max_stale: they take effect, so DNS fails without a leader (remove them to keep answering)",
        ),
        (config.values.discard_check_output, "discard_check_output: it takes effect"),
        (config.is_server() && config.autopilot != Autopilot::default(), "autopilot: it takes effect"),
        (tls::lists_cipher_suites(given), "tls_cipher_suites: it takes effect for TLS 1.2"),
    ];
    changes.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text).collect()
}
