//! Fills in defaults and validates the merged settings.

use std::{
    path::{PathBuf, is_separator},
    time::Duration,
};

use lictor_agent::{OfflineRegistrations, ScriptChecks};
use lictor_base::{
    cluster::ClusterId,
    consul_version::{ConsulVersion, UnknownVersion},
};
use lictor_cloud_join::Source;
use lictor_reads::{MAX_CACHED_SERVICES, RemoteService};
use lictor_registry::{model::AGENTLESS_NODE, model::Locality, state::Protection};
use lictor_sys::timed_files;
use uuid::Uuid;

use super::{
    Config, Join, LateAddresses, Log, LogFile, RoleConfig, changed_defaults::changed_defaults, error::ConfigError,
    host::Host, layer::Partial, platform, warnings,
};
use crate::sections::{
    acl, agentless, audit, autopilot, backup, catalog_copy,
    dns::dns_settings,
    docker, enrollment, gossip, http, limits,
    listen::{advertise, bind_address, listen, sidecar_ports, tagged_addresses},
    mesh, networks, providers, service_proxy, syslog, telemetry, tls, traces,
};

const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const PROTECTION_WINDOW: Duration = Duration::from_mins(1);
/// Maximum length of a node name, in bytes. Names that do not fit into
/// a DNS label (RFC 1035, section 2.3.4) cannot be looked up over DNS.
const NAME_BYTES_MAX: usize = 128;
pub(super) const LOG_ROTATE_AFTER: Duration = Duration::from_hours(24);
/// The file name that Consul's own tools expect in a log directory.
const LOG_FILE_NAME: &str = "consul.log";
const RAFT_MULTIPLIER_MAX: u32 = 10;

pub(super) type Resolved<T> = Result<T, ConfigError>;

/// Creates a configuration from the merged settings.
pub fn resolve(given: Partial, host: Host) -> Resolved<Config> {
    let given = enrollment::with_invitation(given)?;
    platform::check(&given, host)?;
    let dev = given.dev.unwrap_or(false);
    let role = role(&given, dev)?;
    let is_server = role != RoleConfig::Sidecar;

    let bind = bind_address(&given, dev, host)?;
    let node_name = node_name(&given)?;
    let datacenter = datacenter(&given)?;
    let listen = listen(&given, bind, is_server, host)?;
    let dns = dns_settings(&given, &datacenter, &node_name, &listen, host)?;

    let in_wan_pool = is_server && listen.serf_wan > 0;
    let acl = acl::acl(&given, &datacenter, &node_name, is_server)?;
    let mesh = mesh::mesh(&given, &acl.settings, is_server)?;
    let mut ignored = warnings::ignored(&given, in_wan_pool);
    ignored.retain(|key| mesh.switch.is_none() || !mesh::is_consul_key(key));
    let mut warnings = warnings::warnings(&given, &listen, &node_name, host);
    warnings.extend(platform::warning(is_server && !dev));
    warnings.extend(mesh::warning(&given, is_server));
    let request_limits = limits::requests(&given)?;
    let http_limits = limits::http(&given)?;
    let rpc_rate = limits::rpc_rate(&given)?;
    let advertise = advertise(&given, bind, host)?;
    // Any host can advertise the address of another, but cannot bind to it.
    let own_address = if bind.is_unspecified() { advertise } else { bind };
    let rpc = is_server.then_some((own_address, listen.server).into());
    let holder = lictor_net::tls::Holder { node_name: node_name.clone(), rpc };

    let mut config = Config {
        values: given.values(),
        node_id: node_id(&given)?,
        locality: locality(&given),
        consul_version: dns.consul_version,
        rejoin_age_max: given.server_rejoin_age_max.filter(|age| !age.is_zero()),
        expected_cluster: expected_cluster(&given)?,
        role,
        advertise,
        tagged_addresses: tagged_addresses(&given, host)?,
        sidecar_ports: sidecar_ports(&given)?,
        script_checks: script_checks(&given),
        without_servers: without_servers(&given)?,
        protection: protection(&given)?,
        tls: tls::settings(&given, holder, &datacenter, &dns.domain.to_string(), &listen)?,
        enrollment: enrollment::enrollment(&given, is_server, host)?,
        dns,
        gossip: gossip::gossip(&given)?,
        autopilot: autopilot::autopilot(&given),
        allowed: networks::allowed(&given)?,
        acl,
        mesh,
        audit: audit::audit(&given)?,
        backup: if is_server { backup::backup(&given, dev, host)? } else { None },
        telemetry: telemetry::telemetry(&given),
        traces: traces::traces(&given)?,
        listen,
        late_addresses: LateAddresses::of(&given, host),
        http_access: http::access(&given)?,
        page: http::page(&given, dev)?,
        remote_copies: remote_copies(&given, &datacenter)?,
        catalog_copy: catalog_copy::catalog_copy(&given)?,
        docker: docker::docker(&given)?,
        service_proxy: service_proxy::service_proxy(&given)?,
        agentless: agentless::access(&given)?,
        log: log(&given)?,
        join: join_lan(&given, host)?,
        join_wan: join_wan(&given, in_wan_pool, host)?,
        rpc_timeouts: limits::rpc_timeouts(&given),
        rpc_limits: limits::rpc(&given),
        grpc_limits: limits::grpc(&given),
        grpc_streams_per_client: limits::grpc_streams(&given),
        memory_budget: limits::memory_budget(&given)?,
        pid_file: given.pid_file.clone(),
        enable_debug: given.enable_debug.unwrap_or(dev),
        node_name,
        node_meta: given.node_meta.clone(),
        datacenter,
        data_dir: if dev { None } else { given.data_dir.clone() },
        http_limits,
        rpc_rate,
        request_limits,
        services: Vec::new(),
        checks: Vec::new(),
        watches: Vec::new(),
        leave_on_terminate: given.leave_on_terminate.unwrap_or(!is_server),
        skip_leave_on_interrupt: given.skip_leave_on_interrupt.unwrap_or(is_server),
        ignored,
        warnings,
        changed_defaults: Vec::new(),
    };
    config.changed_defaults = changed_defaults(&given, &config);
    Ok(Config { services: given.services, checks: given.checks, watches: given.watches, ..config })
}

pub(super) fn consul_version(given: &Partial) -> Resolved<ConsulVersion> {
    let parsed = given.consul_version.as_deref().map_or(Ok(ConsulVersion::default()), str::parse);
    parsed.map_err(|error: UnknownVersion| ConfigError::setting("consul_version", error.to_string()))
}

/// The services in `cache.remote`, each written as `DATACENTER:SERVICE`.
fn remote_copies(given: &Partial, own: &str) -> Resolved<Vec<RemoteService>> {
    let invalid = |problem: String| ConfigError::setting("cache.remote", problem);
    if given.cache_remote.len() > MAX_CACHED_SERVICES {
        return Err(invalid(format!("{} services, more than {MAX_CACHED_SERVICES}", given.cache_remote.len())));
    }
    let service = |text: &String| match text.split_once(':') {
        Some((datacenter, service)) if !datacenter.is_empty() && !service.is_empty() && !service.contains(':') => {
            if datacenter.eq_ignore_ascii_case(own) {
                return Err(invalid(format!("{text:?} is in this datacenter, which is always copied (remove it)")));
            }
            Ok(RemoteService { datacenter: datacenter.into(), service: service.into() })
        }
        _ => Err(invalid(format!("invalid value {text:?} (write DATACENTER:SERVICE, such as \"dc2:payments\")"))),
    };
    given.cache_remote.iter().map(service).collect()
}

pub(super) fn protection(given: &Partial) -> Resolved<Option<Protection>> {
    let Some(threshold) = given.protection_threshold else { return Ok(None) };
    if !(0.0..1.0).contains(&threshold) {
        let problem = format!("{threshold} is out of range (give 0 to less than 1, such as 0.5)");
        return Err(ConfigError::setting("discovery_protection.threshold", problem));
    }
    let window = given.protection_window.unwrap_or(PROTECTION_WINDOW);
    Ok(Some(Protection { threshold, window }))
}

fn without_servers(given: &Partial) -> Resolved<OfflineRegistrations> {
    match given.local_registrations.as_deref() {
        None | Some("queue") => Ok(OfflineRegistrations::Queue),
        Some("refuse") => Ok(OfflineRegistrations::Refuse),
        Some(other) => {
            let problem = format!("invalid value {other:?} (give \"queue\" or \"refuse\")");
            Err(ConfigError::setting("local_registrations_without_servers", problem))
        }
    }
}

fn script_checks(given: &Partial) -> ScriptChecks {
    match (given.enable_script_checks.unwrap_or(false), given.enable_local_script_checks.unwrap_or(false)) {
        (true, _) => ScriptChecks::Everywhere,
        (false, true) => ScriptChecks::FromFiles,
        (false, false) => ScriptChecks::Off,
    }
}

fn role(given: &Partial, dev: bool) -> Resolved<RoleConfig> {
    let bootstrap = given.bootstrap.unwrap_or(false);
    let expect = given.bootstrap_expect.unwrap_or(0);
    if !given.server.unwrap_or(dev) {
        let problem = "only a server can form a cluster (add -server)";
        return match (bootstrap, expect) {
            (true, _) => Err(ConfigError::setting("-bootstrap", problem)),
            (_, 1..) => Err(ConfigError::setting("-bootstrap-expect", problem)),
            _ => Ok(RoleConfig::Sidecar),
        };
    }

    if bootstrap && expect > 1 {
        return Err(ConfigError::setting(
            "-bootstrap",
            format!("cannot be combined with -bootstrap-expect={expect} (give only one)"),
        ));
    }
    let raft_multiplier = given.raft_multiplier.unwrap_or(1);
    if !(1..=RAFT_MULTIPLIER_MAX).contains(&raft_multiplier) {
        let problem = format!("{raft_multiplier} is not between 1 and {RAFT_MULTIPLIER_MAX}");
        return Err(ConfigError::setting("performance.raft_multiplier", problem));
    }
    if !dev && given.data_dir.is_none() {
        return Err(ConfigError::setting("-data-dir", "a server needs a data directory (or -dev to store nothing)"));
    }

    let expect = if bootstrap || (dev && expect == 0) { 1 } else { expect };
    // Zero selects the default, as in Consul.
    let snapshot_entries = given.raft_snapshot_threshold.filter(|entries| *entries > 0);
    Ok(RoleConfig::Server { expect, raft_multiplier, snapshot_entries, kept_entries: given.raft_trailing_logs })
}

pub(crate) fn locality(given: &Partial) -> Option<Box<Locality>> {
    Locality::new(given.region.clone().unwrap_or_default(), given.zone.clone().unwrap_or_default())
}

pub(crate) fn node_name(given: &Partial) -> Resolved<String> {
    let name = match &given.node_name {
        Some(name) => name.trim().to_string(),
        None => host_name().ok_or_else(|| ConfigError::setting("-node", "the host has no name (give one)"))?,
    };
    let printable = |c: char| c == ' ' || !(c.is_control() || c.is_whitespace());
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(printable) {
        let problem = format!(
            "invalid node name {name:?} (1 to {NAME_BYTES_MAX} bytes on one line; for DNS, use letters, digits and dashes)"
        );
        return Err(ConfigError::setting("-node", problem));
    } else if name.eq_ignore_ascii_case(AGENTLESS_NODE) {
        return Err(ConfigError::setting("-node", format!("the node name {name:?} is reserved (choose another one)")));
    }
    Ok(name)
}

fn host_name() -> Option<String> {
    Some(lictor_sys::host::name()).filter(|name| !name.is_empty())
}

fn datacenter(given: &Partial) -> Resolved<String> {
    let name = given.datacenter.as_deref().unwrap_or("dc1").to_lowercase();
    let allowed = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(allowed) {
        let problem = format!("invalid datacenter name {name:?} (letters, digits, dashes and underscores)");
        return Err(ConfigError::setting("-datacenter", problem));
    }
    Ok(name)
}

fn node_id(given: &Partial) -> Resolved<Option<Uuid>> {
    let Some(text) = &given.node_id else { return Ok(None) };
    let id = Uuid::parse_str(text);
    id.map(Some)
        .map_err(|_| ConfigError::setting("-node-id", format!("invalid UUID {text:?} (omit it to get a new one)")))
}

fn expected_cluster(given: &Partial) -> Resolved<Option<ClusterId>> {
    let Some(text) = given.expected_cluster_id.as_ref().filter(|text| !text.is_empty()) else { return Ok(None) };
    let problem = format!("invalid UUID {text:?} (give the output of `lictor operator cluster-id`)");
    text.parse().map(Some).map_err(|_| ConfigError::setting("expected_cluster_id", problem))
}

fn join_lan(given: &Partial, host: Host) -> Resolved<Join> {
    Ok(Join {
        start: join_targets("-join", &given.start_join, host)?,
        retry: join_targets("-retry-join", &given.retry_join, host)?,
        providers: providers::sources(&given.retry_join, host),
        interval: retry_interval(given.retry_interval),
        max: given.retry_max.unwrap_or(0),
    })
}

/// Only servers are in the WAN pool. On other nodes `start_join_wan` is an error, as in Consul, and `retry_join_wan` is
/// ignored.
fn join_wan(given: &Partial, in_pool: bool, host: Host) -> Resolved<Join> {
    if !in_pool && !given.start_join_wan.is_empty() {
        let problem = "only servers with a WAN port join the WAN pool (add -server, or remove this)";
        return Err(ConfigError::setting("-join-wan", problem));
    }
    if !in_pool {
        return Ok(Join::default());
    }

    Ok(Join {
        start: join_targets("-join-wan", &given.start_join_wan, host)?,
        retry: join_targets("-retry-join-wan", &given.retry_join_wan, host)?,
        providers: providers::sources(&given.retry_join_wan, host),
        interval: retry_interval(given.retry_interval_wan),
        max: given.retry_max_wan.unwrap_or(0),
    })
}

/// The entries without a cloud provider, with their templates expanded.
fn join_targets(setting: &'static str, entries: &[String], host: Host) -> Resolved<Vec<String>> {
    let mut targets = Vec::new();
    for entry in entries.iter().filter(|entry| !Source::is_source(entry)) {
        targets.extend(host.expand(setting, entry)?.split_whitespace().map(String::from));
    }
    Ok(targets)
}

fn retry_interval(given: Option<Duration>) -> Duration {
    given.unwrap_or(RETRY_INTERVAL).max(Duration::from_secs(1))
}

fn log(given: &Partial) -> Resolved<Log> {
    let level = given.log_level.as_deref().unwrap_or("info").to_lowercase();
    if !["trace", "debug", "info", "warn", "err", "error"].contains(&level.as_str()) {
        let problem = format!("invalid log level {level:?} (give trace, debug, info, warn or err)");
        return Err(ConfigError::setting("-log-level", problem));
    }
    let json = given.log_json.unwrap_or(false);
    Ok(Log { level: level.into(), json, file: log_file(given)?, syslog: syslog::syslog(given)? })
}

/// The log file, as in Consul: a directory gets a file with a fixed name, and a name without an extension gets `.log`.
fn log_file(given: &Partial) -> Resolved<Option<LogFile>> {
    let Some(written) = given.log_file.as_deref() else { return Ok(None) };
    let mut path = PathBuf::from(written);
    if written.ends_with(is_separator) || timed_files::metadata(&path).is_ok_and(|found| found.is_dir()) {
        path.push(LOG_FILE_NAME);
    } else if path.extension().is_none() {
        path.set_extension("log");
    }

    let rotate_bytes = given.log_rotate_bytes.and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(0);
    let keep = match given.log_rotate_max_files.unwrap_or(0) {
        0 => None,
        count => Some(usize::try_from(count).unwrap_or(0)),
    };
    let rotate_after = given.log_rotate_duration.filter(|after| !after.is_zero()).unwrap_or(LOG_ROTATE_AFTER);
    Ok(Some(LogFile { path, rotate_bytes, rotate_after, keep }))
}
