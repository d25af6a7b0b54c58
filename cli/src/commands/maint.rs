//! `lictor maint`: enables or disables maintenance mode for this node or a service on it. Without flags, it lists
//! the nodes and services in maintenance mode.

use std::{collections::BTreeMap, io, process::ExitCode};

use anyhow::{Context, bail};
use clap::Args;
use lictor_api_client::{
    client::Agent,
    query::Query,
    target::{self, HttpFlags},
};
use lictor_registry::model::{Drain, NODE_MAINTENANCE, SERVICE_MAINTENANCE};
use lictor_terminal::{
    format::{FormatFlags, json},
    text::field,
    warning::warn,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::consul_syntax::Selector;

/// The kind of entry for a drain, which this command cannot end.
const DRAIN: &str = "Drain";

const EXAMPLES: &str = "\
Examples:
  Exclude this host from all DNS and health responses:
    lictor maint -enable -reason='new disk'
  End maintenance:
    lictor maint -disable
  One service instance:
    lictor maint -enable -service=web-1
  List what is in maintenance on this host:
    lictor maint";

/// Flags of `maint`.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct MaintFlags {
    /// Start maintenance
    #[arg(long)]
    enable: bool,
    /// End maintenance
    #[arg(long)]
    disable: bool,
    /// Reason, which is shown in the check
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    reason: String,
    /// ID of the service instance [default: the whole host]
    #[arg(long, value_name = "ID")]
    service: Option<Selector>,
    #[command(flatten)]
    format: FormatFlags,
    #[command(flatten)]
    http: HttpFlags,
}

impl MaintFlags {
    fn contradiction(&self) -> Option<&'static str> {
        match (self.enable, self.disable) {
            (true, true) => Some("Only one of -enable or -disable may be provided"),
            (false, _) if !self.reason.is_empty() => Some("Reason may only be provided with -enable"),
            (false, false) if self.service.is_some() => Some("Service requires either -enable or -disable"),
            _ => None,
        }
    }
}

/// Enables, disables or lists maintenance mode.
///
/// # Errors
/// The flags contradict each other, or the request fails.
pub async fn run(flags: MaintFlags, out: &mut impl io::Write) -> anyhow::Result<ExitCode> {
    if let Some(contradiction) = flags.contradiction() {
        bail!(contradiction);
    }
    let agent = target::single_agent(&flags.http).await?;
    if !flags.enable && !flags.disable {
        let found = list_maintenance(&agent).await?;
        let text =
            if flags.format.is_json() { json(&found)? } else { found.iter().map(MaintenanceEntry::text).collect() };
        write!(out, "{text}")?;
        return Ok(ExitCode::SUCCESS);
    }

    let (verb, state) = if flags.enable { ("enabling", "enabled") } else { ("disabling", "disabled") };
    let (query, kind) = match flags.service.as_deref() {
        None => (Query::new("/v1/agent/maintenance"), "node"),
        Some(id) => (Query::of("/v1/agent/service/maintenance", id), "service"),
    };
    let query = query.pair("enable", if flags.enable { "true" } else { "false" });
    let query = query.maybe("reason", flags.enable.then_some(flags.reason.as_str()));
    agent.put(query.as_str(), "").await.with_context(|| format!("Error {verb} {kind} maintenance"))?;
    match flags.service.as_deref() {
        None => writeln!(out, "Node maintenance is now {state}")?,
        Some(id) => writeln!(out, "Service maintenance is now {state} for {id:?}")?,
    }

    let remaining = if flags.disable { list_maintenance(&agent).await.unwrap_or_default() } else { Vec::new() };
    let is_selected = |entry: &&MaintenanceEntry| flags.service.as_deref().is_none_or(|id| entry.name == id);
    for drained in remaining.iter().filter(|entry| entry.kind == DRAIN).filter(is_selected) {
        warn(&format!("A drain keeps {:?} out of traffic: see lictor drain -list", drained.name));
    }
    Ok(ExitCode::SUCCESS)
}

/// A node or service in maintenance mode, or a drained service.
#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
struct MaintenanceEntry {
    kind: &'static str,
    /// The node's name or the service's ID.
    name: String,
    reason: String,
}

impl MaintenanceEntry {
    fn text(&self) -> String {
        let label = if self.kind == "Node" { "Name:  " } else { "ID:    " };
        format!("{}:\n  {label} {}\n  Reason: {}\n\n", self.kind, field(&self.name), field(&self.reason))
    }
}

/// A check in the response of `/v1/agent/checks`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    notes: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
}

async fn list_maintenance(agent: &Agent) -> anyhow::Result<Vec<MaintenanceEntry>> {
    let this: Value = agent.get("/v1/agent/self").await.context("Error querying Consul agent")?;
    let node = this["Config"]["NodeName"].as_str().unwrap_or_default();
    let checks: BTreeMap<String, Check> = agent.get("/v1/agent/checks").await.context("Error getting checks")?;
    Ok(of_checks(node, checks))
}

fn of_checks(node: &str, checks: BTreeMap<String, Check>) -> Vec<MaintenanceEntry> {
    let found = checks.into_iter().filter_map(|(id, check)| match id.as_str() {
        NODE_MAINTENANCE => Some(MaintenanceEntry { kind: "Node", name: node.into(), reason: check.notes }),
        id if id.starts_with(SERVICE_MAINTENANCE) => {
            let kind = if id == Drain::check_id(&check.service_id).as_str() { DRAIN } else { "Service" };
            Some(MaintenanceEntry { kind, name: check.service_id, reason: check.notes })
        }
        _ => None,
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_maintenance_is_listed() {
        let checks = r#"{
            "_node_maintenance": {"Notes": "new disk", "ServiceID": ""},
            "_service_maintenance:web-1": {"Notes": "slow", "ServiceID": "web-1"},
            "_service_maintenance:web-1:_drain": {"Notes": "leak", "ServiceID": "web-1"},
            "service:web-1": {"Notes": "", "ServiceID": "web-1"}
        }"#;
        let text: String =
            of_checks("host-1", serde_json::from_str(checks).unwrap()).iter().map(MaintenanceEntry::text).collect();
        let expected = "Node:\n  Name:   host-1\n  Reason: new disk\n\nService:\n  ID:     web-1\n  Reason: slow\n\n";
        assert_eq!(text, format!("{expected}Drain:\n  ID:     web-1\n  Reason: leak\n\n"));
    }
}
