//! `/v1/session/...`: sessions, which hold locks.
//!
//! Creating and destroying a session are commands. Renewing is not: only the leader tracks the expiration. A sidecar
//! has no sessions and forwards reads to a server (`remote`).

use std::sync::Arc;

use bytes::Bytes;
use lictor_acl::{Level, Resource};
use lictor_consul_json::{
    lookup_id,
    session::{SessionRow, created, session},
};
use lictor_reads::Mode;
use lictor_registry::{
    command::{Command, Outcome, SessionCommand},
    model::{Key, Session},
    state::{State, Topic},
};
use uuid::Uuid;

use crate::{
    Context, Failure,
    answer::Answer,
    read::{Read, Rows, read},
    remote,
    route::Request,
};

pub(crate) async fn create(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let session = session(&request.body, context.receiving_agent(request))?;
    let session = Session { id: Uuid::new_v4(), ..session };
    let id = session.id;
    match context.propose(request, Command::Session(SessionCommand::Create(Box::new(session)))).await?.outcome {
        Outcome::Refused(refusal) => Err(Failure::Rejected(format!("apply failed: {refusal}"))),
        _ => Ok(request.json_answer(&created(id))),
    }
}

pub(crate) async fn destroy(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let id = parse_id(id_in_path(request)?)?;
    context.write(request, Command::Session(SessionCommand::Destroy(id))).await
}

pub(crate) async fn renew(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let id = parse_id(id_in_path(request)?)?;
    if !context.is_server() {
        return remote::fetch(context, request).await;
    }
    let known = context.backend.renew(id, &request.token).await?;
    // The view must include the session that the leader has just renewed.
    context.reads.ensure(Mode::Leader).await?;
    match context.reader.load_full().session(id).filter(|_| known) {
        Some(session) => Ok(request.json_answer(&[SessionRow::new(session)])),
        None => Err(Failure::NotFound(format!("Session id '{}' not found", request.parameter))),
    }
}

pub(crate) async fn info(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let id = parse_id(id_in_path(request)?);
    let topic = Topic::Session(id.clone().unwrap_or_default());
    read_sessions(context, request, topic, |state, rows| match &id {
        Ok(id) => list(rows, state.session(*id).into_iter()).into(),
        Err(error) => Failure::from(error.clone()).into(),
    })
    .await
}

pub(crate) async fn node(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let node = request.required_parameter("Missing node name")?;
    read_sessions(context, request, Topic::SessionsOf(Key::new(node)), |state, rows| {
        list(rows, state.node_sessions(node).iter()).into()
    })
    .await
}

pub(crate) async fn all(context: &Context, request: &Request) -> Result<Answer, Failure> {
    read_sessions(context, request, Topic::Sessions, |state, rows| list(rows, state.sessions()).into()).await
}

async fn read_sessions(
    context: &Context,
    request: &Request,
    topic: Topic,
    answer: impl Fn(&State, &Rows) -> Answer + Sync,
) -> Result<Answer, Failure> {
    if !context.is_server() {
        return remote::fetch(context, request).await;
    }
    let question = Read { requires_leader: true, ..Read::uncached(vec![topic]) };
    read(context, request, question, answer).await
}

fn list<'a>(rows: &Rows, sessions: impl Iterator<Item = &'a Arc<Session>>) -> Bytes {
    // One hidden row is enough to mark the response as filtered.
    let count = if rows.rights().allow_any_below(Resource::Session, Level::Read, "") { usize::MAX } else { 1 };
    rows.list(sessions.take(count).map(|session| SessionRow::new(session)))
}

fn id_in_path(request: &Request) -> Result<&str, Failure> {
    request.required_parameter("Missing session")
}

/// A malformed session ID, with Consul's message.
#[derive(Clone, Debug, thiserror::Error)]
#[error("failed session lookup: index error: {reason}")]
pub(crate) struct InvalidSessionId {
    reason: String,
}

impl From<InvalidSessionId> for Failure {
    fn from(error: InvalidSessionId) -> Self {
        Self::Rejected(error.to_string())
    }
}

/// A text that is too long for a UUID becomes the nil ID, which no session has.
pub(crate) fn parse_id(text: &str) -> Result<Uuid, InvalidSessionId> {
    lookup_id(text).map(Option::unwrap_or_default).map_err(|error| InvalidSessionId { reason: error.to_string() })
}
