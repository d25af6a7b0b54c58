//! Keeps leaves in the data directory, one private file for each, so that a host that restarts without servers still has them.
//!
//! This is an optional part. A damaged leaf is requested again, and one that cannot be written stays in memory. On a full disk, a new leaf
//! overwrites the former one. The stored state has its root by then, because it gets each root before the view does. All functions block,
//! for a limited time.

use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
};

use aws_lc_rs::digest;
use lictor_base::text::hex;
use lictor_sys::{durable_files, timed_files};

use crate::Leaf;

const DIRECTORY: &str = "leaves";
/// Spaces fill a file to a multiple of this, so that a leaf with a longer chain fits into it.
const BLOCK_BYTES: usize = 4096;

#[derive(Clone)]
pub(crate) struct Store(PathBuf);

impl Store {
    pub fn new(data_dir: &Path) -> Self {
        Self(data_dir.join(DIRECTORY))
    }

    /// Names differ in their letter case, and may have any character.
    fn path(&self, service: &str) -> PathBuf {
        let name = digest::digest(&digest::SHA256, service.as_bytes());
        self.0.join(format!("{}.json", hex(&name.as_ref()[..16])))
    }

    /// Removes every file that is no leaf, because it may have a part of a key.
    pub fn load(&self) -> Vec<Leaf> {
        let list = |path: &Path| fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>();
        let paths = timed_files::access(&self.0, list).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                report(&self.0, &error);
            }
            Vec::new()
        });

        let mut leaves = Vec::new();
        for path in paths {
            match timed_files::read(&path).map(|content| serde_json::from_slice::<Leaf>(&content)) {
                Ok(Ok(leaf)) if self.path(&leaf.service) == path => leaves.push(leaf),
                Ok(_) => remove(&path),
                Err(error) => {
                    report(&path, &error);
                    // The other files would hang too.
                    if error.kind() == io::ErrorKind::TimedOut {
                        break;
                    }
                }
            }
        }
        leaves
    }

    pub fn save(&self, leaf: &Leaf) -> io::Result<()> {
        let mut content = serde_json::to_vec(leaf)?;
        content.resize(content.len().next_multiple_of(BLOCK_BYTES), b' ');
        let directory = self.0.clone();
        let path = self.path(&leaf.service);
        let write = move |path: &Path| {
            durable_files::create_directory(&directory)?;
            match durable_files::replace(path, &content) {
                Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
                    overwrite(path, content).or(Err(error))
                }
                replaced => replaced,
            }
        };
        timed_files::access(&path, write).inspect_err(|error| report(&path, error))
    }

    pub fn remove(&self, service: &str) {
        remove(&self.path(service));
    }
}

/// Needs no space. A power loss may damage the file, whereas the former leaf would end sooner or later.
fn overwrite(path: &Path, mut content: Vec<u8>) -> io::Result<()> {
    let mut file = fs::File::options().write(true).open(path)?;
    let length = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    if content.len() > length.next_multiple_of(BLOCK_BYTES) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    content.resize(content.len().max(length), b' ');
    file.write_all(&content)?;
    file.sync_data()
}

fn remove(path: &Path) {
    match timed_files::access(path, durable_files::remove) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => report(path, &error),
        _ => {}
    }
}

fn report(path: &Path, error: &io::Error) {
    tracing::warn!(path = %path.display(), %error, "cannot use a file of the mesh's leaves");
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::leaf::tests::leaf;

    #[test]
    fn leaves_outlast_a_restart_and_damaged_ones_are_removed() {
        let data_dir = tempfile::tempdir().unwrap();
        let store = Store::new(data_dir.path());
        assert!(store.load().is_empty() && !store.0.exists());

        for service in ["web", "Web", "../a", "damaged", "removed"] {
            store.save(&leaf(service)).unwrap();
        }
        fs::write(store.path("damaged"), "{").unwrap();
        store.remove("removed");

        let mut services = Vec::from_iter(store.load().into_iter().map(|leaf| leaf.service));
        services.sort();
        assert_eq!(services, ["../a", "Web", "web"]);
        assert_eq!(fs::read_dir(&store.0).unwrap().count(), 3);
    }

    #[test]
    fn a_file_keeps_its_recorded_name_and_form() {
        let recorded = concat!(
            r#"{"Service":"web","PrivateKey":"key","Certificate":{"Uri":"spiffe://a","SerialNumber":"01:02","#,
            r#""Chain":"chain","ValidAfter":1,"ValidBefore":4,"RootId":"03:04"},"Index":7,"RenewAt":3}"#,
        );
        let read: Leaf = serde_json::from_str(recorded).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), recorded);
        assert_eq!(
            Store::new(Path::new("data")).path("web"),
            Path::new("data/leaves/4b5e57f6eb2f42b9039b3d1e13929295.json")
        );
    }
}
