//! `lictor doctor` names every host that stays broken, and finds no fault in a healthy cluster.

use lictor_tests::doctor::findings_at;

use super::{Oracle, Violation, agreement, leader};
use crate::installation::{Installation, Node};

/// The kinds of findings that say that an agent does not work, or will not after its next start. Others are about the campaign's settings, or about past faults.
const FAULTS: [&str; 12] = [
    "lag",
    "leader",
    "server",
    "silent",
    "refused",
    "connection",
    "write",
    "lookup",
    "remote-lookup",
    "left-out",
    "next-start",
    "token",
];

/// The findings of these kinds and of `further` ones, and failing backups.
fn faults(installation: &Installation, datacenter: usize, further: &[&str]) -> Result<Vec<String>, Violation> {
    let mut lines =
        findings_at(&leader(installation, datacenter)?.http()).map_err(|error| Oracle::Doctor.violated(error))?;
    lines.retain(|line| {
        let kind = line.split(' ').nth(1).unwrap_or_default();
        FAULTS.contains(&kind) || further.contains(&kind) || line.contains(": Backups fail")
    });
    Ok(lines)
}

pub fn is_content(installation: &Installation, datacenter: usize) -> Result<(), Violation> {
    let may_be_mixed = !installation.select(|node| node.runs_previous_release).is_empty();
    match &faults(installation, datacenter, if may_be_mixed { &[] } else { &["versions"] })?[..] {
        [] => Ok(()),
        found => Err(Oracle::Doctor.violated(format!("without any fault, it finds {found:?}"))),
    }
}

pub fn names(installation: &Installation, broken: &Node) -> Result<(), Violation> {
    let found = faults(installation, broken.datacenter, &["failed"])?;
    match found.iter().any(|line| line.contains(&format!(" {}: ", broken.name))) {
        true => Ok(()),
        false => Err(Oracle::Doctor.violated(format!("{} stays broken, but it finds only {found:?}", broken.name))),
    }
}

/// For an installation that has not converged in its time.
pub fn names_broken_hosts(installation: &Installation) -> Result<(), Violation> {
    let finds_web =
        |node: &Node| node.dns().over_tcp().ports("web.service.consul").is_ok_and(|ports| !ports.is_empty());
    let broken = installation.select(|node| agreement::write_at(node).is_err() || !finds_web(node));
    broken.into_iter().try_for_each(|at| names(installation, &installation.nodes[at]))
}
