//! Reads the labels `lictor.*`, which declare one service.

use super::{
    DeclarationError, DeclaredService,
    endpoint::{Port, exposed_ports},
    split_tags, unknown_key,
};
use crate::container::Container;

const PREFIX: &str = "lictor.";
/// The label that selects the network of a container's address.
pub const NETWORK: &str = "lictor.network";

/// The service that the labels declare; `None` if there are no such labels, or `lictor.service` is empty.
pub fn read(container: &Container) -> Result<Option<DeclaredService<'_>>, DeclarationError> {
    let labels = &container.config.labels;
    let name = labels.get("lictor.service");
    // A container cannot remove a label of its image, only make it empty.
    if name.is_some_and(String::is_empty) {
        return Ok(None);
    }

    let mut declared = DeclaredService::default();
    let mut needs_name = None;
    for (label, value) in labels.iter().filter(|(_, value)| !value.is_empty()) {
        let Some(key) = label.strip_prefix(PREFIX) else { continue };
        match key.split_once('.').unwrap_or((key, "")) {
            ("service", "") => {}
            // It also applies to registrator's variables.
            ("network", "") => continue,
            ("id", "") => declared.id = Some(value),
            ("port", "") => declared.port = Some(Port::from_label(label, value)?),
            ("tags", "") => declared.tags = split_tags(value),
            ("meta", key) => _ = declared.meta.insert(key, value),
            ("check", key) => declared.check.set(label, key, value)?,
            _ => return Err(unknown_key(label, key, ["service", "network", "id", "port", "tags"])),
        }
        needs_name = Some(label);
    }

    let Some(name) = name else {
        return needs_name.map_or(Ok(None), |label| Err(DeclarationError::MissingName(label.clone())));
    };
    declared.name.clone_from(name);
    if declared.port.is_none() {
        let exposed = exposed_ports(container);
        if exposed.len() > 1 {
            return Err(DeclarationError::AmbiguousPort(exposed.len()));
        }
        declared.port = exposed.first().copied();
    }
    Ok(Some(declared))
}
