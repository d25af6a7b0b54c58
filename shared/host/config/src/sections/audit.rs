//! Settings of the audit log: Consul's `audit` stanza, with one sink that writes to a file.

use std::{path::Path, time::Duration};

use lictor_registry::fields::{DefinitionError, Fields};
use serde_json::Value;

use crate::{LogFile, error::ConfigError, keys, layer::Partial, resolve::LOG_ROTATE_AFTER};

/// Decodes the stanza.
pub(crate) fn decode(fields: &mut Fields<'_>, partial: &mut Partial) -> Result<(), DefinitionError> {
    let Some(mut audit) = fields.fields("audit")? else { return Ok(()) };
    partial.audit_enabled = audit.optional_flag("enabled")?;
    if let Some((_, sinks)) = audit.take("sink") {
        // A labelled block (`sink "name" { ... }`) is nested one level deeper than one without a label.
        let named = |value: &Value| value.as_object().is_some_and(|map| map.values().all(Value::is_object));
        let sinks: Vec<&Value> = match sinks {
            Value::Object(map) if named(sinks) => map.values().collect(),
            one => vec![one],
        };
        let [sink] = sinks[..] else {
            return Err(DefinitionError::invalid(format!("audit: {} sinks, but only one is supported", sinks.len())));
        };
        read_sink(sink, partial).map_err(|error| error.within("audit: sink"))?;
    }
    keys::ignore_within("audit", &mut audit, partial);
    audit.finish().map_err(|error| error.within("audit"))
}

fn read_sink(sink: &Value, partial: &mut Partial) -> Result<(), DefinitionError> {
    let mut sink = Fields::of(sink, lictor_registry::fields::Strictness::File)?;
    for (key, only) in [("type", "file"), ("format", "json")] {
        let given = sink.text(key)?;
        if !given.is_empty() && given != only {
            return Err(DefinitionError::invalid(format!("{key}: {given:?} is not available (give {only:?})")));
        }
    }
    let path = sink.text("path")?;
    partial.audit_path = (!path.is_empty()).then(|| Path::new(path.as_str()).to_path_buf());
    partial.audit_rotate_bytes = sink.number("rotatebytes")?;
    partial.audit_rotate_duration = sink.optional_duration("rotateduration")?;
    partial.audit_rotate_max_files = sink.number("rotatemaxfiles")?;
    keys::ignore_within("audit.sink", &mut sink, partial);
    sink.finish()
}

/// Resolves the settings; `None` if the audit log is disabled.
pub(crate) fn audit(given: &Partial) -> Result<Option<LogFile>, ConfigError> {
    if given.audit_enabled == Some(false) || (given.audit_enabled.is_none() && given.audit_path.is_none()) {
        return Ok(None);
    }
    let Some(path) = given.audit_path.clone() else {
        let problem = "no sink (add sink \"file\" { type = \"file\" path = \"/var/log/lictor/audit.json\" })";
        return Err(ConfigError::setting("audit", problem));
    };
    let rotate_after = given.audit_rotate_duration.filter(|after| *after > Duration::ZERO).unwrap_or(LOG_ROTATE_AFTER);
    let keep = given.audit_rotate_max_files.filter(|keep| *keep != 0).map(|keep| usize::try_from(keep).unwrap_or(0));
    let rotate_bytes = u64::try_from(given.audit_rotate_bytes.unwrap_or(0)).unwrap_or(0);
    Ok(Some(LogFile { path, rotate_bytes, rotate_after, keep }))
}
