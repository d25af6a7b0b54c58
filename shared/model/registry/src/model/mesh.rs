//! The service mesh fields of a registration. They are stored, returned and filtered by, also while the mesh is off.

use std::{ops::Deref, sync::LazyLock};

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::{Key, Service, ServiceName};

/// The kind of a service's proxy.
pub const CONNECT_PROXY: &str = "connect-proxy";
/// The kinds of gateways.
pub const GATEWAYS: [&str; 3] = ["ingress-gateway", "mesh-gateway", "terminating-gateway"];
/// The suffix of the ID of a proxy that an agent registers together with its service.
pub const SIDECAR_SUFFIX: &str = "-sidecar-proxy";

/// The mesh fields of a service. Empty fields are unset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MeshFields {
    /// `connect-proxy`, one of [`GATEWAYS`], or any other text, as Consul stores it.
    #[serde(rename = "kind")]
    pub kind: SmolStr,
    /// The unix socket that the instance listens on.
    #[serde(rename = "socket_path")]
    pub socket_path: SmolStr,
    /// Whether the service itself implements the mesh's protocol.
    #[serde(rename = "is_native")]
    pub is_native: bool,
    /// The service that a proxy forwards to.
    #[serde(rename = "destination")]
    pub destination: ServiceName,
    /// The other settings of a proxy: a JSON object with Consul's members, without empty ones.
    #[serde(rename = "proxy")]
    pub proxy: SmolStr,
    /// Whether an agent registered it because of `sidecar_service`. The agent removes it together with its service.
    #[serde(rename = "is_sidecar")]
    pub is_sidecar: bool,
}

impl MeshFields {
    pub fn is_gateway(&self) -> bool {
        GATEWAYS.contains(&self.kind.as_str())
    }
}

/// The mesh fields of a service. Most services set no such field, so this takes only the space of a pointer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Mesh(Option<Box<MeshFields>>);

impl Mesh {
    /// The fields, unless all are empty.
    pub fn get(&self) -> Option<&MeshFields> {
        self.0.as_deref()
    }
}

impl From<MeshFields> for Mesh {
    fn from(fields: MeshFields) -> Self {
        Self((fields != *EMPTY).then(|| Box::new(fields)))
    }
}

impl Deref for Mesh {
    type Target = MeshFields;
    fn deref(&self) -> &MeshFields {
        self.0.as_deref().unwrap_or(&EMPTY)
    }
}

static EMPTY: LazyLock<MeshFields> = LazyLock::new(MeshFields::default);

impl Service {
    /// The service that this proxy forwards to, if it is a proxy.
    pub fn proxied(&self) -> Option<Key> {
        let mesh = self.mesh.get().filter(|mesh| mesh.kind == CONNECT_PROXY && !mesh.destination.is_empty())?;
        Some(mesh.destination.key())
    }

    /// The ID of the service with which an agent registered this proxy.
    pub fn sidecar_of(&self) -> Option<Key> {
        self.mesh.get().filter(|mesh| mesh.is_sidecar)?;
        self.id.strip_suffix(SIDECAR_SUFFIX).map(Key::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_fields_take_one_pointer() {
        assert_eq!(size_of::<Mesh>(), size_of::<usize>());
        assert_eq!(Mesh::from(MeshFields::default()).get(), None);
        let fields = MeshFields { is_native: true, ..MeshFields::default() };
        assert_eq!(Mesh::from(fields.clone()).get(), Some(&fields));
    }
}
