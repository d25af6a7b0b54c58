//! How proxies and gRPC clients use a service, according to the metadata of its instances.

use std::time::Duration;

use lictor_base::duration;
use lictor_registry::state::Instance;

/// The time for a connection to an instance, if the metadata does not set it.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// How requests are spread over the instances, in proportion to their weights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Balance {
    RoundRobin,
    LeastRequest,
    Random,
}

/// The settings of a service. Instances may differ while a service is updated; the last registration decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceSettings {
    /// `proxy-protocol`: whether the instances use HTTP/2 without TLS, as gRPC does.
    pub is_http2: bool,
    /// `proxy-timeout`: the time for a whole request; `None`: any.
    pub timeout: Option<Duration>,
    /// `proxy-connect-timeout`
    pub connect_timeout: Duration,
    /// `proxy-balance`
    pub balance: Balance,
    /// `proxy-retry`: whether gRPC clients may repeat a call that the instance may have executed.
    pub repeats_calls: bool,
}

impl Default for ServiceSettings {
    fn default() -> Self {
        Self {
            is_http2: false,
            timeout: None,
            connect_timeout: CONNECT_TIMEOUT,
            balance: Balance::RoundRobin,
            repeats_calls: false,
        }
    }
}

impl ServiceSettings {
    /// Invalid values count as missing.
    pub fn of<'a>(instances: impl Iterator<Item = &'a Instance>) -> Self {
        let Some(latest) = instances.max_by_key(|instance| instance.service.modify_index) else {
            return Self::default();
        };
        let text = |key: &str| latest.service.meta.get(key).map(|value| value.as_str());
        let time = |key| text(key).and_then(|time| duration::parse(time).ok()).filter(|time| !time.is_zero());
        Self {
            is_http2: matches!(text("proxy-protocol"), Some("http2" | "grpc")),
            timeout: time("proxy-timeout"),
            connect_timeout: time("proxy-connect-timeout").unwrap_or(CONNECT_TIMEOUT),
            repeats_calls: text("proxy-retry") == Some("unavailable"),
            balance: match text("proxy-balance") {
                Some("least-request") => Balance::LeastRequest,
                Some("random") => Balance::Random,
                _ => Balance::RoundRobin,
            },
        }
    }
}
