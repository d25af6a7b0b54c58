//! What the agent remembers about its registrations, in the file `agent.json` of the data directory: the key that proves
//! them (`proof`), and whether a stored state of the registry has them all.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use lictor_registry::model::Index;
use lictor_sys::{durable_files, timed_files};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use uuid::Uuid;

use crate::proof::Leniency;

const FILE_NAME: &str = "agent.json";
/// Files in the data directory. Every version writes at least one.
const SIGNS_OF_USE: [&str; 3] = ["node-id", "server.json", "gossip"];

/// Which states of the registry have all of the agent's registrations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Registered {
    /// Those with at least this index.
    #[serde(rename = "until")]
    Since(Index),
    /// That is not known: the agent is changing them.
    #[default]
    Changing,
}

/// The content of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Content {
    pub key: String,
    #[serde(default)]
    pub leniency: Leniency,
    #[serde(default)]
    pub registered: Registered,
}

/// The file, and its content.
pub(super) struct HostFile {
    path: PathBuf,
    /// Locked while the file is written.
    content: Mutex<Content>,
}

/// Whether an agent of any version has run with this data directory. Call it before anything is written there. Blocks.
pub fn was_used(directory: &Path) -> bool {
    SIGNS_OF_USE.iter().any(|name| directory.join(name).exists())
}

impl HostFile {
    /// Reads or creates the file. A damaged one is replaced. Blocks.
    pub fn open(directory: &Path, was_used: bool) -> io::Result<(Self, Content)> {
        let path = directory.join(FILE_NAME);
        let new = |leniency, registered| {
            let key = format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
            let content = Content { key, leniency, registered };
            durable_files::create_directory(directory)?;
            write(&path, &content).map(|()| content)
        };

        let content = match fs::read(&path).map(|bytes| serde_json::from_slice(&bytes)) {
            Ok(Ok(content)) => content,
            Ok(Err(_)) => new(Leniency::NewKey, Registered::Changing)?,
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Err(_) if was_used => new(Leniency::Upgrade, Registered::Since(Index(1)))?,
            Err(_) => new(Leniency::NewKey, Registered::Since(Index(0)))?,
        };
        Ok((Self { path, content: Mutex::new(content.clone()) }, content))
    }

    /// Changes the content. Durable on return; a failure is logged.
    pub async fn update(&self, change: impl FnOnce(&mut Content)) {
        let mut content = self.content.lock().await;
        let mut changed = content.clone();
        change(&mut changed);
        if changed != *content {
            let written = changed.clone();
            // The results of checks wait behind this.
            let result = timed_files::access(&self.path, move |path| write(path, &written));
            // After a hang, the next update writes again.
            if !matches!(&result, Err(error) if error.kind() == io::ErrorKind::TimedOut) {
                *content = changed;
            }
            if let Err(error) = result {
                report(&self.path, &error);
            }
        }
    }
}

/// Logs that the file or its directory cannot be used.
pub(super) fn report(path: &Path, error: &io::Error) {
    tracing::warn!(path = %path.display(), %error, "cannot store the key for checks; a restart may not restore all of them");
}

fn write(path: &Path, content: &Content) -> io::Result<()> {
    durable_files::replace(path, serde_json::to_vec(content)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_keeps_its_recorded_form() {
        for (leniency, registered, recorded) in [
            (
                Leniency::Strict,
                Registered::Since(Index(7)),
                r#"{"key":"k","leniency":"strict","registered":{"until":7}}"#,
            ),
            (Leniency::NewKey, Registered::Changing, r#"{"key":"k","leniency":"new-key","registered":"changing"}"#),
            (Leniency::Upgrade, Registered::Changing, r#"{"key":"k","leniency":"upgrade","registered":"changing"}"#),
        ] {
            let content = Content { key: "k".into(), leniency, registered };
            assert_eq!(serde_json::to_string(&content).unwrap(), recorded);
            assert_eq!(serde_json::from_str::<Content>(recorded).unwrap(), content);
        }
    }
}
