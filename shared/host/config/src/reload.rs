//! Finds settings that a running node cannot change when its configuration is reloaded. `run` applies the others
//! (services, checks, watches, containers, DNS, the log level, how signals end the process).
//!
//! The lists below destructure the configuration completely, so a new setting causes
//! a compile error until it is listed.

use crate::{Acl, Config, Listen, Log};

/// The keys of the fields that differ between two values of a struct. Every field must be listed, either with its key
/// or among those that are not compared.
macro_rules! differing {
    ($old:expr, $new:expr, $type:path { $($field:ident: $key:literal),* } but { $($skipped:ident),* }) => {{
        let ($type { $($field,)* $($skipped: _,)* }, new) = ($old, $new);
        let compared = [$(($key, *$field != new.$field)),*];
        compared.into_iter().filter(|(_, differs)| *differs).map(|(key, _)| key)
    }};
}

/// The changed settings that only take effect at startup, by key and without duplicates.
pub fn needs_restart(old: &Config, new: &Config) -> Vec<&'static str> {
    let node = differing!(old, new, Config {
        node_name: "node_name",
        node_id: "node_id",
        node_meta: "node_meta",
        locality: "locality",
        consul_version: "consul_version",
        rejoin_age_max: "server_rejoin_age_max",
        expected_cluster: "expected_cluster_id",
        datacenter: "datacenter",
        data_dir: "data_dir",
        role: "server, bootstrap_expect, raft_multiplier, raft_snapshot_threshold or raft_trailing_logs",
        advertise: "advertise_addr",
        tagged_addresses: "tagged_addresses or advertise_addr_wan",
        join: "start_join or retry_join",
        join_wan: "start_join_wan or retry_join_wan",
        enrollment: "auto_encrypt or auto_config",
        gossip: "encrypt, reconnect_timeout, left_timeout or failing_nodes_share",
        autopilot: "autopilot",
        allowed: "allowed_cidrs, serf_lan_allowed_cidrs or serf_wan_allowed_cidrs",
        protection: "discovery_protection",
        without_servers: "local_registrations_without_servers",
        sidecar_ports: "ports.sidecar_min_port or ports.sidecar_max_port",
        script_checks: "enable_script_checks or enable_local_script_checks",
        http_limits: "limits",
        rpc_limits: "limits",
        rpc_rate: "limits",
        rpc_timeouts: "limits.rpc_client_timeout or performance.rpc_hold_timeout",
        grpc_limits: "limits",
        grpc_streams_per_client: "limits",
        memory_budget: "limits",
        remote_copies: "cache.remote",
        catalog_copy: "catalog_copy",
        mesh: "mesh, connect, config_entries or default_intention_policy",
        http_access: "http_config or translate_wan_addrs",
        page: "ui_config",
        pid_file: "pid_file",
        enable_debug: "enable_debug",
        audit: "audit",
        backup: "backup",
        telemetry: "telemetry",
        traces: "traces"
    } but {
        values, listen, tls, dns, log, services, checks, watches, acl, leave_on_terminate, skip_leave_on_interrupt,
        request_limits, docker, service_proxy, agentless, late_addresses, ignored, warnings, changed_defaults
    });
    let log = differing!(&old.log, &new.log, Log {
        json: "log_json",
        file: "log_file or log_rotate",
        syslog: "enable_syslog, syslog_facility or syslog_socket"
    } but { level });
    // Certificates and the requirements for them are reloaded, but TLS cannot be enabled or disabled.
    let tls = old.tls.needs_restart(&new.tls).then_some("tls (on or off between nodes)");

    let mut keys = old.values.needs_restart(&new.values);
    keys.extend(node.chain(listen(old, new)).chain(dns(old, new)).chain(log).chain(acl(old, new)).chain(tls));
    keys.dedup();
    keys
}

/// The changed addresses and ports.
fn listen(old: &Config, new: &Config) -> impl Iterator<Item = &'static str> {
    // The addresses that templates find later need no restart.
    let late = old.late_addresses.as_ref().and_then(|late| late.listen(old).ok());
    differing!(late.as_ref().unwrap_or(&old.listen), &new.listen, Listen {
        bind: "bind_addr",
        serf_lan_bind: "serf_lan",
        serf_wan_bind: "serf_wan",
        serf_lan: "ports.serf_lan",
        serf_wan: "ports.serf_wan",
        server: "ports.server",
        http: "client_addr, addresses.http or ports.http",
        http_paths: "client_addr, addresses.http or ports.http",
        unix_sockets: "unix_sockets",
        dns: "client_addr, addresses.dns or ports.dns",
        dns_tls: "client_addr, addresses.dns_encrypted or ports.dns_tls",
        dns_https: "client_addr, addresses.dns_encrypted or ports.dns_https",
        dns_quic: "client_addr, addresses.dns_encrypted or ports.dns_quic",
        grpc: "client_addr, addresses.grpc or ports.grpc",
        https: "client_addr, addresses.https or ports.https",
        grpc_tls: "client_addr, addresses.grpc_tls or ports.grpc_tls"
    } but { grpc_is_wanted, grpc_tls_is_wanted })
}

/// The changed DNS settings that need a restart. The recursors and `dns_config` are reloaded.
fn dns(old: &Config, new: &Config) -> impl Iterator<Item = &'static str> {
    let compared =
        [("domain", old.dns.domain != new.dns.domain), ("alt_domain", old.dns.alt_domain != new.dns.alt_domain)];
    compared.into_iter().filter(|(_, differs)| *differs).map(|(key, _)| key)
}

/// The changed ACL settings that need a restart. The node's own tokens are reloaded.
fn acl(old: &Config, new: &Config) -> impl Iterator<Item = &'static str> {
    differing!(&old.acl, &new.acl, Acl {
        settings: "acl or primary_datacenter",
        initial_management: "acl.tokens.initial_management",
        initial_dns: "acl.tokens.initial_dns",
        keep_on_restore: "acl.keep_on_restore",
        replication_setup: "acl.tokens.replication_setup",
        keeps_tokens: "acl.enable_token_persistence",
        replicates_tokens: "acl.enable_token_replication"
    } but { tokens })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::{AgentFlags, parse_go_style};

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: AgentFlags,
    }

    fn config(arguments: &[&str]) -> Config {
        let words = ["agent", "-dev", "-node=n"].iter().chain(arguments).map(Into::into);
        Config::load(&parse_go_style::<Line>(words).unwrap().flags).unwrap()
    }

    #[test]
    fn settings_that_need_a_restart_are_named() {
        let old = config(&[]);
        for (arguments, expected) in [
            (&[][..], &[][..]),
            (&["-log-level=debug", "-hcl=leave_on_terminate=true", "-hcl=service { name = \"a\" }"], &[]),
            (&["-log-json", "-hcl=node_meta { a = \"b\" }"], &["node_meta", "log_json"]),
            (
                &["-http-port=1", "-hcl=addresses { http = \"unix:///a\" }"],
                &["client_addr, addresses.http or ports.http"],
            ),
            (&["-hcl=dns_config { only_passing = true node_ttl = \"1s\" }", "-domain=a"], &["domain"]),
            (
                &["-retry-join-wan=127.0.0.2", "-serf-wan-bind=127.0.0.2"],
                &["start_join_wan or retry_join_wan", "serf_wan"],
            ),
            (&["-hcl=translate_wan_addrs = true"], &["http_config or translate_wan_addrs"]),
        ] {
            assert_eq!(needs_restart(&old, &config(arguments)), expected, "{arguments:?}");
        }
    }
}
