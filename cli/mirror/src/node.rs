//! The node that the mirror registers for itself: it has the mirror's sessions, and in Lictor its state.
//!
//! The state is a check, which people and alerts see, and metadata for [`crate::subcommands::status`] and the servers' metrics.

use std::time::Duration;

use anyhow::{Context, bail};
use lictor_api_client::query::Query;
pub use lictor_registry::model::mirror_report::NODE;
use lictor_registry::{
    lineage::Position,
    model::mirror_report::{LAG_MS, REPORTED_MS},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::registry::Registry;

/// The check's ID.
const CHECK: &str = "mirror";

/// How far the mirror is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// The address of Consul.
    pub from: String,
    /// Whether changes here are copied to Consul.
    pub both_ways: bool,
    /// Age of the oldest change that may not be copied yet.
    pub lag: Duration,
    /// When this was written, in milliseconds since 1970.
    pub reported_ms: u64,
    /// What prevents the registries from becoming equal.
    pub problems: Vec<String>,
    /// Whether the mirror has compared the registries.
    pub comparison: Comparison,
    /// The dependencies on Consul that Lictor's registry does not show.
    pub remaining: Vec<Remaining>,
}

/// Whether the mirror has compared the registries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// Not yet, or not since a restore. Nothing is known about what Consul has.
    #[default]
    Unknown,
    /// Its loops have compared them from these positions of Lictor on.
    Since(Vec<Position>),
}

/// Something that depends on Consul.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Remaining {
    /// A host whose agent is a member there.
    Host(String),
    /// A key whose lock is used there.
    Lock(String),
    /// A prepared query that is bound to a session there.
    Query(String),
}

impl State {
    /// Whether the states differ only in their times.
    pub fn has_findings_of(&self, other: &Self) -> bool {
        self.problems == other.problems && self.comparison == other.comparison && self.remaining == other.remaining
    }

    /// The state as one sentence.
    pub fn summary(&self) -> String {
        let direction = if self.both_ways { "with" } else { "from" };
        let state = match self.problems.as_slice() {
            [] => format!("{:.1} s behind", self.lag.as_secs_f64()),
            [problem] => problem.clone(),
            [problem, others @ ..] => format!("{problem} (and {} other problems)", others.len()),
        };
        format!("mirrors {direction} {}: {state}", self.from)
    }
}

/// Registers the node if it does not exist.
pub async fn register(registry: &Registry) -> anyhow::Result<()> {
    let body = json!({"Node": NODE, "Address": "127.0.0.1", "SkipNodeUpdate": true});
    let registered = registry.put(Query::new("/v1/catalog/register"), &body).await;
    registered.map(drop).with_context(|| format!("{}: cannot register the node {NODE}", registry.side))
}

/// Checks that the agent's view has the current lineage of its servers. `name` tells concurrent callers apart.
///
/// A sidecar answers `consistent` reads of the catalog and of queries from its view, if that has the servers' index. So
/// does a view of a lineage that the servers have lost. But that view cannot have a new write.
///
/// # Errors
/// A request fails, or the view is outdated.
pub async fn check_view(registry: &Registry, name: &str) -> anyhow::Result<()> {
    let id = format!("probe-{name}");
    let output = format!("{:x}", rand::random::<u64>());
    let check = json!({"CheckID": id, "Name": id, "Status": "passing", "Output": output});
    let body = json!({"Node": NODE, "Address": "127.0.0.1", "SkipNodeUpdate": true, "Check": check});
    let failed = || format!("{}: cannot write the check {id} of the node {NODE}", registry.side);
    registry.put(Query::new("/v1/catalog/register"), &body).await.with_context(failed)?;

    let row = read(registry).await?;
    let body = json!({"Node": NODE, "CheckID": id});
    registry.put(Query::new("/v1/catalog/deregister"), &body).await.with_context(failed)?;

    if !row.is_some_and(|row| row.checks.iter().any(|check| check.output == output)) {
        bail!("{}: the agent at {} does not have the state of its servers yet", registry.side, registry.url());
    }
    Ok(())
}

/// Writes the state.
pub async fn publish(registry: &Registry, state: &State) -> anyhow::Result<()> {
    let meta = json!({
        "from": state.from,
        "both-ways": state.both_ways.to_string(),
        LAG_MS: state.lag.as_millis().to_string(),
        REPORTED_MS: state.reported_ms.to_string(),
        "problems": state.problems.len().to_string(),
        "comparison": serde_json::to_string(&state.comparison)?,
    });

    // Values of metadata are too short for this.
    let notes = if state.remaining.is_empty() { String::new() } else { serde_json::to_string(&state.remaining)? };
    let status = if state.problems.is_empty() { "passing" } else { "warning" };
    let output = if state.problems.is_empty() { state.summary() } else { state.problems.join("\n") };
    let check =
        json!({"CheckID": CHECK, "Name": "Mirror of Consul", "Status": status, "Output": output, "Notes": notes});
    let body = json!({"Node": NODE, "Address": "127.0.0.1", "NodeMeta": meta, "Check": check});
    registry.put(Query::new("/v1/catalog/register"), &body).await.map(drop).context("cannot report the mirror's state")
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Row {
    meta: Option<Value>,
    #[serde(default)]
    checks: Vec<Check>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    #[serde(rename = "CheckID")]
    id: String,
    output: String,
    notes: String,
}

async fn read(registry: &Registry) -> anyhow::Result<Option<Row>> {
    registry.read(Query::of("/v1/internal/ui/node", NODE)).await
}

/// Reads the state; `None` if no mirror has ever reported one.
pub async fn state(registry: &Registry) -> anyhow::Result<Option<State>> {
    let Some(Row { meta: Some(meta), checks }) = read(registry).await? else { return Ok(None) };
    let text = |name: &str| meta[name].as_str().unwrap_or_default();
    let number = |name: &str| text(name).parse::<u64>().unwrap_or_default();
    let Some(check) = checks.iter().find(|check| check.id == CHECK) else { return Ok(None) };

    let problems = if number("problems") == 0 { "" } else { &check.output };
    let comparison = match text("comparison") {
        "" => Comparison::Since(Vec::new()),
        comparison => serde_json::from_str(comparison).unwrap_or_default(),
    };
    Ok(Some(State {
        from: text("from").into(),
        both_ways: text("both-ways") == "true",
        lag: Duration::from_millis(number(LAG_MS)),
        reported_ms: number(REPORTED_MS),
        problems: problems.lines().map(str::to_owned).collect(),
        comparison,
        remaining: serde_json::from_str(&check.notes).unwrap_or_default(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_published_state_keeps_its_recorded_form() {
        let recorded =
            r#"[["Unknown",{"Since":[{"Epoch":null,"Index":7}]}],[{"Host":"a"},{"Lock":"b"},{"Query":"c"}]]"#;
        let read: ([Comparison; 2], [Remaining; 3]) = serde_json::from_str(recorded).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), recorded);
    }
}
