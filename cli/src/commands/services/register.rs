//! `lictor services register`: one service defined by flags, or the services in files.

use std::{collections::BTreeMap, io, path::PathBuf, process::ExitCode};

use anyhow::{Context, bail};
use clap::Args;
use lictor_api_client::target::{self, HttpFlags};
use lictor_terminal::text::field;
use serde_json::{Map, Value, json};

use super::{check::CheckFlags, external::ExternalNode, file};
use crate::arguments::{SyntaxError, pair};

const EXAMPLES: &str = "\
Examples:
  A service defined by flags:
    lictor services register -name=web -port=8080 -tag=blue
  With a check, from a file such as {\"service\": {\"name\": \"web\", \"port\": 8080,
  \"check\": {\"http\": \"http://127.0.0.1:8080/\", \"interval\": \"10s\"}}}:
    lictor services register web.json
  A database on a host without an agent; agents with agentless.checks run its check:
    lictor services register -external -name=db -address=10.0.7.5 -port=5432 -check-tcp=10.0.7.5:5432

The service stays registered until it is deregistered. Define permanent services of a host in the agent's
configuration directory instead.";

/// Flags of `services register`.
#[derive(Args, Debug, Default)]
#[command(after_long_help = EXAMPLES)]
pub struct RegisterFlags {
    /// Files with service definitions in JSON or HCL (.hcl), or directories of such files
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Name of the service
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// ID of the instance, unique on the host [default: the name]
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Address of the instance [default: the node's]
    #[arg(long, value_name = "ADDRESS")]
    address: Option<String>,
    /// Port of the instance
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Tag; repeatable
    #[arg(long, value_name = "TAG")]
    tag: Vec<String>,
    /// Metadata; repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    meta: Vec<(String, String)>,
    /// Tagged address, such as wan=203.0.113.5:80; repeatable
    #[arg(long, value_name = "NAME=HOST:PORT", value_parser = tagged_address)]
    tagged_address: Vec<(String, Value)>,
    /// The kind of the service, such as connect-proxy
    #[arg(long, value_name = "KIND", hide = true)]
    kind: Option<String>,
    /// The path of the instance's unix socket
    #[arg(long, value_name = "PATH", hide = true)]
    socket: Option<String>,
    /// Register it in the catalog, on a node without an agent
    #[arg(long)]
    external: bool,
    /// Name of that node [default: the address]
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    #[command(flatten)]
    check: CheckFlags,
    #[command(flatten)]
    http: HttpFlags,
}

impl RegisterFlags {
    fn external_node(&self) -> anyhow::Result<Option<&str>> {
        let address = self.address.as_deref().filter(|address| !address.is_empty() && self.files.is_empty());
        match (self.external, address) {
            (true, Some(address)) => Ok(Some(self.node.as_deref().unwrap_or(address))),
            (true, None) => bail!("-external requires -name and -address."),
            (false, _) if self.node.is_some() => bail!("-node requires -external."),
            (false, _) => Ok(None),
        }
    }
}

/// Parses `NAME=HOST:PORT`. A scheme before the host is accepted as in Consul, and ignored.
fn tagged_address(text: &str) -> Result<(String, Value), SyntaxError> {
    let invalid = || SyntaxError { text: text.into(), syntax: "NAME=HOST:PORT", example: "wan=203.0.113.5:80" };
    let (name, address) = pair(text).map_err(|_| invalid())?;
    let address = address.split_once("://").map_or(address.as_str(), |(_, rest)| rest);
    let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
    let port: u16 = port.parse().map_err(|_| invalid())?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Ok((name, json!({"Address": host, "Port": port})))
}

/// Registers each service and prints a line for it.
///
/// # Errors
/// Neither files nor a name are given, or both; a file is invalid; or a request fails.
pub async fn run(flags: RegisterFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    let services = match (flags.files.is_empty(), &flags.name) {
        (true, None) => bail!("Service registration requires at least one argument or -name."),
        (false, Some(_)) => bail!("Service registration requires arguments or -name, not both."),
        (true, Some(name)) => vec![(name.clone(), body(&flags, name, flags.check.definition()?))],
        (false, None) => {
            file::services(&flags.files)?.into_iter().map(|service| (service.name, service.body)).collect()
        }
    };

    let node = flags.external_node()?;
    let agent = if node.is_some() { target::agent(&flags.http) } else { target::single_agent(&flags.http).await }?;
    for (name, body) in services {
        let registering = async {
            match node {
                Some(node) => ExternalNode::read(node, &flags.http).await?.register(body).await,
                None => Ok(agent.put("/v1/agent/service/register", body.to_string()).await.map(drop)?),
            }
        };
        registering.await.with_context(|| format!("Error registering service {name:?}"))?;
        writeln!(out, "Registered service: {}", field(&name))?;
    }
    Ok(ExitCode::SUCCESS)
}

fn body(flags: &RegisterFlags, name: &str, check: Option<Value>) -> Value {
    let mut body = Map::from_iter([("Name".to_string(), json!(name))]);
    let mut add = |key: &str, value: Option<Value>| {
        if let Some(value) = value {
            body.insert(key.into(), value);
        }
    };

    add("ID", flags.id.as_ref().map(|id| json!(id)));
    add("Address", flags.address.as_ref().map(|address| json!(address)));
    add("Port", flags.port.map(|port| json!(port)));
    add("Kind", flags.kind.as_ref().map(|kind| json!(kind)));
    add("SocketPath", flags.socket.as_ref().map(|path| json!(path)));
    add("Tags", (!flags.tag.is_empty()).then(|| json!(flags.tag)));
    let meta: BTreeMap<_, _> = flags.meta.iter().cloned().collect();
    add("Meta", (!meta.is_empty()).then(|| json!(meta)));
    let addresses: BTreeMap<_, _> = flags.tagged_address.iter().cloned().collect();
    add("TaggedAddresses", (!addresses.is_empty()).then(|| json!(addresses)));
    add("Check", check);
    body.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_has_what_was_given() {
        assert_eq!(body(&RegisterFlags::default(), "web", None), json!({"Name": "web"}));
        let flags = RegisterFlags {
            id: Some("web-1".into()),
            port: Some(80),
            tag: vec!["a".into()],
            meta: vec![("k".into(), "v".into())],
            tagged_address: vec![tagged_address("wan=tcp://[fd00::1]:81").unwrap()],
            ..RegisterFlags::default()
        };
        let expected = json!({"Name": "web", "ID": "web-1", "Port": 80, "Tags": ["a"], "Meta": {"k": "v"},
                              "TaggedAddresses": {"wan": {"Address": "fd00::1", "Port": 81}}});
        assert_eq!(body(&flags, "web", None), expected);
        for invalid in ["wan", "wan=host", "=1.2.3.4:5", "wan=host:port"] {
            assert!(tagged_address(invalid).is_err(), "{invalid}");
        }
    }
}
