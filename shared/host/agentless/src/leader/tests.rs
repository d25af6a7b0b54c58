//! The table with a real state and simulated checkers. A round takes one second.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use lictor_agent::{
    check::{RemoteResult, Streak},
    definition::ServiceDefinition,
};
use lictor_base::time::Time;
use lictor_registry::{
    command::Command,
    level::{ClusterLevel, LevelRise},
    model::{
        AGENTLESS_NODE, Index,
        Status::{self, Critical, Passing, Warning},
    },
    state::{State, StateWithKeys},
};
use serde_json::{Value, json};

use super::Table;
use crate::{
    Heartbeat, Obstacle, Receipt,
    external::Method,
    protocol::{Basis, Job, JobId, Poll},
    registrations::{Registrations, deregister_service},
};

const OUTPUT_DELAY: Duration = Duration::from_mins(5);

#[derive(Default)]
struct Checker {
    version: Option<u64>,
    jobs: HashMap<JobId, (Job, Streak)>,
    /// The result of all its runs. `None`: the targets are outside its networks.
    finds: Option<Status>,
    is_overdue: bool,
}

impl Checker {
    fn run_and_poll(&mut self, name: &str, table: &mut Table) {
        let results = self.jobs.iter_mut().map(|(id, (job, streak))| {
            let Some(status) = self.finds else { return (*id, RemoteResult::Outside) };
            streak.add(status, &job.definition);
            (*id, RemoteResult::Ran { streak: *streak, output: status.as_str().into() })
        });
        let results = results.collect();
        let overdue = self.jobs.keys().map(|id| (*id, self.is_overdue)).collect();
        let jobs = self.jobs.keys().copied().collect();
        let whole = Basis::Whole { networks: vec!["10.0.0.0/8".into()], jobs, knows_expectations: true };
        let basis = self.version.take().map_or(whole, Basis::Version);

        let Some(orders) = table.poll(Poll { node: name.into(), basis, results, overdue }) else { return };
        self.version = Some(orders.version);
        self.jobs.retain(|id, _| !orders.stop.contains(id));
        self.jobs.extend(orders.start.into_iter().map(|job| (job.id, (job, Streak::default()))));
    }
}

struct Cluster {
    state: StateWithKeys,
    table: Table,
    checkers: BTreeMap<&'static str, Checker>,
}

impl Cluster {
    fn new(checkers: &[&'static str]) -> Self {
        let checkers = checkers.iter().map(|name| (*name, Checker { finds: Some(Passing), ..Checker::default() }));
        Self { state: State::default().into(), table: Table::new(OUTPUT_DELAY), checkers: checkers.collect() }
    }

    fn snapshot(&self) -> Arc<State> {
        Arc::new(State::clone(&self.state))
    }

    fn apply(&mut self, command: &Command) {
        self.state.apply(Index(self.state.index().0 + 1), Time(1), command);
    }

    fn register(&mut self, id: &str, check: &Value) {
        self.register_service(&json!({"Name": id, "Address": "10.0.0.1", "Check": check}));
    }

    fn register_service(&mut self, service: &Value) {
        let definition = ServiceDefinition::from_json(service);
        for command in Registrations(Some(self.snapshot())).register_service(&definition.unwrap(), false).unwrap() {
            self.apply(&command);
        }
    }

    /// Returns the number of writes.
    fn run(&mut self, seconds: u64) -> u64 {
        let before = self.state.index().0;
        for _ in 0..seconds {
            self.checkers.iter_mut().for_each(|(name, checker)| checker.run_and_poll(name, &mut self.table));
            for write in self.table.round(self.snapshot(), Duration::from_secs(1)) {
                self.apply(&write.command());
            }
        }
        self.state.index().0 - before
    }

    /// The status of `web` after this time; `None` if it is deregistered.
    fn status_after(&mut self, seconds: u64) -> Option<Status> {
        self.run(seconds);
        self.state.node_check(AGENTLESS_NODE, "service:web").map(|check| check.status)
    }

    fn heartbeat(&mut self, output: &str) -> Result<(), Receipt> {
        let heartbeat = Heartbeat { check: "service:web".into(), status: Passing, output: output.into() };
        self.table.heartbeat(self.snapshot(), &heartbeat).map(|write| self.apply(&write.command()))
    }

    fn set(&mut self, names: &[&'static str], finds: Option<Status>) {
        names.iter().for_each(|name| self.checkers.entry(name).or_default().finds = finds);
    }

    fn shares(&self) -> Vec<BTreeSet<u64>> {
        self.checkers.values().map(|checker| checker.jobs.keys().map(|job| job.0).collect()).collect()
    }
}

#[test]
fn only_the_share_of_a_lost_checker_moves_and_an_election_moves_nothing() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    (0..600).for_each(|id| cluster.register(&format!("s{id}"), &json!({"TCP": "10.0.0.1:1", "Interval": "1s"})));
    cluster.register("outside", &json!({"TCP": "11.0.0.1:1", "Interval": "1s"}));
    assert_eq!(cluster.run(10), 600);
    let before = cluster.shares();
    assert!(before.iter().all(|share| (150..250).contains(&share.len())));
    assert_eq!(before.iter().map(BTreeSet::len).sum::<usize>(), 600);

    cluster.table = Table::new(OUTPUT_DELAY);
    for _ in 0..10 {
        assert_eq!((cluster.run(1), &cluster.shares()), (0, &before));
    }

    cluster.checkers.remove("c");
    assert_eq!(cluster.run(10), 0);
    let after = cluster.shares();
    assert!(after[0].is_superset(&before[0]) && after[1].is_superset(&before[1]));
    assert_eq!(after[0].len() + after[1].len(), 600);
}

#[test]
fn a_failure_counts_only_if_a_second_checker_confirms_it_or_none_can() {
    for (one, other, expected) in [
        (Some(Critical), Some(Passing), Passing),
        (Some(Critical), Some(Warning), Warning),
        (Some(Critical), Some(Critical), Critical),
        (Some(Critical), None, Critical),
        (None, None, Passing),
    ] {
        for [first, second] in [["a", "b"], ["b", "a"]] {
            let mut cluster = Cluster::new(&[]);
            cluster.register("web", &json!({"TCP": "db.example:1", "Interval": "1s", "Status": "passing"}));
            cluster.set(&[first], one);
            cluster.run(3);
            cluster.set(&[second], other);
            let worst = (0..20).filter_map(|_| cluster.status_after(1)).max();
            assert_eq!(worst, Some(expected), "{one:?} at {first}, {other:?}");
        }
    }
}

#[test]
fn thresholds_apply_and_a_new_checker_does_not_revive_an_instance() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.register(
        "web",
        &json!({"TCP": "10.0.0.1:1", "Interval": "1s", "SuccessBeforePassing": 2,
        "FailuresBeforeWarning": 2, "FailuresBeforeCritical": 4}),
    );
    assert_eq!(cluster.status_after(10), Some(Passing));
    cluster.set(&["a"], Some(Critical));
    assert_eq!([1; 4].map(|seconds| cluster.status_after(seconds).unwrap()), [Passing, Warning, Warning, Critical]);

    cluster.checkers.clear();
    cluster.set(&["b"], Some(Critical));
    assert_eq!(cluster.run(20), 0);
    cluster.set(&["b"], Some(Passing));
    assert_eq!([1; 2].map(|seconds| cluster.status_after(seconds).unwrap()), [Critical, Passing]);
}

#[test]
fn thresholds_count_from_the_initial_status() {
    for (initial, finds) in [(Critical, Passing), (Passing, Critical)] {
        let mut cluster = Cluster::new(&[]);
        let check = json!({"TCP": "10.0.0.1:1", "Interval": "1s", "Status": initial.as_str(),
            "SuccessBeforePassing": 3, "FailuresBeforeCritical": 3});
        cluster.register("web", &check);
        cluster.set(&["a"], Some(finds));
        let runs =
            |cluster: &Cluster| cluster.checkers["a"].jobs.values().map(|(_, streak)| streak.length).sum::<u32>();
        for _ in 0..20 {
            let status = cluster.status_after(1);
            assert_eq!(status, Some(if runs(&cluster) < 3 { initial } else { finds }));
        }
        assert_eq!(runs(&cluster), 3);
    }
}

#[test]
fn a_registration_keeps_the_maintenance_and_no_check_of_another_service() {
    for level in [ClusterLevel::V5, ClusterLevel::V6] {
        let mut cluster = Cluster::new(&[]);
        cluster.apply(&Command::RaiseLevel(LevelRise::without_archive(level).into()));
        cluster.register("web", &json!({"CheckID": "first", "TTL": "1h"}));
        let known = Registrations(Some(cluster.snapshot()));
        cluster.apply(&known.set_maintenance(known.service("web").unwrap(), Some("disk")).unwrap());

        for (name, id, replaces_checks, expected) in [
            ("web", "second", true, "second"),
            ("web", "_service_maintenance:web", false, "second"),
            ("api", "third", false, "third"),
        ] {
            let body = json!({"ID": "web", "Name": name, "Check": {"CheckID": id, "TTL": "1h", "Status": "passing"}});
            let definition = ServiceDefinition::from_json(&body).unwrap();
            let known = Registrations(Some(cluster.snapshot()));
            known.register_service(&definition, replaces_checks).unwrap().iter().for_each(|write| cluster.apply(write));

            let checks = cluster.state.checks().map(|own| (own.id.as_str(), own.service_name.as_str(), own.status));
            let expected = [("_service_maintenance:web", name, Critical), (expected, name, Passing)];
            assert_eq!(Vec::from_iter(checks), expected, "{level}: {body}");
        }
    }
}

#[test]
fn a_service_is_deregistered_only_while_its_check_is_run() {
    let mut cluster = Cluster::new(&[]);
    cluster.register("web", &json!({"TCP": "10.0.0.1:1", "Interval": "1s", "DeregisterCriticalServiceAfter": "1m"}));
    assert_eq!(cluster.status_after(100), Some(Critical));
    cluster.set(&["a"], Some(Critical));
    assert_eq!([60, 5].map(|seconds| cluster.status_after(seconds)), [Some(Critical), None]);
}

#[test]
fn a_service_in_maintenance_is_deregistered_only_the_usual_time_after_its_end() {
    for mut check in [json!({"TCP": "10.0.0.1:1", "Interval": "1s"}), json!({"TTL": "2s"})] {
        check["DeregisterCriticalServiceAfter"] = "1m".into();
        let mut cluster = Cluster::new(&[]);
        cluster.set(&["a"], Some(Critical));
        cluster.register("web", &check);
        let service = cluster.state.node_service(AGENTLESS_NODE, "web").unwrap().clone();
        for (reason, seconds) in [(Some("disk"), 630), (None, 58)] {
            cluster.apply(&Registrations(Some(cluster.snapshot())).set_maintenance(&service, reason).unwrap());
            assert_eq!(cluster.status_after(seconds), Some(Critical), "{check}");
        }
        assert_eq!(cluster.status_after(5), None, "{check}");
    }
}

#[test]
fn a_ttl_outlasts_elections_and_pauses_and_its_heartbeats_write_nothing() {
    let check = json!({"TTL": "10s", "DeregisterCriticalServiceAfter": "1m"});
    let mut cluster = Cluster::new(&[]);
    cluster.register("web", &check);
    assert_eq!(cluster.heartbeat("first"), Ok(()));
    for number in 0..5 {
        assert_eq!((cluster.run(10), cluster.heartbeat(&number.to_string())), (0, Err(Receipt::Unchanged)));
    }
    cluster.register("web", &check);
    assert!(cluster.table.round(cluster.snapshot(), Duration::from_secs(3600)).is_empty());
    assert_eq!(cluster.status_after(8), Some(Passing));

    cluster.table = Table::new(OUTPUT_DELAY);
    assert_eq!([10, 2, 55].map(|seconds| cluster.status_after(seconds).unwrap()), [Passing, Critical, Critical]);
    cluster.register("web", &check);
    assert_eq!([65, 10].map(|seconds| cluster.status_after(seconds)), [Some(Critical), None]);
}

#[test]
fn an_expiry_that_loses_a_race_does_no_lasting_harm() {
    let mut cluster = Cluster::new(&[]);
    cluster.register("web", &json!({"TTL": "10s"}));
    cluster.heartbeat("").unwrap();
    cluster.run(10);
    let expiry = cluster.table.round(cluster.snapshot(), Duration::from_secs(1)).remove(0).command();
    assert_eq!(cluster.heartbeat(""), Err(Receipt::Unchanged));
    cluster.apply(&expiry);
    assert_eq!([0, 1].map(|seconds| cluster.status_after(seconds).unwrap()), [Critical, Passing]);

    cluster.apply(&deregister_service(cluster.snapshot().node_service(AGENTLESS_NODE, "web").unwrap()));
    cluster.apply(&expiry);
    assert_eq!(cluster.status_after(20), None);
}

#[test]
fn the_second_checker_has_the_thresholds_too() {
    for [cut_off, other] in [["a", "b"], ["b", "a"]] {
        let mut cluster = Cluster::new(&[other]);
        cluster.register("web", &json!({"TCP": "10.0.0.1:1", "Interval": "1s", "FailuresBeforeCritical": 3}));
        cluster.set(&[cut_off], Some(Critical));
        assert_eq!(cluster.status_after(20), Some(Passing));
        cluster.set(&[other], Some(Critical));
        assert_eq!([2, 3].map(|seconds| cluster.status_after(seconds).unwrap()), [Passing, Critical]);
    }
}

#[test]
fn a_check_is_named_while_it_is_overdue_and_keeps_its_status() {
    let mut cluster = Cluster::new(&["a"]);
    cluster.register("web", &json!({"TCP": "10.0.0.1:1", "Interval": "1s"}));
    for (is_overdue, expected) in [(false, None), (true, Some(Obstacle::Overdue)), (false, None)] {
        cluster.checkers.get_mut("a").unwrap().is_overdue = is_overdue;
        assert_eq!(cluster.status_after(10), Some(Passing));

        let check = cluster.state.node_check(AGENTLESS_NODE, "service:web").unwrap();
        let method = Method::of(&cluster.state, check).unwrap();
        assert_eq!(cluster.table.describe(check, method, &"leader".into()).obstacle, expected);
    }
}

#[test]
fn many_changes_of_one_service_do_not_delay_those_of_others() {
    let check = json!({"TTL": "1s", "Status": "passing"});
    let mut cluster = Cluster::new(&[]);
    for number in 0..20 {
        cluster.register(&format!("small-{number}"), &check);
        cluster.register_service(&json!({"Name": "large", "ID": number.to_string(), "Checks": vec![&check; 100]}));
    }

    assert_eq!(cluster.run(3), 1024);
    let mut waiting = cluster.state.node_checks(AGENTLESS_NODE).filter(|check| check.status == Passing);
    assert!(waiting.all(|check| check.service_name.as_str() == "large"));
}

#[test]
fn a_tag_follows_its_check_and_no_registration_moves_it() {
    let mut cluster = Cluster::new(&["a", "b"]);
    let check =
        json!({"TCP": "10.0.0.1:1", "Interval": "1s", "Tag": "primary", "DeregisterCriticalServiceAfter": "1m"});
    let tags = |cluster: &Cluster| cluster.state.node_service(AGENTLESS_NODE, "web").unwrap().tags.join(" ");
    cluster.register("web", &check);
    assert_eq!(tags(&cluster), "");
    for (finds, expected) in [(Passing, "primary"), (Critical, ""), (Passing, "primary"), (Warning, "")] {
        cluster.set(&["a", "b"], Some(finds));
        assert_eq!(cluster.status_after(100), Some(Passing));
        assert_eq!(tags(&cluster), expected);
        cluster.register("web", &check);
        assert_eq!((tags(&cluster), cluster.run(10)), (expected.into(), 0));
    }
}
