//! Counts and times the requests to each endpoint.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Instant,
};

use http::{Method, StatusCode};
use lictor_telemetry::metrics::{Distribution, Durations, HTTP_REQUESTS, Series, as_f64};

use crate::{
    answer::Answer,
    endpoints::{ENDPOINTS, Endpoint},
};

/// The classes of HTTP statuses, from 1.
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];
/// Request counters by endpoint and class of status. The last row counts requests without an endpoint.
static REQUESTS: [[AtomicU64; CLASSES.len()]; ENDPOINTS.len() + 1] =
    [const { [const { AtomicU64::new(0) }; CLASSES.len()] }; ENDPOINTS.len() + 1];

/// The time to answer requests by endpoint. As in Consul, it includes the time that blocking requests wait.
static DURATIONS: [Durations; ENDPOINTS.len()] = [const { Durations::new() }; ENDPOINTS.len()];

/// The number of responses by endpoint that are an empty list.
static EMPTY_LISTS: [AtomicU64; ENDPOINTS.len()] = [const { AtomicU64::new(0) }; ENDPOINTS.len()];

/// Counts a request to the endpoint with this index, which began at this time.
pub(crate) fn count(index: usize, answer: &Answer, began: Instant) {
    count_status(index, answer.status());
    if answer.is_empty_list() {
        EMPTY_LISTS[index].fetch_add(1, Relaxed);
    }
    DURATIONS[index].observe_many(began.elapsed(), 1);
}

/// Counts a request without an endpoint.
pub(crate) fn count_unknown(status: StatusCode) {
    count_status(ENDPOINTS.len(), status);
}

fn count_status(index: usize, status: StatusCode) {
    let class = usize::from(status.as_u16() / 100).clamp(1, CLASSES.len()) - 1;
    REQUESTS[index][class].fetch_add(1, Relaxed);
}

/// The response times of each endpoint that has been used.
pub(crate) fn durations() -> impl Iterator<Item = (&'static Endpoint, Distribution)> {
    ENDPOINTS.iter().zip(DURATIONS.iter().map(Durations::read)).filter(|(_, durations)| durations.count > 0)
}

/// The number of responses of the `GET` endpoint with this path that are an empty list.
pub(crate) fn empty_lists(path: &str) -> u64 {
    let counts = ENDPOINTS.iter().zip(&EMPTY_LISTS);
    let counts = counts.filter(|(endpoint, _)| endpoint.method == Method::GET && endpoint.path == path);
    counts.map(|(_, count)| count.load(Relaxed)).sum()
}

/// The request counters as metrics.
pub(crate) fn requests() -> impl Iterator<Item = Series> {
    REQUESTS.iter().enumerate().flat_map(|(index, counts)| {
        let endpoint = ENDPOINTS.get(index);
        let by_class = counts.iter().map(|count| count.load(Relaxed)).zip(CLASSES);
        by_class.filter(|(count, _)| *count > 0).map(move |(count, class)| {
            Series::counter(HTTP_REQUESTS, "HTTP requests by endpoint and status class.", as_f64(count))
                .with("method", endpoint.map_or("", |endpoint| endpoint.method.as_str()))
                .with("path", endpoint.map_or("", |endpoint| endpoint.path))
                .with("status", class)
        })
    })
}
