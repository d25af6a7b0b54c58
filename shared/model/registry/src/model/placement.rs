//! Where an instance can be reached beyond its address: its named ports, and its region and zone.

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use super::{Meta, Service};

/// The region and the zone of a node or an instance. They are never both empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Locality {
    #[serde(rename = "region")]
    pub region: SmolStr,
    #[serde(rename = "zone")]
    pub zone: SmolStr,
}

impl Locality {
    /// `None` if both are empty.
    pub fn new(region: impl Into<SmolStr>, zone: impl Into<SmolStr>) -> Option<Box<Self>> {
        let locality = Self { region: region.into(), zone: zone.into() };
        (locality != Self::default()).then(|| Box::new(locality))
    }

    /// The region and the zone. Without a locality, they are `region` and `zone` in the node's metadata.
    pub fn or_in_meta<'a>(locality: Option<&'a Self>, node_meta: &'a Meta) -> [&'a str; 2] {
        let in_meta = || ["region", "zone"].map(|key| node_meta.get(key).map_or("", SmolStr::as_str));
        locality.map_or_else(in_meta, |locality| [&locality.region, &locality.zone])
    }
}

/// A port of an instance that has several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NamedPort {
    /// Unique in the instance, in any letter case.
    #[serde(rename = "name")]
    pub name: SmolStr,
    #[serde(rename = "port")]
    pub port: u16,
    /// Whether lookups that name no port get this one.
    #[serde(rename = "is_default")]
    pub is_default: bool,
}

impl NamedPort {
    /// The number of the default port: the marked one, or else the first.
    pub fn default_of(ports: &[Self]) -> Option<u16> {
        ports.iter().find(|port| port.is_default).or(ports.first()).map(|port| port.port)
    }
}

impl Service {
    /// The port with this name in any letter case, or without a name the default port.
    pub fn port_named(&self, name: Option<&str>) -> Option<u16> {
        let Some(name) = name else { return Some(self.port) };
        self.ports.iter().find(|port| port.name.eq_ignore_ascii_case(name)).map(|port| port.port)
    }
}
