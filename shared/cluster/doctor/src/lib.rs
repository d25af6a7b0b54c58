//! The problems of a cluster and their remedies: the data and the reasoning of `lictor doctor`.
//!
//! Each agent examines itself, and sends a [`Checkup`] with its [`Symptom`]s to the leader. Its tasks add symptoms through [`Notices`].
//! The leader keeps the latest checkups in memory ([`Records`]), and compares them with each other and with the members of the pool
//! ([`diagnose`]). So a diagnosis needs no connection to any sidecar, and costs no request to one.

mod checkup;
mod diagnosis;
mod findings;
pub mod kubernetes;
mod symptom;

pub use self::{
    checkup::{CHECKUP_PATH, Checkup, REPEAT, Receipt, Records},
    diagnosis::{Cluster, Levels, Member, Servers, diagnose},
    findings::{Affected, Diagnosis, Finding},
    symptom::{NOT_REPLICATED, Notices, Severity, Symptom, SymptomKind},
};
