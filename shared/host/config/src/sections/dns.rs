//! The settings of the DNS server.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use hickory_proto::rr::Name;
use lictor_base::{consul_version::ConsulVersion, network::Network};
use lictor_net::{
    limits::Rate,
    sources::{LOOPBACK, Sources},
};
use lictor_registry::state::Requester;
use smol_str::SmolStr;

pub use super::recursors::{InvalidRecursor, Recursor, RecursorStrategy};
use super::{limits, networks, recursors, tls};
use crate::{
    Listen,
    error::ConfigError,
    host::Host,
    layer::Partial,
    resolve::{Resolved, consul_version, locality, protection},
};

/// The settings of the DNS interface. [`Settings::default`] has Consul's defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The domain this interface is authoritative for; see [`domain`].
    pub domain: Name,
    /// A second domain with the same content.
    pub alt_domain: Option<Name>,
    /// The local datacenter.
    pub datacenter: SmolStr,
    /// The settings that select instances.
    pub host: lictor_reads::Host,
    /// The TTL of node and address records.
    pub node_ttl: Duration,
    /// The TTLs of service records, by lower-case service name. A key that ends in `*` matches by prefix. An exact
    /// match wins, then the longest prefix; without a match the TTL is 0.
    pub service_ttl: BTreeMap<SmolStr, Duration>,
    /// Limit on the answer records over UDP if the client did not announce (by EDNS)
    /// that it accepts more than 512 bytes.
    pub udp_answer_limit: usize,
    /// Limit on the address records of a response over any transport; 0: no limit.
    pub a_record_limit: usize,
    /// Set TC in responses with removed records. If this is off, clients use the partial
    /// response and do not retry over TCP.
    pub enable_truncate: bool,
    /// Omit instances in the warning state, too.
    pub only_passing: bool,
    /// The version of Consul whose answers apply.
    pub consul_version: ConsulVersion,
    /// Add TXT records with the node's metadata to answers that name a node.
    pub node_meta_txt: bool,
    /// Write all names uncompressed.
    pub disable_compression: bool,
    /// The timers in SOA records.
    pub soa: Soa,
    /// The servers for names outside our domain; empty: such queries are refused.
    pub recursors: Vec<Recursor>,
    /// A `resolv.conf` with further recursors.
    pub recursors_file: Option<PathBuf>,
    /// How long after its TTL an answer of the recursors is served while they fail.
    pub recursor_max_stale: Duration,
    /// The files of the local zones, by origin.
    pub zone_files: BTreeMap<Name, PathBuf>,
    /// A hosts file to serve.
    pub hosts_file: Option<PathBuf>,
    /// The addresses that get any answer, with those of `recursion_networks`.
    pub sources: Sources,
    /// Whether the encrypted ports require a client certificate, and so accept all addresses.
    pub verifies_clients: bool,
    /// The age from which a view that is not current gives no answers; `None`: as for the other interfaces.
    pub max_stale: Option<Duration>,
    /// The networks whose clients may use the recursors.
    pub recursion_networks: Vec<Network>,
    /// The rate limit of UDP responses to each network other than this host; `None`: no limit.
    pub responses: Option<Rate>,
    /// Timeout of a query to one recursor.
    pub recursor_timeout: Duration,
    /// The order in which recursors are tried.
    pub recursor_strategy: RecursorStrategy,
}

/// The timers in SOA records (RFC 1035, section 3.3.13), in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Soa {
    /// Interval at which a secondary server checks for changes.
    pub refresh: u32,
    /// Interval between retries after a failed check.
    pub retry: u32,
    /// Time without a successful check after which the zone expires.
    pub expire: u32,
    /// TTL of negative answers (RFC 2308) and of the SOA record itself.
    pub min_ttl: u32,
}

impl Default for Soa {
    fn default() -> Self {
        Self { refresh: 3600, retry: 600, expire: 86_400, min_ttl: 0 }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            domain: domain("consul.").expect("a valid domain"),
            alt_domain: None,
            datacenter: "dc1".into(),
            host: lictor_reads::Host::default(),
            node_ttl: Duration::ZERO,
            service_ttl: BTreeMap::new(),
            udp_answer_limit: 3,
            a_record_limit: 0,
            enable_truncate: false,
            only_passing: false,
            consul_version: ConsulVersion::default(),
            node_meta_txt: true,
            disable_compression: false,
            soa: Soa::default(),
            recursors: Vec::new(),
            recursors_file: None,
            // RFC 8767, section 5, suggests one to three days.
            recursor_max_stale: Duration::from_hours(24),
            zone_files: BTreeMap::new(),
            hosts_file: None,
            sources: Sources::default(),
            verifies_clients: false,
            max_stale: None,
            recursion_networks: LOOPBACK.to_vec(),
            responses: None,
            recursor_timeout: Duration::from_secs(2),
            recursor_strategy: RecursorStrategy::default(),
        }
    }
}

impl Settings {
    /// The settings after a reload: `new`, except for those that need a restart.
    pub fn reloaded(&self, new: &Self) -> Self {
        let Self { domain, alt_domain, datacenter, host, consul_version, .. } = self.clone();
        Self { domain, alt_domain, datacenter, host, consul_version, ..new.clone() }
    }

    /// Whether recursors or files answer for names outside our domains.
    pub fn has_other_names(&self) -> bool {
        !self.recursors.is_empty() || !self.zone_files.is_empty() || self.hosts_file.is_some()
    }

    /// The settings for the names of another datacenter.
    pub fn of_datacenter(&self, datacenter: &str) -> Self {
        Self { datacenter: datacenter.into(), ..self.clone() }
    }

    /// The TTL of a service's records, in seconds.
    pub fn service_ttl(&self, service: &str) -> u32 {
        if self.service_ttl.is_empty() {
            return 0;
        }
        let service = service.to_ascii_lowercase();
        let by_prefix = || {
            let prefixes = self.service_ttl.iter().filter_map(|(key, ttl)| Some((key.strip_suffix('*')?, ttl)));
            prefixes.filter(|(prefix, _)| service.starts_with(prefix)).max_by_key(|(prefix, _)| prefix.len())
        };
        self.service_ttl.get(service.as_str()).or_else(|| by_prefix().map(|(_, ttl)| ttl)).map_or(0, seconds)
    }
}

/// A TTL in seconds.
pub fn seconds(ttl: &Duration) -> u32 {
    // RFC 2181, section 8: at most 2^31 - 1.
    u32::try_from(ttl.as_secs()).unwrap_or(u32::MAX).min(i32::MAX as u32)
}

/// A text that is not a domain name (RFC 1035, section 2.3.4), or is the root.
#[derive(Debug, thiserror::Error)]
#[error(
    "domain: invalid domain name {0:?}: labels of 1 to 63 characters separated by dots, at most 255 in total (try \
     \"consul.\")"
)]
pub struct InvalidDomain(String);

/// Parses a domain name and converts it to lower case; a trailing dot is optional.
pub fn domain(text: &str) -> Result<Name, InvalidDomain> {
    let mut labels = text.trim_suffix('.').split('.');
    let name = labels.try_fold(Name::root(), |name, label| name.append_label(label.as_bytes()));
    name.map(|name| name.to_lowercase()).map_err(|_| InvalidDomain(text.into()))
}

/// The settings, with defaults for those that are not given.
pub(crate) fn dns_settings(
    given: &Partial,
    datacenter: &str,
    node_name: &str,
    listen: &Listen,
    host: Host,
) -> Resolved<Settings> {
    let default = Settings::default();
    let domain = |setting, text: &Option<SmolStr>| match text {
        None => Ok(None),
        Some(text) => self::domain(text).map(Some).map_err(|error| ConfigError::setting(setting, error.to_string())),
    };
    let alt_domain = domain("-alt-domain", &given.alt_domain)?;
    let domain = domain("-domain", &given.domain)?.unwrap_or(default.domain);
    let own_domains = Vec::from_iter(alt_domain.iter().chain([&domain]));
    let recursors = recursors::recursors(given, &own_domains, listen, host)?;
    let zone_files = zone_files(given, &own_domains)?;
    let recursion_networks = limits::recursion_networks(given)?;
    let requester = Requester::new(node_name, locality(given).as_deref(), &given.node_meta);
    Ok(Settings {
        domain,
        alt_domain,
        datacenter: datacenter.into(),
        host: lictor_reads::Host { requester, protection: protection(given)? },
        node_ttl: given.node_ttl.unwrap_or(default.node_ttl),
        service_ttl: given.service_ttl.clone(),
        udp_answer_limit: given.udp_answer_limit.unwrap_or(default.udp_answer_limit),
        a_record_limit: given.a_record_limit.unwrap_or(default.a_record_limit),
        enable_truncate: given.enable_truncate.unwrap_or(default.enable_truncate),
        only_passing: given.only_passing.unwrap_or(default.only_passing),
        consul_version: consul_version(given)?,
        node_meta_txt: given.node_meta_txt.unwrap_or(default.node_meta_txt),
        disable_compression: given.disable_compression.unwrap_or(default.disable_compression),
        recursors,
        recursors_file: given.recursors_file.clone(),
        recursor_max_stale: given.recursor_max_stale.unwrap_or(default.recursor_max_stale),
        zone_files,
        hosts_file: given.hosts_file.clone(),
        sources: networks::sources(given)?.with(&recursion_networks),
        verifies_clients: tls::verifies_clients(given, "dns"),
        max_stale: max_stale(given),
        recursion_networks,
        responses: limits::dns_responses(given),
        recursor_timeout: given.recursor_timeout.unwrap_or(default.recursor_timeout),
        recursor_strategy: recursors::strategy(given)?,
        soa: Soa {
            refresh: given.soa_refresh.unwrap_or(default.soa.refresh),
            retry: given.soa_retry.unwrap_or(default.soa.retry),
            expire: given.soa_expire.unwrap_or(default.soa.expire),
            min_ttl: given.soa_min_ttl.unwrap_or(default.soa.min_ttl),
        },
    })
}

fn max_stale(given: &Partial) -> Option<Duration> {
    if given.dns_allow_stale == Some(false) {
        return Some(Duration::ZERO);
    }
    // Zero selects the default, as in Consul. Many files repeat that default, which is ten years.
    given.dns_max_stale.filter(|limit| !limit.is_zero() && *limit < given.values().discovery_max_stale)
}

fn zone_files(given: &Partial, own_domains: &[&Name]) -> Resolved<BTreeMap<Name, PathBuf>> {
    let mut files = BTreeMap::new();
    for (text, path) in &given.zone_files {
        let problem = |why: &str| ConfigError::setting("dns_config.zone_files", format!("{text:?} {why}"));
        let origin = recursors::host_name(text).ok_or_else(|| problem("is not a domain (such as corp.example)"))?;
        if let Some(own) = own_domains.iter().find(|own| own.zone_of(&origin)) {
            return Err(problem(&format!("is in {own}, which the catalog answers (choose another domain)")));
        }
        if files.insert(origin, path.as_str().into()).is_some() {
            return Err(problem("is given in two spellings (remove one)"));
        }
    }
    Ok(files)
}
