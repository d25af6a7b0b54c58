//! `/v1/lictor/ready`: whether this agent should get requests. It needs no token, so its reasons are fixed texts.

use std::time::Duration;

use http::StatusCode;
use lictor_reads::Reads;
use lictor_registry::model::Index;
use tokio::time::timeout;

use crate::{Context, Failure, answer::Answer, route::Request};

/// For each of the leader's confirmation and this server's progress. Together they fit HAProxy's two seconds for a check.
const STEP_LIMIT: Duration = Duration::from_millis(900);

#[derive(Debug, thiserror::Error)]
enum NotReady {
    #[error("no leader")]
    NoLeader,
    #[error("catching up with the leader")]
    Behind,
    #[error("no copy of the catalog yet")]
    NoCopy,
    #[error("the copy of the catalog is too old")]
    TooOld,
    #[error("the permissions of lookups are not known")]
    NoPermissions,
}

pub(crate) async fn ready(context: &Context, _: &Request) -> Result<Answer, Failure> {
    let result = if context.is_server() { check_server(context).await } else { check_sidecar(&context.reads) };
    Ok(match result {
        Ok(()) => Answer::text("ready"),
        Err(reason) => Answer::text(reason.to_string()).with_status(StatusCode::SERVICE_UNAVAILABLE),
    })
}

/// Takes the path of a current read, so a cut in either direction counts.
async fn check_server(context: &Context) -> Result<(), NotReady> {
    let backend = &context.own_backend;
    if !backend.contact().known_leader {
        return Err(NotReady::NoLeader);
    }
    let Ok(Ok(index)) = timeout(STEP_LIMIT, backend.barrier()).await else { return Err(NotReady::NoLeader) };
    timeout(STEP_LIMIT, context.reader.reach(index)).await.map_err(|_| NotReady::Behind)
}

fn check_sidecar(reads: &Reads) -> Result<(), NotReady> {
    let Reads { reader, authority, backend, .. } = reads;
    if reader.is_withheld() {
        // The servers then answer each lookup.
        if !backend.contact().known_leader {
            return Err(NotReady::NoLeader);
        }
    } else if reader.load().index() == Index(0) {
        return Err(NotReady::NoCopy);
    } else if reads.is_too_old() {
        return Err(NotReady::TooOld);
    }
    authority.identify_locally(&authority.dns_credential()).map(drop).ok_or(NotReady::NoPermissions)
}
