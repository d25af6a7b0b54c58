//! The settings that a client sends in its first request. `lictor envoy bootstrap` writes it for proxies.

use lictor_base::tenancy::{self, OtherTenant};
use lictor_proto::discovery::{Client, value::Kind};

/// The default port for requests to a proxy.
const PORT: u16 = 10_000;

/// The client of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ClientSettings {
    /// Its ID, for the log.
    pub id: String,
    /// Whether it is a gRPC client without a proxy. Such clients reject some settings of clusters.
    pub is_grpc: bool,
    /// The services that a proxy follows; empty: all.
    pub services: Vec<String>,
    /// The port at which a proxy takes requests.
    pub port: u16,
    /// The token, if it is not in the request's metadata. gRPC clients cannot send it there.
    pub token: String,
    /// Whether it has a namespace, which the bootstraps of `connect envoy` have, in Consul too.
    pub is_of_mesh: bool,
}

/// Refuses a client of another namespace or partition, which would get the services of the default one.
pub(super) fn require_default_tenant(client: &Client) -> Result<(), OtherTenant> {
    for key in ["namespace", "partition"] {
        let value = client.metadata.as_ref().and_then(|metadata| metadata.fields.get(key)?.kind.as_ref());
        if let Some(Kind::StringValue(name)) = value {
            tenancy::require_default(&format!("node.metadata.{key}"), name)?;
        }
    }
    Ok(())
}

impl Default for ClientSettings {
    fn default() -> Self {
        Client::default().into()
    }
}

impl From<Client> for ClientSettings {
    fn from(client: Client) -> Self {
        let fields = client.metadata.map_or_default(|metadata| metadata.fields);
        let kind = |name: &str| fields.get(name).and_then(|value| value.kind.clone());
        let text = |kind| match kind {
            Some(Kind::StringValue(text)) => Some(text),
            _ => None,
        };
        let services = match kind("services") {
            Some(Kind::ListValue(list)) => list.values.into_iter().filter_map(|value| text(value.kind)).collect(),
            _ => Vec::new(),
        };
        let port = match kind("port") {
            Some(Kind::NumberValue(port)) if (1.0..=65_535.0).contains(&port) => port as u16,
            _ => PORT,
        };
        let is_grpc = client.user_agent_name.to_lowercase().contains("grpc");
        Self {
            id: client.id,
            is_grpc,
            services,
            port,
            token: text(kind("token")).unwrap_or_default(),
            is_of_mesh: fields.contains_key("namespace"),
        }
    }
}
