//! The settings of the HTTP interface: limits, response headers, allowed networks, the web UI, and unix sockets.

use http::{HeaderName, HeaderValue};
use lictor_base::network::{Network, NoNetwork};
use lictor_net::{limits::Rate, sources::Sources};
pub use lictor_sys::unix_sockets::Ownership;
use smol_str::SmolStr;

use super::networks;
use crate::{error::ConfigError, layer::Partial};

/// A response header for clients: the addresses of nodes in
/// other datacenters are WAN addresses (`translate_wan_addrs`).
const TRANSLATE_ADDRESSES: HeaderName = HeaderName::from_static("x-consul-translate-addresses");
/// Default limit on the total size of a request's headers, in bytes.
const HEADERS_BYTES: usize = 32 * 1024;
/// Default limit on the value of a key and on the body of a transaction, in bytes.
const VALUE_BYTES: usize = 512 * 1024;
/// Default limit on the operations in a transaction.
const TRANSACTION_OPERATIONS: usize = 128;

/// The resource limits, per client and in total.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Concurrent connections; further ones get 503. The limit is lower if the process has few file descriptors.
    pub connections: usize,
    /// Concurrent connections of one address (`http_max_conns_per_client`); further ones get 429.
    pub connections_per_client: usize,
    /// Size of a key's value in bytes (`kv_max_value_size`).
    pub kv_value_bytes: usize,
    /// Size of a transaction's body in bytes (`txn_max_req_len`).
    pub transaction_bytes: usize,
    /// Number of operations in a transaction (`txn_max_ops`).
    pub transaction_operations: usize,
    /// Total size of a request's headers in bytes (`http_config.max_header_bytes`); larger ones get 431.
    pub headers_bytes: usize,
    /// Concurrent blocking queries of one address (`http_max_watches_per_client`); further ones get 429. `None`: only
    /// the limits on connections and memory apply.
    pub watches_per_client: Option<usize>,
    /// Bytes for the open requests of one address (`request_memory_per_client`); further ones get 429. The ports with gRPC have the
    /// same limit. The default has room for a Prometheus that follows 5,000 services of another datacenter.
    pub memory_per_client: usize,
    /// Request rate of one address (`http_rate_per_client`, `http_burst_per_client`); requests above it get 429.
    /// `None`, the default: no limit. No value fits all hosts, because all applications of a host share the loopback
    /// address, and the burst of requests after a failure must be answered.
    pub rate_per_client: Option<Rate>,
    /// Request rate of one token (`http_rate_per_token`, `http_burst_per_token`). `None` by default, because hundreds
    /// of instances of an application may share a token.
    pub rate_per_token: Option<Rate>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 16 * 1024,
            connections_per_client: 200,
            kv_value_bytes: VALUE_BYTES,
            transaction_bytes: VALUE_BYTES,
            transaction_operations: TRANSACTION_OPERATIONS,
            headers_bytes: HEADERS_BYTES,
            watches_per_client: None,
            memory_per_client: 160 << 20,
            rate_per_client: None,
            rate_per_token: None,
        }
    }
}

/// Access restrictions and response headers. The default has neither.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// Requests to paths with these prefixes are rejected (`block_endpoints`).
    pub blocked: Vec<String>,
    /// The networks from which writes are allowed (`allow_write_http_from`); empty: any.
    /// A unix socket belongs to no network.
    pub write_from: Vec<Network>,
    /// The addresses that need no protection.
    pub sources: Sources,
    /// Further names for browsers (`allowed_hosts`), without a dot at the end.
    pub hosts: Vec<String>,
    /// Headers added to every response (`response_headers`), unless the response already has them.
    pub response_headers: Vec<(HeaderName, HeaderValue)>,
    /// Whether answers about other datacenters have their WAN addresses (`translate_wan_addrs`).
    pub translates_wan: bool,
}

/// The settings of the page (`ui_config`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    pub is_on: bool,
    /// Its path, which starts and ends with a slash.
    pub path: String,
    /// The URL of an external dashboard for a service, with the placeholders
    /// `{{Service.Name}}` and `{{Datacenter}}`; empty: none.
    pub dashboard: String,
}

impl Default for Page {
    fn default() -> Self {
        Self { is_on: false, path: "/ui/".into(), dashboard: String::new() }
    }
}

/// Access restrictions and response headers of the HTTP interface (`http_config`).
pub(crate) fn access(given: &Partial) -> Result<Access, ConfigError> {
    let header = |(name, value): (&SmolStr, &SmolStr)| match (name.parse(), value.as_bytes().try_into()) {
        (Ok(name), Ok(value)) => Ok((name, value)),
        _ => {
            let problem = format!("{name:?}: {value:?}: invalid header (letters, digits and dashes; one line)");
            Err(ConfigError::setting("http_config.response_headers", problem))
        }
    };
    let network = |text: &SmolStr| {
        text.parse()
            .map_err(|error: NoNetwork| ConfigError::setting("http_config.allow_write_http_from", error.to_string()))
    };

    if let Some(path) = given.http_block_endpoints.iter().find(|path| !path.starts_with('/')) {
        let problem = format!("invalid path {path:?} (start it with a slash: /v1/agent)");
        return Err(ConfigError::setting("http_config.block_endpoints", problem));
    }
    let mut response_headers =
        given.http_response_headers.iter().map(header).collect::<Result<Vec<_>, ConfigError>>()?;
    if given.translate_wan_addrs == Some(true) {
        response_headers.push((TRANSLATE_ADDRESSES, HeaderValue::from_static("true")));
    }
    Ok(Access {
        blocked: given.http_block_endpoints.clone(),
        write_from: given.http_write_from.iter().map(network).collect::<Result<_, ConfigError>>()?,
        sources: networks::sources(given)?,
        hosts: given.http_allowed_hosts.iter().map(|name| allowed_host(name)).collect::<Result<_, _>>()?,
        response_headers,
        translates_wan: given.translate_wan_addrs == Some(true),
    })
}

fn allowed_host(name: &str) -> Result<String, ConfigError> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    if name.is_empty() || name.starts_with('.') || !name.chars().all(is_plain) {
        let problem =
            format!("invalid name {name:?} (write it without a scheme, a port or a wildcard: registry.example)");
        return Err(ConfigError::setting("http_config.allowed_hosts", problem));
    }
    Ok(name.trim_end_matches('.').to_owned())
}

/// The web UI (`ui_config`). Enabled by `-dev` or by configuration.
pub(crate) fn page(given: &Partial, dev: bool) -> Result<Page, ConfigError> {
    let named = given.ui_path.as_deref().map(|text| format!("/{}/", text.trim_matches('/')));
    let path = named.unwrap_or_else(|| Page::default().path);
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/-_.".contains(letter);
    if path == "//" || path.starts_with("/v1/") || !path.chars().all(is_plain) {
        let problem = format!("invalid path {path:?} for the page (letters, digits, dashes; not /v1: try /ui/)");
        return Err(ConfigError::setting("ui_config.content_path", problem));
    }

    let dashboard = given.ui_dashboards.get("service").map_or("", SmolStr::as_str);
    if !dashboard.is_empty() && !dashboard.starts_with("http://") && !dashboard.starts_with("https://") {
        let problem = format!("invalid URL {dashboard:?} (start it with http:// or https://)");
        return Err(ConfigError::setting("ui_config.dashboard_url_templates", problem));
    }
    Ok(Page { is_on: given.ui.unwrap_or(dev), path, dashboard: dashboard.into() })
}

/// The owner and mode of the HTTP interface's unix sockets
/// (`unix_sockets`). Not validated if there are no such sockets.
pub(crate) fn unix_sockets(given: &Partial, are_used: bool) -> Result<Ownership, ConfigError> {
    if !are_used {
        return Ok(Ownership::default());
    }

    let mode = given.unix_mode.as_deref().map(|text| {
        let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777);
        mode.ok_or_else(|| {
            ConfigError::setting("unix_sockets.mode", format!("invalid mode {text:?} (example: \"0660\")"))
        })
    });
    let owner = |setting, given: &Option<SmolStr>, file| {
        let found = given.as_deref().map(|text| {
            let id = text.parse().ok().or_else(|| id_of(file, text));
            id.ok_or_else(|| ConfigError::setting(setting, format!("{text:?} is not an ID or a name in {file}")))
        });
        found.transpose()
    };
    Ok(Ownership {
        user: owner("unix_sockets.user", &given.unix_user, "/etc/passwd")?,
        group: owner("unix_sockets.group", &given.unix_group, "/etc/group")?,
        mode: mode.transpose()?,
    })
}

/// Finds the ID of a user or group by name. It is the third field in both files (passwd(5), group(5)).
fn id_of(file: &str, name: &str) -> Option<u32> {
    let text = std::fs::read_to_string(file).ok()?;
    let line = text.lines().find(|line| line.split(':').next() == Some(name))?;
    line.split(':').nth(2)?.parse().ok()
}
