//! Decodes the ports and the locality of a definition.

use std::collections::BTreeSet;

use super::{DefinitionError, Fields};
use crate::model::{Key, Locality, NamedPort};

/// Decodes `Locality`; `None` if it is absent or empty.
///
/// # Errors
/// The value has another type or an unknown field.
pub fn locality(fields: &mut Fields<'_>) -> Result<Option<Box<Locality>>, DefinitionError> {
    let Some(mut fields) = fields.fields("locality")? else { return Ok(None) };
    let read = Locality::new(fields.text("region")?, fields.text("zone")?);
    fields.finish().map(|()| read).map_err(|error| error.within("locality"))
}

/// Decodes `Port` and `Ports`. Returns the default port, and the named ones.
///
/// # Errors
/// A value has another type, a name is repeated, or it is ambiguous which port is the default.
pub fn ports(fields: &mut Fields<'_>) -> Result<(u16, Vec<NamedPort>), DefinitionError> {
    let single = fields.number("port")?.unwrap_or_default();
    let strictness = fields.strictness();
    let read = |(number, value)| {
        let port = Fields::of(value, strictness).and_then(named_port);
        port.map_err(|error| error.within(format!("port {}", number + 1)))
    };
    let ports: Vec<NamedPort> = fields.blocks("ports")?.iter().enumerate().map(read).collect::<Result<_, _>>()?;

    let invalid = |problem: String| Err(DefinitionError::invalid(format!("Invalid Ports: {problem}")));
    let mut names = BTreeSet::new();
    if let Some(repeated) = ports.iter().find(|port| !names.insert(Key::new(&port.name))) {
        return invalid(format!("two ports are named {:?}; give each its own name", repeated.name.as_str()));
    }
    if let [first, second, ..] = ports.iter().filter(|port| port.is_default).collect::<Vec<_>>()[..] {
        return invalid(format!("both {:?} and {:?} are the default; mark only one", &*first.name, &*second.name));
    }

    match NamedPort::default_of(&ports) {
        // Responses have both, and clients send rows back as they have read them.
        Some(default) if ![0, default].contains(&single) => {
            invalid(format!("Port {single} differs from the default port {default}; give either Port or Ports"))
        }
        default => Ok((default.unwrap_or(single), ports)),
    }
}

fn named_port(mut fields: Fields<'_>) -> Result<NamedPort, DefinitionError> {
    let name = fields.text("name")?;
    let port = fields.number("port")?.unwrap_or_default();
    let read = NamedPort { name, port, is_default: fields.flag("default")? };
    fields.finish()?;
    if port == 0 { Err(DefinitionError::invalid("Invalid Ports: a port has no number; set Port")) } else { Ok(read) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::fields::Strictness;

    #[test]
    fn the_default_port_is_unambiguous() {
        let http = json!({"Name": "http", "Port": 80});
        let admin = json!({"Name": "admin", "Port": 90, "Default": true});
        for (body, expected) in [
            (json!({"Port": 7, "Ports": null}), Ok(7)),
            (json!({"Ports": [http, admin]}), Ok(90)),
            (json!({"Port": 90, "Ports": [http, admin]}), Ok(90)),
            (json!({"Port": 0, "Ports": [http]}), Ok(80)),
            (json!({"Port": 80, "Ports": [http, admin]}), Err("Port 80 differs from the default port 90")),
            (json!({"Ports": [http, {"Name": "HTTP", "Port": 81}]}), Err("two ports are named \"HTTP\"")),
            (json!({"Ports": [admin, {"Name": "b", "Port": 1, "Default": true}]}), Err("both \"admin\" and \"b\"")),
            (json!({"Ports": [http, {"Name": "b"}]}), Err("port 2: Invalid Ports: a port has no number")),
            (json!({"Ports": [{"Name": "a", "Port": 70_000}]}), Err("port 1: Port: expected a number in range")),
            (json!({"Ports": [http, {"Nmae": "a"}]}), Err("port 2: unknown field \"Nmae\"")),
        ] {
            match (ports(&mut Fields::of(&body, Strictness::Body).unwrap()), expected) {
                (Err(error), Err(words)) => assert!(error.explain().contains(words), "{}", error.explain()),
                (read, expected) => assert_eq!(read.ok().map(|(port, _)| port), expected.ok(), "{body}"),
            }
        }
    }
}
