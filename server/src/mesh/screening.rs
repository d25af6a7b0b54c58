//! Validates the mesh's commands of clients before the log. An agent has done so already, but a server trusts no agent.

use std::sync::Arc;

use lictor_acl::{Level, Rights};
use lictor_backend::forward::AskError;
use lictor_mesh::{
    WILDCARD,
    ca::{CaError, check_lives},
    entries::{self, MAX_KIND_BYTES},
};
use lictor_registry::{
    command::{Command, MeshCommand},
    model::{CaKey, ConfigEntry, MeshCa},
    state::State,
};

use super::{issuer, key::SigningKey, original_ca_of};

/// The size limit of the CA as JSON, in bytes. It has room for all retired roots with large keys.
const MAX_CA_BYTES: usize = 512 << 10;
/// The bytes that an entry counts in addition to its name and content.
const ROW_BYTES: usize = 64;
/// The size to which denials can grow all intentions, in bytes. The copy of another datacenter has room for it.
const MAX_BYTES_WITH_DENIALS: usize = 2 * MAX_KIND_BYTES;
/// The part of that which tokens for only some destinations share.
const SHARED_BYTES: usize = MAX_BYTES_WITH_DENIALS / 8 * 7;
/// The size above which an entry is written alone, in bytes.
const LARGE_ENTRY_BYTES: usize = 4 << 10;

pub fn check(state: &State, command: &Command) -> Result<(), AskError> {
    let Command::Mesh(command) = command.plain() else { return Ok(()) };
    check_command(state, command).map_err(|error| AskError::Rejected(error.to_string()))
}

fn check_command(state: &State, command: &MeshCommand) -> Result<(), CaError> {
    let present = original_ca_of(state)?;
    match command {
        MeshCommand::SetEntry { content: None, .. } => Ok(()),
        MeshCommand::SetEntry { id, content: Some(content), .. } => {
            Ok(entries::check(id, content, state.config_entry(id.kind, &id.name).map(Arc::as_ref))?)
        }
        MeshCommand::SetCa { ca, key, .. } => check_ca(present, ca, key.as_deref()),
        MeshCommand::Copy { .. } => Err(CaError::Invalid("only a leader copies the mesh".into())),
    }
}

/// Whether a write must wait for others like it. [`check_room`] does not see those in flight, which could together take all the room.
pub fn takes_turns(command: &Command) -> bool {
    match command.plain() {
        Command::Mesh(MeshCommand::SetEntry { content: Some(content), .. }) => content.len() > LARGE_ENTRY_BYTES,
        _ => false,
    }
}

/// Refuses an entry for which its kind has no room. Denials have more, which no token for some destinations can use up.
///
/// `rights` returns those of the writer, or `None` for a server.
pub fn check_room(
    state: &State,
    command: &Command,
    rights: impl FnOnce() -> Option<Arc<Rights>>,
) -> Result<(), AskError> {
    let Command::Mesh(MeshCommand::SetEntry { id, content: Some(content), .. }) = command.plain() else {
        return Ok(());
    };
    let bytes = |entry: &Arc<ConfigEntry>| ROW_BYTES + entry.id.name.len() + entry.content.len();
    let former = state.config_entry(id.kind, &id.name);
    let growth = (ROW_BYTES + id.name.len() + content.len()).saturating_sub(former.map_or(0, bytes));
    if growth == 0 {
        return Ok(());
    }
    let total = state.config_entries(id.kind).map(bytes).sum::<usize>() + growth;
    if total <= MAX_KIND_BYTES {
        return Ok(());
    }

    let limit = if !entries::only_denies(id, content, former.map(Arc::as_ref)) {
        MAX_KIND_BYTES
    } else if let Some(rights) = rights().filter(|rights| !rights.allow_intentions(Level::Write, WILDCARD)) {
        // The entries that a token may write are its share. As in a `Capacity`, it gets three quarters of what the others leave.
        let is_foreign = |entry: &&Arc<ConfigEntry>| !rights.allow_intentions(Level::Write, &entry.id.name);
        let foreign: usize = state.config_entries(id.kind).filter(is_foreign).map(bytes).sum();
        foreign + SHARED_BYTES.saturating_sub(foreign) / 4 * 3
    } else {
        MAX_BYTES_WITH_DENIALS
    };
    if total > limit {
        let kind = id.kind.as_str();
        return Err(AskError::Rejected(format!("the {kind} entries would exceed {limit} bytes (delete some)")));
    }
    Ok(())
}

fn check_ca(present: &MeshCa, ca: &MeshCa, key: Option<&CaKey>) -> Result<(), CaError> {
    check_lives(ca.lives)?;
    if !ca.continues(present) || ca.is_copy() || ca.default_policy != present.default_policy {
        return Err(CaError::Unavailable("the trust domain or the default policy has changed (try again)".into()));
    }
    super::distrust::check(present, ca)?;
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
