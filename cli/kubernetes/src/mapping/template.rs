//! What all instances of a Service have in common.
//!
//! An invalid name or port leaves the Service out, because a guess would send callers to the wrong place. Other invalid annotations are ignored.

use std::collections::BTreeMap;

use lictor_base::text::beginning;
use lictor_registry::command::sizes::PAIRS;

use super::{
    annotations::{self, DefaultPort, InvalidValue},
    instances::ENDPOINT_KEYS,
    rows::{Meta, NAMESPACE_KEY, SOURCE, SOURCE_KEY},
};
use crate::{
    arguments::Selection,
    source::objects::{ANNOTATION_PREFIX, Metadata, ObjectName, Port, Service, ServiceType},
};

const SYSTEM_NAMESPACES: [&str; 2] = ["kube-system", "kube-public"];
const META_PREFIX: &str = "meta-";
/// The part of an invalid value that a message shows.
const SHOWN_BYTES: usize = 64;

#[derive(Debug, PartialEq, Eq)]
pub struct Template {
    /// In the catalog.
    pub name: String,
    pub source: ObjectName,
    /// When the Service was created.
    pub created: String,
    /// Whether its namespace may add instances to services of others.
    pub is_trusted: bool,
    pub addresses: Addresses,
    pub ports: Vec<Port>,
    pub default_port: DefaultPort,
    pub tags: Vec<String>,
    pub meta: Meta,
    /// The keys of the metadata that annotations set.
    pub annotated_keys: Vec<String>,
    pub weight: Option<u32>,
    pub has_selector: bool,
}

/// Where callers reach a Service.
#[derive(Debug, PartialEq, Eq)]
pub enum Addresses {
    Pods,
    /// Those of the pods' nodes.
    Nodes,
    /// External IPs, or those of a load balancer.
    Fixed(Vec<String>),
}

impl Template {
    /// `None` if the Service is not synced. Adds a message for each invalid annotation to `problems`.
    pub fn of(service: Service, selection: &Selection, problems: &mut Vec<String>) -> Option<Self> {
        let Service { metadata, spec, .. } = &service;
        let mut reader = AnnotationReader { values: &metadata.annotations, problems };
        let is_excluded_type = matches!(spec.kind, ServiceType::ClusterIP) && !selection.sync_clusterip_services;
        if is_excluded_type
            || !is_selected(&metadata.namespace, selection)
            || !reader.optional("sync", annotations::flag).unwrap_or(!selection.annotated_only)
        {
            return None;
        }
        let addresses = addresses(&service, selection)?;

        let is_trusted = selection.trusts(&metadata.namespace);
        let default_name = default_name(metadata, selection);
        let name = metadata.annotations.get("name").unwrap_or(&default_name);
        let name = reader.essential("name", name, |text| match annotations::name(text)? {
            name if is_trusted || name == default_name.trim() => Ok(name),
            _ => Err(InvalidValue::UntrustedName),
        })?;
        let default_port = match (reader.value("port"), spec.ports.first()) {
            (Some(text), _) => reader.essential("port", text, |text| annotations::port(text, &spec.ports))?,
            (None, Some(first)) => DefaultPort::Named(first.name.clone()),
            (None, None) => DefaultPort::First,
        };

        let mut tags = reader.optional("tags", annotations::tags).unwrap_or_default();
        if !selection.consul_k8s_tag.is_empty() {
            tags.insert(0, selection.consul_k8s_tag.clone());
        }
        let annotated_keys = metadata.annotations.keys().filter_map(|key| key.strip_prefix(META_PREFIX));

        Some(Self {
            name,
            addresses,
            default_port,
            tags,
            weight: reader.optional("weight", annotations::weight),
            meta: meta(&service, &mut reader),
            annotated_keys: annotated_keys.map(Into::into).collect(),
            has_selector: spec.selector.is_some(),
            source: metadata.object_name(),
            created: metadata.creation_timestamp.clone(),
            is_trusted,
            ports: service.spec.ports,
        })
    }
}

fn is_selected(namespace: &String, selection: &Selection) -> bool {
    let is_allowed = match selection.allow_namespace.as_slice() {
        [] => !SYSTEM_NAMESPACES.contains(&namespace.as_str()),
        allowed => allowed.contains(namespace),
    };
    is_allowed && !selection.deny_namespace.contains(namespace)
}

fn default_name(Metadata { name, namespace, .. }: &Metadata, selection: &Selection) -> String {
    let prefix = selection.service_prefix.as_deref().unwrap_or_default();
    if selection.no_namespace_suffix { format!("{prefix}{name}") } else { format!("{prefix}{name}-{namespace}") }
}

fn addresses(Service { spec, status, .. }: &Service, selection: &Selection) -> Option<Addresses> {
    match spec.kind {
        _ if !spec.external_ips.is_empty() => Some(Addresses::Fixed(spec.external_ips.clone())),
        ServiceType::LoadBalancer if !selection.load_balancer_pods => {
            let ingresses = status.load_balancer.ingress.iter();
            Some(Addresses::Fixed(
                ingresses.filter_map(|ingress| ingress.ip.clone().or(ingress.hostname.clone())).collect(),
            ))
        }
        ServiceType::ClusterIP | ServiceType::LoadBalancer => Some(Addresses::Pods),
        ServiceType::NodePort => Some(Addresses::Nodes),
        ServiceType::Other => None,
    }
}

fn meta(service: &Service, reader: &mut AnnotationReader<'_>) -> Meta {
    let mut pairs =
        vec![(SOURCE_KEY.into(), SOURCE.into()), (NAMESPACE_KEY.into(), service.metadata.namespace.clone())];
    for (annotation, text) in reader.values {
        if let Some(key) = annotation.strip_prefix(META_PREFIX)
            && let Some(value) = reader.parse(annotation, text, IGNORED, |text| annotations::meta_value(key, text))
        {
            pairs.push((key.into(), value));
        }
    }
    pairs.extend(service.spec.ports.iter().map(|port| (format!("port-{}", port.name), port.port.to_string())));

    let room = PAIRS - ENDPOINT_KEYS.len();
    if let Some((key, _)) = pairs.get(room) {
        reader.problems.push(format!("the metadata from {key:?} on {IGNORED} (use fewer annotations or ports)"));
    }
    // The first pair of a key counts, so that no annotation hides the origin.
    pairs.into_iter().take(room).rev().collect()
}

const IGNORED: &str = "is ignored";

struct AnnotationReader<'a> {
    values: &'a BTreeMap<String, String>,
    problems: &'a mut Vec<String>,
}

impl<'a> AnnotationReader<'a> {
    /// Charts write an empty text for a value that is not set.
    fn value(&self, key: &str) -> Option<&'a String> {
        self.values.get(key).filter(|text| !text.is_empty())
    }

    fn optional<T>(&mut self, key: &str, parse: impl FnOnce(&str) -> Result<T, InvalidValue>) -> Option<T> {
        self.parse(key, self.value(key)?, IGNORED, parse)
    }

    fn essential<T>(
        &mut self,
        key: &str,
        text: &str,
        parse: impl FnOnce(&str) -> Result<T, InvalidValue>,
    ) -> Option<T> {
        self.parse(key, text, "keeps it out of the catalog", parse)
    }

    fn parse<T>(
        &mut self,
        key: &str,
        text: &str,
        effect: &str,
        parse: impl FnOnce(&str) -> Result<T, InvalidValue>,
    ) -> Option<T> {
        let shown = beginning(text, SHOWN_BYTES);
        let report = |remedy| self.problems.push(format!("{ANNOTATION_PREFIX}{key} = {shown:?} {effect} ({remedy})"));
        parse(text).map_err(report).ok()
    }
}
