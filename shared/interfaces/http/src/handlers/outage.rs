//! `/v1/lictor/outage`: the missing servers and the hints of this agent.

use lictor_registry::{
    state::HintCounts,
    view::{Contact, Reader},
};

use crate::{Context, Failure, answer::Answer, json::outage::OutageRow, route::Request, scans};

/// Whether the view follows no leader, or still has hints from such a time.
pub(super) fn is_ongoing(contact: Contact, reader: &Reader) -> bool {
    !contact.is_current() || reader.hint_counts() != HintCounts::default()
}

pub(crate) async fn describe(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let reader = &context.reader;
    // The hints of another datacenter's server say nothing about the lookups at this agent, so the request is not forwarded.
    if context.require_local_datacenter(request).is_err() || !is_ongoing(context.backend.contact(), reader) {
        return Ok(request.json_answer(&OutageRow::default()));
    }

    // A caller that can see no row must not cause a scan.
    if !request.caller.rights.sees_any_node() {
        return Ok(request.json_answer(&OutageRow::default()));
    }

    let is_large = reader.load().instance_count() > scans::LARGE_ROWS;
    let describe = || {
        let servers = context.members.servers();
        request.json_answer(&OutageRow::new(&reader.load_full(), &reader.hints(), &servers, &request.caller.rights))
    };
    Ok(scans::run_if(is_large, request.claimant, describe).await)
}
