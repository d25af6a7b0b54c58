//! The registration of a proxy with `-register`. Its check fails if the proxy ends without removing it.

use std::{net::SocketAddr, time::Duration};

use anyhow::Context;
use lictor_api_client::{
    client::{Agent, ClientError},
    query::Query,
};
use lictor_registry::model::mesh::CONNECT_PROXY;
use serde_json::json;
use tokio::time::sleep;

const TTL: &str = "30s";
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
const REQUEST_LIMIT: Duration = Duration::from_secs(10);

pub struct OwnRegistration {
    agent: Agent,
    id: String,
    check_id: String,
    body: String,
}

impl OwnRegistration {
    /// Registers the proxy of `service`, with the names that Consul's proxy uses.
    pub async fn create(
        agent: &Agent,
        service: &str,
        suffix: Option<&str>,
        address: SocketAddr,
    ) -> anyhow::Result<Self> {
        let name = format!("{service}-proxy");
        let id = suffix.map_or_else(|| name.clone(), |suffix| format!("{name}-{suffix}"));
        let check_id = format!("{id}-ttl");
        let body = json!({
            "Kind": CONNECT_PROXY,
            "ID": id,
            "Name": name,
            // Without one, callers use the node's.
            "Address": if address.ip().is_unspecified() { String::new() } else { address.ip().to_string() },
            "Port": address.port(),
            "Proxy": {"DestinationServiceName": service},
            "Check": {"CheckID": check_id, "Name": "proxy heartbeat", "TTL": TTL, "Status": "passing"},
        });

        let registration =
            Self { agent: agent.clone().with_timeout(REQUEST_LIMIT), id, check_id, body: body.to_string() };
        registration.register().await.with_context(|| format!("Cannot register the proxy as {name}"))?;
        Ok(registration)
    }

    async fn register(&self) -> Result<(), ClientError> {
        self.agent.put("/v1/agent/service/register", self.body.clone()).await.map(drop)
    }

    /// Sends the heartbeats, and registers again if the agent has lost the registration.
    pub async fn keep(&self) -> ! {
        let heartbeat = Query::of("/v1/agent/check/pass", &self.check_id);
        loop {
            sleep(HEARTBEAT_INTERVAL).await;
            if self.agent.put(heartbeat.as_str(), "").await.is_err()
                && let Err(error) = self.register().await
            {
                tracing::warn!(id = self.id, %error, "cannot update the registration of the proxy");
            }
        }
    }

    pub async fn remove(self) {
        if let Err(error) = self.agent.put(Query::of("/v1/agent/service/deregister", &self.id).as_str(), "").await {
            tracing::warn!(id = self.id, %error, "cannot update the registration of the proxy");
        }
    }
}
