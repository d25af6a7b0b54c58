//! Other programs damage the files with a host's local names.

use std::fs;

use super::{Outcome, Performed, one_target, processes::variant};
use crate::{
    installation::{
        Installation,
        node::{self, HOSTS, ZONE},
    },
    schedule::Step,
};

#[derive(Clone, Copy)]
enum Damage {
    /// It stays, because no program on the host minds it.
    StrayLine,
    MissingHosts,
    BrokenZone,
}

pub fn damage(installation: &mut Installation, step: Step) -> Performed {
    let at = one_target(installation, step);
    let [hosts, zone] = [HOSTS, ZONE].map(|file| installation.nodes[at].directory.join(file.name));
    match variant(step, &[Damage::StrayLine, Damage::MissingHosts, Damage::BrokenZone]) {
        Damage::StrayLine => node::write(&hosts, format!("~\n{}", HOSTS.text))?,
        // An earlier step may have removed it.
        Damage::MissingHosts => drop(fs::remove_file(hosts)),
        Damage::BrokenZone => node::write(&zone, "@ SOA (")?,
    }
    installation.suspects.insert(at);
    Ok(Outcome::Done)
}
