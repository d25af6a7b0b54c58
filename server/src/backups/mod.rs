//! Saves the registry as an archive (`save`), and restores it from one (`restore`). Before a restore, `refusals` looks for
//! signs of a wrong archive, `warnings` for what the operator must do afterwards, and `previous` keeps the current state.
//! `revocations` outlast it, and `regrants` names what it allows again. The leader
//! also saves archives at regular times (`scheduled`), in a directory or a `bucket`. They have fixed `names`, and `listing` finds them.

pub mod bucket;
mod hosts;
mod initial_tokens;
mod kept_access;
pub mod listing;
mod names;
mod previous;
mod refusals;
mod regrants;
mod removals;
mod restore;
mod revocations;
mod save;
pub mod scheduled;
mod warnings;

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use lictor_archive::{Configuration, Manifest, Server};
use lictor_backend::{PreviousArchive, forward::AskError};
use lictor_base::cluster::ClusterId;
use lictor_reads::{awaits_restore, spool::Spools};
use lictor_registry::view::Reader;
use tokio::sync::Semaphore;

pub use self::kept_access::KeptAccess;
use self::{listing::Places, previous::PreviousArchives};
use crate::consensus::Consensus;

/// Maximum number of archives saved at the same time. Each uses a thread and a spool.
const MAX_SAVES: usize = 4;
/// Number of pieces or parts prepared in advance.
const READ_AHEAD: usize = 2;
/// Timeout for the next piece of an upload.
const PIECE_LIMIT: Duration = Duration::from_mins(1);

/// Saves and restores archives on a server.
pub struct ArchiveService {
    consensus: Arc<dyn Consensus>,
    reader: Reader,
    node_name: String,
    datacenter: String,
    /// Directory for files that are being verified. `None`: the system's directory for temporary files.
    dir: Option<PathBuf>,
    /// Both are `None` without a data directory.
    before_restore: Option<Arc<PreviousArchives>>,
    before_upgrade: Option<Arc<PreviousArchives>>,
    places: Places,
    kept_access: KeptAccess,
    expected_cluster: Option<ClusterId>,
    has_mesh_switch: bool,
    spools: Arc<Spools>,
    saves: Arc<Semaphore>,
    restores: Semaphore,
}

#[derive(Default)]
pub struct ArchiveSettings {
    pub node_name: String,
    pub datacenter: String,
    pub data_dir: Option<PathBuf>,
    pub places: Places,
    pub kept_access: KeptAccess,
    /// Any other cluster saves nothing before a restore.
    pub expected_cluster: Option<ClusterId>,
    /// Without the setting `mesh.enabled`, no restore turns the mesh on.
    pub has_mesh_switch: bool,
}

impl ArchiveService {
    /// `reader` reads the view of this server.
    pub fn new(consensus: Arc<dyn Consensus>, reader: Reader, settings: ArchiveSettings) -> Arc<Self> {
        let ArchiveSettings {
            node_name,
            datacenter,
            data_dir: dir,
            places,
            kept_access,
            expected_cluster,
            has_mesh_switch,
        } = settings;
        let archives = |name| dir.as_ref().map(|dir| Arc::new(PreviousArchives::new(dir.join(name))));
        Arc::new(Self {
            consensus,
            reader,
            node_name,
            datacenter,
            before_restore: archives("before-restore"),
            before_upgrade: archives("before-upgrade"),
            spools: Spools::new(dir.as_deref()),
            dir,
            places,
            kept_access,
            expected_cluster,
            has_mesh_switch,
            saves: Arc::new(Semaphore::new(MAX_SAVES)),
            restores: Semaphore::new(1),
        })
    }

    /// Keeps the current state before the cluster's level rises. Returns `None` without a data directory.
    pub async fn keep_before_upgrade(&self) -> Result<Option<PreviousArchive>, AskError> {
        let Some(archives) = self.before_upgrade.clone() else { return Ok(None) };
        let state = self.reader.base_with_keys();
        let manifest = self.manifest();
        let server = self.node_name.clone();
        blocking(move || match archives.add(manifest, &state) {
            Ok(path) => Ok(Some(PreviousArchive { server, path: path.display().to_string() })),
            Err(error) => Err(save_failed(&archives, &server, &error)),
        })
        .await
    }

    /// An archive of the empty registry would look like the newest backup.
    fn awaits_restore(&self) -> bool {
        awaits_restore(self.expected_cluster, &self.reader.base())
    }

    fn manifest(&self) -> Manifest {
        let servers = self.consensus.report(true).map_or_default(|report| report.servers);
        let servers = servers.into_iter().map(|server| Server {
            suffrage: u32::from(!server.voter),
            id: server.node_id.to_string(),
            address: server.address,
        });
        Manifest {
            term: self.consensus.term(),
            configuration: Configuration { servers: servers.collect() },
            datacenter: self.datacenter.clone(),
            cluster: self.reader.base().cluster(),
            expected_cluster: self.expected_cluster,
            initial_tokens: Some(self.kept_access.initial_tokens.0.clone()),
            ..Manifest::default()
        }
    }
}

fn save_failed(archives: &PreviousArchives, server: &str, error: &io::Error) -> AskError {
    let directory = archives.directory().display();
    AskError::Rejected(format!(
        "cannot save the current state in {directory} on the server {server}: {error}; nothing was changed. Check the \
         free space and the permissions there"
    ))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, AskError> + Send + 'static,
) -> Result<T, AskError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| AskError::Rejected(error.to_string()))?
}
