//! `/v1/lictor/ready`: whether this agent should get requests and, with `synced`, whether a rollout may go on. It needs no token, so its
//! reasons are fixed texts.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use http::StatusCode;
use lictor_acl::Membership;
use lictor_agent::SyncState;
use lictor_reads::{Mode, Reads, ViewFault};
use lictor_registry::level::BelowFloor;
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
    #[error("the servers have formed a new cluster; restore a snapshot, or remove expected_cluster_id")]
    AwaitsRestore,
    #[error("the copy of the catalog is too old")]
    TooOld,
    #[error("the permissions of lookups are not known")]
    NoPermissions,
    #[error("this host was removed or replaced; restart it with a new invitation from `lictor invite -node=NAME`")]
    Ended,
    #[error("enrollment.json is damaged; restart this host with a new invitation from `lictor invite -node=NAME`")]
    Damaged,
    #[error("no leader answers this agent; its log has the reason")]
    CutOff,
    #[error("the servers refuse this agent's token; its log has the reason")]
    Withheld,
    #[error("gossip knows no server")]
    NoGossip,
    #[error("no member has reached this agent's gossip port at its advertised address yet")]
    NotReached,
    #[error("this agent advertises a loopback address, and the leader is on another host")]
    LoopbackAddress,
    #[error("the servers do not have this agent's registrations yet")]
    Unsent,
    #[error("the servers refuse registrations of this agent; its log has the reason")]
    Rejected,
    #[error(transparent)]
    BelowFloor(BelowFloor),
}

pub(crate) async fn ready(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let result = if let Err(reason) = check_admission(&context.reads) {
        Err(reason)
    } else if request.query.has("synced") {
        check_synced(context).await.map(|()| "synced")
    } else if context.is_server() {
        check_view(context).await.map(|()| "ready")
    } else {
        check_lookups(&context.reads).map(|()| "ready")
    };
    Ok(match result {
        Ok(text) => Answer::text(text),
        Err(reason) => Answer::text(reason.to_string()).with_status(StatusCode::SERVICE_UNAVAILABLE),
    })
}

/// Fails for a host that needs a new invitation.
fn check_admission(reads: &Reads) -> Result<(), NotReady> {
    let sees_anything = || reads.authority.dns_caller().is_some_and(|dns| dns.rights.sees_any_service());
    match **reads.authority.membership() {
        Membership::Ended(_) => Err(NotReady::Ended),
        // Its own settings may replace the file.
        Membership::Damaged if !reads.backend.contact().known_leader && !sees_anything() => Err(NotReady::Damaged),
        Membership::Damaged | Membership::Configured | Membership::Admitted(_) => Ok(()),
    }
}

/// Fails for each change of the settings that cuts a host off, although it still answers from its copy.
async fn check_synced(context: &Context) -> Result<(), NotReady> {
    if context.reader.is_withheld() {
        return Err(NotReady::Withheld);
    }
    match check_view(context).await {
        Err(NotReady::NoLeader) if !context.is_server() => return Err(NotReady::CutOff),
        result => result?,
    }
    // Such a sidecar follows its servers nevertheless: otherwise they would keep serving its failed instances.
    let level = context.reader.load().level();
    if level.is_outdated() {
        return Err(NotReady::BelowFloor(BelowFloor(level)));
    }
    check_lookups(&context.reads)?;
    check_membership(context)?;
    match context.agent.sync_state() {
        SyncState::Synced => Ok(()),
        SyncState::Unsent => Err(NotReady::Unsent),
        SyncState::Rejected => Err(NotReady::Rejected),
    }
}

fn check_membership(context: &Context) -> Result<(), NotReady> {
    let own = context.agent.node().address.parse::<IpAddr>();
    let leader = context.own_backend.leader().and_then(|leader| leader.parse::<SocketAddr>().ok());
    if own.is_ok_and(|own| own.is_loopback()) && leader.is_some_and(|leader| !leader.ip().is_loopback()) {
        return Err(NotReady::LoopbackAddress);
    }

    let is_only_server = context.is_server() && context.own_backend.peers().len() == 1;
    if !is_only_server && !context.members.knows_server() {
        return Err(NotReady::NoGossip);
    }
    let is_alone = is_only_server && context.members.alive_count() == 1;
    if is_alone || context.members.was_reached() { Ok(()) } else { Err(NotReady::NotReached) }
}

/// Takes the path of a current read, so a cut in either direction counts.
async fn check_view(context: &Context) -> Result<(), NotReady> {
    let backend = &context.own_backend;
    if !backend.contact().known_leader {
        return Err(NotReady::NoLeader);
    }
    let Ok(Ok(index)) = timeout(STEP_LIMIT, backend.barrier()).await else { return Err(NotReady::NoLeader) };
    timeout(STEP_LIMIT, context.reader.reach(index)).await.map_err(|_| NotReady::Behind)?;
    if context.reads.awaits_restore() { Err(NotReady::AwaitsRestore) } else { Ok(()) }
}

fn check_lookups(reads: &Reads) -> Result<(), NotReady> {
    match reads.check_view(&reads.reader.load(), Mode::Recent) {
        Err(ViewFault::Unfilled) => Err(NotReady::NoCopy),
        Err(ViewFault::AwaitsRestore) => Err(NotReady::AwaitsRestore),
        Err(ViewFault::TooOld) => Err(NotReady::TooOld),
        // The servers answer each lookup in place of a withheld view.
        Err(ViewFault::Withheld) if !reads.backend.contact().known_leader => Err(NotReady::NoLeader),
        Ok(()) | Err(ViewFault::Withheld) => reads.authority.dns_caller().map(drop).ok_or(NotReady::NoPermissions),
    }
}
