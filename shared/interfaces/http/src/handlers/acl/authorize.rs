//! `/v1/internal/acl/authorize`: which of the given operations the client's token allows. Consul's web UI uses it.

use lictor_consul_json::acl::{AuthorizationRow, authorizations};

use super::require_enabled;
use crate::{Context, Failure, answer::Answer, route::Request};

/// Maximum number of operations in one request.
const MAX_QUESTIONS: usize = 64;

pub(crate) async fn authorize(context: &Context, request: &Request) -> Result<Answer, Failure> {
    require_enabled(context)?;
    context.require_local_datacenter(request)?;
    let questions = authorizations(&request.body, context.strictness())?;
    if questions.len() > MAX_QUESTIONS {
        let problem = format!("Refusing to process more than {MAX_QUESTIONS} authorizations at once");
        return Err(Failure::BadRequest(problem));
    }
    let rights = &request.caller.rights;
    let rows: Vec<_> = questions.iter().map(|question| AuthorizationRow::new(question, rights)).collect();
    Ok(request.json_answer(&rows))
}
