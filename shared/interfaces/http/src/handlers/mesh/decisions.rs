//! Whether one service may call another: for a proxy in a handshake, and for an operator.

use lictor_acl::{Level, Resource};
use lictor_mesh::{Decision, ServiceUri, decide};
use lictor_reads::{Mode, Unresolved};
use lictor_registry::{
    fields::{Fields, Strictness},
    state::{State, Topic},
};

use super::{invalid, json_body, off, service_parameter};
use crate::{
    Context, Failure,
    answer::Answer,
    json::mesh::{AuthorizedRow, IntentionCheckRow, IntentionRow},
    params::switch,
    read::{Read, Rows, read},
    route::Request,
};

/// Decides by this node's view alone. As in Consul, the caller has verified the certificate, and so its trust domain.
pub(crate) async fn authorize(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let body = json_body(request)?;
    let mut fields = Fields::of(&body, Strictness::Body).map_err(invalid)?;
    let target = fields.text("target").map_err(invalid)?;
    if target.is_empty() {
        return Err(Failure::BadRequest("Target service must be specified".into()));
    }
    let client = fields.text("clientcerturi").map_err(invalid)?.parse::<ServiceUri>();
    let client = client
        .map_err(|error| Failure::BadRequest(format!("ClientCertURI not a valid Connect identifier: {error}")))?;
    fields.ignore(&["clientcertserial"]);
    fields.finish().map_err(invalid)?;
    request.caller.rights.require(Resource::Service, Level::Write, &target)?;

    let state = context.reader.load();
    context.reads.check_view(&state, Mode::Cached).map_err(Unresolved::from)?;
    let decision = decide(&state, &client.service, &target).ok_or_else(off)?;
    Ok(request.json_answer(&AuthorizedRow { authorized: decision.is_allowed(), reason: decision.to_string() }))
}

pub(crate) async fn check(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let source = service_parameter(request, "source")?;
    let destination = service_parameter(request, "destination")?;
    let explains = switch(&request.query, "explain")?;
    context.require_local_datacenter(request)?;
    request.caller.rights.require(Resource::Service, Level::Read, destination)?;

    let encode = |state: &State, rows: &Rows| -> Result<Answer, Failure> {
        rows.rights().require(Resource::Service, Level::Read, destination)?;
        let decision = decide(state, source, destination).ok_or_else(off)?;
        let mut row = IntentionCheckRow { allowed: decision.is_allowed(), reason: None, intention: None };
        if explains && rows.rights().allow_intentions(Level::Read, destination) {
            row.reason = Some(decision.to_string());
            if let Decision::Intention(intention) = &decision {
                row.intention = Some(IntentionRow::new(intention));
            }
        } else if explains {
            row.reason = Some("The token may not read the intentions".into());
        }
        Ok(rows.value(&row).into())
    };
    let question = Read { uses_index: |_| true, ..Read::unfiltered(Topic::Mesh) };
    read(context, request, question, |state, rows| encode(state, rows).unwrap_or_else(Answer::from)).await
}
