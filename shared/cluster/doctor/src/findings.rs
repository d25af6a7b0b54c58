//! The result of a diagnosis, in which equal symptoms of many agents are one finding.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Severity, Symptom, SymptomKind};

/// Limit on the agents that a finding names.
const NAMED_MAX: usize = 20;
/// Limit on the findings.
const FINDINGS_MAX: usize = 200;

/// What is wrong with a datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Diagnosis {
    pub datacenter: String,
    /// The number of agents that are alive.
    pub agents: usize,
    /// How many of them have been examined.
    pub examined: usize,
    /// Errors come first.
    pub findings: Vec<Finding>,
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Finding {
    pub severity: Severity,
    pub kind: SymptomKind,
    pub summary: String,
    pub remedy: String,
    /// The number of affected agents; 0 if it concerns the cluster as a whole.
    pub count: usize,
    /// The first 20 of them.
    pub nodes: Vec<Affected>,
}

/// An agent that a finding concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Affected {
    pub node: String,
    pub detail: String,
}

/// Collects symptoms. The remedy is part of the key, so that no agent gives the advice for another.
#[derive(Default)]
pub(crate) struct Findings(BTreeMap<(Severity, SymptomKind, String, String), Finding>);

impl Findings {
    /// Adds a symptom of an agent, or of the whole cluster.
    pub fn add(&mut self, node: Option<&str>, symptom: Symptom) {
        let Symptom { severity, kind, summary, remedy, detail } = symptom;
        let new =
            Finding { severity, kind, summary: summary.clone(), remedy: remedy.clone(), count: 0, nodes: Vec::new() };
        let finding = self.0.entry((severity, kind, summary, remedy)).or_insert(new);
        if let Some(node) = node {
            finding.count += 1;
            finding.nodes.extend((finding.count <= NAMED_MAX).then(|| Affected { node: node.into(), detail }));
        }
    }

    pub fn finish(self) -> Vec<Finding> {
        let omitted = self.0.len().saturating_sub(FINDINGS_MAX);
        let mut listed = Self(self.0.into_iter().take(FINDINGS_MAX).collect());
        if omitted > 0 {
            let summary = format!("{omitted} further findings are omitted");
            listed.add(None, Symptom::warning(SymptomKind::Other, &summary, "Remove the causes of the others first"));
        }
        listed.0.into_values().collect()
    }
}
