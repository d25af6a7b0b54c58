//! The oracles, and the calm period in which they are consulted. Those that need the records of clients are in `clients/`.

mod agreement;
pub mod doctor;
pub mod health;
pub mod resources;
pub mod restarts;
pub mod truth;

use std::{collections::BTreeSet, fmt};

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    installation::{Installation, Node, datacenter_name},
    schedule::name,
};

/// Has the sentence of each oracle.
const GUARANTEES: &str = include_str!("../../../../docs/src/reference/guarantees.md");

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
pub enum Oracle {
    Durability,
    Linearizability,
    Locks,
    Secrecy,
    Revocations,
    Agreement,
    Availability,
    Lookups,
    Age,
    Watches,
    Health,
    Doctor,
    Restarts,
    History,
    Steering,
    Containers,
    Agentless,
    Calls,
    Mesh,
    Resources,
    Processes,
    Procedures,
}

impl Oracle {
    pub fn violated(self, detail: impl Into<String>) -> Violation {
        Violation { oracle: self, detail: detail.into() }
    }

    /// What the oracle checks, in the words of `guarantees.md`.
    pub fn sentence(self) -> &'static str {
        let start = format!("| `{}` | ", name(&self));
        GUARANTEES.lines().find_map(|line| line.strip_prefix(&start)?.strip_suffix(" |")).unwrap_or_default()
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub oracle: Oracle,
    pub detail: String,
}

/// A request or a command of the operator has failed.
impl From<String> for Violation {
    fn from(detail: String) -> Self {
        Oracle::Procedures.violated(detail)
    }
}

impl From<Violation> for Vec<Violation> {
    fn from(violation: Violation) -> Self {
        vec![violation]
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", name(&self.oracle), self.detail)
    }
}

/// Waits until an installation without faults and writes has converged. Returns the violations that remain when the time is up.
pub fn wait_for_convergence(installation: &mut Installation) -> Vec<Violation> {
    let Err(first) = installation.retry(|installation| unconverged(installation).next().map_or(Ok(()), Err)) else {
        return Vec::new();
    };
    let mut violations = vec![first];
    if violations[0].oracle != Oracle::Processes {
        violations.extend(doctor::names_broken_hosts(installation).err());
        violations.extend(unconverged(installation));
    }
    violations.dedup_by_key(|violation| violation.oracle);
    violations
}

/// Each check runs only when the iterator gets to it.
fn unconverged(installation: &Installation) -> impl Iterator<Item = Violation> {
    let checks = [
        health::servers,
        health::members,
        health::readiness,
        health::upgrade,
        agreement::writes,
        agreement::reads,
        agreement::remote_reads,
    ];
    let in_each = |check: fn(&Installation, usize) -> Result<(), Violation>| {
        installation.datacenters().try_for_each(|datacenter| check(installation, datacenter)).err()
    };
    // `doctor` comes last, because clients give an emptied host their tokens when they converge.
    let of_doctor = std::iter::once_with(move || in_each(doctor::is_content)).flatten();
    checks.into_iter().filter_map(in_each).chain(installation.shared.converged(installation)).chain(of_doctor)
}

pub fn leader(installation: &Installation, datacenter: usize) -> Result<&Node, Violation> {
    let none = || Oracle::Availability.violated(format!("{} has no leader", datacenter_name(datacenter)));
    Ok(&installation.nodes[installation.leader(datacenter).ok_or_else(none)?])
}

/// The rows of a list at the leader. 404 means an empty list.
pub fn read_at_leader(installation: &Installation, datacenter: usize, path: &str) -> Result<Vec<Value>, Violation> {
    let answer = leader(installation, datacenter)?.http().get(path)?;
    match (answer.status, serde_json::from_slice(&answer.body)) {
        (404, _) => Ok(Vec::new()),
        (200, Ok(rows)) => Ok(rows),
        (status, _) => Err(Oracle::Availability.violated(format!("{path} at the leader: {status} {}", answer.text()))),
    }
}

/// The ports in an answer of `health/service`.
pub fn ports(rows: &Value) -> BTreeSet<u32> {
    let rows = rows.as_array().into_iter().flatten();
    rows.filter_map(|row| u32::try_from(row["Service"]["Port"].as_u64()?).ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guarantees_describe_and_use_every_oracle() {
        for oracle in Oracle::value_variants() {
            assert!(oracle.sentence().ends_with('.'), "{oracle:?} has no sentence");
            assert!(GUARANTEES.matches(&format!("`{}`", name(oracle))).count() > 1, "no guarantee names {oracle:?}");
        }
    }
}
