//! `-external`: a service in the catalog, on a node without an agent.

use anyhow::{Context, bail};
use lictor_api_client::{
    client::Agent,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_registry::model::{AGENTLESS_NODE, EXTERNAL_NODE, SERF_HEALTH};
use lictor_terminal::{text::one_line, warning::warn};
use serde_json::{Value, json};

/// An external node, as the catalog has it.
pub struct ExternalNode<'a> {
    name: &'a str,
    flags: &'a HttpFlags,
    agent: Agent,
    /// Its row and its services; null if it is new.
    entry: Value,
    checks: Vec<Value>,
}

impl<'a> ExternalNode<'a> {
    /// Fails if the node has an agent, which would undo the change.
    pub async fn read(name: &'a str, flags: &'a HttpFlags) -> anyhow::Result<Self> {
        if name.eq_ignore_ascii_case(AGENTLESS_NODE) {
            bail!("the node {name:?} is for agentless.registrations: choose another -node, or omit -external");
        }
        let agent = target::agent(flags)?;
        let path = |path| Query::of(path, name).in_datacenter(flags);
        let entry = agent.get(path("/v1/catalog/node").as_str()).await?;
        let checks: Vec<Value> = agent.get(path("/v1/health/node").as_str()).await?;
        if checks.iter().any(|check| check["CheckID"] == SERF_HEALTH) {
            bail!("the node {name:?} has an agent: choose another -node, or omit -external on that host");
        }
        Ok(Self { name, flags, agent, entry, checks })
    }

    /// Registers the body of a registration at an agent. The check keeps its status. The node keeps its fields, except
    /// that it moves with its only service.
    pub async fn register(&self, mut service: Value) -> anyhow::Result<()> {
        let fields = service.as_object_mut().context("the service is no object")?;
        let definition = fields.remove("Check");
        let name = fields.remove("Name").unwrap_or_default();
        let id = fields.get("ID").unwrap_or(&name).as_str().unwrap_or_default().to_owned();
        let check_name = format!("Service '{}' check", name.as_str().unwrap_or_default());
        service["Service"] = name;

        let node = &self.entry["Node"];
        let moves_node = self.entry["Services"].as_object().is_some_and(|services| services.keys().eq([&id]));
        let mut body = json!({
            "Node": self.name,
            "Address": node.get("Address").filter(|_| !moves_node).unwrap_or(&service["Address"]),
            "TaggedAddresses": node["TaggedAddresses"],
            "Locality": node["Locality"],
            "NodeMeta": node["Meta"],
            "Service": service,
        });
        body["NodeMeta"][EXTERNAL_NODE] = json!("true");

        let check_id = format!("service:{id}");
        let old = self.checks.iter().find(|check| check["CheckID"] == check_id).unwrap_or(&Value::Null);
        if let Some(definition) = definition {
            if definition.get("Header").is_some() {
                warn("Warning: everybody who may read this service can read the headers of its check.");
            }
            body["Check"] = json!({
                "CheckID": check_id, "Name": check_name, "ServiceID": id, "Definition": definition,
                "Status": old["Status"], "Output": old["Output"],
            });
        } else if !old.is_null() {
            warn(
                "Warning: the service keeps its former check. To replace it, give -check-http, -check-tcp or -check-grpc.",
            );
        }
        self.write("/v1/catalog/register", body).await?;
        self.warn_if_idle(&check_id).await;
        Ok(())
    }

    /// Deregisters a service. The node stays: another client may be adding a service to it.
    pub async fn deregister(&self, id: &str) -> anyhow::Result<()> {
        let mut ids = self.entry["Services"].as_object().into_iter().flat_map(|services| services.keys());
        if !ids.any(|known| known.eq_ignore_ascii_case(id)) {
            bail!("the node {:?} has no such service that this token may read: see `lictor catalog nodes`", self.name);
        }
        self.write("/v1/catalog/deregister", json!({"Node": self.name, "ServiceID": id})).await
    }

    async fn write(&self, path: &str, mut body: Value) -> anyhow::Result<()> {
        // These two routes ignore `?dc`.
        body["Datacenter"] = json!(self.flags.datacenter);
        self.agent.put(path, body.to_string()).await?;
        Ok(())
    }

    async fn warn_if_idle(&self, id: &str) {
        let query = Query::new("/v1/lictor/agentless/checks").pair("node", self.name).in_datacenter(self.flags);
        let checks: Vec<Value> = self.agent.get(query.as_str()).await.unwrap_or_default();
        if let Some(check) = checks.iter().find(|check| check["CheckID"] == id && check["Problem"] != "") {
            let text = |name: &str| one_line(check[name].as_str().unwrap_or_default());
            warn(&format!("Warning: the check is not run: {}. {}.", text("Problem"), text("Remedy")));
        }
    }
}
