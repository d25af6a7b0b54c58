//! Lets the syncs of a running agent hang, as on a disk that has stopped responding. It works with every release, and needs a C compiler.

use std::{fs, io, path::PathBuf};

use tempfile::TempDir;

use crate::{child, command::attempt};

const LIBRARY: &str = "hanging_syncs.so";

/// The disks of some agents, by their names.
#[derive(Debug)]
pub struct HangingSyncs(TempDir);

impl HangingSyncs {
    /// Compiles the library that agents preload.
    ///
    /// # Errors
    /// The message of the compiler.
    pub fn new() -> Result<Self, String> {
        let directory = TempDir::new().map_err(|error| format!("a temporary directory: {error}"))?;
        let source = directory.path().join("hanging_syncs.c");
        fs::write(&source, include_str!("hanging_syncs.c"))
            .map_err(|error| format!("{}: {error}", source.display()))?;
        attempt(child::command("cc").args(["-shared", "-fPIC", "-o"]).arg(directory.path().join(LIBRARY)).arg(source))?;
        Ok(Self(directory))
    }

    /// The variables with which an agent must start.
    pub fn environment(&self, agent: &str) -> [(&'static str, String); 2] {
        [
            ("LD_PRELOAD", self.0.path().join(LIBRARY).display().to_string()),
            ("HANGING_SYNCS", self.marker(agent).display().to_string()),
        ]
    }

    /// Lets the agent's syncs hang from now on.
    pub fn hang(&self, agent: &str) -> io::Result<()> {
        fs::write(self.marker(agent), "")
    }

    /// Lets them complete.
    pub fn resume(&self, agent: &str) -> io::Result<()> {
        fs::remove_file(self.marker(agent))
    }

    fn marker(&self, agent: &str) -> PathBuf {
        self.0.path().join(format!("{agent}.hangs"))
    }
}
