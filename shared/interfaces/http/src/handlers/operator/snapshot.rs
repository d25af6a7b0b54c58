//! `/v1/snapshot`: saves the whole registry as a file, and restores it. `/v1/lictor/backups` lists the files that servers have saved.
//!
//! The file is streamed from and to a server in both directions and never held in memory completely. Only
//! the server interprets its content. If the stream fails, the connection is closed, so that the client
//! notices that the file is incomplete.

use std::io;

use futures_util::StreamExt;
use http::{HeaderName, HeaderValue};
use lictor_backend::{RestoreOptions, SaveOptions};
use lictor_gossip::{MemberStatus, tags};

use crate::{
    Context, Failure,
    answer::Answer,
    json::backups::BackupListRow,
    params::{Options, switch},
    read::{INDEX, with_contact},
    route::Request,
};

const GZIP: HeaderValue = HeaderValue::from_static("application/x-gzip");
/// The server that has an archive of the state before a restore.
const PREVIOUS_SERVER: HeaderName = HeaderName::from_static("x-lictor-previous-server");
/// The path of that archive.
const PREVIOUS_PATH: HeaderName = HeaderName::from_static("x-lictor-previous-path");

/// Saves the registry from the leader or, with `?stale`, from any server, even without a leader. `?format=consul`
/// writes Consul's format.
pub(crate) async fn save(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let any_server = Options::parse(&request.query)?.mode.allows_stale();
    let for_consul = match request.query.get("format") {
        None | Some("" | "lictor") => false,
        Some("consul") => true,
        Some(other) => {
            return Err(Failure::BadRequest(format!("format={other}: unknown format (use lictor or consul)")));
        }
    };
    let archive = context.backend.save_archive(SaveOptions { any_server, for_consul }, &request.token).await?;
    let pieces = archive.pieces.map(|piece| piece.map_err(io::Error::other));
    let answer = Answer::file(pieces, GZIP).with_header(INDEX, archive.index.0.max(1));
    Ok(with_contact(answer.with_warnings(archive.warnings), archive.contact))
}

pub(crate) async fn list_backups(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    // A former leader may have the newest backups, also if it has lost its vote.
    let mut members = context.members.servers();
    members.retain(|member| matches!(member.status, MemberStatus::Alive | MemberStatus::Failed));
    let in_gossip = members.iter().filter_map(|member| tags::server_address(member, context.datacenter()));
    let servers = in_gossip.map(|address| address.to_string()).chain(context.backend.peers()).collect();

    let list = context.backend.list_backups(servers, &request.token).await?;
    Ok(request.json_answer(&BackupListRow::from(list)))
}

pub(crate) async fn restore(context: &Context, request: &Request) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let is_forced = switch(&request.query, "force")?;
    let options = RestoreOptions { is_forced, undoes_revocations: switch(&request.query, "undo-revocations")? };
    let pieces = request.body_stream.lock().take();
    let pieces = pieces.ok_or_else(|| Failure::BadRequest("the body is empty".into()))?;
    let restored = context.backend.restore_archive(pieces, options, &request.token).await?;
    let answer = Answer::empty().with_header(INDEX, restored.index.0).with_warnings(restored.warnings);
    let (server, path) = restored.previous.map(|file| (file.server, file.path)).unzip();
    Ok(answer.with_text_headers(&PREVIOUS_SERVER, server).with_text_headers(&PREVIOUS_PATH, path))
}
