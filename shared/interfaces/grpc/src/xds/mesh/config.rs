//! All resources of one proxy, as far as they are known.

use std::{collections::BTreeMap, sync::Arc};

use lictor_local_mesh::{
    Leaf,
    plan::{Listen, Role, UpstreamName, UpstreamPort},
};
use lictor_mesh::{Callers, ServiceUri};
use lictor_proto::discovery::Any;
use lictor_reads::Known;
use lictor_registry::model::{Key, MeshCa};
use prost::Message;

use super::{clusters, listeners, tls};
use crate::{subject::digest, xds::resources::ResourceType};

/// The kinds, in the order in which they must arrive.
pub(super) const KINDS: [ResourceType; 4] =
    [ResourceType::Secret, ResourceType::Cluster, ResourceType::Endpoints, ResourceType::Listener];

/// What follows from the registration and from the mesh's rows.
pub(super) struct Setup {
    pub service: String,
    pub ports: BTreeMap<Listen, Role>,
    pub callers: Callers,
    pub ca: Arc<MeshCa>,
    pub datacenter: String,
}

impl Setup {
    pub fn upstreams(&self) -> impl Iterator<Item = &UpstreamPort> {
        self.ports.values().filter_map(|role| if let Role::Upstream(port) = role { Some(port) } else { None })
    }

    pub fn datacenter_of<'a>(&'a self, upstream: &'a UpstreamName) -> &'a str {
        if upstream.datacenter.is_empty() { &self.datacenter } else { &upstream.datacenter }
    }

    /// Consul's name for the cluster of an upstream. Dashboards and the tags of metrics rely on it.
    pub fn cluster_name(&self, upstream: &UpstreamName) -> String {
        let kind = if upstream.is_query { "query" } else { "internal" };
        format!("{}.default.{}.{kind}.{}", upstream.name, self.datacenter_of(upstream), self.ca.trust_domain())
    }

    /// The identity that the instances must prove. For a prepared query, only its result tells.
    fn identity(&self, upstream: &UpstreamName, known: Option<&Known>) -> Option<ServiceUri> {
        let (service, datacenter) = match upstream.is_query {
            true => (known?.service.as_str(), known?.datacenter.as_deref()),
            false => (upstream.name.as_str(), None),
        };
        let datacenter = datacenter.unwrap_or(self.datacenter_of(upstream));
        Some(ServiceUri {
            trust_domain: self.ca.trust_domain(),
            datacenter: datacenter.into(),
            service: service.into(),
        })
    }
}

/// A resource with its digest.
pub(super) struct Versioned {
    pub version: u64,
    pub resource: Any,
}

/// By name. `None` stands for one that exists, but whose content is not known.
pub(super) type Resources = BTreeMap<String, Option<Versioned>>;

#[derive(Default)]
pub(super) struct Config {
    setup: Option<Setup>,
    /// The last result for each upstream.
    instances: BTreeMap<UpstreamName, Known>,
    /// The service whose leaf is among the secrets.
    identity: Option<Key>,
    /// A kind is missing while not even its names are known.
    resources: BTreeMap<ResourceType, Resources>,
}

impl Config {
    /// `is_running`: the client has ports, and so a leaf.
    pub fn resources(&self, kind: ResourceType, is_running: bool) -> Option<&Resources> {
        let has_leaf = match (&self.setup, &self.identity) {
            (None, _) => true,
            (Some(setup), Some(identity)) => *identity == Key::new(&setup.service),
            // A new Envoy would open a port that passes its check and serves nobody. A running one must learn of denials and of a
            // distrust, also while no leaf can be signed.
            (Some(_), None) => is_running,
        };
        self.resources.get(&kind).filter(|_| has_leaf)
    }

    /// The memory of the resources and of the instances, in bytes.
    pub fn bytes(&self) -> usize {
        let resources = self.resources.values().flat_map(Resources::values).flatten();
        let instances = self.instances.values().map(|known| size_of_val(known.candidates()));
        resources.map(|known| known.resource.encoded_len()).chain(instances).sum()
    }

    pub fn set_up(&mut self, setup: Setup) {
        self.instances.retain(|name, _| setup.upstreams().any(|port| port.name == *name));
        self.put(ResourceType::Secret, tls::ROOTS, Some(&tls::roots(&setup.ca)));
        self.resources.entry(ResourceType::Secret).or_default().entry(tls::LEAF.to_owned()).or_default();
        for kind in [ResourceType::Cluster, ResourceType::Endpoints, ResourceType::Listener] {
            self.resources.insert(kind, Resources::new());
        }

        for (address, role) in &setup.ports {
            let (listener, cluster) = match role {
                Role::Public(port) => (listeners::public(address, port, &setup), Some(clusters::application(port))),
                Role::Exposed(port) => {
                    let cluster = clusters::exposed(port);
                    (listeners::exposed(address, port, &cluster.name), Some(cluster))
                }
                Role::Upstream(port) => {
                    self.put_upstream(&setup, port);
                    (listeners::upstream(address, &port.name, &setup), None)
                }
            };
            self.put(ResourceType::Listener, &listener.name, Some(&listener));
            if let Some(cluster) = cluster {
                self.put(ResourceType::Cluster, &cluster.name, Some(&cluster));
            }
        }
        self.setup = Some(setup);
    }

    pub fn set_leaf(&mut self, leaf: &Leaf) {
        self.identity = Some(Key::new(&leaf.service));
        self.put(ResourceType::Secret, tls::LEAF, Some(&tls::leaf(leaf)));
    }

    pub fn set_instances(&mut self, name: UpstreamName, known: Known) {
        let Some(setup) = self.setup.take() else { return };
        let port = setup.upstreams().filter(|port| port.name == name).last();
        self.instances.insert(name, known);
        if let Some(port) = port {
            self.put_upstream(&setup, port);
        }
        self.setup = Some(setup);
    }

    /// Closes all ports but the `kept` listeners, and says nothing about the rest.
    pub fn withdraw<'a>(&mut self, kept: impl IntoIterator<Item = &'a String>) {
        let listeners = kept.into_iter().map(|name| (name.clone(), None)).collect();
        *self = Self { resources: [(ResourceType::Listener, listeners)].into(), ..Self::default() };
    }

    fn put_upstream(&mut self, setup: &Setup, port: &UpstreamPort) {
        let name = setup.cluster_name(&port.name);
        let known = self.instances.get(&port.name);
        let cluster = setup.identity(&port.name, known).map(|identity| clusters::upstream(&name, port, &identity));
        let endpoints = known.map(|known| clusters::endpoints(&name, known));
        self.put(ResourceType::Cluster, &name, cluster.as_ref());
        self.put(ResourceType::Endpoints, &name, endpoints.as_ref());
    }

    fn put(&mut self, kind: ResourceType, name: &str, content: Option<&impl Message>) {
        let resource = content.map(|content| kind.wrap(content));
        let versioned = resource.map(|resource| Versioned { version: digest(&resource), resource });
        self.resources.entry(kind).or_default().insert(name.to_owned(), versioned);
    }
}
