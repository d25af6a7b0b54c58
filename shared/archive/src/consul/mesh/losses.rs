//! What works in the mesh of an archive of Consul, and will not work in Lictor's.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use lictor_mesh::proxy::{ProxyDefaults, Registration};
use lictor_registry::model::Service;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossKind {
    /// Intentions with rules on requests, as `SOURCE => DESTINATION`.
    Denied,
    /// Intentions that contradict one with the same names in another letter case.
    Spellings,
    /// Intentions of callers that cannot exist here.
    Callers,
    /// Config entries, as `KIND/NAME`.
    Entries,
    /// Members of config entries, as `MEMBER of KIND/NAME`.
    Members,
    /// The provider of the CA.
    Provider,
    /// The trust domain, if the archive is that of a secondary datacenter. That is no loss in a further datacenter.
    Secondary,
    /// The IDs of roots.
    Roots,
    /// The services that are registered as gateways.
    Gateways,
    /// Settings of registered proxies, as `SETTING of SERVICE`.
    ProxySettings,
    /// The same for those that close the public port.
    ProxyGuards,
}

/// All losses of a kind. `Display` gives a message for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    pub kind: LossKind,
    pub names: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Losses(BTreeMap<LossKind, BTreeSet<String>>);

impl Losses {
    pub fn add(&mut self, kind: LossKind, name: String) {
        self.0.entry(kind).or_default().insert(name);
    }

    pub fn extend(&mut self, other: Self) {
        for (kind, names) in other.0 {
            self.0.entry(kind).or_default().extend(names);
        }
    }

    pub fn add_registration(&mut self, service: &Service) {
        if service.mesh.is_gateway() {
            self.add(LossKind::Gateways, service.name.to_string());
        }
        let Some(Ok(Registration { proxy, .. })) = service.proxied().map(|_| Registration::of(service)) else { return };
        let defaults = ProxyDefaults::default();
        if let Some(setting) = proxy.unsupported_guard(&defaults) {
            self.add(LossKind::ProxyGuards, format!("{setting} of {}", service.name));
        }
        for setting in proxy.without_effect(&defaults) {
            self.add(LossKind::ProxySettings, format!("{setting} of {}", service.name));
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn into_list(self) -> Vec<Loss> {
        self.0.into_iter().map(|(kind, names)| Loss { kind, names }).collect()
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = match self.kind {
            LossKind::Denied => {
                "these intentions deny all calls, because rules on HTTP requests and JWTs cannot be enforced"
            }
            LossKind::Spellings => "these intentions deny, because names in another letter case are the same service",
            LossKind::Callers => {
                "these intentions have no effect, because their sources are of a peer or a namespace, or have an invalid name"
            }
            LossKind::Entries => "these config entries have no effect",
            LossKind::Members => "these members of config entries have no effect",
            LossKind::Provider => {
                "a new root signs, which Consul's proxies do not trust, so move all hosts together. The snapshot lacks the key \
                 of this CA provider"
            }
            LossKind::Secondary => {
                "only a datacenter with primary_datacenter can continue this secondary one. Elsewhere a new root signs, which \
                 Consul's proxies do not trust"
            }
            LossKind::Roots => "these roots have a type of key that is not supported; give Consul one with P-256 first",
            LossKind::Gateways => "these gateways get no configuration",
            LossKind::ProxySettings => "these settings of proxies have no effect",
            LossKind::ProxyGuards => "Envoy gets no public port with these settings, which cannot be enforced",
        };
        let names = Vec::from_iter(self.names.iter().map(String::as_str)).join(", ");
        write!(formatter, "in Lictor's mesh, {effect}: {names}")
    }
}
