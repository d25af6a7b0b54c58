//! Checks with a tag.

use std::time::Duration;

use serde_json::Value;
use tokio::time::sleep;

use super::{
    acknowledgement::{kill, process, register},
    *,
};
use crate::journal::{Header, Journal};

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
    for overrides in [false, true] {
        let registry = Registry::new();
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
            assert_eq!((tags(&registry.reader.base()), registry.index()), (expected.into(), index), "{overrides}");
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
async fn a_result_counts_for_no_other_tag() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    let mut body = db(json!({"TTL": "1h"}));
    register(&agent, &body).await;
    report(&agent, Status::Passing).await;
    assert!(registry.reader.base().node_check("here", "role").unwrap().tag.is_some());
    assert_eq!(tags(&registry.reader.base()), "sql primary");

    body["Check"]["Tag"] = "replica".into();
    register(&agent, &body).await;
    assert_eq!(tags(&registry.reader.base()), "sql");
}

#[tokio::test(start_paused = true)]
async fn without_servers_the_tag_changes_in_the_own_view() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    register(&agent, &db(json!({"TTL": "1h"}))).await;
    registry.leads.store(false, Ordering::SeqCst);
    report(&agent, Status::Passing).await;
    assert_eq!([tags(&registry.reader.load()), tags(&registry.reader.base())], ["sql primary", "sql"]);
}

#[tokio::test(start_paused = true)]
async fn the_tag_outlives_a_crash_but_no_reboot() {
    for (has_rebooted, expected) in [(false, "sql primary"), (true, "sql")] {
        let registry = Registry::new();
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
        assert_eq!((tags(&registry.reader.base()), registry.index() > index), (expected.into(), has_rebooted));
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_a_ttl_check_gives_its_tag_only_with_a_new_result() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (agent, tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    register(&agent, &db(json!({"TTL": "1h"}))).await;
    report(&agent, Status::Passing).await;
    sleep(Duration::from_secs(10)).await;
    kill(&tasks);

    let (agent, _tasks) = process(&registry, data_dir.path());
    sleep(Duration::from_secs(10)).await;
    let role = || (agent.own_roles()[0].1.result, tags(&registry.reader.base()));
    assert_eq!(role(), (Some(Status::Critical), "sql".into()));
    report(&agent, Status::Passing).await;
    assert_eq!(role(), (Some(Status::Passing), "sql primary".into()));
}
