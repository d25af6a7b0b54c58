//! Decodes and validates the service mesh fields of a registration: `Kind`, `Proxy`, `Connect.Native`, `SocketPath`.
//!
//! The tables below list the members of `Proxy`, in Consul's spelling. The object is stored as JSON
//! without the members that are not set; `consul_json::mesh` adds those that Consul's responses have.

use std::collections::BTreeSet;

use lictor_base::tenancy;
use serde_json::{Map, Value, json};
use smol_str::{SmolStr, ToSmolStr};

use super::{
    DefinitionError, Fields,
    members::{Member, MemberType, object},
};
use crate::model::{MeshFields, mesh::CONNECT_PROXY};

/// Members of `Connect` that only other versions of Consul have.
const CONNECT_IGNORED: [&str; 2] = ["proxy", "peermeta"];

const PROXY: &[Member] = &[
    ("DestinationServiceID", MemberType::Text),
    ("LocalServiceAddress", MemberType::Text),
    ("LocalServicePort", MemberType::Number),
    ("LocalServiceSocketPath", MemberType::Text),
    ("Mode", MemberType::Text),
    (
        "TransparentProxy",
        MemberType::Object(&[("OutboundListenerPort", MemberType::Number), ("DialedDirectly", MemberType::Flag)]),
    ),
    ("Config", MemberType::Free),
    ("Upstreams", MemberType::List(UPSTREAM)),
    ("MeshGateway", MemberType::Object(MESH_GATEWAY)),
    ("Expose", MemberType::Object(&[("Checks", MemberType::Flag), ("Paths", MemberType::List(EXPOSED_PATH))])),
    // Of later Consul versions.
    ("MutualTLSMode", MemberType::Text),
    ("AccessLogs", MemberType::Free),
    ("EnvoyExtensions", MemberType::Free),
];

const UPSTREAM: &[Member] = &[
    ("DestinationType", MemberType::Text),
    ("DestinationNamespace", MemberType::Text),
    ("DestinationName", MemberType::Text),
    ("Datacenter", MemberType::Text),
    ("LocalBindAddress", MemberType::Text),
    ("LocalBindPort", MemberType::Number),
    ("LocalBindSocketPath", MemberType::Text),
    ("LocalBindSocketMode", MemberType::Text),
    ("Config", MemberType::Free),
    ("MeshGateway", MemberType::Object(MESH_GATEWAY)),
    ("CentrallyConfigured", MemberType::Flag),
    // Of later Consul versions.
    ("DestinationPartition", MemberType::Text),
    ("DestinationPeer", MemberType::Text),
];

const MESH_GATEWAY: &[Member] = &[("Mode", MemberType::Text)];

const EXPOSED_PATH: &[Member] = &[
    ("ListenerPort", MemberType::Number),
    ("Path", MemberType::Text),
    ("LocalPathPort", MemberType::Number),
    ("Protocol", MemberType::Text),
    ("ParsedFromCheck", MemberType::Flag),
];

/// Takes the mesh fields of a service, and the definition of its proxy (`Connect.SidecarService`) as written.
pub fn read<'a>(fields: &mut Fields<'a>) -> Result<(MeshFields, Option<&'a Value>), DefinitionError> {
    let mut mesh =
        MeshFields { kind: fields.text("kind")?, socket_path: fields.text("socketpath")?, ..MeshFields::default() };
    let mut sidecar = None;
    if let Some(mut connect) = fields.fields("connect")? {
        mesh.is_native = connect.flag("native")?;
        sidecar = connect.take_one("sidecarservice").map(|(_, sidecar)| sidecar);
        connect.ignore(&CONNECT_IGNORED);
        connect.finish().map_err(|error| error.within("Connect"))?;
    }
    if let Some(mut proxy) = fields.fields("proxy")? {
        mesh.destination = proxy.text("destinationservicename")?.into();
        let members = object(proxy, PROXY).map_err(|error| error.within("Proxy"))?;
        mesh.proxy = written(&members);
    }
    Ok((mesh, sidecar))
}

/// The stored form of a proxy's settings.
pub fn written(members: &Map<String, Value>) -> SmolStr {
    if members.is_empty() { SmolStr::default() } else { Value::Object(members.clone()).to_smolstr() }
}

/// The stored settings of a proxy.
pub fn settings(mesh: &MeshFields) -> Map<String, Value> {
    serde_json::from_str(&mesh.proxy).unwrap_or_default()
}

/// Fills in a proxy's defaults: an upstream is a service.
pub fn complete(mesh: &mut MeshFields) {
    let mut proxy = settings(mesh);
    let Some(Value::Array(upstreams)) = proxy.get_mut("Upstreams") else { return };
    for upstream in upstreams.iter_mut().filter_map(Value::as_object_mut) {
        upstream.entry("DestinationType").or_insert_with(|| json!("service"));
    }
    mesh.proxy = written(&proxy);
}

/// Checks that the fields of a service at `port` are consistent.
///
/// # Errors
/// All problems, in Consul's format.
pub fn validate(mesh: &MeshFields, port: u16) -> Result<(), DefinitionError> {
    let problems = match mesh.kind.as_str() {
        CONNECT_PROXY => problems_of_proxy(mesh, port),
        _ if mesh.is_gateway() => problems_of_gateway(mesh, port),
        _ => Vec::new(),
    };
    refuse(&problems)
}

/// Fails if there are problems, in the format that Consul's clients see.
pub fn refuse(problems: &[String]) -> Result<(), DefinitionError> {
    if problems.is_empty() {
        return Ok(());
    }
    let noun = if problems.len() == 1 { "error" } else { "errors" };
    let list: String = problems.iter().map(|problem| format!("\t* {problem}\n")).collect();
    Err(DefinitionError::invalid(format!("{} {noun} occurred:\n{list}\n", problems.len())))
}

fn problems_of_proxy(mesh: &MeshFields, port: u16) -> Vec<String> {
    let mut problems = Vec::new();
    let mut refuse_if = |wrong: bool, problem: &str| {
        if wrong {
            problems.push(problem.to_owned());
        }
    };
    let destination = mesh.destination.trim();
    refuse_if(destination.is_empty(), "Proxy.DestinationServiceName must be non-empty for Connect proxy services");
    refuse_if(destination == "*", "Proxy.DestinationServiceName must not be a wildcard for Connect proxy services");
    refuse_if(port == 0 && mesh.socket_path.is_empty(), "Port or SocketPath must be set for a connect-proxy");
    refuse_if(mesh.is_native, "A Proxy cannot also be Connect Native, only typical services");

    let proxy = settings(mesh);
    problems.extend(problems_of_upstreams(items(proxy.get("Upstreams"))));
    problems.extend(problems_of_exposed_paths(items(proxy.get("Expose").and_then(|expose| expose.get("Paths")))));
    problems
}

fn items(list: Option<&Value>) -> &[Value] {
    list.and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn problems_of_upstreams(upstreams: &[Value]) -> Vec<String> {
    let mut problems = Vec::new();
    let mut destinations = BTreeSet::new();
    let mut addresses = BTreeSet::new();
    for upstream in upstreams {
        let text = |name: &str| upstream[name].as_str().unwrap_or_default();
        let kind = text("DestinationType");
        let name = text("DestinationName");
        let port = upstream["LocalBindPort"].as_i64();
        let is_local = upstream["CentrallyConfigured"] != json!(true);
        let bind = if text("LocalBindSocketPath").is_empty() {
            let address = if text("LocalBindAddress").is_empty() { "127.0.0.1" } else { text("LocalBindAddress") };
            port.map(|port| format!("{address}:{port}"))
        } else {
            Some(text("LocalBindSocketPath").to_owned())
        };

        if !matches!(kind, "" | "service" | "prepared_query") {
            problems.push(format!("unknown upstream destination type: {kind:?}"));
        } else if name.is_empty() {
            problems.push("upstream destination name cannot be empty".into());
        } else if name == "*" && is_local {
            problems.push("upstream destination name cannot be a wildcard".into());
        } else if is_local && bind.is_none() {
            problems.push("upstream local bind port or local socket path must be defined and nonzero".into());
        } else if is_local && port.is_some() && !text("LocalBindSocketPath").is_empty() {
            let problem = "only one of upstream local bind port or local socket path can be defined and nonzero";
            problems.push(problem.into());
        }

        for key in ["DestinationNamespace", "DestinationPartition"] {
            if is_local && let Err(other) = tenancy::require_default(key, text(key)) {
                problems.push(other.to_string());
            }
        }

        let destination = format!(
            "[type={kind:?}, name={name:?}, namespace={:?}, datacenter={:?}]",
            text("DestinationNamespace"),
            text("Datacenter")
        );
        if !name.is_empty() && !destinations.insert(destination.clone()) {
            problems.push(format!("upstreams cannot contain duplicates of {destination}"));
        } else if let Some(bind) = bind.filter(|bind| !addresses.insert(bind.clone())) {
            problems.push(format!(
                "upstreams cannot contain duplicates by local bind address and port; {bind:?} is specified twice"
            ));
        }
    }
    problems
}

fn problems_of_exposed_paths(paths: &[Value]) -> Vec<String> {
    let mut problems = Vec::new();
    for path in paths {
        let port = path["ListenerPort"].as_i64().unwrap_or_default();
        let protocol = path["Protocol"].as_str();
        if !(1..=65_535).contains(&port) {
            problems.push(format!("expose.paths: invalid listener port: {port}"));
        }
        if let Some(protocol) = protocol.filter(|protocol| !matches!(*protocol, "http" | "http2")) {
            let path = path["Path"].as_str().unwrap_or_default();
            problems.push(format!("protocol '{protocol}' not supported for path: {path}, must be in: [http http2]"));
        }
    }
    problems
}

fn problems_of_gateway(mesh: &MeshFields, port: u16) -> Vec<String> {
    let kind = &mesh.kind;
    let proxy = settings(mesh);
    let mut problems = Vec::new();
    if port == 0 && kind != "ingress-gateway" {
        problems.push(format!("Port must be non-zero for a {kind}"));
    }

    let proxy_only = [
        ("DestinationServiceName", !mesh.destination.is_empty()),
        ("DestinationServiceID", proxy.contains_key("DestinationServiceID")),
        ("LocalServiceAddress", proxy.contains_key("LocalServiceAddress")),
        ("LocalServicePort", proxy.contains_key("LocalServicePort")),
        ("LocalServiceSocketPath", proxy.contains_key("LocalServiceSocketPath")),
        ("Upstreams", proxy.contains_key("Upstreams")),
    ];
    let proxy_only = proxy_only.into_iter().filter(|(_, is_set)| *is_set);
    problems.extend(proxy_only.map(|(name, _)| format!("The Proxy.{name} configuration is invalid for a {kind}")));
    problems
}
