//! The proxy that is registered together with a service by `connect.sidecar_service`: its defaults, port and checks.
//!
//! The registration tells a proxy how to run: the operator's, or the agent's own.

use std::{collections::BTreeSet, net::IpAddr, ops::RangeInclusive, sync::Arc, time::Duration};

use lictor_registry::{
    fields::{DefinitionError, mesh},
    model::{
        CheckDefinition, CheckId, Key, MeshFields, Service, ServiceId,
        mesh::{CONNECT_PROXY, SIDECAR_SUFFIX},
    },
};
use serde_json::{Value, json};
use smol_str::{SmolStr, format_smolstr};

use super::{
    Agent, AgentError,
    definition::{CheckRegistration, ServiceDefinition},
    local_table::LocalTable,
};

/// The port range for proxies, as in Consul.
pub const SIDECAR_PORTS: RangeInclusive<u16> = 21_000..=21_255;
const LOCALHOST: &str = "127.0.0.1";
/// The interval of the check that connects to a proxy's port.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Fills in the defaults of a proxy's definition. `parent` is the service that the proxy belongs to.
///
/// # Errors
/// The definition sets a field that only the agent may set.
pub(super) fn complete(
    service: &mut Service,
    fields: &mut MeshFields,
    has_sidecar: bool,
    parent: &Service,
) -> Result<(), DefinitionError> {
    let mut problems = Vec::new();
    if !service.id.is_empty() {
        problems.push("A SidecarService cannot specify an ID as this is managed by the agent".into());
    }
    if has_sidecar {
        problems.push("A SidecarService cannot have a nested SidecarService".into());
    }
    mesh::refuse(&problems)?;

    service.id = ServiceId(format_smolstr!("{}{SIDECAR_SUFFIX}", parent.id));
    if service.name.is_empty() {
        service.name = format_smolstr!("{}{SIDECAR_SUFFIX}", parent.name).into();
    }
    if service.tags.is_empty() {
        service.tags = parent.tags.clone();
    }
    if service.meta.is_empty() {
        service.meta = parent.meta.clone();
    }
    if service.address.is_empty() {
        service.address = parent.address.clone();
    }

    fields.is_sidecar = true;
    if fields.kind.is_empty() {
        fields.kind = CONNECT_PROXY.into();
    }
    if fields.destination.is_empty() {
        fields.destination = parent.name.clone();
    }
    complete_proxy_settings(fields, parent);
    Ok(())
}

/// Fills in where the proxy reaches its service.
fn complete_proxy_settings(fields: &mut MeshFields, parent: &Service) {
    let mut proxy = mesh::settings(fields);
    proxy.entry("DestinationServiceID").or_insert_with(|| json!(parent.id.as_str()));
    let has_address = ["LocalServiceAddress", "LocalServicePort"].iter().all(|name| proxy.contains_key(*name));
    if !proxy.contains_key("LocalServiceSocketPath") && !has_address {
        if parent.mesh.socket_path.is_empty() {
            proxy.entry("LocalServiceAddress").or_insert_with(|| json!(LOCALHOST));
            if parent.port > 0 {
                proxy.entry("LocalServicePort").or_insert_with(|| json!(parent.port));
            }
        } else {
            proxy.insert("LocalServiceSocketPath".into(), json!(parent.mesh.socket_path.as_str()));
        }
    }
    fields.proxy = mesh::written(&proxy);
}

/// Explains why no port in this range can be used.
pub(super) fn no_port(ports: &RangeInclusive<u16>) -> String {
    match ports.is_empty() {
        true => "auto-assignment disabled in config".into(),
        false => format!("none left in the configured range [{}, {}]", ports.start(), ports.end()),
    }
}

impl ServiceDefinition {
    /// A copy of this proxy with the given port, and with the default checks if it has no checks.
    fn at_port(&self, port: u16) -> Self {
        let mut placed = self.clone();
        placed.service.port = port;
        for tagged in placed.service.tagged_addresses.values_mut() {
            if tagged.port == 0 && tagged.address == self.service.address {
                tagged.port = port;
            }
        }
        if placed.checks.is_empty() {
            placed.checks = default_checks(&placed.service);
        }
        placed
    }
}

fn default_checks(proxy: &Service) -> Vec<CheckRegistration> {
    let parent = proxy.id.strip_suffix(SIDECAR_SUFFIX).unwrap_or_default();
    let settings = mesh::settings(&proxy.mesh);
    // A proxy at another address of loopback listens only there, because its neighbors may have the same port.
    let is_on_loopback = proxy.address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    let local_address = settings.get("LocalServiceAddress").and_then(Value::as_str).unwrap_or(LOCALHOST);
    let host = if is_on_loopback { proxy.address.as_str() } else { local_address };
    let address = if host.contains(':') {
        format_smolstr!("[{host}]:{}", proxy.port)
    } else {
        format_smolstr!("{host}:{}", proxy.port)
    };

    let listens = CheckDefinition { tcp: address, interval: CHECK_INTERVAL, ..CheckDefinition::default() };
    let follows = CheckDefinition { alias_service: parent.into(), ..CheckDefinition::default() };
    let check = |number: u8, name: SmolStr, definition| CheckRegistration {
        id: CheckId(format_smolstr!("service:{}:{number}", proxy.id)),
        name,
        service_id: proxy.id.clone(),
        definition,
        nested: true,
        ..CheckRegistration::default()
    };
    vec![
        check(1, "Connect Sidecar Listening".into(), listens),
        check(2, format_smolstr!("Connect Sidecar Aliasing {parent}"), follows),
    ]
}

impl Agent {
    /// The proxies that run in this process, because `mesh.proxy_for` names their services.
    pub fn own_proxies(&self) -> Vec<Arc<Service>> {
        let local = self.inner.local();
        local.services.values().filter(|service| local.is_own_proxy(service)).cloned().collect()
    }

    /// Whether the service with this ID is one of [`Self::own_proxies`].
    pub fn is_own_proxy(&self, id: &Key) -> bool {
        let local = self.inner.local();
        local.services.get(id).is_some_and(|service| local.is_own_proxy(service))
    }
}

impl LocalTable {
    fn is_own_proxy(&self, service: &Service) -> bool {
        service.mesh.is_sidecar && service.proxied().is_some_and(|name| self.proxy_for.contains(&name))
    }

    /// Whether this is the TCP check of a proxy that runs in this process.
    pub(super) fn checks_own_port(&self, check: &Key) -> bool {
        let Some(check) = self.checks.get(check) else { return false };
        let Some(service) = self.services.get(&check.row.service_id.key()) else { return false };
        let dials_its_port = |definition: &CheckDefinition| definition.tcp.ends_with(&format!(":{}", service.port));
        self.is_own_proxy(service) && check.definition().is_some_and(dials_its_port)
    }

    /// These services, each followed by its proxy with a port.
    pub(super) fn with_sidecars(&self, services: &[ServiceDefinition]) -> Result<Vec<ServiceDefinition>, AgentError> {
        let given = services.iter().flat_map(ServiceDefinition::with_sidecar);
        let mut taken: BTreeSet<u16> = given.map(|definition| definition.service.port).collect();
        let mut all = Vec::new();
        for definition in services {
            all.push(definition.clone());
            let Some(sidecar) = &definition.sidecar else { continue };
            let port = match sidecar.service.port {
                0 => self.free_port(&sidecar.service.id.key(), &taken)?,
                port => port,
            };
            taken.insert(port);
            all.push(sidecar.at_port(port));
        }
        Ok(all)
    }

    /// The proxy's current port, or else the lowest port that no service here uses.
    fn free_port(&self, sidecar: &Key, taken: &BTreeSet<u16>) -> Result<u16, AgentError> {
        let present = self.services.get(sidecar).map(|service| service.port);
        if let Some(port) = present.filter(|port| self.sidecar_ports.contains(port) && !taken.contains(port)) {
            return Ok(port);
        }

        let others = self.services.iter().filter(|(id, _)| *id != sidecar);
        let others: BTreeSet<u16> = others.map(|(_, service)| service.port).collect();
        let free = self.sidecar_ports.clone().find(|port| !taken.contains(port) && !others.contains(port));
        free.ok_or_else(|| AgentError::NoSidecarPort(self.sidecar_ports.clone()))
    }
}
