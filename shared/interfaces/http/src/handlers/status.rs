//! `/v1/status/...`: the leader, the voting servers, and the identity of the cluster.

use crate::{
    Context, Failure,
    answer::Answer,
    params::Options,
    read::{Rows, with_freshness},
    remote,
    route::Request,
};

pub(crate) async fn leader(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let leader = context.backend.leader().unwrap_or_default();
    Ok(request.json_answer(&leader))
}

pub(crate) async fn peers(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    Ok(request.json_answer(&context.backend.peers()))
}

/// Only servers have the whole lineage.
pub(crate) async fn cluster(context: &Context, request: &Request) -> Result<Answer, Failure> {
    if !context.is_server() {
        return remote::fetch(context, request).await;
    }
    let mode = Options::parse(&request.query)?.mode;
    let freshness = context.reads.ensure(mode).await?;
    let lineage = Rows::for_request(request, None)?.value(&context.reader.base().lineage());
    Ok(with_freshness(Answer::json(lineage), mode, freshness))
}
