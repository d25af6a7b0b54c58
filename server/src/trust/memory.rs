//! What a server remembers about the others, in `raft/trust.json`.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use aws_lc_rs::hmac;
use base64::{Engine, engine::general_purpose::STANDARD};
use lictor_acl::{ServerSettings, Settings};
use lictor_sys::durable_files;
use serde::{Deserialize, Serialize};

use crate::raft::data_dir::RAFT_DIR;

/// The most secrets that are kept for a member that does not return.
const MAX_SECRETS: usize = 16;
/// Separates this use of the servers' secret from any other.
const KEY_PURPOSE: &[u8] = b"lictor: proofs between servers";

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Memory {
    /// Whether the cluster began without anything to prove, and a member may still have nothing.
    pub is_open: bool,
    /// Keys that are derived from the servers' secrets. The last one is current, and the others are for members that lag.
    pub keys: Vec<String>,
    /// An index of the log at which the current secret was valid.
    pub log_index: u64,
    /// The configured settings of the other members, by Raft ID.
    pub settings: BTreeMap<u64, ServerSettings>,
}

impl Memory {
    pub fn file(data_dir: &Path) -> PathBuf {
        data_dir.join(RAFT_DIR).join("trust.json")
    }

    pub fn load(file: &Path) -> io::Result<Option<Self>> {
        match fs::read(file).and_then(|json| Ok(serde_json::from_slice(&json)?)) {
            Ok(memory) => Ok(Some(memory)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(io::Error::other(format!(
                "{}: {error}; remove the file, and the server restores it",
                file.display()
            ))),
        }
    }

    /// Durable on return.
    pub fn save(&self, file: &Path) -> io::Result<()> {
        durable_files::replace(file, serde_json::to_vec(self)?)
            .map_err(|error| io::Error::other(format!("{}: {error}", file.display())))
    }

    /// Notes the secret of a state. After a crash, a state can be older than this memory.
    pub fn note_secret(&mut self, secret: &str, log_index: u64) {
        let key = STANDARD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), KEY_PURPOSE));
        if self.keys.last() == Some(&key) || log_index < self.log_index {
            return;
        }
        if self.keys.len() >= MAX_SECRETS {
            self.keys.remove(0);
        }
        self.keys.push(key);
        self.log_index = log_index;
    }

    pub fn forget_former_secrets(&mut self) {
        self.keys.drain(..self.keys.len().saturating_sub(1));
    }

    /// The strictest of the settings of this server and of the others.
    pub fn strictest(&self, own: &Settings) -> ServerSettings {
        let all = self.settings.values().fold(own.clone(), |strictest, other| strictest.restricted_by(other));
        if !own.enabled {
            return all.for_sidecars();
        }
        // They say where this server gets its tokens, and are neither strict nor lax.
        let primary_datacenter = own.primary_datacenter.clone();
        Settings { primary_datacenter, lacks_global_tokens: own.lacks_global_tokens, ..all }.for_sidecars()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_state_brings_no_secret_back() {
        let mut memory = Memory::default();
        for (secret, log_index, count) in [("a", 5, 1), ("a", 6, 1), ("b", 9, 2), ("a", 7, 2), ("b", 9, 2)] {
            memory.note_secret(secret, log_index);
            assert_eq!(memory.keys.len(), count, "{secret} at {log_index}");
        }
        let current = memory.keys[1].clone();
        memory.forget_former_secrets();
        memory.note_secret("a", 8);
        assert_eq!(memory.keys, [current]);
    }

    #[test]
    fn the_file_is_durable_and_has_no_secret() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("trust.json");
        assert!(Memory::load(&file).unwrap().is_none());
        let mut memory = Memory::default();
        memory.note_secret("hunter2", 1);
        assert!(durable_files::recorder::is_durable(|| memory.save(&file).unwrap()));
        assert!(Memory::load(&file).unwrap() == Some(memory));
        assert!(!fs::read_to_string(&file).unwrap().contains("hunter2"));
        fs::write(&file, "{").unwrap();
        assert!(Memory::load(&file).is_err_and(|error| error.to_string().contains("remove the file")));
    }

    #[test]
    fn the_file_keeps_its_recorded_form() {
        let recorded = concat!(
            r#"{"is_open":true,"keys":["KuzhJxHH5Yw0nP1+qBvsi9C/mh6Adk5EPLOP415pdqo="],"log_index":9,"#,
            r#""settings":{"7":{"enabled":true,"allowed_otherwise":true,"down_policy":"deny","#,
            r#""policy_ttl":{"secs":30,"nanos":0},"key_list_policy":true,"primary_datacenter":"dc2","#,
            r#""has_global_tokens":true}}}"#,
        );
        let read: Memory = serde_json::from_str(recorded).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), recorded);

        let mut derived = Memory::default();
        derived.note_secret("secret", 9);
        assert_eq!(derived.keys, read.keys);
    }
}
