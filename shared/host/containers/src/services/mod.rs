//! Derives the services of a container. Pure.
//!
//! `labels` and `registrator` each read one notation into [`DeclaredService`]s. `endpoint` finds the address and the
//! port for clients, and `check` builds a check against them. The decoder of configuration files then validates the
//! result.

mod check;
mod endpoint;
mod error;
mod labels;
mod registrator;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use lictor_agent::{
    containers::{ContainerService, ownership},
    definition::ServiceDefinition,
};
use lictor_base::suggestion::nearest;
use lictor_config::Docker;
use lictor_registry::model::Node;
use serde_json::json;

pub use self::error::DeclarationError;
use self::{
    check::DeclaredCheck,
    endpoint::{Endpoints, Port},
};
use crate::container::{Container, Labels};

/// A service as its container declares it.
#[derive(Default)]
struct DeclaredService<'a> {
    name: String,
    id: Option<&'a str>,
    /// The port inside the container.
    port: Option<Port>,
    tags: Vec<String>,
    meta: BTreeMap<&'a str, &'a str>,
    check: DeclaredCheck<'a>,
}

/// Whether a container has all labels that the settings require.
pub fn is_selected(labels: &Labels, settings: &Docker) -> bool {
    let mut required = settings.required_labels.iter();
    required.all(|(key, value)| {
        labels.get(key.as_str()).is_some_and(|found| value.as_deref().is_none_or(|value| value == found))
    })
}

/// The services that a running container declares. A mistake in one service does not affect the others.
pub fn services(
    container: &Container,
    node: &Node,
    settings: &Docker,
) -> Vec<Result<ContainerService, DeclarationError>> {
    let endpoints = Endpoints::new(container, &node.address, settings.network.as_deref());
    let declared = match labels::read(container).transpose() {
        Some(declared) => vec![declared],
        None if settings.registrator => registrator::read(container, &endpoints),
        None => Vec::new(),
    };

    let mut ids = BTreeSet::new();
    let services = declared.into_iter().map(|declared| {
        let mut definition = define(declared?, container, node, &endpoints)?;
        if !ids.insert(definition.service.id.key()) {
            return Err(DeclarationError::DuplicateId(definition.service.id));
        }
        definition.token = settings.token.clone();
        let (status, output) = container.state.health();
        Ok(ContainerService { container: container.id.as_str().into(), definition, status, output })
    });
    services.collect()
}

fn define(
    declared: DeclaredService<'_>,
    container: &Container,
    node: &Node,
    endpoints: &Endpoints<'_>,
) -> Result<ServiceDefinition, DeclarationError> {
    let endpoint = endpoints.find(declared.port)?;
    // Registrator's form, which is unique in the datacenter.
    let port = declared.port.map(|port| format!(":{}{}", port.number, if port.is_udp { ":udp" } else { "" }));
    let default_id = format!("{}:{}{}", node.name, container.name(), port.unwrap_or_default());
    let id = declared.id.unwrap_or(&default_id);

    let meta: BTreeMap<&str, &str> = declared.meta.into_iter().chain(ownership(&container.id, id)).collect();
    let stanza = json!({
        "name": declared.name,
        "id": id,
        "address": endpoint.address.map(|address| address.to_string()),
        "port": endpoint.port,
        "tags": declared.tags,
        "meta": meta,
        "checks": Vec::from_iter(declared.check.stanza(declared.port, endpoints)?),
    });
    ServiceDefinition::from_file(&stanza).map_err(DeclarationError::Definition)
}

/// Splits a list at its commas. `\,` is a comma within a tag.
fn split_tags(list: &str) -> Vec<String> {
    let mut tags: Vec<String> = Vec::new();
    for part in list.split(',') {
        match tags.last_mut().filter(|tag| tag.ends_with('\\')) {
            Some(tag) => tag.replace_range(tag.len() - 1.., &format!(",{part}")),
            None => tags.push(part.to_owned()),
        }
    }
    tags.iter().map(|tag| tag.trim()).filter(|tag| !tag.is_empty()).map(String::from).collect()
}

/// The error for a label or variable `label`, whose last part `key` is none of `known`.
fn unknown_key<'a>(label: &str, key: &str, known: impl IntoIterator<Item = &'a str>) -> DeclarationError {
    match nearest(key, known) {
        Some(meant) => DeclarationError::MisspelledLabel { label: label.into(), meant: meant.into() },
        None => DeclarationError::UnknownLabel(label.into()),
    }
}
