//! Says where a drain does not reach the service mesh.
//!
//! Callers in the mesh choose among a service's proxies. A proxy has its own weight, and follows the health of its instance only
//! through an alias check.

use lictor_api_client::client::Agent;
use serde_json::Value;

use super::DrainFlags;
use crate::commands::mesh;

/// Prints the remarks about a drain that has begun. A failed request only omits them.
pub async fn warn_of_limits(agent: &Agent, service: &str, flags: &DrainFlags) {
    let query = mesh::instances(service, &flags.http);
    let Ok(instances) = agent.get::<Vec<Value>>(query.as_str()).await else { return };
    let Some(remark) = remark(&instances, flags) else { return };
    // Proxies can also be registered while the mesh is off.
    if mesh::require_enabled(agent, &flags.http).await.is_ok() {
        flags.remark(&remark);
    }
}

fn remark(instances: &[Value], flags: &DrainFlags) -> Option<String> {
    if flags.share.is_some() {
        return (!instances.is_empty()).then(|| "-share has no effect on calls through the service mesh.".into());
    }

    let mut proxies = instances.iter().filter(|row| row["Service"]["Kind"] == "connect-proxy").peekable();
    if flags.weight.is_some() {
        return proxies
            .peek()
            .map(|_| "-weight has no effect on calls through the proxies of the service mesh.".into());
    }

    let mut names = Vec::new();
    for proxy in proxies {
        let node = proxy["Node"]["Node"].as_str().unwrap_or_default();
        let instance = proxy["Service"]["Proxy"]["DestinationServiceID"].as_str().unwrap_or_default();
        if flags.selectors.select(node, instance, true) && stays_passing(proxy) {
            names.push(format!("{} on {node:?}", proxy["Service"]["ID"]));
        }
    }
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "These proxies have no alias check, and still get calls through the service mesh: {}. Drain them too.",
        names.join(", ")
    ))
}

/// An alias check fails a moment after the drain, so its present status says nothing.
fn stays_passing(proxy: &Value) -> bool {
    let mut checks = proxy["Checks"].as_array().into_iter().flatten();
    !checks.any(|check| check["Type"] == "alias" || check["Status"] == "critical")
}
