//! Checks with a tag, with servers that store it and with older ones.

use std::time::Duration;

use lictor_registry::level::{ClusterLevel, LevelRise};
use serde_json::Value;
use tokio::time::sleep;

use super::{
    acknowledgement::{kill, process, register},
    *,
};
use crate::journal::{Header, Journal};

const LEVELS: [ClusterLevel; 2] = [ClusterLevel::V4, ClusterLevel::V5];

fn raise(registry: &Registry, level: ClusterLevel) {
    registry.apply(&Command::RaiseLevel(LevelRise::without_archive(level).into()));
}

fn registry_at(level: ClusterLevel) -> Arc<Registry> {
    let registry = Registry::new();
    raise(&registry, level);
    registry
}

fn db(mut check: Value) -> Value {
    check["CheckID"] = "role".into();
    check["Tag"] = "primary".into();
    json!({"Name": "db", "Tags": ["sql"], "Check": check})
}

/// The tags of the instance, which must be healthy.
fn tags(state: &State) -> String {
    let instance = state.instances("db").next().unwrap();
    assert_eq!(instance.status(), Status::Passing);
    instance.service.tags.join(" ")
}

async fn report(agent: &Agent, status: Status) {
    agent.report(&"role".into(), status, "", &Credential::none()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_tag_follows_the_check_and_the_instance_stays() {
    for (level, overrides) in [(ClusterLevel::V4, false), (ClusterLevel::V5, false), (ClusterLevel::V5, true)] {
        let registry = registry_at(level);
        let (agent, _tasks) = started(&registry).await;
        let mut body = db(json!({"TTL": "1h", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"}));
        body["EnableTagOverride"] = overrides.into();
        register(&agent, &body).await;
        assert_eq!(tags(&registry.reader.base()), "sql");

        for (result, expected) in
            [(Status::Passing, "sql primary"), (Status::Warning, "sql"), (Status::Passing, "sql primary")]
        {
            report(&agent, result).await;
            let index = registry.index();
            register(&agent, &body).await;
            sleep(Duration::from_secs(200)).await;
            assert_eq!((tags(&registry.reader.base()), registry.index()), (expected.into(), index), "{level}");
        }

        sleep(Duration::from_secs(7200)).await;
        assert_eq!(tags(&registry.reader.base()), "sql");
        assert!(agent.own_health().failing.is_empty());

        report(&agent, Status::Passing).await;
        agent.deregister_check(&"role".into()).await.unwrap();
        assert_eq!(tags(&registry.reader.base()), "sql");
    }
}

#[tokio::test(start_paused = true)]
async fn a_result_counts_for_no_other_tag_and_outlasts_an_upgrade() {
    let registry = registry_at(ClusterLevel::V4);
    let (agent, _tasks) = started(&registry).await;
    let mut body = db(json!({"TTL": "1h"}));
    register(&agent, &body).await;
    report(&agent, Status::Passing).await;

    raise(&registry, ClusterLevel::V5);
    sleep(Duration::from_secs(200)).await;
    assert!(registry.reader.base().node_check("here", "role").unwrap().tag.is_some());
    assert_eq!(tags(&registry.reader.base()), "sql primary");

    body["Check"]["Tag"] = "replica".into();
    register(&agent, &body).await;
    assert_eq!(tags(&registry.reader.base()), "sql");
}

#[tokio::test(start_paused = true)]
async fn without_servers_the_tag_changes_in_the_own_view() {
    for level in LEVELS {
        let registry = registry_at(level);
        let (agent, _tasks) = started(&registry).await;
        register(&agent, &db(json!({"TTL": "1h"}))).await;
        registry.leads.store(false, Ordering::SeqCst);
        report(&agent, Status::Passing).await;
        assert_eq!([tags(&registry.reader.load()), tags(&registry.reader.base())], ["sql primary", "sql"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_tag_outlives_a_crash_but_no_reboot() {
    for level in LEVELS {
        for (has_rebooted, expected) in [(false, "sql primary"), (true, "sql")] {
            let registry = registry_at(level);
            let data_dir = tempfile::tempdir().unwrap();
            let (agent, tasks) = process(&registry, data_dir.path());
            agent.adopted().await;
            // No run gets its turn.
            agent.inner.request_permits.close();
            register(&agent, &db(json!({"TCP": "127.0.0.1:9", "Interval": "1h"}))).await;
            let run = agent.inner.local().checks["role"].run;
            agent.record(&Key::new("role"), run, Status::Passing, "fine");
            sleep(Duration::from_secs(200)).await;
            assert_eq!(tags(&registry.reader.base()), "sql primary");
            kill(&tasks);

            if has_rebooted {
                let (mut journal, _) = Journal::open(data_dir.path().into()).unwrap();
                journal.set_header(Header { boot: Some(0), ..journal.header().unwrap() });
                journal.write(&[]).unwrap();
            }
            let index = registry.index();
            let (agent, _tasks) = process(&registry, data_dir.path());
            agent.inner.request_permits.close();
            sleep(Duration::from_secs(200)).await;
            assert_eq!(
                (tags(&registry.reader.base()), registry.index() > index),
                (expected.into(), has_rebooted),
                "{level}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_view_that_does_not_know_its_level_keeps_the_tag() {
    let registry = registry_at(ClusterLevel::V5);
    let (agent, _tasks) = started(&registry).await;
    register(&agent, &db(json!({"TTL": "1h"}))).await;
    report(&agent, Status::Passing).await;

    let mut view = State::clone(&registry.reader.base());
    view.set_level(ClusterLevel::V2);
    let commands = |agent: &Agent| agent.inner.local().commands(&Key::new("db"), &view, Instant::now());
    assert_eq!(commands(&agent), []);
    report(&agent, Status::Critical).await;
    assert_eq!(commands(&agent)[0].check_definitions()[0].tag, "primary");
}
