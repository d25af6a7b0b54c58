//! The certificate and the key of a service. The token is checked for every response, also if the agent has the leaf.

use lictor_backend::Fetch;
use lictor_local_mesh::Patience;
use lictor_mesh::check_service_name;
use lictor_reads::Caller;
use lictor_registry::model::Index;
use tokio::time::{Instant, sleep_until};

use super::invalid;
use crate::{
    Context, Failure,
    answer::Answer,
    json::mesh::LeafRow,
    params::Options,
    read::{INDEX, with_contact, with_jitter},
    route::{Request, reauthorize},
};

pub(crate) async fn get(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let options = Options::parse(&request.query)?;
    let service = request.parameter.as_str();
    check_service_name(service).map_err(invalid)?;

    let is_blocking = options.index > Index(0);
    let _lease = context.memory.call(request, is_blocking)?;
    let patience = if is_blocking { Patience::Long } else { Patience::Brief };
    let caller = Caller { token: &request.token, claimant: request.claimant };
    let deadline = Instant::now() + with_jitter(options.wait);
    let permissions = context.authority.changes_of(&request.token);
    loop {
        let revoked = permissions.next();
        let leaf = context.leaves.get(service, caller, patience).await?;
        reauthorize(context, request).await?;

        // The index of another agent, or of a lost leaf, may also be a higher one.
        if leaf.index != options.index || Instant::now() >= deadline || request.stopping.is_cancelled() {
            let answer = request.json_answer(&LeafRow::new(&leaf)).with_header(INDEX, leaf.index.0);
            return Ok(with_contact(answer, context.backend.contact()));
        }
        tokio::select! {
            () = context.leaves.outdated(&leaf) => {}
            () = revoked => {}
            () = sleep_until(deadline) => {}
            () = request.stopping.cancelled() => {}
        }
    }
}

/// Signs a key for a sidecar.
pub(crate) async fn answer_signing(context: &Context, fetch: &Fetch) -> Result<Answer, Failure> {
    Ok(Answer::json(context.leaves.signer().answer(fetch).await?))
}
