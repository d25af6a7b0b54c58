//! Acknowledged changes survive a crash of the agent.

use std::path::Path;

use super::*;

/// Starts an agent with that data directory, like a new process.
pub(super) fn process(registry: &Arc<Registry>, data_dir: &Path) -> (Agent, Tasks) {
    let agent = idle(registry, false);
    let tasks = Tasks::new();
    agent.open_journal(data_dir.to_owned(), false, &tasks).unwrap();
    agent.start(&tasks);
    (agent, tasks)
}

fn journal(data_dir: &Path) -> String {
    std::fs::read_to_string(data_dir.join("registrations.journal")).unwrap_or_default()
}

pub(super) async fn register(agent: &Agent, body: &serde_json::Value) {
    agent.register_service(service(body), false, &Credential::none()).await.unwrap();
}

/// Like kill -9: the agent writes nothing after this.
pub(super) fn kill(tasks: &Tasks) {
    tasks.stopping().cancel();
}

#[tokio::test(start_paused = true)]
async fn changes_without_servers_survive_a_kill() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (agent, tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    let ttl = |id: &str| json!({"Name": id, "Check": {"CheckID": id, "TTL": "10h", "Status": "passing"}});
    for id in ["stays", "fails", "maintained", "goes", "loses-its-check"] {
        register(&agent, &ttl(id)).await;
    }

    registry.leads.store(false, Ordering::SeqCst);
    register(&agent, &json!({"Name": "new", "Port": 7, "Token": "secret", "Check": {"CheckID": "new", "TTL": "10h"}}))
        .await;
    agent.deregister_service(&"goes".into()).await.unwrap();
    agent.deregister_check(&"loses-its-check".into()).await.unwrap();
    agent.report(&"fails".into(), Status::Critical, "broken", &Credential::none()).await.unwrap();
    agent.set_service_maintenance(&"maintained".into(), Some("upgrade")).await.unwrap();
    register(&agent, &json!({"Name": "short-lived"})).await;
    agent.deregister_service(&"short-lived".into()).await.unwrap();
    kill(&tasks);

    // Restart again without servers: the second process has not lost anything.
    let (agent, tasks) = process(&registry, data_dir.path());
    assert_eq!(agent.service("new").unwrap().port, 7);
    register(&agent, &json!({"Name": "newer"})).await;
    kill(&tasks);

    let (agent, _tasks) = process(&registry, data_dir.path());
    registry.leads.store(true, Ordering::SeqCst);
    agent.adopted().await;
    registry
        .base_shows("everything as acknowledged", |state| {
            let services: Vec<&str> = state.node_services("here").map(|service| &*service.id).collect();
            let checks: Vec<&str> = state.node_checks("here").map(|check| &*check.id).collect();
            services == ["fails", "loses-its-check", "maintained", "new", "newer", "stays"]
                && checks == ["_service_maintenance:maintained", "fails", "maintained", "new", "stays"]
                && status(state, "fails") == Some(Status::Critical)
        })
        .await;
    tokio::time::sleep(Duration::from_secs(120)).await;
    let (_, saved) = crate::journal::Journal::open(data_dir.path().to_owned()).unwrap();
    let groups: Vec<&str> = saved.iter().map(|(group, _)| group.as_str()).collect();
    assert_eq!(groups, ["", "fails", "loses-its-check", "maintained", "new", "newer", "stays"]);
}

#[tokio::test(start_paused = true)]
async fn journal_never_brings_back_an_older_state() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (agent, tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    registry.leads.store(false, Ordering::SeqCst);
    for id in ["changed", "gone"] {
        register(&agent, &json!({"Name": id, "Port": 1})).await;
    }
    registry.leads.store(true, Ordering::SeqCst);
    register(&agent, &json!({"Name": "changed", "Port": 2})).await;
    agent.deregister_service(&"gone".into()).await.unwrap();
    kill(&tasks);

    let (agent, _tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let found: Vec<_> = registry.reader.base().node_services("here").map(|s| (s.id.to_string(), s.port)).collect();
    assert_eq!(found, [("changed".to_owned(), 2)]);
}

#[tokio::test(start_paused = true)]
async fn change_that_is_not_durable_is_an_error() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let by = Credential::none();
    let (agent, _tasks) = started(&registry).await;
    registry.shows("the node", |state| state.node("here").is_some()).await;
    registry.stuck.store(true, Ordering::SeqCst);
    let refused = agent.register_service(service(&json!({"Name": "in-memory"})), false, &by).await;
    assert_eq!(refused, Err(AgentError::NotCommitted(Duration::from_secs(10))));

    // The journal cannot be written, because there is a file at the path of its directory.
    let file = data_dir.path().join("file");
    let agent = idle(&registry, false);
    let tasks = Tasks::new();
    agent.open_journal(file.clone(), false, &tasks).unwrap();
    agent.start(&tasks);
    std::fs::remove_dir_all(&file).unwrap();
    std::fs::write(&file, "").unwrap();
    let refused = agent.register_service(service(&json!({"Name": "web"})), false, &by).await;
    assert!(matches!(refused, Err(AgentError::NotSaved(_))), "{refused:?}");
    std::fs::remove_file(&file).unwrap();
    register(&agent, &json!({"Name": "other"})).await;
    let kept = journal(&file);
    assert!(
        kept.contains("\"other\"") && kept.contains("\"web\""),
        "what could not be written is written later: {kept}"
    );
}

#[tokio::test(start_paused = true)]
async fn host_that_leaves_has_its_registrations_when_it_returns() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (agent, tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    register(&agent, &json!({"Name": "web", "Port": 80})).await;
    assert!(tasks.shutdown(Duration::from_secs(5)).await);
    assert!(agent.save_for_return().await);
    registry.apply(&Command::Deregister(Deregistration::Node("here".into())));

    let (agent, _tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    registry.base_shows("it is back", |state| state.node_service("here", "web").is_some_and(|s| s.port == 80)).await;
}

#[tokio::test(start_paused = true)]
async fn token_of_a_registration_outlives_a_restart() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (agent, tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    agent.register_service(service(&json!({"Name": "web"})), false, &Credential::new("own-token")).await.unwrap();
    assert!(tasks.shutdown(Duration::from_secs(5)).await);
    agent.save_for_restart().await;

    let (agent, _tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    assert_eq!(agent.inner.local().token(&lictor_registry::model::Key::new("web")).expose(), "own-token");
}

#[tokio::test(start_paused = true)]
async fn service_replaced_before_adoption_has_only_its_new_check() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let web = |check: &str| json!({"Name": "web", "Check": {"CheckID": check, "TTL": "1h"}});
    let (agent, tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    register(&agent, &web("old")).await;
    kill(&tasks);

    registry.leads.store(false, Ordering::SeqCst);
    let (agent, _tasks) = process(&registry, data_dir.path());
    agent.deregister_service(&"web".into()).await.unwrap();
    register(&agent, &web("new")).await;
    registry.leads.store(true, Ordering::SeqCst);
    agent.adopted().await;
    let checks = |state: &State| state.node_checks("here").map(|check| check.id.to_string()).collect::<Vec<_>>();
    registry.base_shows("the new check alone", |state| checks(state) == ["new"]).await;
}

#[tokio::test(start_paused = true)]
async fn host_that_has_not_read_its_registrations_does_not_leave() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    registry.leads.store(false, Ordering::SeqCst);
    let (agent, tasks) = process(&registry, data_dir.path());
    assert!(tasks.shutdown(Duration::from_secs(5)).await);
    assert!(!agent.save_for_return().await);
}

fn shown_port(registry: &Registry, id: &str) -> Option<u16> {
    registry.reader.load().node_service("here", id).map(|service| service.port)
}

#[tokio::test(start_paused = true)]
async fn change_is_visible_when_acknowledged_although_the_leader_is_slow() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (agent, _tasks) = process(&registry, data_dir.path());
    register(&agent, &json!({"Name": "web", "Port": 1})).await;
    registry.is_slow.store(true, Ordering::SeqCst);
    register(&agent, &json!({"Name": "web", "Port": 2})).await;
    assert_eq!(shown_port(&registry, "web"), Some(2));
    agent.deregister_service(&"web".into()).await.unwrap();
    assert_eq!(shown_port(&registry, "web"), None);
    assert_eq!(registry.reader.base().node_service("here", "web").map(|service| service.port), Some(1));
}

#[tokio::test(start_paused = true)]
async fn change_is_visible_when_acknowledged_although_the_first_state_is_late() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    registry.leads.store(false, Ordering::SeqCst);
    let (agent, _tasks) = process(&registry, data_dir.path());
    let late = registry.clone();
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(300)).await;
        late.apply(&Command::UpdateCoordinates(Vec::new()));
    });
    register(&agent, &json!({"Name": "web", "Port": 1})).await;
    assert_eq!(shown_port(&registry, "web"), Some(1));
}

#[tokio::test(start_paused = true)]
async fn slow_registration_does_not_appear_after_its_deregistration() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (agent, _tasks) = process(&registry, data_dir.path());
    register(&agent, &json!({"Name": "first"})).await;
    registry.is_slow.store(true, Ordering::SeqCst);
    register(&agent, &json!({"Name": "web", "Port": 1})).await;
    agent.deregister_service(&"web".into()).await.unwrap();
    let end = tokio::time::Instant::now() + Duration::from_secs(10);
    while registry.reader.base().node_service("here", "web").is_none() {
        assert!(tokio::time::Instant::now() < end, "the registration has not arrived");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(shown_port(&registry, "web"), None);
}

#[tokio::test(start_paused = true)]
async fn committed_change_is_not_hidden_by_one_from_an_outage() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (agent, _tasks) = process(&registry, data_dir.path());
    register(&agent, &json!({"Name": "first"})).await;
    for port in 1..20 {
        registry.leads.store(port % 2 == 0, Ordering::SeqCst);
        register(&agent, &json!({"Name": "web", "Port": port})).await;
        assert_eq!(shown_port(&registry, "web"), Some(port));
    }
}
