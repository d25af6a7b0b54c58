//! The state of an upgrade. Levels come from the leader, and versions from gossip.

use lictor_backend::{ServerReport, ServersReport, upgrade::Progress};
use lictor_gossip::{Member, MemberStatus, tags};
use lictor_registry::level::ClusterLevel;
use schemars::JsonSchema;
use serde::Serialize;

/// What an agent knows about an upgrade.
pub struct Upgrade {
    pub report: ServersReport,
    pub members: Vec<Member>,
    /// Whether the report may be that of a follower, which does not know the levels of the others.
    pub is_stale: bool,
}

impl Upgrade {
    /// The oldest release that all data directories accept, if a server or this agent has a higher level.
    fn rollback_release(&self) -> Option<&'static str> {
        let required = self.report.supports().map(|support| support.data).fold(self.report.level.level, Ord::max);
        let newest = self.report.supports().map(|support| support.program).fold(ClusterLevel::SUPPORTED, Ord::max);
        required.release().filter(|_| required < newest)
    }

    /// The servers that have not told the leader the level of their data directory, and do not run that release.
    fn unconfirmed(&self, release: &str) -> Vec<&str> {
        let unknown =
            self.report.servers.iter().filter(|server| server.support.is_none() && !self.runs(server, release));
        let mut names: Vec<_> = unknown.map(|server| server.name.as_str()).collect();
        names.sort_unstable();
        names
    }

    fn runs(&self, server: &ServerReport, release: &str) -> bool {
        self.member(server).is_some_and(|member| tags::own_version(member) == release)
    }

    fn member(&self, server: &ServerReport) -> Option<&Member> {
        self.members.iter().find(|member| *member.name == *server.name)
    }

    /// Servers first, each role by name.
    fn agents(&self) -> Vec<AgentRow<'_>> {
        let servers = self.report.servers.iter().map(|server| {
            let member = self.member(server);
            AgentRow {
                node: &server.name,
                role: if server.leader { Role::Leader } else { Role::Server },
                status: member.map_or("unknown", |member| member.status.as_str()),
                version: member.map_or("", tags::own_version),
                level: server.support.map(|support| support.program.0),
                hold: server.support.map(|support| support.holds).or_else(|| tags::hold(member?)),
            }
        });

        let is_listed = |member: &Member| self.report.servers.iter().any(|server| *server.name == *member.name);
        let others = self.members.iter().filter(|member| member.status != MemberStatus::Left && !is_listed(member));
        let others = others.map(|member| AgentRow {
            node: &member.name,
            role: if tags::is_server(member) { Role::NotAdmitted } else { Role::Sidecar },
            status: member.status.as_str(),
            version: tags::own_version(member),
            level: None,
            hold: None,
        });

        let mut agents: Vec<_> = servers.chain(others).collect();
        agents.sort_by_key(|agent| (matches!(agent.role, Role::Sidecar), agent.node));
        agents
    }
}

/// What `lictor doctor` needs to know about levels.
pub fn for_doctor(report: &ServersReport) -> lictor_doctor::Levels {
    let holding = match report.progress() {
        Progress::Held { by, .. } => by.iter().map(ToString::to_string).collect(),
        _ => Vec::new(),
    };
    let lower_levels = 1..report.level.level.0;
    let refused_releases = lower_levels.filter_map(|level| ClusterLevel(level).release()).collect();
    lictor_doctor::Levels { holding, refused_releases }
}

/// The state of an upgrade.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Upgrade", rename_all = "PascalCase")]
pub struct UpgradeRow<'a> {
    /// The cluster's level.
    level: u32,
    state: UpgradeState,
    /// The state in words, with the servers that it waits for.
    summary: String,
    /// The release to which every server can return with its data directory, if there is one.
    rollback_to: Option<&'static str>,
    /// The servers for which that is not confirmed. They refuse the release only after an interrupted rise of the level.
    unconfirmed: Vec<&'a str>,
    /// The snapshot that the leader has saved before the level rose.
    snapshot: Option<SnapshotRow<'a>>,
    agents: Vec<AgentRow<'a>>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
enum UpgradeState {
    Complete,
    Waiting,
    Held,
    Finishing,
    Unknown,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename = "UpgradeSnapshot", rename_all = "PascalCase")]
struct SnapshotRow<'a> {
    server: &'a str,
    path: &'a str,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename = "UpgradeAgent", rename_all = "PascalCase")]
struct AgentRow<'a> {
    node: &'a str,
    role: Role,
    /// Its status in the gossip pool.
    status: &'static str,
    version: &'a str,
    /// The highest level of a server's program, if the leader knows it.
    level: Option<u32>,
    /// A server's `upgrade.hold`, if it is known.
    hold: Option<bool>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename = "UpgradeRole", rename_all = "kebab-case")]
enum Role {
    Leader,
    Server,
    NotAdmitted,
    Sidecar,
}

impl<'a> UpgradeRow<'a> {
    pub fn new(upgrade: &'a Upgrade) -> Self {
        let progress = upgrade.report.progress();
        let state = match progress {
            Progress::Complete => UpgradeState::Complete,
            Progress::Waiting { .. } if upgrade.is_stale => UpgradeState::Unknown,
            Progress::Waiting { .. } => UpgradeState::Waiting,
            Progress::Held { .. } => UpgradeState::Held,
            Progress::Rising(_) => UpgradeState::Finishing,
        };
        let summary = match state {
            UpgradeState::Unknown => "only the leader knows the levels of all servers".into(),
            _ => progress.to_string(),
        };

        let rollback_to = upgrade.rollback_release();
        let archived = Some(&upgrade.report.level).filter(|rise| !rise.archive.is_empty());
        Self {
            level: upgrade.report.level.level.0,
            state,
            summary,
            rollback_to,
            unconfirmed: rollback_to.map_or_default(|release| upgrade.unconfirmed(release)),
            snapshot: archived.map(|rise| SnapshotRow { server: &rise.server, path: &rise.archive }),
            agents: upgrade.agents(),
        }
    }
}
