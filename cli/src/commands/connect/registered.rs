//! Finds the registration of a proxy at the agent, for `connect proxy` and `connect envoy`.

use std::{collections::BTreeMap, env};

use anyhow::{Context, bail};
use lictor_api_client::{
    client::{Agent, ClientError},
    query::Query,
};
use lictor_base::error_phrases::MESH_OFF;
use lictor_mesh::proxy::Registration;
use lictor_registry::model::mesh::CONNECT_PROXY;
use serde_json::Value;

/// How a command names a registered proxy.
pub enum Registered {
    ProxyId(String),
    /// The ID of its service.
    SidecarFor(String),
}

impl Registered {
    /// By the flags, or else by Consul's variables.
    pub fn select(proxy_id: Option<String>, sidecar_for: Option<String>) -> Option<Self> {
        let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
        match (proxy_id, sidecar_for) {
            (Some(id), _) => Some(Self::ProxyId(id)),
            (None, Some(id)) => Some(Self::SidecarFor(id)),
            (None, None) => match variable("CONNECT_PROXY_ID") {
                Some(id) => Some(Self::ProxyId(id)),
                None => variable("CONNECT_SIDECAR_FOR").map(Self::SidecarFor),
            },
        }
    }

    /// Returns the ID of the proxy too.
    pub async fn read(self, agent: &Agent) -> anyhow::Result<(String, Registration)> {
        let id = match self {
            Self::SidecarFor(service) => sidecar_of(agent, &service).await?,
            Self::ProxyId(id) => id,
        };

        let path = Query::of("/v1/agent/service", &id);
        let response = agent.find(path.as_str()).await.context("Cannot read the registration of the proxy")?;
        if !response.found {
            bail!("The agent has no service with the ID {id:?} (register the proxy first, or check -http-addr)");
        }
        let registration: Registration = agent.decode(path.as_str(), &response.body)?;
        if registration.proxy.destination_service_name.is_empty() {
            bail!("{id:?} is not registered as a proxy (for the proxy of this service, use -sidecar-for)");
        }
        Ok((id, registration))
    }
}

/// Fails without an agent or a mesh. The proxy outlasts all other failures, such as a missing leader.
pub async fn check_mesh(agent: &Agent) -> anyhow::Result<()> {
    match agent.get_response("/v1/agent/connect/ca/roots?stale").await {
        Err(ClientError::Status { reason, .. }) if MESH_OFF.is_in(&reason) => {
            bail!("The cluster has no mesh: {reason} (give the servers mesh {{ enabled = true }}, and restart them)")
        }
        Ok(_) | Err(ClientError::Status { .. }) => Ok(()),
        Err(error) => Err(error).context("Cannot reach the agent"),
    }
}

/// The ID of the one proxy of a service.
async fn sidecar_of(agent: &Agent, service: &str) -> anyhow::Result<String> {
    let all: BTreeMap<String, Value> =
        agent.get("/v1/agent/services").await.context("Cannot list the agent's services")?;
    let is_its_proxy = |row: &Value| {
        let destination = row["Proxy"]["DestinationServiceID"].as_str();
        row["Kind"] == CONNECT_PROXY && destination.is_some_and(|id| id.eq_ignore_ascii_case(service))
    };
    let ids: Vec<&str> = all.iter().filter(|(_, row)| is_its_proxy(row)).map(|(id, _)| id.as_str()).collect();
    match ids[..] {
        [id] => Ok(id.into()),
        [] => bail!(
            "No sidecar proxy registered for {service} that the token may read (register that service ID with \
             connect {{ sidecar_service {{}} }} at this agent)"
        ),
        _ => bail!("More than one sidecar proxy registered for {service} (choose with -proxy-id: {})", ids.join(", ")),
    }
}
