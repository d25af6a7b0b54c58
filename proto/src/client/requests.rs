//! One method for each request to a server: encodes the request, calls the server and decodes the response.

use std::{
    mem,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt, future::BoxFuture, ready};
use lictor_acl::Credential;
use lictor_backend::{
    Archive, BackendError, ByteStream, Fetch, Fetched, PreviousArchive, Request, Response, RestoreOptions, Restored,
    SaveOptions, ServersChange, ServersReport, backups::BackupList, forward::AskError,
};
use lictor_registry::{
    command::{Command, Written},
    model::{Index, Key},
    view::Contact,
};
use parking_lot::Mutex;
use tonic::metadata::MetadataValue;
use uuid::Uuid;

use super::{
    Client, FETCHES_PER_CONNECTION, FORCED, SparseView, UNDO_REVOCATIONS, fetch, registry, request_with_token,
};
use crate::{
    encode_command,
    errors::{from_status, missing, unreadable},
    internal::{
        self, BarrierRequest, ChangeServersReply, ChangeServersRequest, FetchRequest, FinishUpgradeRequest,
        ListBackupsRequest, RenewRequest, RestoreArchivePiece, SaveArchiveRequest, ServersRequest, barrier_reply,
        change_servers_reply, renew_reply, restore_archive_reply, save_archive_piece::Piece, servers_reply,
    },
};

impl Client {
    /// Sends a request to `server` (`ip:port`). An upload is taken out of the request.
    ///
    /// # Errors
    /// [`AskError`]. Only `Unknown` means that the request may have been executed.
    pub fn send<'a>(
        &'a self,
        server: &'a str,
        request: &'a mut Request,
        by: &'a Credential,
    ) -> BoxFuture<'a, Result<Response, AskError>> {
        // Each has its own box, so that a write does not copy the large futures of the others.
        match request {
            Request::Write(command) | Request::Commit(command) => {
                self.write(server, command, by).map_ok(Response::Written).boxed()
            }
            Request::Barrier => self.barrier(server).map_ok(Response::Index).boxed(),
            Request::Servers { any_server } => self.servers(server, *any_server, by).map_ok(Response::Servers).boxed(),
            Request::Fetch(fetch) => self.fetch(server, fetch).map_ok(Response::Fetched).boxed(),
            Request::Renew(session) => self.renew(server, *session, by).map_ok(Response::Renewed).boxed(),
            Request::SaveArchive(options) => self.save_archive(server, *options, by).map_ok(Response::Archive).boxed(),
            Request::RestoreArchive { pieces, options } => {
                self.restore_archive(server, mem::take(pieces), *options, by).map_ok(Response::Restored).boxed()
            }
            Request::ListBackups { .. } => self.list_backups(server, by).map_ok(Response::Backups).boxed(),
            Request::ChangeServers(change) => self.change_servers(server, change, by).map_ok(Response::Changed).boxed(),
            Request::FinishUpgrade => self.finish_upgrade(server, by).map_ok(Response::Changed).boxed(),
        }
    }

    /// Proposes a command at `server` (`ip:port`), in one request with other concurrent commands.
    ///
    /// # Errors
    /// [`AskError`]. Only `Unknown` means that the command may have been applied.
    pub async fn write(&self, server: &str, command: &Command, by: &Credential) -> Result<Written, AskError> {
        self.connection(server)?.writes.write((encode_command(command), by.clone())).await
    }

    /// Returns the index that a view must have reached for a current read.
    pub async fn barrier(&self, server: &str) -> Result<Index, AskError> {
        let request = BarrierRequest { has_sparse_view: self.sparse_view.is_some() };
        let reply = self.connection(server)?.barriers.call(request, || self.own_request(())).await;
        match reply.map_err(from_status)?.reply {
            Some(barrier_reply::Reply::Index(index)) => Ok(Index(index)),
            Some(barrier_reply::Reply::NotLeader(hint)) => Err(hint.into()),
            Some(barrier_reply::Reply::Unknown(unknown)) => Err(unknown.into()),
            None => Err(missing("BarrierReply.reply")),
        }
    }

    /// Returns a report on all servers. Without `any_server`, only the leader answers.
    pub async fn servers(&self, server: &str, any_server: bool, by: &Credential) -> Result<ServersReport, AskError> {
        let request = request_with_token(ServersRequest { any_server }, by);
        let reply = self.registry(server)?.servers(request).await.map_err(from_status)?;
        match reply.into_inner().reply {
            Some(servers_reply::Reply::Report(report)) => report.try_into().map_err(unreadable),
            Some(servers_reply::Reply::NotLeader(hint)) => Err(hint.into()),
            None => Err(missing("ServersReply.reply")),
        }
    }

    /// Lets `server` answer a request to the HTTP API. Dropping the future or the answer cancels the request.
    ///
    /// # Errors
    /// [`AskError`]. `Unsent` if the server is not ready. `Behind` if it lacks a change of this node's view, or a change of
    /// access control that an earlier response has included.
    pub async fn fetch(&self, server: &str, fetch: &Fetch) -> Result<Fetched, AskError> {
        let connection = self.connection_with_fewer(FETCHES_PER_CONNECTION, server)?;
        let users = connection.users.clone();
        let awaited_write = self.sparse_view.as_ref().and_then(|view| view.awaited_by(fetch));
        let datacenter = Key::new(if fetch.datacenter.is_empty() { &self.datacenter } else { &fetch.datacenter });
        let seen = self.seen.lock().get(&datacenter).copied().unwrap_or_default();
        let request = FetchRequest { awaited_write, seen: Some(seen.at_least(fetch.seen).into()), ..fetch.into() };

        let reply = registry(connection.channel.clone()).fetch(request).await.map_err(from_status)?;
        let replies = reply.into_inner().inspect(move |_| {
            let _until_the_end = &users;
        });
        let fetched = fetch::answer(replies).await?;
        if fetched.position.is_some() {
            self.seen.lock().entry(datacenter).or_default().advance(seen, fetched.position);
        }
        Ok(fetched)
    }

    /// Renews a session at `server`. Returns whether it exists.
    pub async fn renew(&self, server: &str, session: Uuid, by: &Credential) -> Result<bool, AskError> {
        let request = request_with_token(RenewRequest::from(session), by);
        let reply = self.registry(server)?.renew(request).await.map_err(from_status)?;
        match reply.into_inner().reply {
            Some(renew_reply::Reply::Known(known)) => Ok(known),
            Some(renew_reply::Reply::NotLeader(hint)) => Err(hint.into()),
            None => Err(missing("RenewReply.reply")),
        }
    }

    /// Saves the whole registry as an archive. Without `any_server`, only the leader answers.
    pub async fn save_archive(&self, server: &str, options: SaveOptions, by: &Credential) -> Result<Archive, AskError> {
        let awaited_write = self.sparse_view.as_ref().and_then(SparseView::awaited);
        let request = request_with_token(
            SaveArchiveRequest { any_server: options.any_server, for_consul: options.for_consul, awaited_write },
            by,
        );
        let reply = self.registry(server)?.save_archive(request).await.map_err(from_status)?;
        let mut pieces = reply.into_inner();

        let first = pieces.message().await.map_err(from_status)?;
        let head = match first.and_then(|first| first.piece) {
            Some(Piece::Head(head)) => head,
            Some(Piece::NotLeader(hint)) => return Err(hint.into()),
            Some(Piece::Bytes(_)) | None => return Err(missing("SaveArchivePiece.piece")),
        };

        let pieces = pieces.map(|piece| match piece.map(|piece| piece.piece) {
            Ok(Some(Piece::Bytes(bytes))) => Ok(bytes),
            Ok(_) => Err(BackendError::Failed("invalid message in the snapshot stream".into())),
            Err(status) => Err(BackendError::Failed(status.message().to_owned())),
        });
        let last = Duration::from_millis(head.leader_contact_ms);
        let contact = Contact::new(head.known_leader, last);
        Ok(Archive { index: Index(head.index), contact, warnings: head.warnings, pieces: ByteStream::new(pieces) })
    }

    /// Restores an archive at `server`.
    ///
    /// # Errors
    /// [`AskError`]. Only `Unknown` means that the archive may have been restored.
    pub async fn restore_archive(
        &self,
        server: &str,
        pieces: ByteStream,
        options: RestoreOptions,
        by: &Credential,
    ) -> Result<Restored, AskError> {
        let upload_error = UploadError::default();
        let pieces = UploadChunks { pieces, upload_error: upload_error.clone() };
        let mut request = request_with_token(pieces, by);
        for (key, is_set) in [(FORCED, options.is_forced), (UNDO_REVOCATIONS, options.undoes_revocations)] {
            if is_set {
                request.metadata_mut().insert(key, MetadataValue::from_static("1"));
            }
        }
        let reply = self.registry(server)?.restore_archive(request).await.map_err(from_status)?;

        let upload_error = upload_error.lock().take();
        let internal::RestoreArchiveReply { reply, warnings, previous } = reply.into_inner();
        match reply {
            Some(restore_archive_reply::Reply::Index(index)) => {
                let previous = previous.map(|file| PreviousArchive { server: file.server, path: file.path });
                Ok(Restored { index: Index(index), warnings, previous })
            }
            Some(restore_archive_reply::Reply::NotLeader(hint)) => Err(hint.into()),
            Some(restore_archive_reply::Reply::Unknown(unknown)) => Err(unknown.into()),
            Some(restore_archive_reply::Reply::Rejected(rejected)) => {
                Err(upload_error.map_or_else(|| rejected.into(), AskError::Rejected))
            }
            None => Err(missing("RestoreArchiveReply.reply")),
        }
    }

    /// Lets `server` transfer leadership or change the set of servers.
    ///
    /// # Errors
    /// [`AskError`]. Only `Unknown` means that the change may have been made.
    pub async fn change_servers(&self, server: &str, change: &ServersChange, by: &Credential) -> Result<(), AskError> {
        let request = request_with_token(ChangeServersRequest::from(change), by);
        let reply = self.registry(server)?.change_servers(request).await.map_err(from_status)?;
        changed(reply.into_inner())
    }

    async fn list_backups(&self, server: &str, by: &Credential) -> Result<BackupList, AskError> {
        let request = request_with_token(ListBackupsRequest {}, by);
        Ok(self.registry(server)?.list_backups(request).await.map_err(from_status)?.into_inner().into())
    }

    async fn finish_upgrade(&self, server: &str, by: &Credential) -> Result<(), AskError> {
        let reply = self
            .registry(server)?
            .finish_upgrade(request_with_token(FinishUpgradeRequest {}, by))
            .await
            .map_err(from_status)?;
        changed(reply.into_inner())
    }
}

fn changed(reply: ChangeServersReply) -> Result<(), AskError> {
    match reply.reply {
        Some(change_servers_reply::Reply::Done(_)) => Ok(()),
        Some(change_servers_reply::Reply::NotLeader(hint)) => Err(hint.into()),
        Some(change_servers_reply::Reply::Unknown(unknown)) => Err(unknown.into()),
        Some(change_servers_reply::Reply::Rejected(rejected)) => Err(rejected.into()),
        None => Err(missing("ChangeServersReply.reply")),
    }
}

/// The error that interrupted an upload, if any.
type UploadError = Arc<Mutex<Option<String>>>;

/// The chunks of an upload up to the first error. The server then reports a truncated archive,
/// and `upload_error` contains the cause.
struct UploadChunks {
    pieces: ByteStream,
    upload_error: UploadError,
}

impl Stream for UploadChunks {
    type Item = RestoreArchivePiece;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<RestoreArchivePiece>> {
        Poll::Ready(match ready!(self.pieces.poll_next_unpin(context)) {
            Some(Ok(bytes)) => Some(RestoreArchivePiece { bytes }),
            Some(Err(error)) => {
                *self.upload_error.lock() = Some(error.to_string());
                None
            }
            None => None,
        })
    }
}
