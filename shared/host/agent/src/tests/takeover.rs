//! A service that takes the ID of another one gets neither its checks nor its proxy.

use lictor_registry::level::{ClusterLevel, LevelRise};
use serde_json::Value;

use super::{acknowledgement::register, *};
use crate::{clock::Moment, journal::Header};

fn cron() -> Value {
    json!({"ID": "db", "Name": "cron", "Connect": {"SidecarService": {}}, "Checks": [
        {"CheckID": "role", "TTL": "1h", "Tag": "primary"},
        {"CheckID": "alive", "TTL": "1h", "Status": "passing"}]})
}

fn db() -> Value {
    json!({"Name": "db", "Check": {"CheckID": "alive", "TTL": "1h"}})
}

/// An agent at which `cron` has the ID `db`, the tag and maintenance mode.
async fn with_cron(level: ClusterLevel) -> (Arc<Registry>, Agent, Tasks) {
    let registry = Registry::new();
    registry.apply(&Command::RaiseLevel(LevelRise::without_archive(level).into()));
    let (agent, tasks) = started(&registry).await;
    register(&agent, &cron()).await;
    agent.report(&"role".into(), Status::Passing, "", &Credential::none()).await.unwrap();
    agent.set_service_maintenance(&"db".into(), Some("disk")).await.unwrap();
    (registry, agent, tasks)
}

#[track_caller]
fn assert_only_db(services: &[Arc<Service>], checks: &[Arc<Check>]) {
    assert_eq!(Vec::from_iter(services.iter().map(|own| (own.name.as_str(), own.tags.len()))), [("db", 0)]);
    let checks: Vec<_> =
        checks.iter().map(|own| format!("{} of {}: {}", own.id, own.service_name, own.status)).collect();
    assert_eq!(checks, ["_service_maintenance:db of db: critical", "alive of db: critical"]);
}

#[tokio::test(start_paused = true)]
async fn in_a_registration() {
    for level in [ClusterLevel::V5, ClusterLevel::V6] {
        let (registry, agent, _tasks) = with_cron(level).await;
        register(&agent, &db()).await;
        assert_only_db(&agent.services(), &agent.checks());

        let state = registry.reader.base();
        let services: Vec<_> = state.node_services("here").cloned().collect();
        assert_only_db(&services, &Vec::from_iter(state.node_checks("here").cloned()));
    }
}

#[tokio::test(start_paused = true)]
async fn in_a_file_at_a_restart() {
    for has_journal in [true, false] {
        let (registry, first, _tasks) = with_cron(ClusterLevel::V6).await;
        let next = idle(&registry, false);
        next.load_files(&[service(&db())], &[]).unwrap();
        let now = Moment::now();
        if has_journal {
            let entries = first.inner.local().take_unjournaled(now);
            let saved = entries.into_iter().filter_map(|entry| Some((entry.group, entry.wanted?))).collect();
            next.inner.local().restore(Some(Header { is_whole: true, restart: None, boot: None }), saved, now);
        }
        next.inner.local().adopt(&registry.reader.base(), now.instant);
        assert_only_db(&next.services(), &next.checks());
    }
}
