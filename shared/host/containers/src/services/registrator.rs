//! Reads registrator's variables and labels: `SERVICE_<key>` for all ports, and `SERVICE_<port>_<key>` for one.
//!
//! As with registrator's `-explicit`, only ports with a name are registered. Other keys do not become metadata, because
//! variables such as `SERVICE_PASSWORD` would then be in the catalog.

use std::collections::BTreeMap;

use lictor_base::boolean;

use super::{
    DeclarationError, DeclaredService,
    check::DeclaredCheck,
    endpoint::{Endpoints, Port, exposed_ports},
    split_tags,
};
use crate::container::Container;

const PREFIX: &str = "SERVICE_";
/// The kinds of checks. Of several for one port, registrator takes the first in this order.
const CHECK_KINDS: [&str; 7] = ["http", "https", "cmd", "script", "ttl", "tcp", "grpc"];

struct Variable<'a> {
    full_name: &'a str,
    /// `None`: it applies to all ports.
    port: Option<u16>,
    /// In lower case.
    key: String,
    value: &'a str,
}

/// The variables that apply to one port, by their keys.
type PortVariables<'v, 'a> = BTreeMap<&'v str, &'v Variable<'a>>;

/// The services that the variables declare: one for each named port that clients can reach.
pub fn read<'a>(
    container: &'a Container,
    endpoints: &Endpoints<'_>,
) -> Vec<Result<DeclaredService<'a>, DeclarationError>> {
    let variables = variables(container);
    let names = variables.iter().filter(|variable| variable.key == "name");
    let names: Vec<_> = names.filter(|variable| name(&of_port(&variables, variable.port)).is_some()).collect();

    let mut ports = exposed_ports(container);
    ports.retain(|port| endpoints.is_offered(*port));
    let has_several = ports.len() > 1;
    // A pod publishes the ports of all its containers. This one owns those that it exposes or names.
    let named = names.iter().filter_map(|name| name.port);
    let named = named.flat_map(|number| [false, true].map(|is_udp| Port { number, is_udp }));
    ports.extend(named.filter(|port| endpoints.published(*port).is_some()));
    if let Some(name) = names.first().filter(|_| ports.is_empty()) {
        let remedy = match container.network_of {
            Some(_) => "publish one in its pod, and name it with SERVICE_<port>_NAME",
            None => "publish one, or select a network with docker.network or the label lictor.network",
        };
        return vec![Err(DeclarationError::NoPort { variable: name.full_name.into(), remedy })];
    }

    let services = ports.iter().filter_map(|port| {
        let variables = of_port(&variables, Some(port.number));
        // No variable can give the two protocols of a port different IDs.
        let repeats_id =
            port.is_udp && variables.contains_key("id") && ports.contains(&Port { is_udp: false, ..*port });
        let name = name(&variables).filter(|_| !repeats_id)?;
        let name = match has_several && name.port.is_none() {
            true => format!("{}-{}", name.value, port.number),
            false => name.value.into(),
        };
        Some(declare(name, *port, &variables))
    });
    services.collect()
}

/// All variables, sorted by port. Later ones take precedence: labels over the environment, one port over all.
fn variables(container: &Container) -> Vec<Variable<'_>> {
    let environment = container.config.env.iter().filter_map(|line| line.split_once('='));
    let labels = container.config.labels.iter().map(|(label, value)| (label.as_str(), value.as_str()));
    let variables = environment.chain(labels).filter_map(|(full_name, value)| {
        let rest = full_name.strip_prefix(PREFIX)?;
        let of_port = rest.split_once('_').and_then(|(port, key)| Some((Some(port.parse().ok()?), key)));
        let (port, key) = of_port.unwrap_or((None, rest));
        Some(Variable { full_name, port, key: key.to_lowercase(), value })
    });
    let mut variables: Vec<_> = variables.collect();
    variables.sort_by_key(|variable| variable.port);
    variables
}

/// An empty value unsets its key.
fn of_port<'v, 'a>(variables: &'v [Variable<'a>], port: Option<u16>) -> PortVariables<'v, 'a> {
    let applying = variables.iter().filter(|variable| variable.port.is_none() || variable.port == port);
    let mut by_key: PortVariables<'v, 'a> = applying.map(|variable| (variable.key.as_str(), variable)).collect();
    by_key.retain(|_, variable| !variable.value.is_empty());
    by_key
}

/// The variable that names a port, unless the port is ignored.
fn name<'v, 'a>(variables: &PortVariables<'v, 'a>) -> Option<&'v Variable<'a>> {
    variables.get("name").copied().filter(|_| !variables.contains_key("ignore"))
}

fn declare<'a>(
    name: String,
    port: Port,
    variables: &PortVariables<'_, 'a>,
) -> Result<DeclaredService<'a>, DeclarationError> {
    let value = |key: &str| variables.get(key).map(|variable| variable.value);
    let mut tags = value("tags").map_or_default(split_tags);
    tags.extend(port.is_udp.then(|| "udp".into()));
    Ok(DeclaredService {
        name,
        id: value("id"),
        port: Some(port),
        tags,
        check: check(variables)?,
        ..DeclaredService::default()
    })
}

fn check<'a>(variables: &PortVariables<'_, 'a>) -> Result<DeclaredCheck<'a>, DeclarationError> {
    let mut check = DeclaredCheck::default();
    let mut kinds = CHECK_KINDS.into_iter().filter_map(|kind| Some((kind, variables.get(&*format!("check_{kind}"))?)));
    let selected = kinds.find(|(kind, variable)| !matches!(*kind, "tcp" | "grpc") || is_on(variable.value));
    let Some((kind, variable)) = selected else { return Ok(check) };
    let value: &str = match kind {
        "http" | "https" if !variable.value.starts_with('/') => &format!("/{}", variable.value),
        "tcp" | "grpc" => "true",
        _ => variable.value,
    };
    check.set(variable.full_name, kind, value)?;

    for (key, variable) in variables {
        if let Some((key, value)) = key.strip_prefix("check_").and_then(|key| option(kind, key, variable.value)) {
            check.set(variable.full_name, key, value)?;
        }
    }
    Ok(check)
}

/// The option that a variable gives a check of this kind, as a label would write it.
fn option<'a>(kind: &str, key: &'a str, value: &'a str) -> Option<(&'a str, &'a str)> {
    let applies = match (key, kind) {
        ("initial_status", _) => return Some(("status", value)),
        ("http_method", "http") | ("https_method", "https") => return Some(("method", value)),
        ("grpc_use_tls" | "tls_skip_verify", _) => return is_on(value).then_some((key, "true")),
        ("interval" | "timeout", _) => kind != "ttl",
        // Registrator ignores the following keys, so an image may use them for something else.
        ("method" | "tls_server_name" | "expect_status" | "expect_body" | "tag", _) => true,
        ("port", _) => Port::parse(value).is_some(),
        ("status", _) => matches!(value, "passing" | "warning" | "critical"),
        ("success_before_passing" | "failures_before_warning" | "failures_before_critical", _) => {
            value.parse::<u32>().is_ok()
        }
        _ => false,
    };
    applies.then_some((key, value))
}

/// For registrator, any text means yes. Here, `false` keeps its meaning.
fn is_on(value: &str) -> bool {
    boolean::parse(value).unwrap_or(true)
}
