//! Answers `/v1/health/service/NAME` for another datacenter from the instances that this node keeps (`cache.remote`).
//!
//! Responses state the age of the data: `X-Consul-Lastcontact` is the time since the datacenter last confirmed it, and
//! `X-Consul-Knownleader` is false while the datacenter is unreachable.

use http::Method;
use lictor_backend::routes::Route;
use lictor_filter::schema;
use lictor_reads::{CachedService, Consistency, Filter, Freshness, Question, RemoteInstances};
use lictor_registry::{model::Index, state::Instance};
use tokio::time::timeout;

use crate::{
    Context, Failure,
    answer::Answer,
    instances::{InstanceRequest, with_protected},
    params::Options,
    read::{INDEX, Rows, with_freshness, with_jitter},
    route::Request,
};

/// The cached service that can answer a request to another datacenter, if there is one.
pub(crate) fn find<'c>(context: &'c Context, datacenter: &str, request: &Request) -> Option<&'c CachedService> {
    let fits = request.method == Method::GET && Route::of(&request.target).is_copied;
    context.reads.cached_service(datacenter, &request.parameter).filter(|_| fits)
}

/// Returns the response, after waiting for a change if the caller requests that. Returns `None` if only the datacenter can
/// answer. With `has_failed`, it has just failed to respond.
pub(crate) async fn answer(
    context: &Context,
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
    let body = selected(context, &instances, request)?.with_header(INDEX, instances.index.0);
    Ok(Some(with_freshness(
        body,
        options.mode,
        Freshness { contact: instances.contact(), consistency: Consistency::Stale },
    )))
}

/// The rows that the request selects. They are not sorted by distance, because the coordinates of their nodes are unknown here.
fn selected(context: &Context, instances: &RemoteInstances, request: &Request) -> Result<Answer, Failure> {
    let InstanceRequest { question, meta, .. } = InstanceRequest::of_health(context, request, false)?;
    let encoder = Rows::for_request(request, Some(&schema::HEALTH_SERVICE))?;
    let has_meta = |instance: &Instance| meta.matches(&instance.node);
    let mut served = instances.served(&Question { filter: Some(Filter(&has_meta)), ..question }, None);
    // The filter may use fields that only the text has.
    served.retain(|(row, _)| encoder.passes_filter(|| row.value()));

    let body = match encoder.pretty {
        true => encoder.value(&served.iter().map(|(row, _)| row.value()).collect::<Vec<_>>()),
        false => format!("[{}]", served.iter().map(|(row, _)| row.text.as_str()).collect::<Vec<_>>().join(",")).into(),
    };
    Ok(with_protected(Answer::json(body), served.into_iter().map(|(_, standing)| standing)))
}
