//! A folder in which every access hangs, as on a network disk whose server is gone.
//!
//! It is a FUSE file system that no program serves. Mount it only in a test's own [namespaces](crate::namespaces).

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
};

use crate::{child, command::succeeded, skips::skip};

/// Dropping it fails the calls that hang, and brings the former content back.
pub struct DeadDisk {
    folder: PathBuf,
    device: Option<File>,
}

impl DeadDisk {
    /// Returns false after a skip named `fuse`.
    pub fn is_possible() -> bool {
        open_device().inspect_err(|error| skip("fuse", &format!("/dev/fuse: {error}"))).is_ok()
    }

    /// Files that are open already keep working.
    ///
    /// # Panics
    /// The folder cannot be mounted.
    pub fn mount(folder: &Path) -> Self {
        let device = open_device().expect("FUSE is available");
        let mut mount = child::command("mount");
        mount.args(["--internal-only", "--no-mtab", "--no-canonicalize", "--types=fuse"]);
        mount.args(["--options=fd=0,rootmode=40000,user_id=0,group_id=0", "dead"]).arg(folder);
        succeeded(mount.stdin(device.try_clone().expect("a free descriptor")));
        Self { folder: folder.into(), device: Some(device) }
    }
}

impl Drop for DeadDisk {
    fn drop(&mut self) {
        self.device = None;
        let mut unmount = child::command("umount");
        drop(unmount.args(["--internal-only", "--no-mtab", "--no-canonicalize", "--lazy"]).arg(&self.folder).status());
    }
}

fn open_device() -> io::Result<File> {
    File::options().read(true).write(true).open("/dev/fuse")
}
