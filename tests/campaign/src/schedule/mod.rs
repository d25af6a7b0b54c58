//! A schedule: an installation, its clients, and the steps that happen to it. As a file:
//!
//! ```text
//! # A comment says what the schedule once found.
//! seed 7
//! datacenter 3 servers 2 sidecars
//! features access-control tls
//! clients keys lookups
//! freeze dc1 leader 2500ms
//! calm
//! ```
//!
//! Every part of a schedule is a schedule, too: a step that is impossible in its place is skipped. The seed selects the
//! clients' requests. Timing depends on the machine, so two runs are similar, not identical.

mod action;
mod generate;
mod step;

use std::{collections::BTreeSet, fmt, str::FromStr};

use clap::ValueEnum;

pub use self::{
    action::Action,
    step::{Step, Target},
};
use crate::clients::Kind;

/// The most datacenters in a schedule, and the most servers or sidecars in one.
const MOST: usize = 9;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    pub seed: u64,
    /// The first one is the primary.
    pub datacenters: Vec<Size>,
    pub features: BTreeSet<Feature>,
    pub clients: BTreeSet<Kind>,
    pub steps: Vec<Step>,
}

/// The agents of a datacenter at the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    pub servers: usize,
    pub sidecars: usize,
}

/// A property of the installation. Most are settings: `installation/settings.rs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Feature {
    /// Access control that denies by default
    AccessControl,
    /// Other datacenters replicate tokens (needs access-control and a second datacenter)
    TokenReplication,
    /// The first sidecar of each datacenter lacks `default_policy` (needs access-control)
    LaxSidecar,
    /// Encrypted gossip
    GossipKey,
    /// TLS between agents
    Tls,
    /// Sidecars get their certificates from the servers (needs tls)
    AutoEncrypt,
    /// Every second sidecar copies only what its host uses
    UsedCopies,
    /// Sidecars keep a copy of a service of each other datacenter (needs a second one)
    RemoteCopies,
    /// `discovery_protection`
    Protection,
    /// Servers write their database every 40 entries, and keep no entries before that
    FrequentSnapshots,
    /// Sidecars do not leave on SIGTERM
    StayOnTerminate,
    /// `lictor mirror -both` connects the primary datacenter with another registry (not with access-control)
    Mirror,
    /// All agents start with the previous release
    PreviousRelease,
    /// Upgraded servers have `upgrade.hold` (needs previous-release)
    HeldUpgrade,
    /// The agents' clocks can jump (requires libfaketime; not with tls)
    FakeClocks,
    /// 40 ms between hosts, and 1 % of all packets is lost (requires Python; one datacenter, not with busy-clients)
    SlowLines,
    /// Clients write almost without a pause
    BusyClients,
    /// Each calm period stops and starts an agent, for the oracle `restarts`
    CalmRestarts,
    /// `consul_version = "1.10"` (not with init-files)
    FormerConsul,
    /// Entries of the history expire after ten seconds
    ShortHistory,
    /// Sidecars join with invitations (needs access-control and auto-encrypt; not with lax-sidecar)
    Invitations,
    /// Servers run the unchanged files of `lictor init`, and no agent gets a further token. Implies what these files have
    InitFiles,
    /// The servers have the mesh's switch (not with fake-clocks)
    Mesh,
    /// Each agent has a disk of 160 MiB (not with previous-release)
    SmallDisks,
}

impl Feature {
    /// What the files of `lictor init` have.
    const OF_INIT: [Self; 5] = [Self::AccessControl, Self::GossipKey, Self::Tls, Self::AutoEncrypt, Self::Invitations];

    /// Whether these files decide about the feature.
    pub fn is_of_init(self) -> bool {
        Self::OF_INIT.contains(&self) || self == Self::TokenReplication
    }

    /// Whether the feature has a meaning together with the others.
    fn fits(self, schedule: &Schedule) -> bool {
        let is_federated = schedule.datacenters.len() > 1;
        match self {
            Self::TokenReplication => is_federated && schedule.has(Self::AccessControl),
            Self::LaxSidecar => schedule.has(Self::AccessControl),
            Self::AutoEncrypt => schedule.has(Self::Tls),
            Self::Invitations => {
                schedule.has(Self::AccessControl) && schedule.has(Self::AutoEncrypt) && !schedule.has(Self::LaxSidecar)
            }
            Self::InitFiles => {
                Self::OF_INIT.iter().all(|feature| schedule.has(*feature))
                    && schedule.has(Self::TokenReplication) == is_federated
            }
            Self::RemoteCopies => is_federated,
            Self::HeldUpgrade => schedule.has(Self::PreviousRelease),
            // The program that delays packets needs much CPU time.
            Self::SlowLines => !is_federated && !schedule.has(Self::BusyClients),
            Self::Mirror => !schedule.has(Self::AccessControl),
            // Certificates are valid only from their creation on.
            Self::FakeClocks => !schedule.has(Self::Tls),
            Self::FormerConsul => !schedule.has(Self::InitFiles),
            // Leaves are certificates, too.
            Self::Mesh => !schedule.has(Self::FakeClocks),
            // COMPAT(0.5.0): its servers fill such a disk. Delete this arm.
            Self::SmallDisks => !schedule.has(Self::PreviousRelease),
            _ => true,
        }
    }
}

impl Schedule {
    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Whether other datacenters must ask the primary one about tokens.
    pub fn depends_on_primary(&self) -> bool {
        self.has(Feature::AccessControl) && !self.has(Feature::TokenReplication)
    }

    /// Whether sidecars return by themselves after a restore, and after a rotation that they have missed.
    pub fn has_returning_hosts(&self) -> bool {
        self.has(Feature::InitFiles) || self.has(Feature::Invitations)
    }

    /// Adds the features that others imply.
    fn complete(&mut self) {
        if self.has(Feature::InitFiles) {
            self.features.extend(Feature::OF_INIT);
            self.features.extend((self.datacenters.len() > 1).then_some(Feature::TokenReplication));
        }
    }

    /// Removes the features, clients and steps that the rest of the schedule makes impossible.
    pub fn without_misfits(mut self) -> Self {
        while let Some(misfit) = self.features.iter().copied().find(|feature| !feature.fits(&self)) {
            self.features.remove(&misfit);
        }
        self.clients = self.clients.iter().copied().filter(|kind| kind.fits(&self)).collect();
        let fits = |step: &Step| step.datacenter < self.datacenters.len() && step.action.fits(&self);
        self.steps = self.steps.iter().copied().filter(fits).collect();
        self
    }

    fn read_line(&mut self, words: &[&str]) -> Result<(), String> {
        match words {
            ["seed", seed] => self.seed = seed.parse().map_err(|_| format!("the seed {seed:?} is not a number"))?,
            ["datacenter", servers, "servers", sidecars, "sidecars"] if self.datacenters.len() < MOST => {
                self.datacenters.push(Size { servers: count(servers, 1)?, sidecars: count(sidecars, 0)? });
            }
            ["datacenter", ..] => return Err(format!("write `datacenter 3 servers 2 sidecars`, at most {MOST} times")),
            ["features", names @ ..] => self.features.extend(parse_names::<Feature>(names)?),
            ["clients", names @ ..] => self.clients.extend(parse_names::<Kind>(names)?),
            _ => self.steps.push(Step::parse(words)?),
        }
        Ok(())
    }
}

fn count(text: &str, least: usize) -> Result<usize, String> {
    let number = text.parse().ok().filter(|number| (least..=MOST).contains(number));
    number.ok_or_else(|| format!("{text:?} is not a number from {least} to {MOST}"))
}

/// The name of a value in schedules.
pub fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

fn parse_name<T: ValueEnum>(text: &str) -> Result<T, String> {
    T::from_str(text, false).map_err(|_| format!("{text:?} is not one of:{}", names(T::value_variants())))
}

fn parse_names<T: ValueEnum>(texts: &[&str]) -> Result<Vec<T>, String> {
    texts.iter().map(|text| parse_name(text)).collect()
}

/// The names of the values, each after a space.
fn names<'a, T: ValueEnum + 'a>(values: impl IntoIterator<Item = &'a T>) -> String {
    values.into_iter().flat_map(|value| [" ".to_owned(), name(value)]).collect()
}

impl FromStr for Schedule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut schedule = Self::default();
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
            let words: Vec<&str> = line.split_whitespace().take_while(|word| !word.starts_with('#')).collect();
            if !words.is_empty() {
                schedule.read_line(&words).map_err(|error| format!("line {number}: {error}"))?;
            }
        }
        if schedule.datacenters.is_empty() {
            return Err("no datacenter: add a line such as `datacenter 3 servers 2 sidecars`".into());
        }
        schedule.complete();
        let possible = schedule.clone().without_misfits();
        let misfit = (schedule.features.difference(&possible.features).map(name))
            .chain(schedule.clients.difference(&possible.clients).map(name))
            .chain(schedule.steps.iter().filter(|step| !possible.steps.contains(step)).map(Step::to_string))
            .next();
        match misfit {
            Some(part) => Err(format!("`{part}` needs other features or datacenters: see `campaign list`")),
            None => Ok(schedule),
        }
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}", self.seed)?;
        for Size { servers, sidecars } in &self.datacenters {
            writeln!(f, "datacenter {servers} servers {sidecars} sidecars")?;
        }
        writeln!(f, "features{}\nclients{}", names(&self.features), names(&self.clients))?;
        self.steps.iter().try_for_each(|step| writeln!(f, "{step}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generated_schedule_is_read_as_it_was_written() {
        for seed in 0..500 {
            let schedule = Schedule::generate(seed);
            assert_eq!(schedule.to_string().parse().as_ref(), Ok(&schedule));
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (line, expected) in [
            ("features tsl", "line 2: \"tsl\" is not one of: access-control"),
            ("kill dc1 chief 1ms", "line 2: \"chief\" is not a target"),
            ("kill dc1 leader soon", "line 2: \"soon\" is not a time"),
            ("kill dc2 leader 1ms", "`kill dc2 leader 1ms` needs other"),
            ("features gossip-key auto-encrypt", "`auto-encrypt` needs other"),
            ("datacenter 0 servers 1 sidecars", "line 2: \"0\" is not a number from 1"),
        ] {
            let error = format!("datacenter 1 servers 1 sidecars\n{line}").parse::<Schedule>().unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
