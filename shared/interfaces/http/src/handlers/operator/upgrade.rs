//! `/v1/lictor/upgrade`: the progress of an upgrade, and its end. The agent itself answers, because the leader may be older.

use lictor_backend::BackendError;
use lictor_reads::Mode;

use crate::{
    Context, Failure,
    answer::Answer,
    json::upgrade::{Upgrade, UpgradeRow},
    params::Options,
    route::Request,
};

pub(crate) async fn status(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let any_server = matches!(Options::parse(&request.query)?.mode, Mode::Stale(_));
    Ok(request.json_answer(&UpgradeRow::new(&upgrade(context, request, any_server).await?)))
}

pub(crate) async fn finish(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    context.backend.finish_upgrade(&request.token).await.map_err(|error| match error {
        BackendError::Refused(reason) => Failure::Conflict(format!("Not finished: {reason}")),
        error => error.into(),
    })?;
    Ok(request.json_answer(&UpgradeRow::new(&upgrade(context, request, false).await?)))
}

async fn upgrade(context: &Context, request: &Request, any_server: bool) -> Result<Upgrade, Failure> {
    context.require_local_datacenter(request)?;
    let report = context.backend.servers(any_server, &request.token).await?;
    Ok(Upgrade { report, members: context.members.members(), is_stale: any_server })
}
