//! Parses the annotations of a Service.

use lictor_base::boolean;
use lictor_registry::{
    command::sizes::{PAIR_KEY_BYTES, PAIR_VALUE_BYTES, TAG_BYTES, TAGS},
    model::SERVER_SERVICE,
};

use crate::source::objects::Port;

/// The limit of consul-k8s.
const MAX_NAME_BYTES: usize = 255;
pub const TRUST_REMEDY: &str = "list the namespace in -trusted-namespace, in the chart sync.trustedNamespaces";

/// Each message is the remedy.
#[derive(Debug, thiserror::Error)]
pub enum InvalidValue {
    #[error(r#"use "true" or "false""#)]
    Flag,
    #[error("the servers have this name; use another one")]
    ServerName,
    #[error("use a name of 1 to {MAX_NAME_BYTES} bytes on one line")]
    Name,
    #[error("it could name a service of others; remove it, or {TRUST_REMEDY}")]
    UntrustedName,
    #[error("use a number from 1 to 65535, or the name of one of its ports")]
    Port,
    #[error("use a number from 1 to 65535")]
    Weight,
    #[error("use fewer than {TAGS} tags, with at most {TAG_BYTES} bytes")]
    Tags,
    #[error("use at most {PAIR_KEY_BYTES} bytes for the key, and {PAIR_VALUE_BYTES} for the value")]
    Meta,
}

/// The port for lookups that name none.
#[derive(Debug, PartialEq, Eq)]
pub enum DefaultPort {
    Named(String),
    Number(u16),
    /// The Service declares no ports, but its slices may.
    First,
}

pub fn flag(text: &str) -> Result<bool, InvalidValue> {
    boolean::parse(text.trim()).ok_or(InvalidValue::Flag)
}

pub fn name(text: &str) -> Result<String, InvalidValue> {
    let name = text.trim();
    if name.eq_ignore_ascii_case(SERVER_SERVICE) {
        Err(InvalidValue::ServerName)
    } else if name.is_empty() || name.len() > MAX_NAME_BYTES || name.contains(char::is_control) {
        Err(InvalidValue::Name)
    } else {
        Ok(name.into())
    }
}

pub fn port(text: &str, ports: &[Port]) -> Result<DefaultPort, InvalidValue> {
    let text = text.trim();
    match text.parse() {
        Ok(number @ 1..) => Ok(DefaultPort::Number(number)),
        _ if ports.iter().any(|port| port.name == text) => Ok(DefaultPort::Named(text.into())),
        _ => Err(InvalidValue::Port),
    }
}

pub fn weight(text: &str) -> Result<u32, InvalidValue> {
    match text.trim().parse::<u16>() {
        Ok(weight @ 1..) => Ok(weight.into()),
        _ => Err(InvalidValue::Weight),
    }
}

/// Commas separate the tags, except after a backslash.
pub fn tags(text: &str) -> Result<Vec<String>, InvalidValue> {
    let mut parts: Vec<String> = Vec::new();
    for part in text.split(',') {
        match parts.last_mut() {
            Some(last) if last.ends_with('\\') => last.replace_range(last.len() - 1.., &format!(",{part}")),
            _ => parts.push(part.into()),
        }
    }

    let tags: Vec<String> = parts.iter().map(|tag| tag.trim()).filter(|tag| !tag.is_empty()).map(Into::into).collect();
    if tags.len() >= TAGS || text.len() > TAG_BYTES {
        return Err(InvalidValue::Tags);
    }
    Ok(tags)
}

pub fn meta_value(key: &str, text: &str) -> Result<String, InvalidValue> {
    if key.len() > PAIR_KEY_BYTES || text.len() > PAIR_VALUE_BYTES {
        return Err(InvalidValue::Meta);
    }
    Ok(text.into())
}
