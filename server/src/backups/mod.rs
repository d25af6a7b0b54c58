//! Saves the registry as an archive (`save`), and restores it from one (`restore`). Before a restore, `warnings` looks for
//! signs of a wrong archive, and `previous` keeps the current state. The leader also saves archives at regular times (`scheduled`).

mod previous;
mod restore;
mod save;
pub mod scheduled;
mod warnings;

use std::{path::PathBuf, sync::Arc, time::Duration};

use lictor_archive::{Configuration, Manifest, Server};
use lictor_backend::forward::AskError;
use lictor_registry::view::Reader;
use tokio::sync::Semaphore;

use self::previous::PreviousArchives;
use crate::consensus::Consensus;

/// Maximum number of archives saved at the same time. Each uses a thread.
const MAX_SAVES: usize = 4;
/// Number of pieces or parts prepared in advance.
const AHEAD: usize = 2;
/// Timeout for the next piece of an upload, and for the first one of a download.
const PIECE_LIMIT: Duration = Duration::from_secs(60);

/// Saves and restores archives on a server.
pub struct ArchiveService {
    consensus: Arc<dyn Consensus>,
    reader: Reader,
    node_name: String,
    datacenter: String,
    /// Directory for files that are being verified. `None`: the system's directory for temporary files.
    dir: Option<PathBuf>,
    /// `None` without a data directory.
    previous: Option<Arc<PreviousArchives>>,
    saves: Arc<Semaphore>,
    restores: Semaphore,
}

impl ArchiveService {
    /// `reader` reads the view of this server, and `dir` is its data directory.
    #[must_use]
    pub fn new(
        consensus: Arc<dyn Consensus>,
        reader: Reader,
        node_name: &str,
        datacenter: &str,
        dir: Option<PathBuf>,
    ) -> Arc<Self> {
        let (saves, restores) = (Arc::new(Semaphore::new(MAX_SAVES)), Semaphore::new(1));
        let previous = dir.as_deref().map(|dir| Arc::new(PreviousArchives::new(dir)));
        let (node_name, datacenter) = (node_name.to_owned(), datacenter.to_owned());
        Arc::new(Self { consensus, reader, node_name, datacenter, dir, previous, saves, restores })
    }

    fn manifest(&self) -> Manifest {
        let servers = self.consensus.report(true).map(|report| report.servers).unwrap_or_default();
        let servers = servers.into_iter().map(|server| Server {
            suffrage: u32::from(!server.voter),
            id: server.node_id.to_string(),
            address: server.address,
        });
        Manifest {
            term: self.consensus.term(),
            configuration: Configuration { servers: servers.collect() },
            datacenter: self.datacenter.clone(),
            ..Manifest::default()
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, AskError> + Send + 'static,
) -> Result<T, AskError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| AskError::Rejected(error.to_string()))?
}
