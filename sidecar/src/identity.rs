//! The node ID of a sidecar, and the ID of its cluster.
//!
//! With a data directory, the ID is in its file `node-id`, as in Consul: a host that returns under another name
//! remains the same node, and two sidecars on one machine are different nodes. Without one, the ID is derived
//! from the machine and the node's name (RFC 9562, section 5.5): it survives a restart but not a rename.
//!
//! The file `cluster-id` keeps a restarted sidecar from joining another cluster while its own servers run.

use std::path::{Path, PathBuf};

use lictor_base::{
    cluster::{ClusterId, OwnCluster},
    tasks::Tasks,
};
use lictor_config::Config;
use lictor_node::node_id::{self, NodeIdError};
use lictor_sys::{durable_files, host::machine_id};
use uuid::Uuid;

/// The UUID namespace of Lictor's node IDs.
const NAMESPACE: Uuid = Uuid::from_u128(0x6c69_6374_6f72_4e0d_8e1d_5d1c_3c6a_91b2);
/// The file in the data directory with the ID of the cluster.
const CLUSTER_FILE: &str = "cluster-id";
/// Files that show that a data directory was used before sidecars stored their IDs.
const OLDER_FILES: [&str; 2] = [crate::last_good::FILE_NAME, "gossip"];

/// The configured ID, or else that of [`node_id()`].
pub fn own_id(config: &Config) -> Result<Uuid, NodeIdError> {
    config.node_id.map_or_else(|| node_id(&config.node_name, &config.datacenter, config.data_dir.as_deref()), Ok)
}

/// The ID of the node with this name. A data directory without an ID gets a new one. Blocks.
///
/// # Errors
/// The file contains no ID. An unusable data directory is treated as a missing one, because a sidecar does not depend on it.
pub fn node_id(node_name: &str, datacenter: &str, data_dir: Option<&Path>) -> Result<Uuid, NodeIdError> {
    // On a host without a machine ID, only the name distinguishes nodes.
    let derived = derive(&machine_id(), node_name, datacenter);
    let Some(directory) = data_dir else { return Ok(derived) };
    match load_or_create_id(directory, derived) {
        Err(error @ NodeIdError::Io { .. }) => {
            let directory = directory.display();
            tracing::warn!(%directory, %error, "cannot store the node ID: renaming this node will change its ID");
            Ok(derived)
        }
        loaded => loaded,
    }
}

/// Fails where [`node_id()`] would, but writes nothing.
pub fn check(config: &Config) -> Result<(), NodeIdError> {
    match config.data_dir.as_deref().map(node_id::load) {
        Some(Err(error @ NodeIdError::Invalid { .. })) if config.node_id.is_none() => Err(error),
        _ => Ok(()),
    }
}

/// Returns the ID in the file, or creates it with a random ID: the derived ID may belong
/// to another sidecar on this machine that had the name before. A directory that is older than
/// the file keeps the derived ID, which its node has used so far.
fn load_or_create_id(directory: &Path, derived: Uuid) -> Result<Uuid, NodeIdError> {
    if let Some(id) = node_id::load(directory)? {
        return Ok(id);
    }
    let is_older = OLDER_FILES.iter().any(|file| directory.join(file).exists());
    let id = if is_older { derived } else { Uuid::new_v4() };
    node_id::save(directory, id).map(|()| id)
}

/// Sets the cluster that the data directory names. A file that cannot be used is logged and ignored. Blocks.
pub fn load_cluster(directory: &Path, cluster: &OwnCluster) {
    let file = directory.join(CLUSTER_FILE);
    match ClusterId::load(&file) {
        Ok(stored) => stored.into_iter().for_each(|id| cluster.set(id)),
        Err(error) => tracing::warn!(file = %file.display(), %error, "cannot use the file of the cluster ID"),
    }
}

/// Writes each change of the cluster to the data directory.
pub fn store_cluster(directory: PathBuf, cluster: OwnCluster, tasks: &Tasks) {
    let stopping = tasks.stopping();
    let mut changes = cluster.changes();
    let save = move |id: ClusterId| {
        let file = directory.join(CLUSTER_FILE);
        if ClusterId::load(&file).ok().flatten() != Some(id)
            && let Err(error) = durable_files::replace(&file, id.to_string())
        {
            tracing::warn!(file = %file.display(), %error, "cannot use the file of the cluster ID");
        }
    };
    tasks.spawn("cluster ID", async move {
        loop {
            if let Some(id) = cluster.get() {
                let save = save.clone();
                drop(tokio::task::spawn_blocking(move || save(id)).await);
            }
            if stopping.run_until_cancelled(changes.changed()).await.is_none() {
                return Ok::<(), !>(());
            }
        }
    });
}

fn derive(machine: &str, node_name: &str, datacenter: &str) -> Uuid {
    Uuid::new_v5(&NAMESPACE, format!("{machine}\n{}\n{datacenter}", node_name.to_lowercase()).as_bytes())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_derived_id_is_stable_and_one_nodes_own() {
        let id = derive("m1", "Node-A", "dc1");
        assert_eq!(id, derive("m1", "node-a", "dc1"));
        for other in [derive("m2", "node-a", "dc1"), derive("m1", "node-b", "dc1"), derive("m1", "node-a", "dc2")] {
            assert_ne!(id, other);
        }
        assert_eq!(node_id("a", "dc1", None).unwrap(), node_id("a", "dc1", None).unwrap());
    }

    #[test]
    fn a_data_directory_keeps_its_id_whatever_the_name() {
        let one = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let id = |name: &str, directory: &Path| node_id(name, "dc1", Some(&directory.join("data"))).unwrap();
        let first = id("a", one.path());
        assert_eq!(id("b", one.path()), first, "renamed");
        assert_ne!(id("a", other.path()), first, "another sidecar of this machine takes the name");
        fs::write(one.path().join("data/node-id"), format!("{first}\n")).unwrap();
        assert_eq!(id("b", one.path()), first, "written by hand");
    }

    #[test]
    fn an_older_data_directory_keeps_the_derived_id() {
        for older in OLDER_FILES {
            let directory = tempfile::tempdir().unwrap();
            fs::write(directory.path().join(older), "").unwrap();
            let derived = node_id("a", "dc1", None).unwrap();
            for name in ["a", "renamed"] {
                assert_eq!(node_id(name, "dc1", Some(directory.path())).unwrap(), derived, "{older} {name}");
            }
        }
    }

    #[test]
    fn a_damaged_id_is_an_error_and_a_directory_that_cannot_be_used_is_none() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(node_id::FILE);
        fs::write(&file, "my-node").unwrap();
        let error = node_id("a", "dc1", Some(directory.path())).unwrap_err().to_string();
        assert!(error.contains("node-id: \"my-node\"") && error.contains("remove the file"), "{error}");
        assert_eq!(node_id("a", "dc1", Some(&file)).unwrap(), node_id("a", "dc1", None).unwrap());
    }
}
