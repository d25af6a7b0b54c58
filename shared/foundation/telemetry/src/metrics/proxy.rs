//! The metrics of the service proxy, by service. Only registered services get series, and their number is limited.

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
};

use parking_lot::Mutex;

use super::{Counter, Histogram, Series};

const MAX_SERVICES: usize = 1024;

static SERVICES: Mutex<BTreeMap<String, Arc<ServiceMetrics>>> = Mutex::new(BTreeMap::new());
/// For unknown services, and those beyond the limit.
static OTHERS: LazyLock<Arc<ServiceMetrics>> = LazyLock::new(|| SERVICES.lock().entry("-".into()).or_default().clone());

/// The origin of an error.
#[derive(Clone, Copy, Debug)]
pub enum ErrorSource {
    /// It has answered with a server error, or has not completed its response.
    Instance,
    /// No instance has answered.
    Proxy,
}

/// The calls of one service.
#[derive(Debug)]
pub struct ServiceMetrics {
    pub requests: Counter<1>,
    pub retries: Counter<1>,
    pub latency: Histogram,
    errors: Counter<2>,
}

impl ServiceMetrics {
    /// `None` stands for a service that is not registered.
    pub fn of(service: Option<String>) -> Arc<Self> {
        let own = service.and_then(|service| {
            let mut services = SERVICES.lock();
            if services.len() >= MAX_SERVICES && !services.contains_key(&service) {
                services.retain(|_, metrics| Arc::strong_count(metrics) > 1);
            }
            let has_room = services.len() < MAX_SERVICES || services.contains_key(&service);
            has_room.then(|| services.entry(service).or_default().clone())
        });
        own.unwrap_or_else(|| OTHERS.clone())
    }

    pub fn count_error(&self, source: ErrorSource) {
        self.errors.count(source as usize);
    }
}

impl Default for ServiceMetrics {
    fn default() -> Self {
        Self {
            requests: Counter::new("lictor_proxy_requests_total", "Requests and TCP connections through the proxy."),
            retries: Counter::new("lictor_proxy_retries_total", "Further attempts of the proxy after a failed one."),
            latency: Histogram::new(
                "lictor_proxy_response_seconds",
                "Time until a response begins, or a connection is open.",
            ),
            errors: Counter::labelled(
                "lictor_proxy_errors_total",
                "Failed requests through the proxy.",
                "source",
                ["instance", "proxy"],
            ),
        }
    }
}

pub(super) fn read() -> Vec<Series> {
    let services = SERVICES.lock().clone();
    let mut all = Vec::new();
    for (service, metrics) in services {
        let series =
            [metrics.requests.read(), metrics.errors.read(), metrics.retries.read(), vec![metrics.latency.read()]];
        all.extend(series.into_iter().flatten().map(|series| series.with("service", service.clone())));
    }
    // Prometheus requires the series of a metric to be adjacent.
    all.sort_by(|one, other| one.name.cmp(&other.name));
    all
}
