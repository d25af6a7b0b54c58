//! The CA of the service mesh. The mesh is on in a registry that has one.

use std::{collections::BTreeSet, time::Duration};

use lictor_base::time::Time;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use uuid::Uuid;

use super::{EntryKind, Index, Key, Meta, Secret};

/// The most distrusted keys that a mesh remembers. A distrust must never fail, so the oldest make room.
const MAX_DISTRUSTED_KEYS: usize = 1024;

/// What all hosts need in order to decide alike. It has no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshCa {
    /// The first part of the trust domain.
    pub id: Uuid,
    /// The ID of the first root. It tells a rebuilt mesh from its predecessor with the same trust domain.
    pub origin: SmolStr,
    /// The datacenter from which the roots and the config entries are copied. Empty in that one.
    pub primary: SmolStr,
    /// The newest root. In the primary datacenter it signs the leaves.
    pub active: Root,
    /// What signs them in another datacenter. It is missing after the restore of an archive of Consul.
    pub intermediate: Option<Intermediate>,
    /// Former roots that are still trusted, each with the end of that.
    pub retired: Vec<(Root, Time)>,
    /// The public keys that no root may have again, oldest first, as SHA-256 digests in hex. Empty until the cluster has
    /// [`Feature::DistrustedKeys`](crate::level::Feature::DistrustedKeys).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub distrusted: Vec<SmolStr>,
    pub lives: Lives,
    /// The latest end of a leaf that was signed with a longer life than the present one.
    pub longer_leaves_end: Time,
    pub default_policy: DefaultPolicy,
    /// Consul's `State` of the provider. It has no effect.
    pub provider_state: Meta,
    /// The entries of `config_entries.bootstrap` that have existed, and that no leader writes again. `None` until the cluster has
    /// [`Feature::BootstrapMemory`](crate::level::Feature::BootstrapMemory). Other datacenters do not copy it.
    #[serde(skip)]
    pub bootstrapped: Option<BTreeSet<(EntryKind, Key)>>,
    pub create_index: Index,
    pub modify_index: Index,
}

impl MeshCa {
    /// It does not depend on the DNS domain.
    pub fn trust_domain(&self) -> String {
        format!("{}.consul", self.id)
    }

    pub fn is_copy(&self) -> bool {
        !self.primary.is_empty()
    }

    /// Whether both are the same mesh, at any time and in any datacenter.
    pub fn continues(&self, other: &Self) -> bool {
        self.id == other.id && self.origin == other.origin
    }

    /// The ID of the certificate that signs leaves in this datacenter.
    pub fn signer_id(&self) -> Option<&SmolStr> {
        if self.is_copy() { self.intermediate.as_ref().map(|own| &own.id) } else { Some(&self.active.id) }
    }

    /// The root of the leaves that this datacenter signs. A further one has none between a distrust and its next intermediate.
    pub fn signing_root_id(&self) -> Option<&SmolStr> {
        if !self.is_copy() {
            return Some(&self.active.id);
        }
        let root_id = &self.intermediate.as_ref()?.root_id;
        self.roots().any(|root| root.id == *root_id).then_some(root_id)
    }

    /// Adds the keys that another state has distrusted. They count as older than the own ones.
    pub fn inherit_distrusted(&mut self, other: &[SmolStr]) {
        let own: BTreeSet<_> = self.distrusted.iter().collect();
        let lacking: Vec<_> = other.iter().filter(|key| !own.contains(key)).cloned().collect();
        self.distrusted.splice(..0, lacking);
        self.distrusted.drain(..self.distrusted.len().saturating_sub(MAX_DISTRUSTED_KEYS));
    }

    /// The latest end of a leaf that was signed until `now`.
    pub fn leaves_end(&self, now: Time) -> Time {
        let life_ms = u64::try_from(self.lives.leaf.as_millis()).unwrap_or(u64::MAX);
        Time(now.0.saturating_add(life_ms)).max(self.longer_leaves_end)
    }

    /// All trusted roots, the active one last.
    pub fn roots(&self) -> impl Iterator<Item = &Root> {
        self.retired.iter().map(|(root, _)| root).chain([&self.active])
    }
}

/// A root certificate, with the facts that a node would otherwise have to parse from it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Root {
    /// The SHA-1 digest of the certificate, in hex with colons.
    pub id: SmolStr,
    pub name: SmolStr,
    pub serial_number: u64,
    /// The subject key identifier, in hex with colons.
    pub key_id: SmolStr,
    /// `ec` or `rsa`.
    pub key_type: SmolStr,
    pub key_bits: u32,
    pub not_before: Time,
    pub not_after: Time,
    /// PEM.
    pub certificate: SmolStr,
    /// The same subject and key in PEM, signed by the former root, and the end of its validity.
    pub cross_signed: Option<(SmolStr, Time)>,
}

/// The certificate with which a further datacenter signs leaves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intermediate {
    /// As that of a root.
    pub id: SmolStr,
    /// The root that has signed it.
    pub root_id: SmolStr,
    /// PEM.
    pub certificate: SmolStr,
    pub not_before: Time,
    pub not_after: Time,
}

/// How long new certificates are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lives {
    pub leaf: Duration,
    pub intermediate: Duration,
    pub root: Duration,
}

impl Default for Lives {
    fn default() -> Self {
        let hours = |count: u64| Duration::from_secs(count * 3600);
        Self { leaf: hours(72), intermediate: hours(8760), root: hours(87_600) }
    }
}

/// The decision about a call that no intention matches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultPolicy {
    pub allows: bool,
    /// Whether `default_intention_policy` has set it. Otherwise it follows access control.
    pub is_explicit: bool,
}

/// The private key of a root or an intermediate. Only servers have it, and no archive in Lictor's format does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaKey {
    /// The ID of its certificate.
    pub root_id: SmolStr,
    /// PEM.
    pub key: Secret,
}
