//! The config entries of the service mesh. The registry stores their content as text; `lictor_mesh` validates and reads it.

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::{Index, Key, ServiceName};

/// The kinds that Lictor stores. The numbers are part of the stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EntryKind {
    ServiceIntentions = 0,
    ServiceDefaults = 1,
    ProxyDefaults = 2,
    Mesh = 3,
}

impl EntryKind {
    pub const ALL: [Self; 4] = [Self::ServiceIntentions, Self::ServiceDefaults, Self::ProxyDefaults, Self::Mesh];

    /// The name in Consul's API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ServiceIntentions => "service-intentions",
            Self::ServiceDefaults => "service-defaults",
            Self::ProxyDefaults => "proxy-defaults",
            Self::Mesh => "mesh",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text)
    }
}

/// Identifies a config entry. The letter case of the name does not matter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryId {
    pub kind: EntryKind,
    pub name: ServiceName,
}

impl EntryId {
    pub fn new(kind: EntryKind, name: &str) -> Self {
        Self { kind, name: name.into() }
    }

    pub fn key(&self) -> (EntryKind, Key) {
        (self.kind, self.name.key())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigEntry {
    pub id: EntryId,
    /// A JSON object with Consul's members, without the kind, the name, the indexes and empty ones.
    pub content: SmolStr,
    pub create_index: Index,
    pub modify_index: Index,
}
