//! The identity of a cluster. It keeps two clusters apart whose nodes can reach each other.

use std::{fmt, fs, io, path::Path, str::FromStr};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use uuid::Uuid;

/// Identifies the servers of one datacenter with their sidecars. The first leader creates it, and it never changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(pub Uuid);

impl ClusterId {
    pub fn random() -> Self {
        Self(Uuid::new_v4())
    }

    /// Reads the ID from a file; `None` if the file does not exist. Blocks.
    ///
    /// # Errors
    /// The file cannot be read, or does not contain an ID.
    pub fn load(file: &Path) -> io::Result<Option<Self>> {
        let text = match fs::read_to_string(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        let invalid = |_| io::Error::new(io::ErrorKind::InvalidData, "it does not contain a cluster ID (a UUID)");
        text.trim().parse().map(Some).map_err(invalid)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl FromStr for ClusterId {
    type Err = uuid::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Uuid::try_parse(text).map(Self)
    }
}

/// The cluster that this node belongs to, once it knows. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct OwnCluster(watch::Sender<Option<ClusterId>>);

impl OwnCluster {
    /// The ID; `None` at a new node.
    pub fn get(&self) -> Option<ClusterId> {
        *self.0.borrow()
    }

    /// Makes this node a member of a cluster.
    pub fn set(&self, id: ClusterId) {
        self.0.send_if_modified(|own| own.replace(id) != Some(id));
    }

    /// Watches the ID.
    pub fn changes(&self) -> watch::Receiver<Option<ClusterId>> {
        self.0.subscribe()
    }

    /// Checks the cluster of a peer. A node without an ID conflicts with no cluster.
    pub fn check(&self, theirs: Option<ClusterId>) -> Result<(), OtherCluster> {
        OtherCluster::check(self.get(), theirs)
    }
}

/// Two nodes belong to different clusters. The message reads the same at both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the nodes belong to different clusters, {ours} and {theirs}; check the join addresses, or move aside the data \
     directory of the node that should change its cluster"
)]
pub struct OtherCluster {
    /// The cluster of the node that refuses.
    pub ours: ClusterId,
    /// The cluster of its peer.
    pub theirs: ClusterId,
}

impl OtherCluster {
    /// Compares the clusters of two nodes.
    ///
    /// # Errors
    /// Both are known, and they differ.
    pub fn check(ours: Option<ClusterId>, theirs: Option<ClusterId>) -> Result<(), Self> {
        match ours.zip(theirs) {
            Some((ours, theirs)) if ours != theirs => Err(Self { ours, theirs }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_keeps_the_id() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("cluster-id");
        let id = ClusterId::random();
        assert_eq!(ClusterId::load(&file).unwrap(), None);
        fs::write(&file, id.to_string()).unwrap();
        assert_eq!(ClusterId::load(&file).unwrap(), Some(id));
        fs::write(&file, format!("{id}\r\n")).unwrap();
        assert_eq!(ClusterId::load(&file).unwrap(), Some(id));
        fs::write(&file, "production").unwrap();
        assert_eq!(ClusterId::load(&file).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn only_two_known_clusters_conflict() {
        let own = OwnCluster::default();
        let ours = ClusterId::random();
        let theirs = ClusterId::random();
        assert_eq!(own.check(Some(theirs)), Ok(()));
        own.set(ours);
        assert_eq!([own.check(None), own.check(Some(ours))], [Ok(()), Ok(())]);
        assert_eq!(own.check(Some(theirs)), Err(OtherCluster { ours, theirs }));
    }
}
