//! The parts of the agent's responses that the proxy reads, apart from its settings.

use lictor_mesh::proxy::or_default;
use serde::Deserialize;
use smol_str::SmolStr;

#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Roots {
    pub trust_domain: String,
    #[serde(deserialize_with = "or_default")]
    pub roots: Vec<Root>,
}

impl Roots {
    /// A rotation and the end of a retired root keep a root. A distrust and the restore of another mesh keep none.
    pub fn continues(&self, former: &Self) -> bool {
        self.roots.iter().any(|root| former.roots.contains(root))
    }
}

#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Root {
    pub root_cert: String,
}

#[derive(Clone, PartialEq, Eq, Deserialize)]
pub(super) struct Leaf {
    #[serde(rename = "CertPEM")]
    pub chain: String,
    #[serde(rename = "PrivateKeyPEM")]
    pub key: String,
    #[serde(rename = "ServiceURI")]
    pub uri: String,
    #[serde(rename = "ValidBefore")]
    pub valid_before: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Authorization {
    pub authorized: bool,
    #[serde(default)]
    pub reason: String,
}

/// The result of a prepared query.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct QueryResult {
    pub service: String,
    /// Another one after a failover.
    pub datacenter: String,
    #[serde(deserialize_with = "or_default")]
    pub nodes: Vec<Instance>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Instance {
    pub node: InstanceNode,
    pub service: InstanceService,
    #[serde(deserialize_with = "or_default")]
    pub checks: Vec<InstanceCheck>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct InstanceNode {
    pub address: SmolStr,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct InstanceService {
    pub address: SmolStr,
    pub port: u16,
    pub weights: Option<Weights>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Weights {
    pub passing: u32,
    pub warning: u32,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct InstanceCheck {
    pub status: SmolStr,
}
