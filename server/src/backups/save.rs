//! Saves a state of the view as an archive.
//!
//! A state is immutable, so a separate thread writes it while the server continues. By default only the leader saves,
//! after a quorum has confirmed its leadership.

use std::{
    io::{self, Write},
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use lictor_archive::{
    Manifest,
    consul::{self, Omission},
    write,
};
use lictor_backend::{Archive, BackendError, ByteStream, SaveOptions, forward::AskError};
use lictor_reads::ViewFault;
use lictor_registry::state::StateWithKeys;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use super::{ArchiveService, MAX_SAVES, PIECE_LIMIT, READ_AHEAD, blocking};

/// Size of the pieces in which an archive is sent, in bytes.
const PIECE_BYTES: usize = 64 << 10;
/// The lowest average rate of a download. Until it ends, the database keeps everything that the saved state refers to.
const BYTES_PER_SECOND: u64 = 64 << 10;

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

        let (sender, pieces) = mpsc::channel(READ_AHEAD);
        let index = state.index();
        tokio::task::spawn_blocking(move || save(&sender, manifest, &state, options.for_consul, permit));
        Ok(Archive { index, contact, warnings, pieces: ByteStream::new(ReceiverStream::new(pieces)) })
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

/// Writes the archive to the channel. On an error, the last item is the error.
fn save(
    sender: &mpsc::Sender<Result<Bytes, BackendError>>,
    manifest: Manifest,
    state: &StateWithKeys,
    for_consul: bool,
    _permit: OwnedSemaphorePermit,
) {
    let output = io::BufWriter::with_capacity(PIECE_BYTES, ChannelWriter { sender, begun: Instant::now(), bytes: 0 });
    if let Err(error) = write(output, manifest, state, for_consul) {
        drop(sender.blocking_send(Err(BackendError::Failed(format!("cannot write the snapshot: {error}")))));
    }
}

/// Sends all written bytes to a channel. A slow receiver slows the writer down, down to [`BYTES_PER_SECOND`].
struct ChannelWriter<'a> {
    sender: &'a mpsc::Sender<Result<Bytes, BackendError>>,
    begun: Instant,
    bytes: u64,
}

impl Write for ChannelWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.sender.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map_err(|_| io::ErrorKind::BrokenPipe)?;
        self.bytes += bytes.len() as u64;
        if self.begun.elapsed() > PIECE_LIMIT + Duration::from_secs(self.bytes / BYTES_PER_SECOND) {
            let reason = format!("it was received with less than {} KiB per second", BYTES_PER_SECOND >> 10);
            return Err(io::Error::new(io::ErrorKind::TimedOut, reason));
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
