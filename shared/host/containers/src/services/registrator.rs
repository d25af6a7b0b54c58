//! Reads registrator's variables and labels: `SERVICE_<key>` for all ports, and `SERVICE_<port>_<key>` for one.
//!
//! As with registrator's `-explicit`, only ports with a name are registered. Other keys do not become metadata, because
//! variables such as `SERVICE_PASSWORD` would then be in the catalog.

use std::collections::BTreeMap;

use super::{
    Declared,
    endpoint::{Endpoints, Port, exposed_ports},
    split_tags,
};
use crate::container::Container;

const PREFIX: &str = "SERVICE_";

struct Variable<'a> {
    written: &'a str,
    /// `None`: it applies to all ports.
    port: Option<u16>,
    /// In lower case.
    key: String,
    value: &'a str,
}

/// The services that the variables declare: one for each named port that clients can reach.
pub fn read<'a>(container: &'a Container, endpoints: &Endpoints<'_>) -> Result<Vec<Declared<'a>>, String> {
    let variables = variables(container);
    let is_ignored = variables.iter().any(|variable| variable.key == "ignore" && variable.port.is_none());
    let Some(name) = variables.iter().find(|variable| variable.key == "name").filter(|_| !is_ignored) else {
        return Ok(Vec::new());
    };
    let mut ports = exposed_ports(container);
    ports.retain(|port| endpoints.is_offered(*port));
    if ports.is_empty() {
        let remedy = "publish one, or select a network with docker.network or the label lictor.network";
        return Err(format!("{} is set, but the container offers no port to other hosts ({remedy})", name.written));
    }
    ports.iter().filter_map(|port| declare(&variables, *port, ports.len() > 1).transpose()).collect()
}

/// The variables that are not empty. Later ones take precedence: labels over the environment, one port over all.
fn variables(container: &Container) -> Vec<Variable<'_>> {
    let environment = container.config.env.iter().filter_map(|line| line.split_once('='));
    let labels = container.config.labels.iter().map(|(label, value)| (label.as_str(), value.as_str()));
    let merged: BTreeMap<&str, &str> = environment.chain(labels).collect();
    let variables = merged.into_iter().filter(|(_, value)| !value.is_empty()).filter_map(|(written, value)| {
        let rest = written.strip_prefix(PREFIX)?;
        let of_port = rest.split_once('_').and_then(|(port, key)| Some((Some(port.parse().ok()?), key)));
        let (port, key) = of_port.unwrap_or((None, rest));
        Some(Variable { written, port, key: key.to_lowercase(), value })
    });
    let mut variables: Vec<_> = variables.collect();
    variables.sort_by_key(|variable| variable.port);
    variables
}

fn declare<'a>(variables: &[Variable<'a>], port: Port, has_several: bool) -> Result<Option<Declared<'a>>, String> {
    let of_port = variables.iter().filter(|variable| variable.port.is_none_or(|number| number == port.number));
    let by_key: BTreeMap<&str, &Variable<'a>> = of_port.map(|variable| (variable.key.as_str(), variable)).collect();
    let Some(name) = by_key.get("name").filter(|_| !by_key.contains_key("ignore")) else { return Ok(None) };
    let value = |key: &str| by_key.get(key).map(|variable| variable.value);
    let mut declared = Declared {
        name: match has_several && name.port.is_none() {
            true => format!("{}-{}", name.value, port.number),
            false => name.value.into(),
        },
        id: value("id"),
        port: Some(port),
        tags: value("tags").map(split_tags).unwrap_or_default(),
        ..Declared::default()
    };
    declared.tags.extend(port.is_udp.then(|| "udp".into()));
    for (key, variable) in &by_key {
        let key = match key.strip_prefix("check_") {
            // The service ends with its container.
            None | Some("deregister_after") => continue,
            Some("initial_status") => "status",
            Some("http_method" | "https_method") => "method",
            Some(key) => key,
        };
        declared.check.set(variable.written, key, variable.value)?;
    }
    // Options for all ports also reach those without a check.
    declared.check.drop_unused_options();
    Ok(Some(declared))
}
