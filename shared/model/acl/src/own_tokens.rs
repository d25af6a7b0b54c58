//! The tokens that this node uses itself. Tokens set at runtime are stored in the data directory, if that is enabled
//! (`acl-tokens.json`, mode 0600), and take precedence over the configuration, as in Consul.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use lictor_sys::durable_files;
use serde::{Deserialize, Serialize};

use crate::{Credential, OwnTokens};

const FILE: &str = "acl-tokens.json";

/// Why the stored tokens cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {problem} (set the tokens again with `acl set-agent-token`, or remove the file)", path.display())]
pub struct TokensError {
    path: PathBuf,
    problem: String,
}

/// The content of the file; empty texts were not set.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredTokens {
    default: String,
    agent: String,
    replication: String,
    agent_recovery: String,
    dns: String,
    config_file_service_registration: String,
}

/// Loads the tokens of this node: those stored in `data_dir`, then the `configured` ones.
pub fn load(configured: &OwnTokens, data_dir: Option<&Path>) -> Result<OwnTokens, TokensError> {
    let Some(path) = data_dir.map(|dir| dir.join(FILE)) else { return Ok(configured.clone()) };
    let failed = |problem: String| TokensError { path: path.clone(), problem };
    let stored: StoredTokens = match fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes).map_err(|error| failed(error.to_string()))?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => StoredTokens::default(),
        Err(error) => return Err(failed(error.to_string())),
    };

    let set = |stored: &str, configured: &Credential| Credential::new(stored).or(configured);
    Ok(OwnTokens {
        default: set(&stored.default, &configured.default),
        agent: set(&stored.agent, &configured.agent),
        replication: set(&stored.replication, &configured.replication),
        recovery: set(&stored.agent_recovery, &configured.recovery),
        dns: set(&stored.dns, &configured.dns),
        registration: set(&stored.config_file_service_registration, &configured.registration),
    })
}

/// Stores the tokens durably.
///
/// # Errors
/// The file cannot be written; see [`durable_files::replace`].
pub fn store(data_dir: &Path, tokens: &OwnTokens) -> io::Result<()> {
    let text = |credential: &Credential| credential.expose().to_owned();
    let stored = StoredTokens {
        default: text(&tokens.default),
        agent: text(&tokens.agent),
        replication: text(&tokens.replication),
        agent_recovery: text(&tokens.recovery),
        dns: text(&tokens.dns),
        config_file_service_registration: text(&tokens.registration),
    };

    // A sidecar creates its data directory only when it is needed.
    durable_files::create_directory(data_dir)?;
    durable_files::replace(&data_dir.join(FILE), serde_json::to_vec(&stored)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use lictor_sys::durable_files::recorder;

    use super::*;

    #[test]
    fn stored_tokens_are_private_and_survive_a_restart() {
        let above = tempfile::tempdir().unwrap();
        let dir = above.path().join("not there yet");
        let tokens = OwnTokens { agent: Credential::new("secret"), ..OwnTokens::default() };
        assert!(recorder::is_durable(|| store(&dir, &tokens).unwrap()));
        let path = dir.join(FILE);
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let stored: StoredTokens = serde_json::from_slice(&fs::read(path).unwrap()).unwrap();
        assert_eq!((stored.agent.as_str(), stored.default.as_str()), ("secret", ""));
    }

    #[test]
    fn the_file_keeps_its_recorded_form() {
        let recorded = concat!(
            r#"{"default":"a","agent":"b","replication":"c","agent_recovery":"d","dns":"e","#,
            r#""config_file_service_registration":"f"}"#,
        );
        let read: StoredTokens = serde_json::from_str(recorded).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), recorded);
    }
}
