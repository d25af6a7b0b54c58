//! Answers `/v1/health/service/NAME` for another datacenter from the instances that this node keeps (`cache.remote`).
//!
//! Responses state the age of the data: `X-Consul-Lastcontact` is the time since the datacenter last confirmed it, and
//! `X-Consul-Knownleader` is false while the datacenter is unreachable.

use http::Method;
use lictor_filter::schema;
use lictor_reads::{CachedInstances, CachedService, Consistency, Freshness};
use lictor_registry::model::{Index, Status};
use tokio::time::timeout;

use crate::{
    Context, Failure,
    answer::Answer,
    handlers::catalog::InstanceSelector,
    params::{Options, switch},
    read::{INDEX, Rows, with_freshness, with_jitter},
    route::Request,
};

/// The cached service that can answer a request to another datacenter, if there is one.
pub(crate) fn find<'c>(context: &'c Context, datacenter: &str, request: &Request) -> Option<&'c CachedService> {
    let fits = request.method == Method::GET && request.target.starts_with("/v1/health/service/");
    context.reads.cached_service(datacenter, &request.parameter).filter(|_| fits)
}

/// Returns the response, after waiting for a change if the caller requests that. Returns `None` if only the datacenter can
/// answer. With `has_failed`, it has just failed to respond.
pub(crate) async fn answer(
    service: &CachedService,
    request: &Request,
    options: &Options,
    has_failed: bool,
) -> Result<Option<Answer>, Failure> {
    if has_failed {
        service.recheck();
    }
    if options.index > Index(0) && service.admits(&request.token).await {
        // If the wait ends early, the current data is returned.
        request.stopping.run_until_cancelled(timeout(with_jitter(options.wait), service.changed(options.index))).await;
    }
    let Some(instances) = service.read(&request.token, has_failed).await else { return Ok(None) };
    let body = selected(&instances, request)?.with_header(INDEX, instances.index.0);
    Ok(Some(with_freshness(
        body,
        options.mode,
        Freshness { contact: instances.contact, consistency: Consistency::Stale },
    )))
}

/// The rows that the request selects. They are not sorted by distance, because the coordinates of their nodes are unknown here.
fn selected(instances: &CachedInstances, request: &Request) -> Result<Answer, Failure> {
    let selector = InstanceSelector::parse(request);
    let passing = switch(&request.query, "passing")?;
    let encoder = Rows::for_request(request, Some(&schema::HEALTH_SERVICE))?;
    let rows = instances.visible().filter(|row| {
        (!passing || row.instance.status() == Status::Passing)
            && selector.matches(&row.instance)
            && encoder.matches_filter(&row.value)
    });
    if request.query.has("pretty") {
        return Ok(Answer::json(encoder.value(&rows.map(|row| &row.value).collect::<Vec<_>>())));
    }
    let texts: Vec<&str> = rows.map(|row| row.text.as_str()).collect();
    Ok(Answer::json(format!("[{}]", texts.join(",")).into()))
}
