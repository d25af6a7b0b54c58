//! Ends an agent that has met another one with its node ID, or a new server that has met one with its name, and keeps it from starting
//! again. Otherwise a copy would take the node, or a server's vote, at the next reboot of the original.
//!
//! An agent without a data directory is no copy, and keeps trying: it may be the successor of a container that is about to stop.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use lictor_base::tasks::Tasks;
use lictor_config::Config;
use lictor_gossip::{Pool, tags};
use lictor_registry::model::Key;
use lictor_sys::durable_files;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::node_id;

const FILE: &str = "duplicate.json";

/// The content of the file. It has no effect on an agent with another ID.
#[derive(Debug, Serialize, Deserialize)]
struct Encounter {
    node: String,
    node_id: Uuid,
    duplicate: SocketAddr,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the name {:?} or the node ID {} was in use by a running agent at {}, so one of the two is a copy. Start the copy with an empty \
     data directory, another name, no node_id, and its own invitation or certificate if it needs one. To keep this agent instead, \
     stop the other one for good and delete {}",
    encounter.node, encounter.node_id, encounter.duplicate, path.display()
)]
pub struct DuplicateError {
    encounter: Encounter,
    path: PathBuf,
}

/// Fails if an earlier process with the same name has met its duplicate. With another name, the enrollment may give the agent another ID.
pub fn check_before_enrollment(config: &Config) -> Result<(), DuplicateError> {
    match check_stored(config) {
        Err(error) if Key::new(&error.encounter.node) == Key::new(&config.node_name) => Err(error),
        _ => Ok(()),
    }
}

/// Fails if an earlier process has met its duplicate. Blocks.
pub fn check_stored(config: &Config) -> Result<(), DuplicateError> {
    let Some(directory) = &config.data_dir else { return Ok(()) };
    let path = directory.join(FILE);
    let Ok(encounter) = serde_json::from_slice::<Encounter>(&fs::read(&path).unwrap_or_default()) else {
        return Ok(());
    };

    let id = config.node_id.or_else(|| node_id::load(directory).ok().flatten());
    if id == Some(encounter.node_id) {
        return Err(DuplicateError { encounter, path });
    }
    Ok(())
}

/// Fails if this process has met its duplicate, and stores that, which blocks a process that is about to exit.
pub fn record_encounter(data_dir: Option<&Path>, pool: &Pool) -> Result<(), DuplicateError> {
    let own = pool.own();
    let duplicate = *pool.duplicate().borrow();
    let (Some(directory), Some(node_id), Some(duplicate)) = (data_dir, tags::id(&own), duplicate) else {
        return Ok(());
    };

    tracing::error!(%node_id, %duplicate, "a running agent has the same node ID or name; exiting");
    let encounter = Encounter { node: own.name, node_id, duplicate };
    let path = directory.join(FILE);
    if let Err(error) = durable_files::replace(&path, serde_json::json!(encounter).to_string()) {
        tracing::warn!(path = %path.display(), %error, "cannot store that this agent has a duplicate; do not start it again");
    }
    Err(DuplicateError { encounter, path })
}

/// Ends the process as soon as [`record_encounter`] fails.
pub fn watch(data_dir: Option<PathBuf>, pool: Pool, tasks: &Tasks) {
    let group = tasks.clone();
    tasks.spawn_cancellable(async move {
        drop(pool.duplicate().wait_for(Option::is_some).await);
        if let Err(error) = record_encounter(data_dir.as_deref(), &pool) {
            group.fail(error.to_string());
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_recorded_form() {
        let recorded = r#"{"node":"a","node_id":"00000000-0000-0000-0000-000000000001","duplicate":"192.0.2.1:8301"}"#;
        let read: Encounter = serde_json::from_str(recorded).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), recorded);
    }
}
