//! The fixtures in `tests/released/`: what releases have left on disk, and the state that it must give.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use flate2::read::GzDecoder;

use crate::source;

/// The name of each fixture's server.
pub const SERVER: &str = "old-server";
/// The name of its sidecar.
pub const SIDECAR: &str = "old-sidecar";
/// The token of its operator.
pub const TOKEN: &str = "11111111-2222-3333-4444-555555555555";

/// A folder of `tests/released/`.
#[derive(Debug)]
pub struct Fixture {
    /// The release and its commit, then what is special about the data.
    pub name: String,
}

impl Fixture {
    /// All fixtures, by name.
    pub fn all() -> Vec<Self> {
        let folder_of = |file: &PathBuf| Some(file.parent()?.file_name()?.to_str()?.to_owned());
        source::files(&directory(), "gz").iter().filter_map(folder_of).map(|name| Self { name }).collect()
    }

    /// Creates the data directories `server` and `sidecar`, and the archive `registry.snap`, in a directory.
    ///
    /// # Panics
    /// The fixture cannot be read, or the directory cannot be written.
    pub fn unpack(&self, into: &Path) {
        let data = directory().join(&self.name).join("data.tar.gz");
        let unpacked = File::open(&data).and_then(|file| tar::Archive::new(GzDecoder::new(file)).unpack(into));
        unpacked.unwrap_or_else(|error| panic!("{}: {error}", data.display()));

        // An agent would contact the former members, whose addresses are not the test's.
        for agent in ["server", "sidecar"] {
            let members = into.join(agent).join("gossip/lan.members");
            fs::remove_file(&members).unwrap_or_else(|error| panic!("{}: {error}", members.display()));
        }
    }

    /// The file with the recorded states. `tests/released/main.rs` describes it.
    pub fn state_file(&self) -> PathBuf {
        directory().join(&self.name).join("state.txt")
    }
}

fn directory() -> PathBuf {
    source::root().join("tests/released")
}
