//! One thing that is wrong at one agent.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The summary of a finding that the primary datacenter repeats. It must stay the same in all releases.
pub const NOT_REPLICATED: &str = "Tokens and policies are not replicated from the primary datacenter";

/// How urgent a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Severity {
    /// Something fails now, or anybody can make it fail.
    Error,
    /// Something is at risk.
    Warning,
}

/// The subject of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(rename = "FindingKind")]
pub enum SymptomKind {
    Leader,
    Server,
    Tolerance,
    Failed,
    Silent,
    OtherCluster,
    Duplicate,
    Connection,
    Write,
    Lookup,
    RemoteLookup,
    Versions,
    Upgrade,
    Settings,
    OpenPort,
    Certificate,
    Clock,
    Disk,
    Backup,
    Join,
    Replication,
    Policy,
    Refused,
    Containers,
    Unchecked,
    Loop,
    Recursor,
    Resolver,
    LeftOut,
    NextStart,
    Reload,
    Token,
    Proxy,
    Mesh,
    MeshProxy,
    Kubernetes,
    Log,
    Gossip,
    Lag,
    Host,
    Role,
    /// Anything else, such as a kind of a later release.
    #[serde(other)]
    Other,
}

/// What an agent has found about itself. Symptoms that differ only in their detail become one finding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Symptom {
    pub severity: Severity,
    pub kind: SymptomKind,
    pub summary: String,
    pub remedy: String,
    /// The value, file or address at this agent.
    pub detail: String,
}

impl Symptom {
    pub fn error(kind: SymptomKind, summary: &str, remedy: &str) -> Self {
        Self { severity: Severity::Error, ..Self::warning(kind, summary, remedy) }
    }

    pub fn warning(kind: SymptomKind, summary: &str, remedy: &str) -> Self {
        Self {
            severity: Severity::Warning,
            kind,
            summary: summary.into(),
            remedy: remedy.into(),
            detail: String::new(),
        }
    }

    /// Sets the detail.
    #[must_use]
    pub fn with(self, detail: impl Into<String>) -> Self {
        Self { detail: detail.into(), ..self }
    }

    /// Makes it an error if the condition holds.
    #[must_use]
    pub fn urgent_if(self, is_urgent: bool) -> Self {
        Self { severity: if is_urgent { Severity::Error } else { self.severity }, ..self }
    }
}

/// The symptoms that an agent's tasks have noticed, by kind. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Notices(Arc<Mutex<BTreeMap<SymptomKind, Vec<Symptom>>>>);

impl Notices {
    /// Replaces or removes the symptoms of a kind.
    pub fn set(&self, kind: SymptomKind, symptoms: impl IntoIterator<Item = Symptom>) {
        let symptoms = symptoms.into_iter().collect();
        self.0.lock().insert(kind, symptoms);
    }

    pub fn all(&self) -> Vec<Symptom> {
        self.0.lock().values().flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_of_a_later_release_is_accepted() {
        let kinds: Vec<SymptomKind> = serde_json::from_str(r#"["open-port", "weather"]"#).unwrap();
        assert_eq!(kinds, [SymptomKind::OpenPort, SymptomKind::Other]);
    }
}
