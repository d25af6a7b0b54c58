//! The sections of the page, and the rows of settings with their own code: TLS, the audit log, and the
//! definitions of services, checks and watches.

use lictor_agent::OUTPUT_MAX;
use lictor_registry::model::Weights;

use super::{NOTHING, OFF, Row, Section, code, of, time, words};
use crate::{
    resolve::LOG_ROTATE_AFTER,
    settings::{
        kinds::{Format, RELOAD, RESTART, format},
        table::*,
    },
};

const TEXT: Format = format("text", "\"x\"");
const TEXTS: Format = format("list of texts", "[\"x\"]");
const FLAG: Format = format("true or false", "true");
const NUMBER: Format = format("number", "7");
const BYTES: Format = format("number of bytes", "4096");
const TIME: Format = format("time", "\"36h\"");
const PATH: Format = format("path", "\"/x\"");
const PAIRS: Format = format("map of texts", "{\"a\": \"x\"}");
const HEADERS: Format = format("map of lists", "{\"x-a\": [\"x\"]}");

macro_rules! rows {
    ($($key:literal $flag:literal, $kind:expr, $default:expr, $reload:expr; $meaning:literal)*) => {
        &[$(Row {
            keys: $key, flag: $flag, kind: $kind, documented_default: $default, reload: $reload, meaning: $meaning
        }),*]
    };
}

pub const SECTIONS: &[Section] = &[
    Section { title: "The node", intro: "", rows: NODE },
    Section {
        title: "Addresses",
        intro: "Addresses can be templates in Consul's template language (go-sockaddr), without variables and loops: \
                `{{ GetInterfaceIP \"eth0\" }}`, `{{ GetPrivateIP }}`, `{{ GetAllInterfaces | include \"network\" \
                \"10.0.0.0/8\" | attr \"address\" }}`. If a template has no result, a port for clients stays closed \
                until it has one, and an advertised address counts as not set. For the ports between agents, this is \
                an error. Tagged addresses are the addresses that the node advertises for certain networks.",
        rows: ADDRESSES,
    },
    Section {
        title: "Ports",
        intro: "0 or less disables a port. `ports.serf_lan` and `ports.server` cannot be disabled.",
        rows: PORTS,
    },
    Section {
        title: "Joining",
        intro: "A member is given as `HOST`, `HOST:PORT` or an IP address. The default port is that of the pool. A \
                host name stands for all its addresses. One member that answers is enough, because it knows the \
                others.",
        rows: JOINING,
    },
    Section {
        title: "Gossip",
        intro: "Gossip maintains the list of members in a pool and detects failures.",
        rows: GOSSIP,
    },
    Section {
        title: "Autopilot",
        intro: "The cluster's first configuration, as in Consul: the leader stores it unless the cluster has other values than the \
                defaults. Later changes need `lictor operator autopilot set-config`.",
        rows: AUTOPILOT,
    },
    Section { title: "DNS", intro: "", rows: DNS },
    Section { title: "HTTP", intro: "", rows: HTTP },
    Section { title: "The web UI", intro: "[The web UI](../guides/web-ui.md) describes its content.", rows: PAGE },
    Section {
        title: "TLS",
        intro: "`tls.*` stands for five stanzas: `tls.internal_rpc` (between servers, and from sidecars to servers), \
                `tls.https`, `tls.grpc`, `tls.dns` (encrypted DNS), and `tls.defaults`, which applies to the settings that the others do not \
                have. The older keys at the top level apply if the stanzas do not have the setting. A reload reads the \
                files again, but cannot enable or disable TLS between nodes. \
                [Protecting a cluster](../operations/protect.md) describes how to create and roll out certificates.",
        rows: TLS,
    },
    Section {
        title: "Certificates from the servers",
        intro: "Servers can issue certificates to sidecars, and settings to those with an introduction: \
                [Certificates](certificates.md#certificates-from-the-servers). Interfaces with a certificate \
                in the settings above keep it.",
        rows: ENROLLMENT,
    },
    Section {
        title: "Access control",
        intro: "[Access control](../operations/access-control.md) describes how to enable it.",
        rows: ACCESS,
    },
    Section {
        title: "Limits",
        intro: "Limits for clients. Each agent counts separately, by the client's address; of IPv6 addresses, only the \
                first 64 bits count. -1 means no limit.",
        rows: LIMITS,
    },
    Section {
        title: "Without servers",
        intro: "How an agent behaves while no leader is known, or after many nodes fail at the same time.",
        rows: WITHOUT_SERVERS,
    },
    Section {
        title: "History",
        intro: "What the servers keep of [past changes](../operations/history.md). The leader's settings apply, so give all servers the same.",
        rows: HISTORY,
    },
    Section {
        title: "Upgrades",
        intro: "[A way back](../operations/upgrade.md#keep-a-way-back) during an upgrade. Give all servers the same setting. Sidecars ignore it.",
        rows: UPGRADE,
    },
    Section {
        title: "Backups",
        intro: "[Backups by the leader](../operations/backup.md#backups-by-the-leader). Give all servers the same settings. Sidecars ignore them.",
        rows: BACKUP,
    },
    Section {
        title: "Usage",
        intro: "What [`lictor consumers` and `lictor top`](../guides/drains.md#who-uses-a-service) show.",
        rows: USAGE,
    },
    Section {
        title: "Service proxy",
        intro: "[Calling services by name](../guides/service-proxy.md) describes it.",
        rows: SERVICE_PROXY,
    },
    Section {
        title: "Service mesh",
        intro: "[The service mesh](mesh.md) describes it. Give all servers the same settings.",
        rows: MESH,
    },
    Section {
        title: "Agentless",
        intro: "[Services without an agent](../guides/agentless.md) describes it.",
        rows: AGENTLESS,
    },
    Section { title: "Containers", intro: "[Containers](../guides/containers.md) describes the labels.", rows: DOCKER },
    Section {
        title: "Checks",
        intro: "These settings apply to all checks of an agent. [Fields of a check](#fields-of-a-check) has the \
                settings of a single check.",
        rows: CHECKS,
    },
    Section { title: "The log", intro: "The agent logs to standard output.", rows: LOG },
    Section {
        title: "The audit log",
        intro: "The audit log has one line of JSON for each HTTP request. There can be one sink, with or without a \
                name: `sink \"file\" { … }`.",
        rows: AUDIT,
    },
    Section {
        title: "Metrics",
        intro: "Agents can send metrics under Consul's names to statsd, statsite and DogStatsD, and add them to those \
                for Prometheus: [Metrics](metrics.md#consuls-names). An unknown key of this stanza is a warning, not \
                an error.",
        rows: TELEMETRY,
    },
    Section {
        title: "Traces",
        intro: "Agents can send traces of requests to a collector that supports the OpenTelemetry protocol (OTLP): \
                [Traces](../operations/traces.md). The slim sidecar does not support traces.",
        rows: TRACES,
    },
];

const TLS: &[Row] = rows! {
    "tls.*.ca_file ca_file" "", PATH, NOTHING, RELOAD;
    "The certificates of the trusted CAs, in PEM format. This path and the next three may begin with `${config_dir}/`, the directory \
     of the file that has the setting."
    "tls.*.ca_path ca_path" "", PATH, NOTHING, RELOAD;
    "A directory of such files."
    "tls.*.cert_file cert_file" "", PATH, NOTHING, RELOAD;
    "This node's certificate and any intermediate certificates. With a certificate, servers accept TLS at their port."
    "tls.*.key_file key_file" "", PATH, NOTHING, RELOAD;
    "The private key of the certificate."
    "tls.*.tls_min_version tls_min_version" "", format("`TLSv1_2` or `TLSv1_3`", "\"TLSv1_3\""), words("`TLSv1_2`"),
        RELOAD;
    "The minimum TLS version. Older versions are accepted here, but mean 1.2."
    "tls.*.tls_cipher_suites tls_cipher_suites" "",
        format("names, separated by commas", "\"TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384\""), words("all"), RELOAD;
    "The only cipher suites for TLS 1.2. Lictor has those with ECDHE, and with AES-GCM or ChaCha20."
    "tls.*.verify_incoming verify_incoming" "", FLAG, OFF, RELOAD;
    "Require clients to have a certificate issued by the CA."
    "verify_incoming_rpc" "", FLAG, words("`verify_incoming`"), RELOAD;
    "The older key for `tls.internal_rpc.verify_incoming`. It takes precedence over `tls.defaults`."
    "verify_incoming_https" "", FLAG, words("`verify_incoming`"), RELOAD;
    "The older key for `tls.https.verify_incoming`. It takes precedence over `tls.defaults`."
    "tls.*.verify_outgoing verify_outgoing" "", FLAG, OFF, RELOAD;
    "Connect to other nodes only over TLS, and only if their certificate was issued by the CA. Applies to \
     `internal_rpc`."
    "tls.*.verify_server_hostname verify_server_hostname" "", FLAG, OFF, RELOAD;
    "Require the name `server.DATACENTER.DOMAIN` in the certificate of a server that this node connects to. Applies to \
     `internal_rpc`."
};

const AUDIT: &[Row] = rows! {
    "audit.enabled" "", FLAG, words("`true` if there is a sink"), RESTART;
    "Write the audit log."
    "audit.sink.path" "", PATH, NOTHING, RESTART;
    "The file."
    "audit.sink.type" "", format("`file`", "\"file\""), words("`file`"), RESTART;
    "No other type is available."
    "audit.sink.format" "", format("`json`", "\"json\""), words("`json`"), RESTART;
    "No other format is available."
    "audit.sink.rotate_bytes" "", BYTES, words("`0`"), RESTART;
    "The log is rotated before the file exceeds this size. 0: no limit."
    "audit.sink.rotate_duration" "", TIME, of(|_| time(LOG_ROTATE_AFTER)), RESTART;
    "The log is rotated after this time."
    "audit.sink.rotate_max_files" "", NUMBER, words("`0`"), RESTART;
    "The number of rotated files to keep. 0: all; -1: none."
};

/// Services, checks and watches in configuration files. Their keys are relative to the stanza.
pub const DEFINITIONS: &[Section] = &[
    Section {
        title: "Fields of a service",
        intro: "Each `service` is one instance; `services` is a list of them. The body of `/v1/agent/service/register` \
                has the same fields, written like `EnableTagOverride`. Names, tags and key-value pairs have \
                [limits](scale.md#limits).",
        rows: SERVICE,
    },
    Section {
        title: "Fields of a check",
        intro: "A `check` inside a service belongs to that instance. At the top level, it belongs to the node, or to \
                the instance in `service_id`. One of these fields determines its kind: `http`, `tcp`, `udp`, `grpc`, \
                `h2ping`, `args`, `docker_container_id`, `alias_service`, `alias_node` or `os_service`. Without any of \
                them, it is a TTL check: clients report its status, at least once per `ttl`.",
        rows: CHECK,
    },
    Section {
        title: "Fields of a watch",
        intro: "`watches` is a list. After each change of the watched data, and once at startup, the agent runs a \
                program or sends a request to a URL. A program reads JSON on its standard input. Exactly one of \
                `args`, `handler` and `http_handler_config` is required. Programs of watches do not require \
                `enable_script_checks`.",
        rows: WATCH,
    },
];

const SERVICE: &[Row] = rows! {
    "name" "", TEXT, words("required"), RELOAD;
    "The name of the service."
    "id" "", TEXT, words("`name`"), RELOAD;
    "The ID of the instance. If several definitions have the same ID, the last one applies."
    "tags" "", TEXTS, NOTHING, RELOAD;
    "Tags by which clients can select instances; in DNS, `TAG.NAME.service.consul`."
    "address" "", TEXT, words("the node's"), RELOAD;
    "The address of the instance."
    "port" "", NUMBER, words("`0`"), RELOAD;
    "The port of the instance. 0: none."
    "ports" "", format("list of `name`, `port` and `default`", "[{\"name\": \"http\", \"port\": 80}]"), NOTHING, RELOAD;
    "Several ports, instead of `port`; in DNS, `NAME.service.PORT.port.consul`. Other lookups get the one with \
     `default = true`, or else the first."
    "locality.region" "", TEXT, words("none; in xDS and `lictor.v1`, the node's"), RELOAD;
    "The region of the instance."
    "locality.zone" "", TEXT, words("none; in xDS and `lictor.v1`, the node's"), RELOAD;
    "The zone of the instance."
    "meta" "", PAIRS, NOTHING, RELOAD;
    "Key-value pairs: at most 64, with keys of letters, digits, dashes and underscores."
    "tagged_addresses.*.address" "", TEXT, NOTHING, RELOAD;
    "The address of the instance in the network `*`, such as `wan`."
    "tagged_addresses.*.port" "", NUMBER, words("`0`"), RELOAD;
    "The port of the instance in this network."
    "weights.passing" "", NUMBER, of(|_| code(Weights::default().passing)), RELOAD;
    "The weight in SRV records while all checks pass, 1 to 65535."
    "weights.warning" "", NUMBER, of(|_| code(Weights::default().warning)), RELOAD;
    "The weight while a check is in the state `warning`, 0 to 65535."
    "enable_tag_override" "", FLAG, OFF, RELOAD;
    "Keep tags that other clients write to the registry. Otherwise, the agent restores its own."
    "check checks" "", format("check, or list of them", "{\"ttl\": \"10s\"}"), NOTHING, RELOAD;
    "The checks of the instance."
    "token" "", TEXT, words("`acl.tokens.default`"), RELOAD;
    "The secret for registering the instance."
    "kind" "", format("`connect-proxy` or a gateway's", "\"mesh-gateway\""), NOTHING, RELOAD;
    "The role of the instance in the service mesh. This field and the following ones are also stored while the \
     mesh is off."
    "proxy" "", format("map", "{\"destination_service_name\": \"web\"}"), NOTHING, RELOAD;
    "The settings of a proxy, as in Consul. A `connect-proxy` requires `destination_service_name`."
    "connect.native" "", FLAG, OFF, RELOAD;
    "Whether the service works in a mesh without a proxy."
    "connect.sidecar_service" "", format("service", "{\"port\": 21000}"), NOTHING, RELOAD;
    "A proxy for this instance, which is registered and deregistered together with it. All its fields are optional."
    "socket_path" "", PATH, NOTHING, RELOAD;
    "The Unix socket on which the instance listens."
};

const CHECK: &[Row] = rows! {
    "name" "", TEXT, words("`Service 'NAME' check` inside a service; otherwise required if there is no `id`"), RELOAD;
    "A name for display."
    "id check_id" "", TEXT, words("`service:ID` inside a service, with a number if there are several; otherwise \
     `name`"), RELOAD;
    "The ID, unique on the node. If several definitions have the same ID, the last one applies."
    "notes" "", TEXT, NOTHING, RELOAD;
    "A description for display."
    "service_id" "", TEXT, words("the node"), RELOAD;
    "The instance that the check belongs to. A check inside a service always belongs to that service."
    "status" "", format("`passing`, `warning` or `critical`", "\"passing\""), words("`critical`"), RELOAD;
    "The status until the results reach a threshold. Any other text means critical."
    "interval" "", TIME, words("required unless it is a TTL or alias check"), RELOAD;
    "The time between two runs. The first run starts at a random time within the first interval, and within a minute."
    "timeout" "", TIME, words("`10s`; `30s` for checks that start a process"), RELOAD;
    "The maximum duration of a run."
    "ttl" "", TIME, NOTHING, RELOAD;
    "How long a reported status is valid. After that, the check is critical. Not allowed together with `interval`."
    "http" "", TEXT, NOTHING, RELOAD;
    "A URL to request. Status 2xx is passing, 429 is warning, any other is critical. Up to ten redirects are followed. \
     A user name and password in the URL are sent with Basic authentication. Outputs and logs show neither the password nor the values of the query."
    "method" "", TEXT, words("`GET`"), RELOAD;
    "The method of the HTTP request."
    "header" "", HEADERS, NOTHING, RELOAD;
    "The headers of the HTTP request."
    "body" "", TEXT, NOTHING, RELOAD;
    "The body of the HTTP request."
    "disable_redirects" "", FLAG, OFF, RELOAD;
    "Evaluate redirects as the result instead of following them."
    "expect_status" "", format("list of numbers", "[200, 204]"), words("2xx"), RELOAD;
    "The status codes that pass. Any other is critical. With a code of 3xx, no redirect is followed."
    "expect_body" "", TEXT, NOTHING, RELOAD;
    "A [regular expression](../applications/check.md#say-what-you-expect) that the first 256 KiB of the body must contain. \
     Otherwise the check is critical."
    "tcp" "", TEXT, NOTHING, RELOAD;
    "`HOST:PORT` to open a connection to."
    "tcp_use_tls" "", FLAG, OFF, RELOAD;
    "Use TLS."
    "udp" "", TEXT, NOTHING, RELOAD;
    "`HOST:PORT` to send a datagram to. No response is passing; an error because the port is closed is critical."
    "grpc" "", TEXT, NOTHING, RELOAD;
    "`HOST:PORT` or `HOST:PORT/SERVICE` of a gRPC health service to query."
    "grpc_use_tls" "", FLAG, OFF, RELOAD;
    "Use TLS."
    "h2ping" "", TEXT, NOTHING, RELOAD;
    "`HOST:PORT` to send an HTTP/2 ping to."
    "h2ping_use_tls" "", FLAG, words("`true`"), RELOAD;
    "Use TLS."
    "tls_server_name" "", TEXT, words("the host in the URL or address"), RELOAD;
    "The expected name in the server's certificate."
    "tls_skip_verify" "", FLAG, OFF, RELOAD;
    "Accept any certificate."
    "args script_args" "", TEXTS, NOTHING, RELOAD;
    "A program and its arguments, run without a shell. Exit code 0 is passing, 1 is warning, any other is critical. \
     Requires `enable_script_checks` or `enable_local_script_checks`."
    "docker_container_id" "", TEXT, NOTHING, RELOAD;
    "A Docker container in which `args` runs."
    "shell" "", TEXT, NOTHING, RELOAD;
    "Stored and returned, but has no effect."
    "alias_service" "", TEXT, NOTHING, RELOAD;
    "The ID of an instance. The check has the worst status of the checks of that instance and its node."
    "alias_node" "", TEXT, words("this node"), RELOAD;
    "The node of that instance. Without `alias_service`, the check has the status of that node."
    "os_service" "", TEXT, NOTHING, RELOAD;
    "A systemd unit, or a service of Windows. `active` is passing, a transitional state such as `activating` is warning, any other is critical."
    "tag" "", TEXT, NOTHING, RELOAD;
    "The instance [has this tag](../applications/primary.md) while the check passes. The check then has no effect on its \
     health, and `status` and `deregister_critical_service_after` do not apply."
    "success_before_passing" "", NUMBER, words("`0`"), RELOAD;
    "The number of consecutive successes before the check is passing."
    "failures_before_warning" "", NUMBER, words("`failures_before_critical`"), RELOAD;
    "The number of consecutive failures before the check is warning."
    "failures_before_critical" "", NUMBER, words("`0`"), RELOAD;
    "The number of consecutive failures before the check is critical."
    "deregister_critical_service_after" "", TIME, words("never"), RELOAD;
    "If the check is critical for longer than this, its instance is deregistered; by the leader if the node no longer \
     exists."
    "output_max_size" "", BYTES, of(|_| code(OUTPUT_MAX)), RELOAD;
    "How much of the output is stored, up to 65536."
    "token" "", TEXT, words("`acl.tokens.default`"), RELOAD;
    "The secret for registering the check. A check inside a service uses the service's token."
};

const WATCH: &[Row] = rows! {
    "type" "", format("word", "\"nodes\""), words("required"), RELOAD;
    "The data to watch: `service`, `services`, `nodes`, `checks`, `key`, `keyprefix` or `event`."
    "service" "", TEXT, NOTHING, RELOAD;
    "The service (`service`, `checks`)."
    "tag" "", format("text, or list of texts", "[\"x\"]"), NOTHING, RELOAD;
    "Only instances with all of these tags (`service`)."
    "passingonly" "", FLAG, OFF, RELOAD;
    "Only instances whose checks all pass (`service`)."
    "state" "", TEXT, NOTHING, RELOAD;
    "Only checks in this state (`checks`)."
    "name" "", TEXT, NOTHING, RELOAD;
    "Only events with this name (`event`)."
    "filter" "", TEXT, NOTHING, RELOAD;
    "Only entries that match this expression (`service`, `services`, `nodes`, `checks`)."
    "key" "", TEXT, NOTHING, RELOAD;
    "The key (`key`)."
    "prefix" "", TEXT, NOTHING, RELOAD;
    "The prefix of the keys (`keyprefix`)."
    "datacenter" "", TEXT, words("the node's"), RELOAD;
    "The datacenter (all types except `event`)."
    "stale" "", FLAG, OFF, RELOAD;
    "Accept data that may be outdated (all types except `event`)."
    "token" "", TEXT, words("`acl.tokens.default`"), RELOAD;
    "The secret for the requests."
    "args" "", TEXTS, NOTHING, RELOAD;
    "A program and its arguments, run without a shell."
    "handler" "", TEXT, NOTHING, RELOAD;
    "A shell command."
    "handler_type" "", format("`script` or `http`", "\"script\""), words("determined by the other fields"), RELOAD;
    "The kind of handler."
    "http_handler_config.path" "", format("URL", "\"http://x/\""), words("required"), RELOAD;
    "The URL to send changes to."
    "http_handler_config.method" "", TEXT, words("`POST`"), RELOAD;
    "The method of the request."
    "http_handler_config.header" "", HEADERS, NOTHING, RELOAD;
    "The headers of the request."
    "http_handler_config.timeout" "", TIME, words("`10s`"), RELOAD;
    "The timeout of the request."
    "http_handler_config.tls_skip_verify" "", FLAG, OFF, RELOAD;
    "Accept any certificate."
};

/// Flags without a setting in files.
pub const FLAGS: &[(&str, &str)] = &[
    (
        "-config-file",
        "A file, `.json` or `.hcl`, or a directory whose files are read in order of their names. Can be repeated.",
    ),
    ("-config-dir", "The same as `-config-file`."),
    ("-config-format", "`json` or `hcl`: the format of all files, regardless of their names."),
    ("-hcl", "Settings in HCL, as in a file. They are read after the files. Can be repeated."),
    (
        "-dev",
        "Run a single server for development. It stores nothing on disk, listens only on this host, and serves the web \
         UI.",
    ),
];

/// Consul's flags that have no effect.
pub const IGNORED_FLAGS: &[&str] = &[
    "-check_output_max_size",
    "-default-query-time",
    "-disable-host-node-id",
    "-max-query-time",
    "-primary-gateway",
    "-protocol",
    "-raft-protocol",
    "-rejoin",
    "-ui-dir",
];

/// Consul's flags that are refused, like the keys with the same names.
pub const REFUSED_FLAGS: &[&str] = &["-non-voting-server", "-read-replica", "-segment"];

/// Keys of a service or check that have no effect.
pub const IGNORED_IN_DEFINITIONS: &[&str] = &["namespace", "ns", "partition"];
