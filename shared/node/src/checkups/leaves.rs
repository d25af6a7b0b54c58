//! The leaves of the mesh that will end, or that a restart without servers would lose.

use lictor_base::time::{Time, moment};
use lictor_doctor::{Symptom, SymptomKind};
use lictor_local_mesh::{FailingRenewal, Leaves};

pub(super) fn symptoms(leaves: &Leaves) -> Vec<Symptom> {
    let mut symptoms = Vec::new();
    // Names of services are not for every reader of findings.
    if let Some(FailingRenewal { valid_before, reason }) = leaves.failing_renewal() {
        let remedy = "Remove the cause before the leaf ends; calls of its service fail from then on";
        let symptom = Symptom::warning(SymptomKind::Mesh, "A leaf of the mesh cannot be renewed", remedy);
        let detail = format!("ends at {}: {reason}", moment(valid_before));
        symptoms.push(symptom.with(detail).urgent_if(valid_before <= Time::now()));
    }
    if let Some(error) = leaves.store_error() {
        let remedy = "Make the data directory writable; after a restart without servers, calls would fail";
        symptoms.push(Symptom::warning(SymptomKind::Mesh, "Leaves of the mesh cannot be stored", remedy).with(error));
    }
    symptoms
}
