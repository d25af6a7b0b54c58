//! Limits for clients: the `limits` stanza and related settings. The types
//! that enforce them document their meaning (`http::Limits`, `lictor_net::limits`).

use std::time::Duration;

use lictor_backend::forward::Timeouts;
use lictor_base::network::Network;
use lictor_net::{
    limits::{Budget, Connections, Rate},
    sources::{LOOPBACK, PRIVATE},
};

use super::networks;
use crate::{error::ConfigError, http::Limits, layer::Partial, resolve::Resolved};

/// Upper bound for the maximum size of a value or transaction, in bytes: half of the maximum size of a log entry.
const LARGEST_REQUEST_BYTES: usize = 4 << 20;
/// Upper bound for the maximum size of headers, in bytes. Longer headers are rejected before this limit is checked.
const LARGEST_HEADERS_BYTES: usize = 60 << 10;
/// Lower bound for the memory of one client, in bytes: the largest request must fit.
const LEAST_MEMORY_BYTES: usize = 32 << 20;
/// Connections per address to the servers' port, as in Consul. A sidecar has two or three.
const RPC_CONNECTIONS_PER_CLIENT: usize = 100;
/// How long a peer may take until its first message, as in Consul.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(5);
/// The burst of requests to the servers if their rate is limited, as in Consul.
const RPC_BURST: u32 = 1000;
/// How long a gRPC client may take until its first message.
const GRPC_HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);
/// Connections per address to the gRPC interface: a quarter of all, because nearly all clients are on the host itself.
const GRPC_CONNECTIONS_PER_CLIENT: usize = 256;
/// Watch streams per address: half of all, for the same reason.
const GRPC_STREAMS_PER_CLIENT: usize = 2048;
/// UDP responses per second to one network outside this host. This is more than a
/// resolver for thousands of hosts needs, and too little for an amplification attack.
const DNS_RESPONSES_PER_SECOND: f64 = 5000.0;

pub(crate) fn http(given: &Partial) -> Resolved<Limits> {
    let default = Limits::default();
    let kv_value_bytes = given.kv_max_value_size.unwrap_or(default.kv_value_bytes);
    // As in Consul, a transaction may be as large as a value.
    let transaction_bytes = given.txn_max_req_len.unwrap_or(default.transaction_bytes).max(kv_value_bytes);
    // Zero selects the default, as in Consul.
    let headers_bytes = given.http_max_header_bytes.filter(|bytes| *bytes > 0).unwrap_or(default.headers_bytes);
    let memory_per_client = per_client_limit(given.request_memory_per_client, default.memory_per_client);
    if memory_per_client < LEAST_MEMORY_BYTES {
        let problem = format!("{memory_per_client} bytes are too few (give {LEAST_MEMORY_BYTES} or more)");
        return Err(ConfigError::setting("limits.request_memory_per_client", problem));
    }

    Ok(Limits {
        memory_per_client,
        connections_per_client: per_client_limit(given.http_max_conns_per_client, default.connections_per_client),
        kv_value_bytes: kv_value_bytes.min(LARGEST_REQUEST_BYTES),
        transaction_bytes: transaction_bytes.min(LARGEST_REQUEST_BYTES),
        transaction_operations: given.txn_max_ops.unwrap_or(default.transaction_operations),
        headers_bytes: headers_bytes.min(LARGEST_HEADERS_BYTES),
        watches_per_client: given.http_max_watches_per_client.filter(|count| *count > 0),
        rate_per_client: rate(
            ["limits.http_rate_per_client", "limits.http_burst_per_client"],
            given.http_rate_per_client,
            given.http_burst_per_client,
        )?,
        rate_per_token: rate(
            ["limits.http_rate_per_token", "limits.http_burst_per_token"],
            given.http_rate_per_token,
            given.http_burst_per_token,
        )?,
        ..default
    })
}

pub(crate) fn memory_budget(given: &Partial) -> Resolved<Option<usize>> {
    let least = Budget::least(false);
    match given.memory_budget {
        Some(0) => Ok(Some(usize::MAX)),
        Some(bytes) if bytes < least => Err(ConfigError::setting(
            "limits.memory_budget",
            format!("{bytes} bytes are too few (give {least} or more)"),
        )),
        bytes => Ok(bytes),
    }
}

/// Warns about sizes above the supported maximum, which is used instead.
pub(crate) fn warnings(given: &Partial) -> impl Iterator<Item = String> {
    let bounded = [
        ("limits.kv_max_value_size", given.kv_max_value_size, LARGEST_REQUEST_BYTES),
        ("limits.txn_max_req_len", given.txn_max_req_len, LARGEST_REQUEST_BYTES),
        ("http_config.max_header_bytes", given.http_max_header_bytes, LARGEST_HEADERS_BYTES),
    ];
    bounded.into_iter().filter_map(|(setting, given, maximum)| {
        let bytes = given.filter(|bytes| *bytes > maximum && *bytes != usize::MAX)?;
        Some(format!("{setting}: {bytes} bytes exceed the maximum; using {maximum}"))
    })
}

/// A limit per client. 0 means no limit, as in Consul.
fn per_client_limit(given: Option<usize>, default: usize) -> usize {
    if given == Some(0) { usize::MAX } else { given.unwrap_or(default) }
}

/// A rate and its burst. The default burst is the number of requests in two seconds.
fn rate(
    [setting, burst_setting]: [&'static str; 2],
    per_second: Option<f64>,
    burst: Option<u32>,
) -> Resolved<Option<Rate>> {
    let Some(per_second) = per_second.filter(|per_second| *per_second > 0.0) else { return Ok(None) };
    if burst == Some(0) {
        return Err(ConfigError::setting(burst_setting, "0 would block everything (give 1 or more)"));
    }
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a float beyond it becomes the largest")]
    let burst = burst.unwrap_or((per_second * 2.0).ceil() as u32);
    let rate = Rate::per_second(per_second, burst);
    rate.map(Some).ok_or_else(|| {
        ConfigError::setting(setting, format!("{per_second} is not a valid number of requests per second"))
    })
}

pub(crate) fn rpc(given: &Partial) -> Connections {
    Connections {
        per_client: per_client_limit(given.rpc_max_conns_per_client, RPC_CONNECTIONS_PER_CLIENT),
        first_data_timeout: given.rpc_handshake_timeout.filter(|limit| !limit.is_zero()).unwrap_or(HANDSHAKE_LIMIT),
    }
}

pub(crate) fn rpc_rate(given: &Partial) -> Resolved<Option<Rate>> {
    let burst = given.rpc_max_burst.filter(|burst| *burst > 0).unwrap_or(RPC_BURST);
    rate(["limits.rpc_rate", "limits.rpc_max_burst"], given.rpc_rate, Some(burst))
}

pub(crate) fn rpc_timeouts(given: &Partial) -> Timeouts {
    let default = Timeouts::default();
    // A longer time would overflow a deadline.
    let longest = Duration::from_hours(365 * 24);
    Timeouts {
        hold: given.rpc_hold_timeout.unwrap_or(default.hold).min(longest),
        response: given.rpc_client_timeout.filter(|limit| !limit.is_zero()).unwrap_or(default.response).min(longest),
    }
}

/// The rates beyond which a server sheds load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestLimits {
    /// Whether the excess is refused, and not only counted.
    pub is_enforced: bool,
    /// The reads that other nodes send.
    pub reads: Option<Rate>,
    /// The writes at the leader.
    pub writes: Option<Rate>,
}

pub(crate) fn requests(given: &Partial) -> Resolved<RequestLimits> {
    let is_enforced = match given.request_limits_mode.as_deref() {
        None | Some("disabled") => return Ok(RequestLimits::default()),
        Some("permissive") => false,
        Some("enforcing") => true,
        Some(other) => {
            let problem = format!("invalid value {other:?} (give \"disabled\", \"permissive\" or \"enforcing\")");
            return Err(ConfigError::setting("limits.request_limits.mode", problem));
        }
    };
    let reads = rate(["limits.request_limits.read_rate"; 2], given.request_limits_read_rate, None)?;
    let writes = rate(["limits.request_limits.write_rate"; 2], given.request_limits_write_rate, None)?;
    Ok(RequestLimits { is_enforced, reads, writes })
}

pub(crate) fn grpc(given: &Partial) -> Connections {
    Connections {
        per_client: per_client_limit(given.grpc_max_conns_per_client, GRPC_CONNECTIONS_PER_CLIENT),
        first_data_timeout: GRPC_HANDSHAKE_LIMIT,
    }
}

pub(crate) fn grpc_streams(given: &Partial) -> usize {
    per_client_limit(given.grpc_max_streams_per_client, GRPC_STREAMS_PER_CLIENT)
}

/// The limit on UDP responses to one network outside this host; `None`: no limit.
pub(crate) fn dns_responses(given: &Partial) -> Option<Rate> {
    let per_second = given.dns_response_rate_limit.unwrap_or(DNS_RESPONSES_PER_SECOND);
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a float beyond it becomes the largest")]
    Rate::per_second(per_second, per_second.ceil() as u32)
}

/// This host may always use recursion. By default, so may containers and other private addresses, but not the networks in `allowed_cidrs`:
/// attackers use an open resolver for amplification.
pub(crate) fn recursion_networks(given: &Partial) -> Resolved<Vec<Network>> {
    let listed = networks::parse("dns_config.recursion_networks", &given.recursion_networks)?;
    let others: &[Network] = if given.recursion_networks.is_empty() { &PRIVATE } else { &listed };
    Ok([&LOOPBACK, others].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_off_unless_they_are_asked_for() {
        let default = http(&Partial::default()).unwrap();
        assert_eq!((default.rate_per_client, default.rate_per_token, default.watches_per_client), (None, None, None));
        assert_eq!(rpc_rate(&Partial::default()).unwrap(), None);
        let given = Partial { http_rate_per_client: Some(100.0), rpc_rate: Some(-1.0), ..Partial::default() };
        assert_eq!(http(&given).unwrap().rate_per_client, Rate::per_second(100.0, 200));
        assert_eq!(rpc_rate(&given).unwrap(), None, "as Consul writes that there is no limit");
        let given = Partial { http_rate_per_token: Some(1.0), http_burst_per_token: Some(0), ..Partial::default() };
        assert!(http(&given).unwrap_err().to_string().contains("limits.http_burst_per_token"));
    }

    #[test]
    fn a_memory_budget_is_large_enough_or_absent() {
        let budget = |memory_budget| super::memory_budget(&Partial { memory_budget, ..Partial::default() });
        for (given, expected) in [(None, None), (Some(0), Some(usize::MAX)), (Some(64 << 20), Some(64 << 20))] {
            assert_eq!(budget(given).unwrap(), expected);
        }
        assert!(budget(Some(512)).unwrap_err().to_string().contains("512 bytes are too few (give 67108864 or more)"));
    }

    #[test]
    fn sizes_above_the_maximum_are_reduced_with_a_warning() {
        let given = Partial {
            http_max_header_bytes: Some(1 << 20),
            kv_max_value_size: Some(10 << 20),
            txn_max_req_len: Some(usize::MAX),
            ..Partial::default()
        };
        let limits = http(&given).unwrap();
        assert_eq!(
            (limits.kv_value_bytes, limits.transaction_bytes, limits.headers_bytes),
            (4 << 20, 4 << 20, 60 << 10)
        );
        let warnings: Vec<String> = warnings(&given).collect();
        assert_eq!(warnings.len(), 2, "-1 asks for the maximum: {warnings:?}");
        assert!(warnings[0].starts_with("limits.kv_max_value_size: 10485760 bytes"), "{warnings:?}");
    }

    #[test]
    fn recursion_by_client_network() {
        let may =
            |networks: &[Network], text: &str| networks.iter().any(|network| network.contains(text.parse().unwrap()));
        let default = recursion_networks(&Partial::default()).unwrap();
        for (address, allowed) in [
            ("127.0.0.1", true),
            ("172.17.0.2", true),
            ("::ffff:10.0.0.1", true),
            ("fd00::1", true),
            ("8.8.8.8", false),
            ("2001:db8::1", false),
        ] {
            assert_eq!(may(&default, address), allowed, "{address}");
        }
        let given = Partial { recursion_networks: vec!["10.1.0.0/16".into()], ..Partial::default() };
        let given = recursion_networks(&given).unwrap();
        assert!(may(&given, "10.1.0.1") && may(&given, "127.0.0.1") && !may(&given, "10.2.0.1"));
        let given = Partial { recursion_networks: vec!["10.1".into()], ..Partial::default() };
        assert!(recursion_networks(&given).unwrap_err().to_string().contains("dns_config.recursion_networks"));
        assert_eq!(dns_responses(&Partial { dns_response_rate_limit: Some(0.0), ..Partial::default() }), None);
    }
}
