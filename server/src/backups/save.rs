//! Saves a state of the view as an archive.
//!
//! A state is immutable, so a separate thread writes it while the server continues. By default only the leader saves,
//! after a quorum has confirmed its leadership.

use std::{
    io::{self, Write},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use lictor_archive::{
    Manifest,
    consul::{self, Omission},
    write,
};
use lictor_backend::{Archive, BackendError, ByteStream, SaveOptions, forward::AskError};
use lictor_reads::{ViewFault, spool::Pieces};
use lictor_registry::state::StateWithKeys;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{ArchiveService, MAX_SAVES, READ_AHEAD, blocking};

/// Size of the pieces in which an archive is sent, in bytes.
const PIECE_BYTES: usize = 64 << 10;

impl ArchiveService {
    /// Saves the registry as an archive.
    pub async fn save(&self, options: SaveOptions) -> Result<Archive, AskError> {
        let busy =
            |_| AskError::Rejected(format!("this server is already saving {MAX_SAVES} snapshots; try again later"));
        let permit = self.saves.clone().try_acquire_owned().map_err(busy)?;
        if !options.any_server {
            let index = self.consensus.read_index().await?;
            self.reader.reach(index).await;
        }
        if self.awaits_restore() {
            return Err(AskError::Rejected(ViewFault::AwaitsRestore.to_string()));
        }

        let contact = self.consensus.contact();
        let state = self.reader.base_with_keys();
        let manifest = self.manifest();
        let warnings = if options.for_consul { report_omissions(state.clone()).await? } else { Vec::new() };

        let index = state.index();
        let pieces = self.archive(manifest, state, options.for_consul).map(move |piece| {
            let _until_the_end = &permit;
            piece.map_err(|error| BackendError::Failed(format!("cannot write the snapshot: {error}")))
        });
        Ok(Archive { index, contact, warnings, pieces: ByteStream::new(pieces) })
    }

    /// The archive of a state. It is written at once, however slowly the caller takes it.
    pub(super) fn archive(&self, manifest: Manifest, state: Arc<StateWithKeys>, for_consul: bool) -> Pieces {
        let (sender, pieces) = mpsc::channel(READ_AHEAD);
        let saved = state.clone();
        let writer = tokio::task::spawn_blocking(move || {
            let output = io::BufWriter::with_capacity(PIECE_BYTES, ChannelWriter(&sender));
            write(output, manifest, &saved, for_consul)
        });
        // The channel also ends if the writer panics.
        let failure = stream::once(writer).filter_map(async |result| result.map_err(io::Error::from).flatten().err());
        let pieces = ReceiverStream::new(pieces).map(Ok).chain(failure.map(Err));
        self.spools.relay(pieces, move || state.pinned_bytes())
    }
}

/// Logs what an archive for Consul lacks, and returns it as warnings.
async fn report_omissions(state: Arc<StateWithKeys>) -> Result<Vec<String>, AskError> {
    let omissions = blocking(move || Ok(consul::omissions(&state))).await?;
    for omission in &omissions {
        match omission {
            Omission::Tokens(tokens) => {
                tracing::warn!(tokens = tokens.len(), "snapshot for Consul omits tokens whose secrets are unknown");
            }
            Omission::Thresholds(_)
            | Omission::TagsAndExpectations(_)
            | Omission::Drains(_)
            | Omission::Mesh(_)
            | Omission::Definitions(_) => {
                tracing::warn!(reason = %omission, "snapshot for Consul omits fields");
            }
        }
    }
    Ok(omissions.iter().map(ToString::to_string).collect())
}

/// Sends all written bytes to a channel.
struct ChannelWriter<'a>(&'a mpsc::Sender<Bytes>);

impl Write for ChannelWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Bytes::copy_from_slice(bytes));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
