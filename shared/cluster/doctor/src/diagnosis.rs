//! Derives the findings from the members of the pool, their checkups and the state of the servers. Pure.

use std::{collections::BTreeMap, sync::Arc};

use crate::{Checkup, Diagnosis, Symptom, SymptomKind, findings::Findings};

/// What the answering agent knows about its datacenter.
#[derive(Default)]
pub struct Cluster<'a> {
    pub datacenter: &'a str,
    /// Sorted by name, without those that have left.
    pub members: Vec<Member<'a>>,
    /// `None`: no leader has answered, so only the answering agent's own checkup is known.
    pub servers: Option<Servers<'a>>,
    pub levels: Levels,
    /// Problems in the content of the registry.
    pub symptoms: Vec<Symptom>,
}

/// A member of the pool.
pub struct Member<'a> {
    pub name: &'a str,
    pub is_server: bool,
    pub is_alive: bool,
    /// Lictor's version.
    pub version: &'a str,
    pub checkup: Option<Arc<Checkup>>,
}

/// The servers, as the leader sees them.
pub struct Servers<'a> {
    pub voters: usize,
    /// How many more of them may fail.
    pub tolerance: usize,
    pub unhealthy: Vec<&'a str>,
}

/// The consequences of the cluster's level, as the leader sees them.
#[derive(Default)]
pub struct Levels {
    /// The servers with `upgrade.hold`, if nothing else keeps the level down.
    pub holding: Vec<String>,
    /// The versions that are too old for a server.
    pub refused_releases: Vec<&'static str>,
}

/// Finds the problems of a datacenter.
pub fn diagnose(cluster: &Cluster<'_>) -> Diagnosis {
    let mut findings = Findings::default();
    let (alive, failed): (Vec<_>, Vec<_>) = cluster.members.iter().partition(|member| member.is_alive);
    check_servers(cluster, &mut findings);
    for member in failed {
        let remedy = "Start them, or check the network. Remove a host that is gone with `lictor force-leave NAME`";
        findings.add(Some(member.name), Symptom::warning(SymptomKind::Failed, "Agents have failed", remedy));
    }

    for member in &alive {
        let symptoms = member.checkup.iter().flat_map(|checkup| checkup.symptoms.iter().cloned());
        symptoms.for_each(|symptom| findings.add(Some(member.name), symptom));
        if member.checkup.is_none() && cluster.servers.is_some() {
            let remedy = "Look at their logs. They cannot connect to the servers (check the network, their CA and their clock), or lack a token that may write their node (`lictor invite -node=NAME` gives one)";
            findings.add(
                Some(member.name),
                Symptom::warning(SymptomKind::Silent, "Agents do not report to the leader", remedy),
            );
        }
    }

    cluster.symptoms.iter().for_each(|symptom| findings.add(None, symptom.clone()));
    check_levels(cluster, &alive, &mut findings);
    check_differences(&alive, &mut findings);

    Diagnosis {
        datacenter: cluster.datacenter.into(),
        agents: alive.len(),
        examined: alive.iter().filter(|member| member.checkup.is_some()).count(),
        findings: findings.finish(),
    }
}

fn check_servers(cluster: &Cluster<'_>, findings: &mut Findings) {
    let Some(Servers { voters, tolerance, unhealthy }) = &cluster.servers else {
        let known = cluster.members.iter().filter(|member| member.is_server);
        let all = known.clone().count();
        let alive = known.filter(|member| member.is_alive).count();
        let seen = if cluster.members.is_empty() {
            String::new()
        } else {
            format!(". Gossip last saw {alive} of {all} servers alive")
        };
        let summary = format!("No leader answers, so writes fail{seen}");
        let remedy = "Check that the servers run and reach each other: a leader needs more than half of the voters. On a running server, `lictor operator raft list-peers -stale` lists them";
        return findings.add(None, Symptom::error(SymptomKind::Leader, &summary, remedy));
    };

    let left = if *tolerance == 0 { "no further one may fail".into() } else { format!("{tolerance} more may fail") };
    for name in unhealthy {
        let remedy = "Start them, or check their disks and the network. `lictor operator autopilot state` shows how far they are behind";
        let symptom =
            Symptom::warning(SymptomKind::Server, &format!("Servers do not follow the leader, and {left}"), remedy);
        findings.add(Some(name), symptom.urgent_if(*tolerance == 0));
    }

    if *tolerance == 0 && unhealthy.is_empty() {
        let summary = format!("Writes stop if one server fails, because only {voters} can vote");
        findings.add(None, Symptom::warning(SymptomKind::Tolerance, &summary, "Run three or five servers"));
    }
}

fn check_levels(cluster: &Cluster<'_>, alive: &[&Member<'_>], findings: &mut Findings) {
    let Cluster { levels, datacenter, .. } = cluster;
    for name in &levels.holding {
        let summary = "All servers are upgraded, but upgrade.hold keeps the cluster's level down";
        let remedy = format!(
            "When you no longer need the way back, run `lictor operator upgrade finish -datacenter={datacenter}`"
        );
        findings.add(Some(name), Symptom::warning(SymptomKind::Upgrade, summary, &remedy));
    }
    for member in alive.iter().filter(|member| member.is_server && levels.refused_releases.contains(&member.version)) {
        let summary = "Servers are too old for the cluster's level, so the others refuse them";
        let symptom = Symptom::warning(SymptomKind::Upgrade, summary, "Give them the release of the other servers");
        findings.add(Some(member.name), symptom.with(member.version));
    }
}

/// Finds the agents whose version or settings are not the usual ones.
fn check_differences(alive: &[&Member<'_>], findings: &mut Findings) {
    let versions: Vec<_> = alive.iter().map(|member| (*member, member.version)).collect();
    let usual = most_common(&versions);
    for (member, version) in versions.into_iter().filter(|(_, version)| *version != usual) {
        let summary = format!("Agents run another version than {usual}");
        findings.add(
            Some(member.name),
            Symptom::warning(SymptomKind::Versions, &summary, "Give all agents the same release").with(version),
        );
    }

    let mut settings: BTreeMap<&str, Vec<(&Member<'_>, &str)>> = BTreeMap::new();
    for member in alive {
        // COMPAT(0.5.0): it has another default of this setting, so the upgrade ends the difference. Delete the exception.
        let is_compared = |key: &str| key != "consul_version" || member.version == usual;
        for (key, value) in
            member.checkup.iter().flat_map(|checkup| &checkup.settings).filter(|(key, _)| is_compared(key))
        {
            settings.entry(key).or_default().push((member, value));
        }
    }
    for (key, values) in settings {
        let usual = most_common(&values);
        for (member, value) in values.into_iter().filter(|(_, value)| *value != usual) {
            let summary = format!("Agents differ from {key} = {usual}");
            let remedy = "Give all agents the same value, and restart them";
            findings.add(Some(member.name), Symptom::warning(SymptomKind::Settings, &summary, remedy).with(value));
        }
    }
}

/// The value of most servers, and among those the value of most agents.
fn most_common<'a>(values: &[(&Member<'_>, &'a str)]) -> &'a str {
    let mut counts: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for (member, value) in values {
        let (servers, agents) = counts.entry(value).or_default();
        *servers += usize::from(member.is_server);
        *agents += 1;
    }
    counts.into_iter().max_by_key(|(_, count)| *count).map_or("", |(value, _)| value)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Severity::{self, Error, Warning};

    fn member<'a>(name: &'a str, domain: &str) -> Member<'a> {
        let checkup = Checkup { settings: [("domain".into(), domain.into())].into(), ..Checkup::default() };
        Member { name, is_server: name.starts_with('s'), is_alive: true, version: "2", checkup: Some(checkup.into()) }
    }

    fn healthy() -> Cluster<'static> {
        let members = ["h1", "h2", "s1"].map(|name| member(name, "consul")).into();
        let servers = Some(Servers { voters: 3, tolerance: 1, unhealthy: vec![] });
        Cluster { datacenter: "dc1", members, servers, ..Cluster::default() }
    }

    #[test]
    fn each_fault_has_one_finding() {
        type Row = (fn(&mut Cluster<'static>), Severity, SymptomKind, &'static str);
        let rows: [Row; 10] = [
            (|cluster| (cluster.servers, cluster.members[0].checkup) = (None, None), Error, SymptomKind::Leader, ""),
            (
                |cluster| cluster.servers = Some(Servers { voters: 2, tolerance: 0, unhealthy: vec![] }),
                Warning,
                SymptomKind::Tolerance,
                "",
            ),
            (
                |cluster| cluster.servers = Some(Servers { voters: 3, tolerance: 0, unhealthy: vec!["s1"] }),
                Error,
                SymptomKind::Server,
                "s1",
            ),
            (
                |cluster| cluster.servers = Some(Servers { voters: 5, tolerance: 1, unhealthy: vec!["s1"] }),
                Warning,
                SymptomKind::Server,
                "s1",
            ),
            (
                |cluster| cluster.members[1] = Member { is_alive: false, version: "1", ..member("h2", "x") },
                Warning,
                SymptomKind::Failed,
                "h2",
            ),
            (|cluster| cluster.members[0].checkup = None, Warning, SymptomKind::Silent, "h1"),
            (|cluster| cluster.members[0].version = "1", Warning, SymptomKind::Versions, "h1"),
            (|cluster| cluster.levels.holding = vec!["s1".into()], Warning, SymptomKind::Upgrade, "s1"),
            (|cluster| cluster.levels.refused_releases = vec!["2"], Warning, SymptomKind::Upgrade, "s1"),
            (|cluster| cluster.members[2] = member("s1", "other"), Warning, SymptomKind::Settings, "h1 h2"),
        ];
        assert_eq!(diagnose(&healthy()).findings, []);
        for (fault, severity, kind, nodes) in rows {
            let mut cluster = healthy();
            fault(&mut cluster);
            let names = |finding: &crate::Finding| {
                finding.nodes.iter().map(|at| at.node.as_str()).collect::<Vec<_>>().join(" ")
            };
            let found: Vec<_> =
                diagnose(&cluster).findings.iter().map(|found| (found.severity, found.kind, names(found))).collect();
            assert_eq!(found, [(severity, kind, nodes.to_owned())]);
        }
    }

    #[test]
    fn the_default_version_of_consul_in_another_release_is_no_further_finding() {
        for (release, expected) in [("1", SymptomKind::Versions), ("2", SymptomKind::Settings)] {
            let mut cluster = healthy();
            for (member, value) in cluster.members.iter_mut().zip(["1.10", "1.21", "1.21"]) {
                let settings = [("consul_version".into(), value.into())].into();
                member.checkup = Some(Checkup { settings, ..Checkup::default() }.into());
            }
            cluster.members[0].version = release;
            assert_eq!(Vec::from_iter(diagnose(&cluster).findings.iter().map(|found| found.kind)), [expected]);
        }
    }

    #[test]
    fn a_symptom_of_many_agents_is_one_finding() {
        let checkup =
            Arc::new(Checkup { symptoms: vec![Symptom::warning(SymptomKind::Disk, "full", "")], ..Checkup::default() });
        let members = (0..5000).map(|_| Member { checkup: Some(checkup.clone()), ..member("h", "") }).collect();
        let findings = diagnose(&Cluster { members, ..healthy() }).findings;
        assert_eq!((findings.len(), findings[0].count, findings[0].nodes.len()), (1, 5000, 20));
    }
}
