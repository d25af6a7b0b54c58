//! Waits for findings of `lictor doctor`.

use std::time::Duration;

use crate::{agent::Agent, http, wait};

/// Longest time until a finding appears, on a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

/// The findings at an agent, a line for each affected node: `SEVERITY KIND NODE: SUMMARY (DETAIL)`.
pub fn findings(agent: &Agent) -> Result<Vec<String>, String> {
    findings_at(&agent.http())
}

/// The same for any agent that this client reaches.
pub fn findings_at(client: &http::Client) -> Result<Vec<String>, String> {
    let diagnosis = client.json("/v1/lictor/doctor")?;
    let mut lines = Vec::new();
    for finding in diagnosis["Findings"].as_array().into_iter().flatten() {
        let [severity, kind, summary] =
            ["Severity", "Kind", "Summary"].map(|key| finding[key].as_str().unwrap_or_default());
        let nodes = finding["Nodes"].as_array().filter(|nodes| !nodes.is_empty()).cloned();
        for affected in nodes.unwrap_or_else(|| vec![serde_json::Value::Null]) {
            let [node, detail] = ["Node", "Detail"].map(|key| affected[key].as_str().unwrap_or_default());
            lines.push(format!("{severity} {kind} {node}: {summary} ({detail})"));
        }
    }
    Ok(lines)
}

/// Waits until, for each pair, a line of [`findings`] begins with the first text and contains the second.
pub fn wait_for(agent: &Agent, expected: &[(&str, &str)]) {
    wait::until(&format!("the doctor finds {expected:?}"), LIMIT, || {
        let lines = findings(agent)?;
        let is_found =
            |(start, text): &(&str, &str)| lines.iter().any(|line| line.starts_with(start) && line.contains(text));
        wait::ensure(expected.iter().all(is_found), || lines.join("\n"))
    });
}

/// Waits until no line of [`findings`] contains the text.
pub fn wait_for_none(agent: &Agent, text: &str) {
    wait::until(&format!("the doctor finds no {text:?}"), LIMIT, || {
        let lines = findings(agent)?;
        wait::ensure(!lines.iter().any(|line| line.contains(text)), || lines.join("\n"))
    });
}
