//! The mesh fields of a service in Consul's JSON. The catalog and
//! an agent omit different members of a proxy if they are empty.

use lictor_registry::model::MeshFields;
use schemars::JsonSchema;
use serde::{Serialize, Serializer, ser::SerializeMap};
use serde_json::{Map, Value, json};

/// `Connect` of a service.
#[derive(Clone, Copy, Serialize, JsonSchema)]
#[serde(rename = "Connect", rename_all = "PascalCase")]
pub struct ConnectRow {
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    native: bool,
}

impl ConnectRow {
    /// Creates the object for the catalog.
    pub fn new(mesh: &MeshFields) -> Self {
        Self { native: mesh.is_native }
    }

    /// Creates the object for an agent, which omits it if nothing is set.
    pub fn of_agent(mesh: &MeshFields) -> Option<Self> {
        mesh.is_native.then(|| Self::new(mesh))
    }
}

/// `Proxy` of a service.
#[derive(Clone, Copy, JsonSchema)]
#[schemars(inline, with = "crate::schema::Object")]
pub struct ProxyRow<'a> {
    mesh: &'a MeshFields,
    by_agent: bool,
}

impl<'a> ProxyRow<'a> {
    /// Creates the object for the catalog.
    pub fn new(mesh: &'a MeshFields) -> Self {
        Self { mesh, by_agent: false }
    }

    /// Creates the object for an agent, which has it only for proxies and gateways.
    pub fn of_agent(mesh: &'a MeshFields) -> Option<Self> {
        let has_proxy = mesh.kind == lictor_registry::model::mesh::CONNECT_PROXY || mesh.is_gateway();
        has_proxy.then_some(Self { mesh, by_agent: true })
    }

    fn members(&self) -> Map<String, Value> {
        let mut proxy: Map<String, Value> = serde_json::from_str(&self.mesh.proxy).unwrap_or_default();
        let destination = self.mesh.destination.as_str();
        if !destination.is_empty() {
            proxy.insert("DestinationServiceName".into(), destination.into());
        }
        for upstream in items(proxy.get_mut("Upstreams")) {
            upstream.entry("MeshGateway").or_insert_with(|| json!({}));
            if !self.by_agent {
                upstream.entry("DestinationType").or_insert_with(|| "".into());
                upstream.entry("Datacenter").or_insert_with(|| "".into());
            }
        }
        if self.by_agent {
            for path in items(proxy.get_mut("Expose").and_then(|expose| expose.get_mut("Paths"))) {
                path.entry("ParsedFromCheck").or_insert(Value::Bool(false));
            }
        }
        proxy
    }
}

fn items(list: Option<&mut Value>) -> impl Iterator<Item = &mut Map<String, Value>> {
    list.and_then(Value::as_array_mut).into_iter().flatten().filter_map(Value::as_object_mut)
}

impl Serialize for ProxyRow<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let has_settings = !self.mesh.proxy.is_empty() || !self.mesh.destination.is_empty();
        let members = if has_settings { self.members() } else { Map::new() };
        let mut map = serializer.serialize_map(None)?;
        for (name, value) in &members {
            map.serialize_entry(name, value)?;
        }
        if !self.by_agent && !members.contains_key("Mode") {
            map.serialize_entry("Mode", "")?;
        }
        for name in ["MeshGateway", "Expose"] {
            if !members.contains_key(name) {
                map.serialize_entry(name, &Map::new())?;
            }
        }
        map.end()
    }
}
