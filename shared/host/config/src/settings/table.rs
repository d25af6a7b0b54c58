//! The table of the simple settings. Each row defines a setting: its field in a layer, how it is read from files and
//! flags, and its documentation. `CONTRIBUTING.md` describes how to add one.
//!
//! ```text
//! /// The description.
//! field: type = default, "keys" "-flag", KIND, RELOAD or RESTART, documented default;
//! ```
//!
//! - `field: type`: the field in a layer, which is an `Option`, a list or a map.
//! - `= default`: for settings that are used as written. Code reads them from `Config::values`. The other settings are
//!   validated, or depend on each other: `resolve` and the modules for their subjects fill in their defaults.
//! - `"keys"`: the key in files, with dots for stanzas, followed by older names.
//! - `"-flag"`: optional. `AgentFlags` has a field with the same name as the field here.
//! - `KIND`: the format of the value, from `kinds`.
//! - `RELOAD`: a reload applies a change. `RESTART`: the setting is read only at the start.
//! - The documented default is only for settings without `= default`: `words`, or `of`, which reads it from a
//!   configuration without any settings.
//!
//! `others` are the fields that other modules read, such as `tls`.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use lictor_acl::login::Introductions;
use lictor_agent::definition::{CheckRegistration, ServiceDefinition};
use lictor_registry::{fields::DefinitionError, model::Meta};
use smol_str::SmolStr;

#[cfg(test)]
use super::page::*;
use super::{from_flag::FromFlag, kinds::*};
use crate::{
    error::ConfigError,
    flags::AgentFlags,
    layer::{Field, if_default, settings},
    origins::SettingInfo,
    stanzas::Stanzas,
};

settings! {
    section NODE {
        /// The name of the node, at most 128 bytes. DNS finds only names of letters, digits and dashes with up to 63
        /// bytes.
        node_name: Option<SmolStr>, "node_name" "-node", TEXT, RESTART, words("the host's name");
        /// The ID of the node.
        node_id: Option<SmolStr>, "node_id" "-node-id", UUID, RESTART,
            words("stored in `data_dir`; without one, a sidecar derives it from the host's ID and its name");
        /// Key-value pairs about the node, for use in filters. The flag takes one pair, `KEY:VALUE`, and can be
        /// repeated.
        node_meta: Meta, "node_meta" "-node-meta", PAIRS, RESTART;
        /// The node's datacenter. The name consists of letters, digits, dashes and underscores, and is converted to
        /// lower case.
        datacenter: Option<SmolStr>, "datacenter" "-datacenter", TEXT, RESTART, of(|config| code(&config.datacenter));
        /// The version of Consul that the agent reports, and follows where [the two
        /// contradict each other](differences.md#two-versions). Give all agents the same.
        consul_version: Option<SmolStr>, "consul_version",
            TEXT.format_as("`\"1.10\"` or `\"1.21\"`", "\"1.10\""), RESTART,
            words("`\"1.21\"`");
        /// The region of the node, and in xDS and `lictor.v1` that of its services that have none.
        region: Option<SmolStr>, "locality.region", TEXT, RESTART;
        /// The zone, likewise.
        zone: Option<SmolStr>, "locality.zone", TEXT, RESTART;
        /// The directory for persistent data: a server's log and snapshots, a sidecar's last valid copy of the catalog,
        /// and the keyrings and tokens of both. Servers require it. With `-dev`, nothing is stored.
        data_dir: Option<PathBuf>, "data_dir" "-data-dir", PATH, RESTART;
        /// Run as a server, which takes part in Raft. Otherwise, the node is a sidecar.
        server: Option<bool>, "server" "-server", SWITCH, RESTART, words("`false`; with `-dev` `true`");
        /// Form a cluster with this server alone, like `bootstrap_expect = 1`.
        bootstrap: Option<bool>, "bootstrap" "-bootstrap", SWITCH, RESTART, OFF;
        /// Form a cluster as soon as this many servers have found each other. Servers with the value 0 count, too, so
        /// setting it on one server is enough. If a cluster exists, the servers wait to be added to it. With `-dev`,
        /// the default is 1.
        bootstrap_expect: Option<usize>, "bootstrap_expect" "-bootstrap-expect", number(), RESTART,
            of(|config| at_servers(config, |expect, _| expect.to_string()));
        /// A factor for all Raft timeouts, 1 to 10. A higher factor tolerates slower disks and networks, but delays the
        /// detection of a failed leader.
        raft_multiplier: Option<u32>, "performance.raft_multiplier", number(), RESTART,
            of(|config| at_servers(config, |_, factor| factor.to_string()));
        /// The number of log entries after which a server writes the changes of the registry to its database. 0 or less:
        /// the default.
        raft_snapshot_threshold: Option<u64>, "raft_snapshot_threshold", limit(), RESTART, words("`16384`");
        /// The number of log entries before that which a server keeps for servers that are slightly behind. The whole log
        /// may have 64 KiB for each of them, and at least 32 MiB.
        raft_trailing_logs: Option<u64>, "raft_trailing_logs", number(), RESTART, words("`4096`");
        /// A server does not start if it has not run for this long, so that a forgotten one does not return to its cluster.
        /// `0s`: no limit.
        server_rejoin_age_max: Option<Duration>, "server_rejoin_age_max", TIME, RESTART, words("no limit");
        /// The ID of the cluster, from `lictor operator cluster-id`. If the servers lose their disks and form another one, they fail reads and
        /// are not ready [until a restore](../operations/backup.md#restore-into-a-new-cluster), instead of denying every service.
        expected_cluster_id: Option<SmolStr>, "expected_cluster_id", UUID, RESTART;
        /// Reload when a configuration file, a certificate or its key has changed, within a few seconds.
        auto_reload_config: Option<bool> = false, "auto_reload_config" "-auto-reload-config", SWITCH, RELOAD;
        /// On SIGTERM, leave the cluster, which removes the node's services from the registry. Otherwise, the agent
        /// only stops.
        leave_on_terminate: Option<bool>, "leave_on_terminate", SWITCH, RELOAD,
            of(|config| code(config.leave_on_terminate));
        /// On SIGINT, stop without leaving the cluster.
        skip_leave_on_interrupt: Option<bool>, "skip_leave_on_interrupt", SWITCH, RELOAD,
            of(|config| code(config.skip_leave_on_interrupt));
        /// A file for the process ID. The agent does not start while another running agent uses the same file.
        pid_file: Option<PathBuf>, "pid_file" "-pid-file", PATH, RESTART;
        /// Allow every client of the HTTP port to take [profiles](../operations/profiles.md). With access control, this
        /// setting has no effect, and clients need `operator:read`.
        enable_debug: Option<bool>, "enable_debug", SWITCH, RESTART, words("`false`; with `-dev` `true`");
    }

    section ADDRESSES {
        /// The address for the cluster's own ports: gossip and, on servers, RPC. Connections to other agents use it as their source
        /// if it can reach them. The environment variable
        /// `CONSUL_BIND_INTERFACE` selects a network interface instead, and takes precedence over files.
        bind_addr: Option<SmolStr>, "bind_addr" "-bind", IP, RESTART,
            of(|config| format!("{}; with `-dev` `127.0.0.1`", code(config.listen.bind)));
        /// The address that the node advertises to other nodes. Required if `bind_addr` is `0.0.0.0` and the host has
        /// several private addresses.
        advertise_addr: Option<SmolStr>, "advertise_addr" "-advertise", IP, RESTART,
            words("`bind_addr`; for `0.0.0.0` the host's only private IPv4 address");
        /// The address that the node advertises to other datacenters: the tagged address `wan`.
        advertise_addr_wan: Option<SmolStr>, "advertise_addr_wan" "-advertise-wan", IP, RESTART,
            words("`advertise_addr`");
        /// The tagged address `lan_ipv4`.
        advertise_addr_ipv4: Option<SmolStr>, "advertise_addr_ipv4", IP, RESTART;
        /// The tagged address `lan_ipv6`.
        advertise_addr_ipv6: Option<SmolStr>, "advertise_addr_ipv6", IP, RESTART;
        /// The tagged address `wan_ipv4`.
        advertise_addr_wan_ipv4: Option<SmolStr>, "advertise_addr_wan_ipv4", IP, RESTART;
        /// The tagged address `wan_ipv6`.
        advertise_addr_wan_ipv6: Option<SmolStr>, "advertise_addr_wan_ipv6", IP, RESTART;
        /// Addresses of the node by network. The five keys above take precedence over the same names here.
        tagged_addresses: Meta, "tagged_addresses",
            PAIRS.format_as("map of addresses", "{\"wan\": \"127.0.0.3\"}"), RESTART;
        /// In responses about other datacenters, replace the addresses of nodes and services with their `wan`
        /// addresses.
        translate_wan_addrs: Option<bool>, "translate_wan_addrs", SWITCH, RESTART, OFF;
        /// The addresses for HTTP, HTTPS, DNS and gRPC, separated by spaces. The environment variable
        /// `CONSUL_CLIENT_INTERFACE` selects a network interface instead, and takes precedence over files.
        client_addr: Option<SmolStr>, "client_addr" "-client", IPS, RESTART, words("`127.0.0.1`");
        /// The addresses for HTTP. `unix:///PATH` is a Unix socket.
        http_addr: Option<SmolStr>, "addresses.http", IPS, RESTART, words("`client_addr`");
        /// The addresses for HTTPS.
        https_addr: Option<SmolStr>, "addresses.https", IPS, RESTART, words("`client_addr`");
        /// The addresses for DNS, over UDP and TCP.
        dns_addr: Option<SmolStr>, "addresses.dns", IPS, RESTART, words("`client_addr`");
        /// The addresses for encrypted DNS.
        dns_encrypted_addr: Option<SmolStr>, "addresses.dns_encrypted", IPS, RESTART, words("`client_addr`");
        /// The addresses for gRPC.
        grpc_addr: Option<SmolStr>, "addresses.grpc", IPS, RESTART,
            words("`client_addr` with `ports.grpc` or `-dev`, otherwise loopback");
        /// The addresses for gRPC over TLS.
        grpc_tls_addr: Option<SmolStr>, "addresses.grpc_tls", IPS, RESTART,
            words("`client_addr` if `ports.grpc_tls` is set, otherwise loopback");
        /// The address for LAN gossip, within the datacenter.
        serf_lan_addr: Option<SmolStr>, "serf_lan" "-serf-lan-bind", IP, RESTART, words("`bind_addr`");
        /// The address for WAN gossip between datacenters, on servers.
        serf_wan_addr: Option<SmolStr>, "serf_wan" "-serf-wan-bind", IP, RESTART, words("`bind_addr`");
        /// The public networks from which [ports without a protection](../operations/protect.md#who-may-connect) accept connections.
        allowed_cidrs: Vec<SmolStr>, "allowed_cidrs" "-allowed-cidr", NETWORKS, RESTART;
        /// The only networks of the members of the LAN pool, also with a gossip key. The servers' port accepts them, too.
        serf_lan_allowed_cidrs: Vec<SmolStr>, "serf_lan_allowed_cidrs" "-serf-lan-allowed-cidrs", NETWORKS, RESTART;
        /// The same for the WAN pool, which also has the servers of this datacenter.
        serf_wan_allowed_cidrs: Vec<SmolStr>, "serf_wan_allowed_cidrs" "-serf-wan-allowed-cidrs", NETWORKS, RESTART;
        /// The owner of the Unix sockets. This stanza has no effect without Unix sockets.
        unix_user: Option<SmolStr>, "unix_sockets.user", ID, RESTART;
        /// The group of the Unix sockets.
        unix_group: Option<SmolStr>, "unix_sockets.group", ID, RESTART;
        /// The permissions of the Unix sockets, such as `"0660"`.
        unix_mode: Option<SmolStr>, "unix_sockets.mode", TEXT.format_as("octal digits", "\"0660\""), RESTART;
    }

    section PORTS {
        /// HTTP.
        http_port: Option<i32>, "ports.http" "-http-port", PORT, RESTART,
            of(|config| code(config.listen.http[0].port()));
        /// HTTPS. Without a certificate (`tls.https.cert_file`), the port stays closed.
        https_port: Option<i32>, "ports.https" "-https-port", PORT, RESTART, words("`-1`");
        /// DNS, over UDP and TCP.
        dns_port: Option<i32>, "ports.dns" "-dns-port", PORT, RESTART, of(|config| code(config.listen.dns[0].port()));
        /// DNS over TLS; clients expect it at port 853. Without a certificate (`tls.dns.cert_file`), the port stays
        /// closed.
        dns_tls_port: Option<i32>, "ports.dns_tls", PORT, RESTART, words("`-1`");
        /// DNS over HTTPS, at the path `/dns-query`; clients expect it at port 443. Without a certificate
        /// (`tls.dns.cert_file`), the port stays closed.
        dns_https_port: Option<i32>, "ports.dns_https", PORT, RESTART, words("`-1`");
        /// DNS over QUIC, over UDP; clients expect it at port 853. Without a certificate (`tls.dns.cert_file`), the
        /// port stays closed.
        dns_quic_port: Option<i32>, "ports.dns_quic", PORT, RESTART, words("`-1`");
        /// gRPC, for applications that subscribe to changes. If neither this port nor `addresses.grpc` is set and the
        /// default port is in use, the agent runs without gRPC.
        grpc_port: Option<i32>, "ports.grpc" "-grpc-port", PORT, RESTART,
            of(|config| code(config.listen.grpc[0].port()));
        /// gRPC over TLS. Without a certificate (`tls.grpc.cert_file`), the port stays closed.
        grpc_tls_port: Option<i32>, "ports.grpc_tls" "-grpc-tls-port", PORT, RESTART, of(|_| {
            let config = with(r#"server = true data_dir = "/x" cert_file = "c" key_file = "k""#);
            format!("{} on servers with a certificate for it, otherwise `-1`", code(config.listen.grpc_tls[0].port()))
        });
        /// A server's port for Raft, writes and watch streams.
        server_port: Option<i32>, "ports.server" "-server-port", PORT, RESTART, of(|config| code(config.listen.server));
        /// LAN gossip, within the datacenter, over UDP and TCP.
        serf_lan_port: Option<i32>, "ports.serf_lan" "-serf-lan-port", PORT, RESTART,
            of(|config| code(config.listen.serf_lan));
        /// WAN gossip between the servers of all datacenters, over UDP and TCP. If it is disabled, the datacenter is
        /// not connected to others.
        serf_wan_port: Option<i32>, "ports.serf_wan" "-serf-wan-port", PORT, RESTART,
            of(|config| code(config.listen.serf_wan));
        /// The lowest port for proxies that are registered by `connect.sidecar_service` without a port.
        sidecar_min_port: Option<i32>, "ports.sidecar_min_port", PORT, RESTART,
            of(|config| code(config.sidecar_ports.start()));
        /// The highest port for these proxies. If either of the two is disabled, each proxy must specify its port.
        sidecar_max_port: Option<i32>, "ports.sidecar_max_port", PORT, RESTART,
            of(|config| code(config.sidecar_ports.end()));
    }

    section JOINING {
        /// Members to join once, at startup. If none of them answers, the agent exits.
        start_join: Vec<String>, "start_join" "-join", HOSTS, RESTART;
        /// Members to join, retried until another node answers, and again when all servers are lost. `provider=…` finds them at a
        /// [cloud provider](cloud-discovery.md), and `_NAME._tcp.DOMAIN` in [SRV records](dns-forwarding.md#the-agents-own-lookups).
        retry_join: Vec<String>, "retry_join" "-retry-join", HOSTS, RESTART;
        /// The longest pause between two attempts. The first pause is 250 ms, and each one is twice as long as the
        /// previous one.
        retry_interval: Option<Duration>, "retry_interval" "-retry-interval", TIME, RESTART,
            of(|config| time(config.join.interval));
        /// The number of attempts after which the agent exits. 0 or less: no limit.
        retry_max: Option<u32>, "retry_max" "-retry-max", limit(), RESTART, of(|config| code(config.join.max));
        /// Servers of other datacenters to join once, at startup. An error on sidecars.
        start_join_wan: Vec<String>, "start_join_wan" "-join-wan", HOSTS, RESTART;
        /// Servers of other datacenters to join, retried until one answers. `provider=…` works as in `retry_join`. No
        /// effect on sidecars.
        retry_join_wan: Vec<String>, "retry_join_wan" "-retry-join-wan", HOSTS, RESTART;
        /// The longest pause between two attempts.
        retry_interval_wan: Option<Duration>, "retry_interval_wan" "-retry-interval-wan", TIME, RESTART,
            of(|_| time(wan().interval));
        /// The number of attempts after which the agent exits. 0 or less: no limit.
        retry_max_wan: Option<u32>, "retry_max_wan" "-retry-max-wan", limit(), RESTART, of(|_| code(wan().max));
    }

    section GOSSIP {
        /// The key for gossip encryption: 16 or 32 bytes in base64, created with `lictor keygen`. It applies until
        /// `data_dir` contains a keyring; after that, keys are changed with `lictor keyring`.
        encrypt: Option<SmolStr>, "encrypt" "-encrypt", TEXT.format_as("key", "\"MDEyMzQ1Njc4OWFiY2RlZg==\""), RESTART;
        /// Refuse unencrypted messages if there is a key. Disable this only while a key is being rolled out.
        encrypt_verify_incoming: Option<bool>, "encrypt_verify_incoming", SWITCH, RESTART,
            of(|config| code(config.gossip.verify_incoming));
        /// Encrypt messages if there is a key. If this is disabled, members with `encrypt_verify_incoming` refuse the
        /// messages of this node.
        encrypt_verify_outgoing: Option<bool>, "encrypt_verify_outgoing", SWITCH, RESTART,
            of(|config| code(config.gossip.verify_outgoing));
        /// Keep the keys in memory only.
        disable_keyring_file: Option<bool>, "disable_keyring_file" "-disable-keyring-file", SWITCH, RESTART,
            of(|config| code(!config.gossip.keeps_keyring));
        /// How long the node remembers a failed member and tries to reach it. After that, the member must join again.
        /// `0s`: the default.
        reconnect_timeout: Option<Duration>, "reconnect_timeout", TIME, RESTART,
            of(|config| time(config.gossip.reconnect_timeout));
        /// The same for the WAN pool, the servers of all datacenters.
        reconnect_timeout_wan: Option<Duration>, "reconnect_timeout_wan", TIME, RESTART,
            of(|config| time(config.gossip.reconnect_timeout_wan));
        /// How long the node remembers a member that has left; at least 1 hour.
        left_timeout: Option<Duration>, "left_timeout", TIME, RESTART, of(|config| time(config.gossip.left_timeout));
        /// The share of all nodes that may turn critical within 10 seconds because gossip reports them as failed. If
        /// more fail together, the cause is rarely the nodes themselves. 1: no limit. The leader's setting applies.
        failing_nodes_share: Option<f64>, "failing_nodes_share", SHARE, RESTART,
            of(|config| code(config.gossip.failing_nodes_share));
    }

    section AUTOPILOT {
        /// Remove failed servers when others have replaced them.
        cleanup_dead_servers: Option<bool>, "autopilot.cleanup_dead_servers", SWITCH, RESTART,
            of(|config| code(config.autopilot.cleanup_dead_servers));
        /// Remove no failed server if fewer servers would remain.
        min_quorum: Option<u32>, "autopilot.min_quorum", number(), RESTART, of(|config| code(config.autopilot.min_quorum));
        /// A server is unhealthy if its last contact with the leader is longer ago.
        last_contact_threshold: Option<Duration>, "autopilot.last_contact_threshold", TIME, RESTART,
            of(|config| time(config.autopilot.last_contact_threshold));
        /// A server is unhealthy if its log is more entries behind.
        max_trailing_logs: Option<u64>, "autopilot.max_trailing_logs", number(), RESTART,
            of(|config| code(config.autopilot.max_trailing_logs));
        /// Only stored and returned.
        server_stabilization_time: Option<Duration>, "autopilot.server_stabilization_time", TIME, RESTART,
            of(|config| time(config.autopilot.server_stabilization_time));
    }

    section DNS {
        /// The domain that the agent answers for. The names in node certificates use it, too.
        domain: Option<SmolStr>, "domain" "-domain", TEXT, RESTART, of(|config| code(&config.dns.domain));
        /// A second domain with the same content.
        alt_domain: Option<SmolStr>, "alt_domain" "-alt-domain", TEXT, RESTART;
        /// DNS servers that resolve all other names, each as `ADDRESS` or `ADDRESS:PORT`. `tls://`, `https://` and `DOMAIN=` may precede
        /// it ([Recursors](../guides/dns-forwarding.md#recursors)). Without recursors, queries for other names are refused.
        recursors: Vec<SmolStr>, "recursors" "-recursor",
            TEXTS.format_as("list of addresses", "[\"127.0.0.3\"]"), RELOAD;
        /// An additional recursor.
        recursor: Option<SmolStr>, "recursor", IP, RELOAD;
        /// A file in the format of `resolv.conf`, whose name servers are further recursors. The agent follows its changes.
        recursors_file: Option<PathBuf>, "dns_config.recursors_file", PATH, RELOAD;
        /// How long after its TTL a cached answer is served while the recursors fail. `0s`: never.
        recursor_max_stale: Option<Duration>, "dns_config.recursor_max_stale", TIME, RELOAD,
            of(|config| time(config.dns.recursor_max_stale));
        /// The timeout of a query to one recursor.
        recursor_timeout: Option<Duration>, "dns_config.recursor_timeout", TIME, RELOAD,
            of(|config| time(config.dns.recursor_timeout));
        /// The order in which recursors are tried: as configured, random for each query, or by their recent response
        /// times. Recursors that failed recently are tried last.
        recursor_strategy: Option<SmolStr>, "dns_config.recursor_strategy",
            TEXT.format_as("`sequential`, `random` or `fastest`", "\"random\""), RELOAD, words("`sequential`");
        /// `false`: the cluster's names get SERVFAIL while the agent has no leader, or lags by five seconds.
        dns_allow_stale: Option<bool>, "dns_config.allow_stale", SWITCH, RELOAD, words("`true`");
        /// They get it once the agent's copy is this old.
        dns_max_stale: Option<Duration>, "dns_config.max_stale", TIME, RELOAD, words("only `discovery_max_stale` applies");
        /// Networks whose clients may use the recursors and the local names. This host always may. DNS accepts public networks in this list.
        recursion_networks: Vec<SmolStr>, "dns_config.recursion_networks", NETWORKS, RELOAD,
            words("loopback, private and link-local networks");
        /// [Local zones](../guides/dns-forwarding.md#local-names): the zone file for each domain.
        zone_files: Meta, "dns_config.zone_files",
            PAIRS.format_as("map of paths", "{\"corp.example\": \"/x\"}"), RELOAD;
        /// A hosts file to serve, such as `/etc/hosts`. The agent follows its changes.
        hosts_file: Option<PathBuf>, "dns_config.hosts_file", PATH, RELOAD;
        /// The TTL of answers about nodes.
        node_ttl: Option<Duration>, "dns_config.node_ttl", TIME, RELOAD, of(|config| time(config.dns.node_ttl));
        /// The TTL of answers about services, by service name. A name that ends in `*` matches by prefix. An exact
        /// match takes precedence, then the longest prefix.
        service_ttl: BTreeMap<SmolStr, Duration>, "dns_config.service_ttl", SERVICE_TTL, RELOAD, words("`0s` for all");
        /// Omit instances in the state `warning`. Critical ones are always omitted.
        only_passing: Option<bool>, "dns_config.only_passing", SWITCH, RELOAD,
            of(|config| code(config.dns.only_passing));
        /// Mark shortened UDP responses as truncated, so that clients retry over TCP.
        enable_truncate: Option<bool>, "dns_config.enable_truncate", SWITCH, RELOAD,
            of(|config| code(config.dns.enable_truncate));
        /// The maximum number of answer records over UDP, for clients that do not announce a larger message size
        /// (EDNS).
        udp_answer_limit: Option<usize>, "dns_config.udp_answer_limit", number(), RELOAD,
            of(|config| code(config.dns.udp_answer_limit));
        /// The maximum number of addresses in a response, over UDP and TCP. 0: no limit.
        a_record_limit: Option<usize>, "dns_config.a_record_limit", number(), RELOAD,
            of(|config| code(config.dns.a_record_limit));
        /// Write every name in full, without DNS name compression.
        disable_compression: Option<bool>, "dns_config.disable_compression", SWITCH, RELOAD,
            of(|config| code(config.dns.disable_compression));
        /// Add the `node_meta` of a node as TXT records to responses that name the node.
        node_meta_txt: Option<bool>, "dns_config.enable_additional_node_meta_txt", SWITCH, RELOAD,
            of(|config| code(config.dns.node_meta_txt));
        /// In SOA records: the time after which a secondary server checks for changes.
        soa_refresh: Option<u32>, "dns_config.soa.refresh", SECONDS, RELOAD, of(|config| code(config.dns.soa.refresh));
        /// In SOA records: the time after which it retries a failed check.
        soa_retry: Option<u32>, "dns_config.soa.retry", SECONDS, RELOAD, of(|config| code(config.dns.soa.retry));
        /// In SOA records: the time after which it gives up.
        soa_expire: Option<u32>, "dns_config.soa.expire", SECONDS, RELOAD, of(|config| code(config.dns.soa.expire));
        /// In SOA records: the TTL of the answer that a name does not exist.
        soa_min_ttl: Option<u32>, "dns_config.soa.min_ttl", SECONDS, RELOAD, of(|config| code(config.dns.soa.min_ttl));
        /// The maximum rate of UDP responses to each network outside this host. It prevents queries with forged
        /// addresses from flooding a victim. 0: no limit.
        dns_response_rate_limit: Option<f64>, "dns_config.response_rate_limit", DNS_RATE, RELOAD,
            of(|config| code(config.dns.responses.map_or(0.0, |rate| rate.interval.as_secs_f64().recip().round())));
    }

    section HTTP {
        /// Networks that may send requests that change something. Clients of a Unix socket do not belong to any
        /// network. It also applies to logins by gRPC.
        http_write_from: Vec<SmolStr>, "http_config.allow_write_http_from" "-allow-write-http-from", NETWORKS, RESTART,
            words("all networks");
        /// Requests are refused with status 403 if their path begins with one of these. So are [other routes to the same data](differences.md#blocked-endpoints).
        http_block_endpoints: Vec<String>, "http_config.block_endpoints",
            STRINGS.format_as("list of paths", "[\"/v1/x\"]"), RESTART;
        /// Further names by which a browser may call HTTP without a token, such as that of a reverse proxy. IP addresses, `localhost`, the
        /// node's name and the names in `domain` always work.
        http_allowed_hosts: Vec<SmolStr>, "http_config.allowed_hosts",
            TEXTS.format_as("list of names", "[\"registry.example\"]"), RESTART;
        /// Headers to add to every response. `Access-Control-Allow-Origin` also lets web pages of that origin write.
        http_response_headers: Meta, "http_config.response_headers http_api_response_headers", PAIRS, RESTART;
        /// The maximum total size of a request's headers, up to 61440. 0 or less: the default.
        http_max_header_bytes: Option<usize>, "http_config.max_header_bytes",
            limit().format_as("number of bytes", "4096"), RESTART, of(|config| code(config.http_limits.headers_bytes));
    }

    section PAGE {
        /// Serve the web UI.
        ui: Option<bool>, "ui_config.enabled ui" "-ui", SWITCH, RESTART, words("`false`; with `-dev` `true`");
        /// The path of the web UI.
        ui_path: Option<SmolStr>, "ui_config.content_path ui_content_path" "-ui-content-path", PATH_TEXT, RESTART,
            of(|config| code(&config.page.path));
        /// `service` is the URL of a service's dashboard in another program; `{{Service.Name}}` and `{{Datacenter}}`
        /// are replaced. Other keys have no effect.
        ui_dashboards: Meta, "ui_config.dashboard_url_templates",
            PAIRS.format_as("map of texts", "{\"service\": \"https://x/\"}"), RESTART;
    }

    section ENROLLMENT {
        /// On a sidecar: request a certificate from the servers, and connect to them over TLS.
        requests_certificate: Option<bool>, "auto_encrypt.tls", SWITCH, RESTART, OFF;
        /// On a server: issue certificates to sidecars that request them with `auto_encrypt.tls`.
        issues_certificates: Option<bool>, "auto_encrypt.allow_tls", SWITCH, RESTART, OFF;
        /// On a sidecar: request settings, a certificate, the gossip key and a token from the servers. Requires
        /// `server_addresses` and an introduction.
        requests_settings: Option<bool>, "auto_config.enabled", SWITCH, RESTART, OFF;
        /// The servers to request them from, with the port of servers. The cloud providers of `retry_join` work here,
        /// too.
        enrollment_servers: Vec<String>, "auto_config.server_addresses",
            HOSTS, RESTART;
        /// The introduction: a JWT that the servers accept. The environment variable `CONSUL_INTRO_TOKEN` takes
        /// precedence.
        intro_token: Option<SmolStr>, "auto_config.intro_token", TEXT, RESTART;
        /// A file with the introduction, which is read for each request.
        intro_token_file: Option<PathBuf>, "auto_config.intro_token_file", PATH, RESTART;
        /// Additional DNS names in the requested certificate. Names of nodes and services in the cluster's domain are
        /// refused.
        certificate_names: Vec<SmolStr>, "auto_encrypt.dns_san auto_config.dns_sans",
            TEXTS.format_as("list of names", "[\"host-a.example\"]"), RESTART;
        /// Additional IP addresses in the requested certificate.
        certificate_addresses: Vec<SmolStr>, "auto_encrypt.ip_san auto_config.ip_sans",
            TEXTS.format_as("list of addresses", "[\"127.0.0.7\"]"), RESTART;
        /// On a sidecar: what `lictor invite` has printed. The agent [joins with it](../operations/hosts.md#invitations), and
        /// needs it only at its first start.
        invitation: Option<SmolStr>, "auto_config.invitation" "-invitation",
            TEXT.format_as(
                "text",
                "\"lictor1.WyJ4IixudWxsLCJkYzEiLCJjb25zdWwiLFsiMTI3LjAuMC43OjgzMDAiXV0.Y2E.ijnq2xbV\"",
            ), RESTART;
        /// On a server: create invitations and admit hosts with them. Requires access control and TLS.
        accepts_invitations: Option<bool>, "auto_config.allow_invitations", SWITCH, RESTART, OFF;
        /// On a server: delete the issued tokens of a host that has not been in the catalog for this long. 0: never.
        forget_hosts_after: Option<Duration> = hours(30 * 24), "auto_config.forget_hosts_after", TIME, RESTART;
        /// On a server: accept introductions.
        accepts_introductions: Option<bool>, "auto_config.authorization.enabled", SWITCH, RESTART, OFF;
        /// Which introductions a server accepts: the fields of [`Config` of a `jwt` auth
        /// method](../operations/logins.md#logins-with-external-identities), and `claim_assertions`, a list of conditions such as
        /// `value.node == "${node}"`, all of which must hold.
        introductions: Option<Introductions>, "auto_config.authorization.static", INTRODUCTIONS, RESTART;
    }

    section ACCESS {
        /// Enable access control. Otherwise, every client may do everything. The older key `acl_datacenter` enables it,
        /// too.
        acl_enabled: Option<bool>, "acl.enabled", SWITCH, RESTART, of(|config| code(config.acl.settings.enabled));
        /// Whether requests that no rule covers are allowed.
        acl_default_policy: Option<SmolStr>, "acl.default_policy acl_default_policy",
            TEXT.format_as("`allow` or `deny`", "\"deny\""), RESTART,
            of(|config| code(if config.acl.settings.allows_by_default { "allow" } else { "deny" }));
        /// The rules of a sidecar that has had no contact with a leader for `policy_ttl`. `extend-cache`: use the last
        /// known tokens and policies. `allow`: allow everything except access control operations. `deny`: deny
        /// everything. `async-cache` means `extend-cache`.
        acl_down_policy: Option<SmolStr>, "acl.down_policy acl_down_policy",
            TEXT.format_as("`extend-cache`, `allow` or `deny`", "\"deny\""), RESTART,
            of(|config| code(config.acl.settings.down_policy.as_str()));
        /// The time without contact to a leader after which `down_policy` applies on a sidecar. The lowest value of the
        /// first three keys takes precedence over `acl_ttl`.
        acl_policy_ttl: Option<Duration>, "acl.policy_ttl acl.token_ttl acl.role_ttl acl_ttl", TIME, RESTART,
            of(|config| time(config.acl.settings.policy_ttl));
        /// Require the permission `list` to list keys, not only `read`.
        acl_key_list_policy: Option<bool>, "acl.enable_key_list_policy acl_enable_key_list_policy", SWITCH, RESTART,
            of(|config| code(config.acl.settings.key_list_policy));
        /// Store tokens that are set at runtime (`lictor acl set-agent-token`) in `data_dir`. They take precedence over
        /// tokens in configuration files.
        acl_token_persistence: Option<bool>, "acl.enable_token_persistence", SWITCH, RESTART,
            of(|config| code(config.acl.keeps_tokens));
        /// On servers outside the primary datacenter, replicate global tokens, and not only policies and roles.
        acl_token_replication: Option<bool>, "acl.enable_token_replication enable_acl_replication", SWITCH, RESTART,
            of(|config| code(config.acl.replicates_tokens));
        /// The datacenter that manages policies, roles and global tokens.
        primary_datacenter: Option<SmolStr>, "primary_datacenter acl_datacenter", TEXT, RESTART,
            words("the node's own");
        /// The secret of a token with full access, which the first leader adds to the registry. It can be any text; a
        /// UUID is hard to guess.
        acl_initial_management: Option<SmolStr>, "acl.tokens.initial_management acl.tokens.master acl_master_token",
            TEXT, RESTART;
        /// The secret of a token for DNS, which the first leader adds to the registry. It is also the default of `acl.tokens.dns`.
        acl_initial_dns: Option<SmolStr>, "acl.tokens.initial_dns", TEXT, RESTART;
        /// The names of policies that a restore [leaves as they are](snapshots.md#what-a-restore-changes), with their tokens.
        acl_keep_on_restore: Vec<SmolStr>, "acl.keep_on_restore", TEXTS, RESTART;
        /// The secret for requests without a token.
        acl_default_token: Option<SmolStr>, "acl.tokens.default acl_token", TEXT, RELOAD;
        /// The secret for the agent's own operations, such as registering its node.
        acl_agent_token: Option<SmolStr>, "acl.tokens.agent acl_agent_token", TEXT, RELOAD;
        /// A secret with full access to this agent and read access to all nodes. It is always valid, regardless of the
        /// servers.
        acl_recovery_token: Option<SmolStr>, "acl.tokens.agent_recovery acl.tokens.agent_master acl_agent_master_token",
            TEXT, RELOAD;
        /// The secret with which a server replicates data from the primary datacenter.
        acl_replication_token: Option<SmolStr>, "acl.tokens.replication acl_replication_token", TEXT, RELOAD;
        /// The secret with which a new datacenter creates its replication token in the primary one. It replicates in place of that
        /// token if the primary datacenter lacks it later.
        acl_replication_setup: Option<SmolStr>, "acl.tokens.replication_setup", TEXT, RESTART;
        /// The secret for registering services and checks from configuration files that have no `token`.
        acl_registration_token: Option<SmolStr>, "acl.tokens.config_file_service_registration", TEXT, RELOAD,
            words("`acl.tokens.default`");
        /// The secret for DNS queries, instead of `default`.
        acl_dns_token: Option<SmolStr>, "acl.tokens.dns", TEXT, RELOAD;
    }

    section LIMITS {
        /// Concurrent HTTP connections from one address. Further ones get status 429. 0: no limit.
        http_max_conns_per_client: Option<usize>, "limits.http_max_conns_per_client", limit(), RESTART,
            of(|config| code(config.http_limits.connections_per_client));
        /// Concurrent blocking queries from one address. Further ones get status 429. 0: no limit.
        http_max_watches_per_client: Option<usize>, "limits.http_max_watches_per_client", limit(), RESTART,
            words("no limit");
        /// The [memory that the agent plans with](../operations/sizing.md#the-memory-budget). Its caches and the shares of its clients
        /// derive from it. At least 67108864. 0: no limit.
        memory_budget: Option<usize>, "limits.memory_budget", SIZE.format_as("number of bytes", "268435456"), RESTART,
            words("the limit of its cgroup, or else the machine's memory");
        /// The [memory for the open requests](client-limits.md) of one address, at each of HTTP, gRPC and a server's port. All
        /// addresses together get four times as much, as far as `memory_budget` has room. At least 33554432. 0: no limit.
        request_memory_per_client: Option<usize>, "limits.request_memory_per_client",
            SIZE.format_as("number of bytes", "335544320"), RESTART,
            of(|config| code(config.http_limits.memory_per_client));
        /// Requests from one address. Further ones get status 429. All programs on a host share its address. 0 or less:
        /// no limit.
        http_rate_per_client: Option<f64>, "limits.http_rate_per_client", RATE, RESTART, words("no limit");
        /// The number of requests allowed in a burst after a pause.
        http_burst_per_client: Option<u32>, "limits.http_burst_per_client", number(), RESTART, words("twice the rate");
        /// Requests with one token. Further ones get status 429.
        http_rate_per_token: Option<f64>, "limits.http_rate_per_token", RATE, RESTART, words("no limit");
        /// The number of requests allowed in a burst after a pause.
        http_burst_per_token: Option<u32>, "limits.http_burst_per_token", number(), RESTART, words("twice the rate");
        /// The maximum size of a key's value, up to 4194304. -1: the highest possible value.
        kv_max_value_size: Option<usize>, "limits.kv_max_value_size", SIZE, RESTART,
            of(|config| code(config.http_limits.kv_value_bytes));
        /// The maximum size of a transaction's body, up to 4194304. -1: the highest possible value. Values below
        /// `kv_max_value_size` are raised to it.
        txn_max_req_len: Option<usize>, "limits.txn_max_req_len", SIZE.format_as("number of bytes", "1048576"), RESTART,
            of(|config| code(config.http_limits.transaction_bytes));
        /// The maximum number of operations in a transaction.
        txn_max_ops: Option<usize>, "limits.txn_max_ops", number(), RESTART,
            of(|config| code(config.http_limits.transaction_operations));
        /// Concurrent gRPC connections from one address. 0: no limit.
        grpc_max_conns_per_client: Option<usize>, "limits.grpc_max_conns_per_client", limit(), RESTART,
            of(|config| code(config.grpc_limits.per_client));
        /// Concurrent gRPC watch streams from one address. 0: no limit.
        grpc_max_streams_per_client: Option<usize>, "limits.grpc_max_streams_per_client", limit(), RESTART,
            of(|config| code(config.grpc_streams_per_client));
        /// Concurrent connections from one address to a server's port. Agents with different certificates are counted apart.
        /// 0: no limit.
        rpc_max_conns_per_client: Option<usize>, "limits.rpc_max_conns_per_client", limit(), RESTART,
            of(|config| code(config.rpc_limits.per_client));
        /// The time limit for the first data on a new connection to a server's port, including the TLS handshake. A busy
        /// server queues new connections, and the time begins after that queue. `0s`: the default.
        rpc_handshake_timeout: Option<Duration>, "limits.rpc_handshake_timeout", TIME, RESTART,
            of(|config| time(config.rpc_limits.first_data_timeout));
        /// Requests from this agent to the servers. 0 or less: no limit.
        rpc_rate: Option<f64>, "limits.rpc_rate", RATE, RESTART, words("no limit");
        /// The number of requests allowed in a burst after a pause, if `rpc_rate` is set. 0: the default.
        rpc_max_burst: Option<u32>, "limits.rpc_max_burst", limit(), RESTART,
            of(|_| code(with("limits { rpc_rate = 1 }").rpc_rate.map_or(0, |rate| rate.burst)));
        /// How long a request to the servers waits while they have no leader, or none can be reached. A lookup waits for
        /// two seconds at most, and then uses the agent's copy.
        rpc_hold_timeout: Option<Duration>, "performance.rpc_hold_timeout", TIME, RESTART,
            of(|config| time(config.rpc_timeouts.hold));
        /// How long a write waits for its response in total. After that its outcome is unknown. `0s`: the default.
        rpc_client_timeout: Option<Duration>, "limits.rpc_client_timeout", TIME, RESTART,
            of(|config| time(config.rpc_timeouts.response));
        /// What a server does with requests beyond the next two rates. `enforcing`: it refuses them with 429.
        /// `permissive`: it only counts them in `lictor_refused_total`.
        request_limits_mode: Option<SmolStr>, "limits.request_limits.mode",
            TEXT.format_as("`disabled`, `permissive` or `enforcing`", "\"enforcing\""), RELOAD, words("`disabled`");
        /// The reads that other nodes send to this server, with a burst of two seconds: of keys, and the lookups that a
        /// sidecar cannot answer from its copy. Blocking queries and transactions do not count. 0 or less: no limit.
        request_limits_read_rate: Option<f64>, "limits.request_limits.read_rate", RATE, RELOAD, words("no limit");
        /// The same for the writes at the leader. The registrations and checks of agents, deletions, the renewal and end of
        /// sessions, the release of locks, and access control are never refused.
        request_limits_write_rate: Option<f64>, "limits.request_limits.write_rate", RATE, RELOAD, words("no limit");
    }

    section WITHOUT_SERVERS {
        /// Up to which age the agent's copy answers catalog, health and DNS requests while it has no leader, or lags by five
        /// seconds. `0s`: never then.
        discovery_max_stale: Option<Duration> = hours(72), "discovery_max_stale", TIME, RESTART;
        /// Without a leader, the agent tells other hosts which of its instances have failed, and leaves theirs out of its lookups.
        /// See [Health without servers](outages.md#health-without-servers).
        discovery_hints: Option<bool> = true, "discovery_hints", SWITCH.format_as("true or false", "false"), RESTART;
        /// What happens to a service that is registered at this agent while no server answers. `queue`: the agent
        /// serves it immediately and registers it with the servers later. `refuse`: the registration fails.
        local_registrations: Option<SmolStr>, "local_registrations_without_servers",
            TEXT.format_as("`queue` or `refuse`", "\"refuse\""), RESTART, words("`queue`");
        /// If more than this share of a service's instances disappear together with their nodes within the window, they
        /// are still returned. Instances whose own checks fail are not.
        protection_threshold: Option<f64>, "discovery_protection.threshold", THRESHOLD, RESTART, of(|config| {
            let protection = with("discovery_protection {}").protection;
            let threshold = protection.map_or(0.0, |protection| protection.threshold);
            assert!(config.protection.is_none(), "it is off");
            format!("off; {} if the stanza exists", code(threshold))
        });
        /// The time window for `threshold`.
        protection_window: Option<Duration>, "discovery_protection.window", TIME, RESTART, of(|_| {
            with("discovery_protection {}").protection.map_or_default(|protection| time(protection.window))
        });
        /// Services of other datacenters, each as `DATACENTER:SERVICE`. The agent caches their instances for the time
        /// when the other datacenter is unreachable.
        cache_remote: Vec<String>, "cache.remote", STRINGS.format_as("list of texts", "[\"dc2:web\"]"), RESTART,
            of(|_| format!("none; at most {}", lictor_reads::MAX_CACHED_SERVICES));
        /// What a sidecar copies of the catalog: `all` of it, only the services and nodes that are `used` on its host, or
        /// `auto`: all of it up to 20,000 instances, the used ones above. See [Large
        /// registries](scale.md#large-registries).
        catalog_copy_mode: Option<SmolStr>, "catalog_copy.mode",
            TEXT.format_as("`auto`, `all` or `used`", "\"used\""), RESTART,
            words("`auto`");
        /// Services that a sidecar copies even if nobody uses them. A name that ends in `*` matches all services that
        /// begin with it.
        catalog_copy_prefetch: Vec<SmolStr>, "catalog_copy.prefetch",
            TEXTS.format_as("list of names", "[\"payments\", \"db-*\"]"),
            RESTART;
    }

    section HISTORY {
        /// Whether the servers keep former values of keys and a timeline of events. `false` also removes what they have kept.
        history_enabled: Option<bool> = true, "history.enabled", SWITCH.format_as("true or false", "false"), RESTART;
        /// How long entries are kept. At least one second.
        history_max_age: Option<Duration> = hours(7 * 24), "history.max_age", HISTORY_AGE, RESTART;
        /// The size of all entries on a server's disk, beyond which the oldest expire. At least 65536. A negative number: no
        /// limit.
        history_max_bytes: Option<usize> = 256 << 20, "history.max_bytes", HISTORY_SIZE, RESTART;
        /// Keys with these prefixes have no history. A list replaces the default. Adding a prefix removes its history.
        history_exclude_prefixes: Option<Vec<SmolStr>> = vec!["vault/".into()], "history.exclude_prefixes", PREFIXES, RESTART;
        /// Whether the values that a key has while a session holds it are left out.
        history_exclude_locked: Option<bool> = true, "history.exclude_locked",
            SWITCH.format_as("true or false", "false"), RESTART;
    }

    section UPGRADE {
        /// Keeps the cluster's level until `lictor operator upgrade finish`, so that servers can return to the previous release.
        upgrade_hold: Option<bool> = false, "upgrade.hold", SWITCH, RESTART;
    }

    section BACKUP {
        /// The time between two backups, at least a second. `"0s"`: no backups.
        backup_interval: Option<Duration>, "backup.interval", TIME, RESTART, words("`1h` if `backup` has any other key; otherwise no backups");
        /// The number of backups to keep. 0: all.
        backup_retain: Option<usize>, "backup.retain", number(), RESTART, words("`48`");
        /// A directory, or `s3://BUCKET/FOLDER`.
        backup_path: Option<SmolStr>, "backup.path", PATH_TEXT, RESTART, words("`backups` in `data_dir`");
        /// The URL of a service that is compatible with S3.
        backup_endpoint: Option<SmolStr>, "backup.s3.endpoint",
            TEXT.format_as("URL", "\"http://127.0.0.7\""), RESTART, words("AWS");
        /// The bucket's region. If the service names another one, that is used.
        backup_region: Option<SmolStr>, "backup.s3.region", TEXT, RESTART,
            words("`AWS_REGION`, `AWS_DEFAULT_REGION` or the profile's; else `us-east-1` with an `endpoint`, and the instance's region without");
        /// Where requests name the bucket: `HOST/BUCKET`, or with `virtual`, `BUCKET.HOST`.
        backup_addressing_style: Option<SmolStr>, "backup.s3.addressing_style",
            TEXT.format_as("`path` or `virtual`", "\"virtual\""), RESTART, words("`path`");
        /// How the service encrypts the backups.
        backup_encryption: Option<SmolStr>, "backup.s3.server_side_encryption",
            TEXT.format_as("`AES256`, `aws:kms` or `aws:kms:dsse`", "\"AES256\""), RESTART,
            words("`aws:kms` with a `kms_key_id`; otherwise the bucket's default");
        /// The ID, ARN or alias of the KMS key for that.
        backup_kms_key_id: Option<SmolStr>, "backup.s3.kms_key_id", TEXT, RESTART, words("the service's own key");
        /// The ID of an access key.
        backup_key_id: Option<SmolStr>, "backup.s3.access_key_id", TEXT, RESTART,
            words("as for [`provider=aws`](cloud-discovery.md)");
        /// Its secret.
        backup_secret_key: Option<SmolStr>, "backup.s3.secret_access_key", TEXT, RESTART;
    }

    section USAGE {
        /// Whether this agent counts lookups and requests, and reports them to the leader. A server without it takes no reports.
        usage_enabled: Option<bool> = true, "usage.enabled", SWITCH.format_as("true or false", "false"), RESTART;
    }

    section SERVICE_PROXY {
        /// Whether the agent proxies HTTP. `false` also closes the forwarded ports.
        proxy_enabled: Option<bool>, "service_proxy.enabled", SWITCH, RELOAD, words("only the forwarded ports are open");
        /// The address for HTTP. Every private address that reaches it can call the services.
        proxy_address: Option<SmolStr>, "service_proxy.address",
            TEXT.format_as("`IP:PORT`", "\"127.0.0.1:8581\""), RELOAD, words("`127.0.0.1:8580`");
        /// The service or prepared query for each TCP address. A port alone is on 127.0.0.1.
        proxy_forward: Meta, "service_proxy.forward", PAIRS.format_as("map of names", "{\"5432\": \"db\"}"), RELOAD;
        /// The proxy calls only the instances that this token may read.
        proxy_token: Option<SmolStr>, "service_proxy.token", TEXT, RELOAD, words("the token for DNS");
        /// Whether the proxy passes on requests that a browser sends for another site. A web server in front of it needs that.
        proxy_allow_cross_site: Option<bool>, "service_proxy.allow_cross_site", SWITCH, RELOAD, words("they get 403");
    }

    section MESH {
        /// Turns the mesh on, for good. Only a server with this setting reads `connect`, `config_entries` and `default_intention_policy`.
        mesh_enabled: Option<bool>, "mesh.enabled", SWITCH, RESTART, OFF;
        /// The services whose `sidecar_service` this agent serves itself, in place of `lictor connect proxy`.
        mesh_proxy_for: Vec<SmolStr>, "mesh.proxy_for", TEXTS, RESTART;
        /// Lets a further datacenter give up its mesh for that of a rebuilt primary. `lictor doctor` names the value.
        mesh_replace_with: Option<SmolStr>, "mesh.replace_with", TEXT, RESTART, words("it keeps its own");
    }

    section AGENTLESS {
        /// Whether this agent runs a share of the checks of external nodes and of the cluster's registrations.
        agentless_checks: Option<bool> = false, "agentless.checks", SWITCH, RELOAD;
        /// The only networks that these checks connect to. `checks` requires it.
        agentless_networks: Vec<SmolStr>, "agentless.networks", NETWORKS, RELOAD;
        /// A token with the templated policy `builtin/agentless`, for `checks`. Servers need none.
        agentless_token: Option<SmolStr>, "agentless.token", TEXT, RELOAD, words("the agent's token");
        /// Whether a service that is registered here with another host's address belongs to the cluster.
        agentless_registrations: Option<bool> = false, "agentless.registrations", SWITCH, RELOAD;
    }

    section DOCKER {
        /// Register the containers of this host by their labels.
        docker_enabled: Option<bool>, "docker.enabled", SWITCH, RELOAD, OFF;
        /// The unix socket of Docker or Podman, also for Docker checks.
        docker_socket: Option<PathBuf>, "docker.socket", PATH, RELOAD,
            words("that in `DOCKER_HOST`, otherwise `/var/run/docker.sock`");
        /// The token for registering the services of containers.
        docker_token: Option<SmolStr>, "docker.token", TEXT, RELOAD,
            words("`acl.tokens.default`, then `acl.tokens.agent`");
        /// Containers in this network are registered with their address in it, instead of with their published ports.
        docker_network: Option<SmolStr>, "docker.network", TEXT, RELOAD;
        /// Register only containers that have all of these labels, each as `KEY` or `KEY=VALUE`.
        docker_required_labels: Vec<SmolStr>, "docker.required_labels", TEXTS, RELOAD;
        /// Also register containers by registrator's `SERVICE_*` variables and labels.
        docker_registrator: Option<bool>, "docker.registrator", SWITCH.format_as("true or false", "false"), RELOAD,
            words("`true`");
    }

    section CHECKS {
        /// Allow all checks to run commands, including those registered over HTTP. Every program on this host that may register a
        /// check can then run any command as the agent's user. Other hosts need a token, under ACLs that deny.
        enable_script_checks: Option<bool>, "enable_script_checks" "-enable-script-checks", SWITCH, RESTART, OFF;
        /// Allow checks from configuration files to run commands.
        enable_local_script_checks: Option<bool>, "enable_local_script_checks" "-enable-local-script-checks",
            SWITCH, RESTART, OFF;
        /// Neither store nor log the output of this agent's checks.
        discard_check_output: Option<bool> = false, "discard_check_output", SWITCH, RELOAD;
        /// The maximum delay before a check's new output is written to the registry if its status is the same. Status
        /// changes are written immediately.
        check_update_interval: Option<Duration> = minutes(5), "check_update_interval", TIME, RESTART;
    }

    section LOG {
        /// The minimum level of the messages to log.
        log_level: Option<SmolStr>, "log_level" "-log-level",
            TEXT.format_as("`trace`, `debug`, `info`, `warn` or `err`", "\"debug\""), RELOAD,
            of(|config| code(&config.log.level));
        /// Write each line as a JSON object.
        log_json: Option<bool>, "log_json" "-log-json", SWITCH, RESTART, of(|config| code(config.log.json));
        /// A file to which the log is also written. A name without an extension gets `.log`. In a directory, which ends
        /// in `/`, the file is `consul.log`. The names of rotated files contain the time.
        log_file: Option<SmolStr>, "log_file" "-log-file", PATH_TEXT, RESTART;
        /// The log is rotated before the file exceeds this size. 0 or less: no limit.
        log_rotate_bytes: Option<i64>, "log_rotate_bytes" "-log-rotate-bytes",
            number().format_as("number of bytes", "4096"), RESTART, words("`0`");
        /// The log is rotated after this time.
        log_rotate_duration: Option<Duration>, "log_rotate_duration" "-log-rotate-duration", TIME, RESTART,
            of(|_| time(crate::resolve::LOG_ROTATE_AFTER));
        /// The number of rotated files to keep. 0: all; -1: none.
        log_rotate_max_files: Option<i64>, "log_rotate_max_files" "-log-rotate-max-files", number(), RESTART,
            words("`0`");
        /// Also send the log to the local syslog.
        enable_syslog: Option<bool>, "enable_syslog" "-syslog", SWITCH, RESTART, OFF;
        /// The facility of the messages for syslog, such as `DAEMON` or `LOCAL7`.
        syslog_facility: Option<SmolStr>, "syslog_facility", TEXT.format_as("facility", "\"DAEMON\""), RESTART,
            words("`LOCAL0`");
        /// The datagram socket of syslog.
        syslog_socket: Option<PathBuf>, "syslog_socket", PATH, RESTART, words("`/dev/log`");
    }

    section TELEMETRY {
        /// The address of statsd, which receives metrics over UDP.
        statsd_address: Option<SmolStr>, "telemetry.statsd_address statsd_addr", METRIC_SINK, RESTART;
        /// The address of statsite, which receives metrics over TCP.
        statsite_address: Option<SmolStr>, "telemetry.statsite_address statsite_addr", METRIC_SINK, RESTART;
        /// The address of DogStatsD, which receives metrics over UDP, or the path of its datagram socket:
        /// `unix:///PATH`.
        dogstatsd_addr: Option<SmolStr>, "telemetry.dogstatsd_addr dogstatsd_addr", METRIC_SINK, RESTART;
        /// Tags that all metrics for DogStatsD have, each as `NAME:VALUE`.
        dogstatsd_tags: Vec<SmolStr>, "telemetry.dogstatsd_tags dogstatsd_tags",
            TEXTS.format_as("list of texts", "[\"env:prod\"]"), RESTART;
        /// If this is not `0s`, the metrics for Prometheus include those with Consul's names. They do not expire.
        prometheus_retention_time: Option<Duration> = Duration::ZERO, "telemetry.prometheus_retention_time", TIME,
            RESTART;
        /// The first part of Consul's names.
        metrics_prefix: Option<SmolStr>, "telemetry.metrics_prefix statsite_prefix", TEXT, RESTART, words("`consul`");
        /// Do not add the host's name to the names of gauges. Statsd and statsite get `consul.HOST.runtime.alloc_bytes`
        /// otherwise, and Prometheus gets both names.
        disable_hostname: Option<bool>, "telemetry.disable_hostname", SWITCH, RESTART, OFF;
        /// Which of Consul's names to report: `+PREFIX` includes the names with this prefix, `-PREFIX` excludes them.
        /// The longest matching prefix applies.
        prefix_filter: Vec<SmolStr>, "telemetry.prefix_filter",
            TEXTS.format_as("list of rules", "[\"-consul.http\", \"+consul.http.GET\"]"), RESTART;
        /// Whether names are reported that no rule in `prefix_filter` matches.
        filter_default: Option<bool>, "telemetry.filter_default", SWITCH, RESTART, words("`true`");
    }

    section TRACES {
        /// The collector that receives traces by gRPC: `http://HOST:PORT`, or `https` if the system trusts its
        /// certificate. Without a collector, the agent records no traces.
        otlp_endpoint: Option<SmolStr>, "traces.otlp_endpoint",
            TEXT.format_as("address", "\"http://127.0.0.1:4317\""), RESTART;
        /// The share of requests to trace, of those that arrive without a trace context. If the client sends one
        /// (`traceparent`), the client's decision applies.
        trace_ratio: Option<f64>, "traces.sample_ratio", TRACE_RATIO, RESTART, words("`1`");
        /// Headers to send to the collector, such as the credentials for a hosted service.
        otlp_headers: Meta, "traces.headers", PAIRS, RESTART;
    }

    others {
        file: Option<PathBuf>,
        dev: Option<bool>,
        audit_enabled: Option<bool>,
        audit_path: Option<PathBuf>,
        audit_rotate_bytes: Option<i64>,
        audit_rotate_duration: Option<Duration>,
        audit_rotate_max_files: Option<i64>,
        acl_datacenter: Option<bool>,
        tls: BTreeMap<String, SmolStr>,
        services: Vec<ServiceDefinition>,
        checks: Vec<CheckRegistration>,
        watches: Vec<lictor_watch::Definition>,
        mesh_keys: Vec<serde_json::Map<String, serde_json::Value>>,
        ignored: Vec<String>,
        warnings: Vec<String>,
    }
}
