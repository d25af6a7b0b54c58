//! How `lictor kubernetes sync` shows its state. It holds its lock only while it follows Kubernetes, and the value of that key is its report.

use lictor_base::text::shell_word;
use serde::{Deserialize, Serialize};

use crate::{Symptom, SymptomKind};

/// The metadata of the sync's node with the name of its cluster.
pub const CLUSTER_META: &str = "external-k8s-cluster";
/// The type of the sync's checks.
pub const READINESS: &str = "kubernetes-readiness";
/// Limit on the problems in a report.
pub const MAX_PROBLEMS: usize = 20;

pub fn lock_key(cluster: &str) -> String {
    format!("lictor/kubernetes/{cluster}/lock")
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SyncReport {
    pub problems: Vec<String>,
}

impl SyncReport {
    pub fn symptoms(&self, cluster: &str) -> impl Iterator<Item = Symptom> {
        self.problems.iter().take(MAX_PROBLEMS).map(move |problem| {
            let summary = format!("The sync of the Kubernetes cluster {cluster:?} reports: {problem}");
            Symptom::warning(SymptomKind::Kubernetes, &summary, "Remove that cause; the sync keeps trying")
        })
    }
}

/// The symptom of a cluster whose lock nobody holds.
pub fn silent_sync(cluster: &str, node: &str) -> Symptom {
    let summary = format!("The sync of the Kubernetes cluster {cluster:?} is silent, so its instances may be outdated");
    let remedy = format!(
        "Start `lictor kubernetes sync`, or read its log. With the Helm chart, the setup Job replaces a lost token: \
         `kubectl create job NAME --from=cronjob/lictor-setup`. If the cluster is gone: lictor kubernetes purge -cluster={} -node={}",
        shell_word(cluster),
        shell_word(node)
    );
    Symptom::error(SymptomKind::Kubernetes, &summary, &remedy)
}
