//! Validates the mesh's commands of clients before the log. An agent has done so already, but a server trusts no agent.

use lictor_backend::forward::AskError;
use lictor_mesh::{
    ca::{CaError, check_lives},
    entries::{self, MAX_KIND_BYTES},
};
use lictor_registry::{
    command::{Command, MeshCommand},
    model::{CaKey, EntryId, MeshCa},
    state::State,
};

use super::{issuer, key::SigningKey, original_ca_of};

/// The size limit of the CA as JSON, in bytes. It has room for all retired roots with large keys.
const MAX_CA_BYTES: usize = 512 << 10;
/// The bytes that an entry counts in addition to its name and content.
const ROW_BYTES: usize = 64;

pub fn check(state: &State, command: &Command) -> Result<(), AskError> {
    let Command::Mesh(command) = command.plain() else { return Ok(()) };
    check_command(state, command).map_err(|error| AskError::Rejected(error.to_string()))
}

fn check_command(state: &State, command: &MeshCommand) -> Result<(), CaError> {
    let present = original_ca_of(state)?;
    match command {
        MeshCommand::SetEntry { content: None, .. } => Ok(()),
        MeshCommand::SetEntry { id, content: Some(content), .. } => check_entry(state, id, content),
        MeshCommand::SetCa { ca, key, .. } => check_ca(present, ca, key.as_deref()),
        MeshCommand::Copy { .. } => Err(CaError::Invalid("only a leader copies the mesh".into())),
    }
}

/// Each kind has its own room, so that the owner of a service cannot block a denial.
fn check_entry(state: &State, id: &EntryId, content: &str) -> Result<(), CaError> {
    entries::check(id, content)?;

    let bytes = |name: &str, content: &str| ROW_BYTES + name.len() + content.len();
    let old = state.config_entry(id.kind, &id.name).map_or(0, |old| bytes(&old.id.name, &old.content));
    let new = bytes(&id.name, content);
    let used = || state.config_entries(id.kind).map(|entry| bytes(&entry.id.name, &entry.content)).sum::<usize>();
    if new > old && used() - old + new > MAX_KIND_BYTES {
        let kind = id.kind.as_str();
        return Err(CaError::Invalid(format!("the {kind} entries would exceed {MAX_KIND_BYTES} bytes (delete some)")));
    }
    Ok(())
}

fn check_ca(present: &MeshCa, ca: &MeshCa, key: Option<&CaKey>) -> Result<(), CaError> {
    check_lives(ca.lives)?;
    if !ca.continues(present) || ca.is_copy() || ca.default_policy != present.default_policy {
        return Err(CaError::Unavailable("the trust domain or the default policy has changed (try again)".into()));
    }
    if ca.bootstrapped != present.bootstrapped {
        return Err(CaError::Unavailable("the leader has written entries of its files (try again)".into()));
    }
    if serde_json::to_vec(ca).map_or(true, |written| written.len() > MAX_CA_BYTES) {
        return Err(CaError::Invalid(format!("the CA's configuration exceeds {MAX_CA_BYTES} bytes")));
    }

    let Some(CaKey { key, .. }) = key else { return Ok(()) };
    if !issuer::has_key(&ca.active.certificate, &SigningKey::parse(key)?) {
        return Err(CaError::Invalid("the key is not that of the root".into()));
    }
    Ok(())
}
