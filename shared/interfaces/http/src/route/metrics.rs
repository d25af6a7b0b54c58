//! Counts and times the requests to each endpoint.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Instant,
};

use http::{Method, StatusCode};
use lictor_telemetry::metrics::{Distribution, Durations, HTTP_REQUESTS, Series, as_f64};

use crate::{answer::Answer, endpoints::ENDPOINTS};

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
pub(crate) fn count(place: usize, answer: &Answer, began: Instant) {
    count_status(place, answer.status());
    if answer.is_empty_list() {
        EMPTY_LISTS[place].fetch_add(1, Relaxed);
    }
    DURATIONS[place].observe_many(began.elapsed(), 1);
}

/// Counts a request without an endpoint.
pub(crate) fn count_unknown(status: StatusCode) {
    count_status(ENDPOINTS.len(), status);
}

fn count_status(place: usize, status: StatusCode) {
    let class = usize::from(status.as_u16() / 100).clamp(1, CLASSES.len()) - 1;
    REQUESTS[place][class].fetch_add(1, Relaxed);
}

/// The method, path and response times of each endpoint that has been used.
pub(crate) fn durations() -> impl Iterator<Item = (&'static str, &'static str, Distribution)> {
    let all = ENDPOINTS.iter().zip(&DURATIONS).map(|((method, path, ..), durations)| (method, path, durations.read()));
    all.filter(|(_, _, durations)| durations.count > 0)
        .map(|(method, path, durations)| (method.as_str(), *path, durations))
}

/// The number of responses of the `GET` endpoint with this path that are an empty list.
pub(crate) fn empty_lists(path: &str) -> u64 {
    let counts = ENDPOINTS.iter().zip(&EMPTY_LISTS);
    let counts = counts.filter(|((method, own, ..), _)| method == Method::GET && *own == path);
    counts.map(|(_, count)| count.load(Relaxed)).sum()
}

/// The request counters as metrics.
pub(crate) fn requests() -> impl Iterator<Item = Series> {
    let cells = REQUESTS.iter().enumerate().flat_map(|(place, counts)| {
        counts.iter().zip(CLASSES).map(move |(count, class)| (place, count.load(Relaxed), class))
    });
    cells.filter(|(_, count, _)| *count > 0).map(|(place, count, class)| {
        let (method, path) = ENDPOINTS.get(place).map_or(("", ""), |(method, path, ..)| (method.as_str(), path));
        Series::counter(HTTP_REQUESTS, "HTTP requests by endpoint and status class.", as_f64(count))
            .with("method", method.to_string())
            .with("path", path)
            .with("status", class)
    })
}
