//! The progress of an upgrade, derived from the leader's report on the servers. Pure.

use std::fmt;

use lictor_registry::{level::ClusterLevel, model::NodeName};

use crate::ServersReport;

/// What a server has told the leader over Raft's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelSupport {
    /// The highest level of its program.
    pub program: ClusterLevel,
    /// The level that its data directory requires of a program. It rises just before the cluster's.
    pub data: ClusterLevel,
    /// The setting `upgrade.hold`.
    pub holds: bool,
}

/// Whether the cluster's level can rise. `Display` gives a clause for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// No server has a higher level than the cluster.
    Complete,
    /// These servers run an older release, or do not answer.
    Waiting { older: Vec<NodeName>, silent: Vec<NodeName> },
    /// All servers support the level, but these hold the present one.
    Held { level: ClusterLevel, by: Vec<NodeName> },
    /// The leader raises the cluster to this level.
    Rising(ClusterLevel),
}

impl ServersReport {
    /// The highest level of all servers; `None` unless all of them answer.
    pub fn common_level(&self) -> Option<ClusterLevel> {
        self.servers.iter().map(|server| server.support.map(|support| support.program)).min().flatten()
    }

    /// The support of the servers that answer.
    pub fn supports(&self) -> impl Iterator<Item = LevelSupport> {
        self.servers.iter().filter_map(|server| server.support)
    }

    pub fn progress(&self) -> Progress {
        let present = self.level.level;
        if self.supports().all(|support| support.program <= present) {
            return Progress::Complete;
        }
        let Some(level) = self.common_level().filter(|common| *common > present) else {
            let older = self.names(|support| support.is_some_and(|support| support.program <= present));
            return Progress::Waiting { older, silent: self.names(|support| support.is_none()) };
        };
        // A hold keeps nothing once a data directory refuses the older release.
        let has_begun = self.supports().any(|support| support.data >= level);
        let by = self.names(|support| support.is_some_and(|support| support.holds));
        if by.is_empty() || has_begun { Progress::Rising(level) } else { Progress::Held { level, by } }
    }

    fn names(&self, is_selected: impl Fn(Option<LevelSupport>) -> bool) -> Vec<NodeName> {
        let selected = self.servers.iter().filter(|server| is_selected(server.support));
        let mut names: Vec<NodeName> = selected.map(|server| server.name.clone()).collect();
        names.sort_by_key(NodeName::key);
        names
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Complete => write!(formatter, "the cluster has the level of its servers"),
            Self::Waiting { older, silent } => {
                let older = older.iter().map(|name| format!("{name} (older release)"));
                let silent = silent.iter().map(|name| format!("{name} (no answer)"));
                write!(formatter, "the upgrade waits for {}", Vec::from_iter(older.chain(silent)).join(", "))
            }
            Self::Held { by, .. } => {
                let names = Vec::from_iter(by.iter().map(|name| name.as_str())).join(", ");
                write!(formatter, "upgrade.hold of {names} waits for `lictor operator upgrade finish`")
            }
            Self::Rising(level) => write!(formatter, "the leader is raising the cluster to {level}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::level::LevelRise;

    use super::*;
    use crate::ServerReport;

    #[test]
    fn the_level_rises_to_the_lowest_of_all_servers_unless_one_holds_it() {
        let server = |program, data, holds| {
            Some(LevelSupport { program: ClusterLevel(program), data: ClusterLevel(data), holds })
        };
        let old = server(2, 2, false);
        let new = server(3, 2, false);
        let holding = server(3, 2, true);
        for (level, supports, expected) in [
            (2, [new, old, None], "waits for b (older release), c (no answer)"),
            (2, [new, new, None], "waits for c (no answer)"),
            (2, [holding, old, holding], "waits for b (older release)"),
            (2, [new, holding, new], "upgrade.hold of b waits"),
            (2, [new, new, new], "raising the cluster to level 3 (Lictor 0.3.0)"),
            (2, [new, new, server(4, 2, false)], "raising the cluster to level 3"),
            (2, [holding, holding, server(3, 3, true)], "raising the cluster to level 3"),
            (3, [holding, new, None], "has the level of its servers"),
            (3, [new, new, server(4, 3, false)], "waits for a (older release), b (older release)"),
        ] {
            let servers = ["a", "b", "c"].into_iter().zip(supports);
            let report = ServersReport {
                servers: servers
                    .map(|(name, support)| ServerReport { name: name.into(), support, ..ServerReport::default() })
                    .collect(),
                level: LevelRise::without_archive(ClusterLevel(level)),
                ..ServersReport::default()
            };
            let text = report.progress().to_string();
            assert!(text.contains(expected), "{supports:?}: {text}");
        }
    }
}
