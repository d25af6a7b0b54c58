//! Startup of a node: opens its files, starts openraft and the task that monitors it.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use lictor_base::tasks::Tasks;
use lictor_registry::view;
use lictor_sys::{durable_files, host};
use openraft::Raft;
use tokio::{
    runtime::Handle,
    sync::{Mutex, Semaphore, watch},
};

use super::{Inner, LatestConnection, RaftNode, RaftSettings, StartError, propose::IN_FLIGHT_KIB};
use crate::raft::{
    ChangeSink,
    admission::Admission,
    contact::LeaderContact,
    data_dir::{DAMAGE_REMEDY, RAFT_DIR},
    environment,
    levels::Levels,
    log::LogStore,
    machine::Machine,
    network::Peers,
    recovery,
    room::DiskRoom,
    store::{StateStore, Stored},
};

/// The commit index is beyond the end of both the log and the stored state.
const END_IS_MISSING: &str = "committed entries are missing at its end";
/// The log begins after the end of the stored state.
const BEGINNING_IS_MISSING: &str = "it continues a later state than the one in state.redb";

impl RaftNode {
    /// Starts a node. Before it returns, it opens the log, loads the stored state into the view and
    /// replays the entries known to be committed. A later storage failure ends the process through `tasks`.
    /// No other node with this Raft ID may be running; the lock on the data directory ensures that.
    pub async fn start(
        settings: RaftSettings,
        writer: view::Writer,
        sink: Arc<dyn ChangeSink>,
        tasks: &Tasks,
    ) -> Result<Self, StartError> {
        let config = settings.config().map_err(|error| StartError::Settings(error.to_string()))?;

        let data_dir = settings.data_dir.clone();
        let for_failures = tasks.clone();
        let open = move || open(data_dir.as_deref(), for_failures);
        let opened = environment::blocking(open).await.map_err(|error| StartError::Storage(error.to_string()))?;
        let Storage { log, store, stored } = opened?;
        let recovered = match &settings.data_dir {
            Some(dir) => recovery::recover(&dir.join(RAFT_DIR), settings.raft_id, &log, &stored.meta).await?,
            None => None,
        };

        let log_reader = log.reader();
        let reader = writer.reader();
        let machine = Machine::new(writer, sink, store.clone(), stored, log.reader());
        let directory = settings.data_dir.as_ref().map(|dir| dir.join(RAFT_DIR));
        let admission = Admission::new(&settings, directory.as_deref(), reader.clone(), log.reader(), recovered);
        let admission = Arc::new(admission);
        let levels = Arc::new(Levels::new(&settings, reader.clone(), tasks.clone()));
        let contact = Arc::new(LeaderContact::new(reader.clone(), settings.lease()));
        let disk = Arc::new(DiskRoom::default());
        let peers = Peers::new(&settings, admission.clone(), levels.clone(), contact.clone(), disk.clone());
        let raft = Raft::new(settings.raft_id, Arc::new(config), peers.clone(), log, machine);
        let raft = raft.await.map_err(|error| StartError::Storage(error.to_string()))?;

        let inner = Inner {
            settings,
            raft,
            log: log_reader,
            store,
            disk,
            contact,
            leader_connection: Arc::new(LatestConnection::none()),
            admission,
            levels,
            tasks: tasks.clone(),
            runtime: Handle::current(),
            peers,
            reader,
            in_flight: Semaphore::new(IN_FLIGHT_KIB),
            leader: watch::Sender::new(None),
            membership_lock: Mutex::default(),
            departures: Mutex::default(),
            stability: super::report::Stability::default(),
            log_ages: super::report::LogAges::default(),
            is_stopping: false.into(),
        };
        let node = Self { inner: Arc::new(inner) };

        tasks.spawn("raft", node.clone().monitor(tasks.stopping()));
        tasks.spawn_short(node.clone().replace_dead_leaders(tasks.stopping()));
        tasks.spawn_cancellable(node.clone().hold_elections());
        Ok(node)
    }
}

struct Storage {
    log: LogStore,
    store: Arc<StateStore>,
    /// The content of `store`.
    stored: Stored,
}

/// Opens the files in `raft/` in the data directory, or a log and a state in memory.
fn open(data_dir: Option<&Path>, tasks: Tasks) -> Result<Storage, StartError> {
    let dir = data_dir.map(|dir| dir.join(RAFT_DIR));
    if let Some(dir) = &dir {
        durable_files::open_directory(dir).map_err(|reason| StartError::Log { path: dir.clone(), reason })?;
    }

    let for_store = tasks.clone();
    let (store, stored) = StateStore::open(dir.as_deref(), move |reason| for_store.fail(reason))?;
    // The log needs room for a new segment.
    if let Some(disk) = dir.as_deref().and_then(|dir| host::disk(dir).ok()).filter(|disk| disk.room() == 0) {
        store.return_space(&disk);
    }

    let path = dir.map(|dir| dir.join("log"));
    let location = path.as_ref().map_or_else(|| "in memory".to_owned(), |path| path.display().to_string());
    let log = LogStore::open(path.clone(), move |reason| tasks.fail(format!("{reason} ({location})")));

    let failed = |reason| StartError::Log { path: path.unwrap_or_else(|| PathBuf::from("in memory")), reason };
    let damaged = |problem| io::Error::other(format!("{problem}; {DAMAGE_REMEDY}"));
    let applied = stored.meta.last_log_id;
    match log {
        Ok(log) if log.committed() > log.last().max(applied) => Err(failed(damaged(END_IS_MISSING))),
        Ok(log) if log.purged() > applied => Err(failed(damaged(BEGINNING_IS_MISSING))),
        Ok(log) => Ok(Storage { log, store: Arc::new(store), stored }),
        Err(reason) => Err(failed(reason)),
    }
}

#[cfg(test)]
mod tests {
    use lictor_sys::durable_files::recorder::{self, Operation};

    use super::*;

    #[test]
    fn the_directories_survive_a_power_loss() {
        let dir = tempfile::tempdir().unwrap();
        let paths = ["raft", "raft/log"].map(|name| dir.path().join(name));
        let open = || drop(super::open(Some(dir.path()), Tasks::new()).unwrap());
        let created = recorder::operations(open);
        assert_eq!(recorder::unsynced(&created), [].into());
        // The previous process may have been killed before it synced a created or renamed file.
        let opened = recorder::operations(open);
        for path in paths {
            assert!(created.contains(&Operation::Create(path.clone())), "{}", path.display());
            assert!(opened.contains(&Operation::SyncDirectory(path.clone())), "{}", path.display());
        }
    }
}
