//! Operator requests over gRPC: streaming of archives, the list of backups, and changes to the set of servers and to their level.

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream, stream::BoxStream};
use lictor_backend::{
    Archive, BackendError, ByteStream, Request, Response, RestoreOptions, Restored, SaveOptions, ServersChange,
    forward::AskError,
};
use lictor_proto::{
    client::{FORCED, UNDO_REVOCATIONS},
    internal::{
        ArchiveHead, ChangeServersReply, ChangeServersRequest, ListBackupsReply, PreviousArchive, RestoreArchivePiece,
        RestoreArchiveReply, SaveArchivePiece, SaveArchiveRequest, ServersChanged, Unknown, change_servers_reply,
        restore_archive_reply, save_archive_piece::Piece,
    },
};
use tonic::{Status, Streaming};

use super::{Inner, not_leader, requests::Caller, status};

/// The messages of a saved archive.
pub type ArchiveStream = BoxStream<'static, Result<SaveArchivePiece, Status>>;

impl Inner {
    pub(super) async fn save_archive(&self, request: SaveArchiveRequest, by: &Caller) -> Result<ArchiveStream, Status> {
        let options = SaveOptions { any_server: request.any_server, for_consul: request.for_consul };
        match self.execute(Request::SaveArchive(options), by).await {
            Ok(Response::Archive(archive)) => Ok(pieces_of(archive)),
            Err(AskError::NotLeader { leader }) => {
                let piece = SaveArchivePiece { piece: Some(Piece::NotLeader(not_leader(leader))) };
                Ok(stream::iter([Ok(piece)]).boxed())
            }
            other => Err(status(other)),
        }
    }

    pub(super) async fn restore_archive(
        &self,
        request: tonic::Request<Streaming<RestoreArchivePiece>>,
        by: &Caller,
    ) -> Result<RestoreArchiveReply, Status> {
        let has = |key| request.metadata().contains_key(key);
        let options = RestoreOptions { is_forced: has(FORCED), undoes_revocations: has(UNDO_REVOCATIONS) };
        let pieces = request.into_inner().map(|piece| match piece {
            Ok(piece) => Ok(piece.bytes),
            Err(status) => Err(BackendError::Refused(status.message().to_owned())),
        });
        use restore_archive_reply::Reply;
        let reply = match self.execute(Request::RestoreArchive { pieces: ByteStream::new(pieces), options }, by).await {
            Ok(Response::Restored(Restored { index, warnings, previous })) => {
                let previous = previous.map(|file| PreviousArchive { server: file.server, path: file.path });
                return Ok(RestoreArchiveReply { reply: Some(Reply::Index(index.0)), warnings, previous });
            }
            Err(AskError::NotLeader { leader }) => Reply::NotLeader(not_leader(leader)),
            Err(AskError::Unknown(reason)) => Reply::Unknown(Unknown { reason }),
            Err(error @ (AskError::Rejected(_) | AskError::Harmful(_) | AskError::Unsent(_))) => {
                Reply::Rejected(error.into())
            }
            other => return Err(status(other)),
        };
        Ok(RestoreArchiveReply { reply: Some(reply), ..RestoreArchiveReply::default() })
    }

    pub(super) async fn list_backups(&self, by: &Caller) -> Result<ListBackupsReply, Status> {
        match self.execute(Request::ListBackups { servers: BTreeSet::new() }, by).await {
            Ok(Response::Backups(list)) => Ok(list.into()),
            other => Err(status(other)),
        }
    }

    pub(super) async fn change_servers(
        &self,
        request: ChangeServersRequest,
        by: &Caller,
    ) -> Result<ChangeServersReply, Status> {
        let change = ServersChange::try_from(request).map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.change(Request::ChangeServers(change), by).await
    }

    pub(super) async fn finish_upgrade(&self, by: &Caller) -> Result<ChangeServersReply, Status> {
        self.change(Request::FinishUpgrade, by).await
    }

    async fn change(&self, request: Request, by: &Caller) -> Result<ChangeServersReply, Status> {
        use change_servers_reply::Reply;
        let reply = match self.execute(request, by).await {
            Ok(Response::Changed(())) => Reply::Done(ServersChanged {}),
            Err(AskError::NotLeader { leader }) => Reply::NotLeader(not_leader(leader)),
            Err(AskError::Unknown(reason)) => Reply::Unknown(Unknown { reason }),
            Err(error @ (AskError::Rejected(_) | AskError::Harmful(_) | AskError::Unsent(_))) => {
                Reply::Rejected(error.into())
            }
            other => return Err(status(other)),
        };
        Ok(ChangeServersReply { reply: Some(reply) })
    }
}

fn pieces_of(archive: Archive) -> ArchiveStream {
    let head = ArchiveHead {
        index: archive.index.0,
        known_leader: archive.contact.known_leader,
        leader_contact_ms: archive.contact.age.reported_ms(),
        warnings: archive.warnings,
    };
    let head = SaveArchivePiece { piece: Some(Piece::Head(head)) };
    let pieces = archive.pieces.map(|piece| match piece {
        Ok(bytes) => Ok(SaveArchivePiece { piece: Some(Piece::Bytes(bytes)) }),
        Err(error) => Err(Status::data_loss(error.to_string())),
    });
    stream::iter([Ok(head)]).chain(pieces).boxed()
}
