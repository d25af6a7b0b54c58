//! The programs that a run starts: the one under test, its slim sidecar, and the previous release.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use lictor_tests::child;
use serde::{Deserialize, Serialize};

use crate::installation::Node;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Programs {
    pub tested: PathBuf,
    /// `None` if no schedule needs it.
    pub previous: Option<PathBuf>,
}

/// The absolute path of a program that reports a version of Lictor.
pub fn checked(path: &Path) -> Result<PathBuf, String> {
    let failed = |error: io::Error| format!("{}: {error}", path.display());
    let program = fs::canonicalize(path).map_err(failed)?;
    let version = child::command(&program).arg("version").stdin(Stdio::null()).output().map_err(failed)?.stdout;
    let is_lictor = String::from_utf8_lossy(&version).to_lowercase().contains("lictor");
    is_lictor.then_some(program).ok_or_else(|| format!("{} is not Lictor: give the path of `lictor`", path.display()))
}

impl Programs {
    pub fn command(&self) -> Command {
        child::command(&self.tested)
    }

    /// The start of an agent's command line. Every second sidecar runs `lictor-sidecar`, if it is next to the program.
    pub fn agent(&self, node: &Node) -> Result<Vec<PathBuf>, String> {
        if node.runs_previous_release {
            return Ok(vec![self.previous.clone().ok_or("the previous release is missing")?, "agent".into()]);
        }
        let slim = self.tested.with_file_name("lictor-sidecar");
        let is_slim = !node.is_server && node.number % 2 == 1 && slim.is_file();
        Ok(if is_slim { vec![slim] } else { vec![self.tested.clone(), "agent".into()] })
    }
}
