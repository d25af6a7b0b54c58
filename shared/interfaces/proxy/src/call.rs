//! One request or TCP connection to a route: the instances that it has tried, and its part of the metrics.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use lictor_registry::model::Key;
use lictor_telemetry::metrics::proxy::ErrorSource;
use lictor_usage::Interface;
use tokio::time::Instant;

use crate::{
    BoxError, Shared,
    endpoint::{ConnectError, Dialer, Endpoint, UsedEndpoint},
    failure::Failure,
    routes::{Plan, Route},
};

/// The most attempts of a call. Each failed connection spares later calls an attempt.
const MAX_ATTEMPTS: usize = 16;
/// An instance that has just refused a connection gets only one of the first attempts.
const ATTEMPTS_WITH_AVOIDED: usize = 3;
/// Longer times in metadata count as this.
const LONGEST_TIMEOUT: Duration = Duration::from_hours(365 * 24);

pub(crate) struct Call {
    pub shared: Arc<Shared>,
    pub route: Arc<Route>,
    pub plan: Arc<Plan>,
    begun: Instant,
    tried: Vec<Arc<Endpoint>>,
    ruled_out: Vec<Arc<Endpoint>>,
    is_counted: bool,
    has_failed: bool,
}

impl Call {
    pub async fn begin(shared: &Arc<Shared>, route: Arc<Route>) -> Self {
        let begun = Instant::now();
        let plan = route.plan_at(shared, begun).await;
        route.budget.earn();
        Self {
            shared: shared.clone(),
            route,
            plan,
            begun,
            tried: Vec::new(),
            ruled_out: Vec::new(),
            is_counted: false,
            has_failed: false,
        }
    }

    /// The end of `proxy-timeout`.
    pub fn deadline(&self) -> Option<Instant> {
        self.plan.destination.settings.timeout.map(|timeout| self.begun + timeout.min(LONGEST_TIMEOUT))
    }

    pub fn dialer(&self, listener: Option<SocketAddr>) -> Dialer<'_> {
        let timeout = self.plan.destination.settings.connect_timeout.min(LONGEST_TIMEOUT);
        Dialer { shared: &self.shared, timeout, listener }
    }

    /// The instance for the next attempt, if one is left.
    pub async fn next_endpoint(&mut self) -> Option<UsedEndpoint> {
        let is_retry = !self.tried.is_empty();
        if is_retry {
            self.plan = Box::pin(self.route.plan(&self.shared)).await;
        }

        let endpoint = self.plan.balancer.choose(&self.route.turns, &self.tried)?;
        if is_retry {
            if !self.may_retry_at(&endpoint) {
                return None;
            }
            self.plan.metrics.retries.increment();
        }
        self.tried.push(endpoint.clone());
        Some(endpoint.begin_use(self.route.clone()))
    }

    /// Notes that the last attempt has got no connection.
    pub fn not_connected(&mut self, error: ConnectError) -> BoxError {
        // After these errors, other calls do not avoid the instance.
        if matches!(error, ConnectError::Http2(..) | ConnectError::Limit(_)) {
            self.ruled_out.extend(self.tried.last().cloned());
        }
        error.into()
    }

    fn may_retry_at(&self, endpoint: &Arc<Endpoint>) -> bool {
        if self.ruled_out.iter().any(|other| Arc::ptr_eq(other, endpoint)) {
            return false;
        } else if !endpoint.is_avoided() {
            return self.tried.len() < MAX_ATTEMPTS;
        }
        self.tried.len() < ATTEMPTS_WITH_AVOIDED && !self.tried.iter().any(|tried| Arc::ptr_eq(tried, endpoint))
    }

    /// Ends the call without a response. `cause` is the error of its last attempt, if it has made one.
    pub async fn give_up(&mut self, cause: Option<BoxError>) -> Failure {
        self.count_error(ErrorSource::Proxy);
        let name = self.route.name.clone();
        let reasons = Box::pin(self.plan.reasons(&self.shared, &self.route)).await;
        match cause {
            Some(cause) => Failure::NoResponse { name, cause, reasons },
            None => Failure::NoInstance { name, reasons },
        }
    }

    /// Counts the call, with the time until now as its latency. Only the first use has an effect.
    pub fn count(&mut self) {
        if std::mem::replace(&mut self.is_counted, true) {
            return;
        }
        let latency = self.begun.elapsed();
        self.plan.metrics.requests.increment();
        self.plan.metrics.latency.observe(latency);

        let usage = &self.shared.node.reads.usage;
        if let Some(service) = &self.plan.local_service {
            usage.count(service.as_str(), Interface::Http, self.plan.destination.accessor);
        }
        self.registered_service().inspect(|service| usage.count_call(service, latency));
    }

    /// Counts the call as failed. Only the first use has an effect.
    pub fn count_error(&mut self, source: ErrorSource) {
        if !std::mem::replace(&mut self.has_failed, true) {
            self.plan.metrics.count_error(source);
            self.registered_service().inspect(|service| self.shared.node.reads.usage.count_call_error(service));
        }
    }

    fn registered_service(&self) -> Option<&Key> {
        self.plan.local_service.as_ref().filter(|_| self.plan.destination.exists)
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.count();
    }
}
