//! `provider=k8s`: the addresses of running pods, from the Kubernetes API.

mod access;
mod kubeconfig;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, net::IpAddr};

use async_trait::async_trait;
use lictor_base::query;
use serde::Deserialize;

pub use self::access::{Access, ApiServer};
use super::{
    DiscoveryError, PageTokens, Provider,
    arguments::{ArgumentError, Arguments},
    client::Client,
};

pub const KEYS: [&str; 5] = ["kubeconfig", "namespace", "label_selector", "field_selector", "host_network"];
/// The annotation of a pod with the port to join: a number, or the name of a port of its containers.
const PORT_ANNOTATION: &str = "consul.hashicorp.com/auto-join-port";
/// The number of pods in a response.
const PAGE_SIZE: u32 = 250;

/// The pods to join, and how to find the API server.
pub struct Kubernetes {
    namespace: String,
    label_selector: String,
    field_selector: String,
    /// Join the addresses of the pods' hosts.
    host_network: bool,
    access: Access,
}

impl Kubernetes {
    pub fn open(arguments: &mut Arguments<'_>) -> Result<Self, ArgumentError> {
        let text = |key| arguments.get(key).unwrap_or_default();
        let missing = ArgumentError::Missing { key: "kubeconfig", remedy: "add kubeconfig=FILE, or run in a pod" };
        let access = Access::find(arguments.get("kubeconfig"), &|name| arguments.variable(name)).ok_or(missing)?;
        Ok(Self {
            namespace: arguments.get("namespace").unwrap_or_else(|| "default".into()),
            label_selector: text("label_selector"),
            field_selector: text("field_selector"),
            host_network: arguments.flag("host_network", false)?,
            access,
        })
    }

    /// The address to join; `None` if the pod is not ready or has no such port.
    fn address(&self, pod: &Pod) -> Option<String> {
        let is_ready =
            pod.status.conditions.iter().all(|condition| condition.kind != "Ready" || condition.status == "True");
        let address = if self.host_network { &pod.status.host_ip } else { &pod.status.pod_ip };
        if pod.status.phase != "Running" || !is_ready || address.is_empty() {
            return None;
        }

        let Some(wanted) = pod.metadata.annotations.get(PORT_ANNOTATION).filter(|port| !port.is_empty()) else {
            return Some(address.clone());
        };
        let mut ports = pod.spec.containers.iter().flat_map(|container| &container.ports);
        let port = match ports.find(|port| port.name == *wanted) {
            Some(port) if self.host_network => port.host_port.filter(|port| *port > 0)?,
            Some(port) => port.container_port,
            None => wanted.parse().ok()?,
        };
        Some(format!("{}:{port}", bracketed(address)))
    }
}

#[async_trait]
impl Provider for Kubernetes {
    async fn addresses(&self, client: &Client) -> Result<Vec<String>, DiscoveryError> {
        let server = self.access.open(client).await?;
        let pods = format!("/api/v1/namespaces/{}/pods?limit={PAGE_SIZE}", query::encode(&self.namespace));
        let selectors = [("labelSelector", &self.label_selector), ("fieldSelector", &self.field_selector)];
        let selectors = selectors.into_iter().filter(|(_, selector)| !selector.is_empty());
        let selectors: String = selectors.map(|(name, text)| format!("&{name}={}", query::encode(text))).collect();

        let mut found = Vec::new();
        let mut pages = PageTokens::default();
        let mut next = String::new();
        loop {
            let reply = server.get(&format!("{pods}{selectors}{next}")).await?;
            let page: PodList = reply.json()?;
            found.extend(page.items.iter().flatten().filter_map(|pod| self.address(pod)));
            match pages.next(page.metadata.next)? {
                Some(token) => next = format!("&continue={}", query::encode(&token)),
                None => return Ok(found),
            }
        }
    }
}

/// A host for a URL or an address with a port: IPv6 addresses need brackets.
fn bracketed(host: &str) -> String {
    if host.parse::<IpAddr>().is_ok_and(|ip| ip.is_ipv6()) { format!("[{host}]") } else { host.into() }
}

/// The used fields of Kubernetes' `PodList`.
#[derive(Deserialize)]
struct PodList {
    #[serde(default)]
    metadata: ListMeta,
    items: Option<Vec<Pod>>,
}

#[derive(Default, Deserialize)]
struct ListMeta {
    #[serde(rename = "continue")]
    next: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pod {
    metadata: PodMeta,
    spec: PodSpec,
    status: PodStatus,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodMeta {
    annotations: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodSpec {
    containers: Vec<Container>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Container {
    ports: Vec<Port>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Port {
    name: String,
    container_port: u16,
    host_port: Option<u16>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PodStatus {
    phase: String,
    #[serde(rename = "podIP")]
    pod_ip: String,
    #[serde(rename = "hostIP")]
    host_ip: String,
    conditions: Vec<Condition>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
}
