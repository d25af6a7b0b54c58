//! An agent whose view lags, or changes at the same time as other things.

use tokio::time::sleep;

use super::*;

const CHECK: &str = "service:web";
const MOMENT: Duration = Duration::from_millis(1500);

fn web() -> ServiceDefinition {
    service(&json!({"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}}))
}

async fn report(agent: &Agent, status: Status) {
    agent.report(&CHECK.into(), status, "reported", &Credential::none()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn results_do_not_wait_for_the_view_and_are_written_once() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    agent.register_service(web(), false, &Credential::none()).await.unwrap();

    registry.begin_lag();
    let before = registry.index();
    let results = [Status::Critical, Status::Passing, Status::Warning, Status::Critical];
    for result in results {
        report(&agent, result).await;
        assert_eq!(status(&registry.reader.load(), CHECK), Some(result), "the host sees its own result");
        sleep(MOMENT).await;
        assert_eq!(status(&registry.servers_state(), CHECK), Some(result));
    }
    agent.register_service(service(&json!({"Name": "db"})), false, &Credential::none()).await.unwrap();
    assert!(registry.reader.load().node_service("here", "db").is_some());

    sleep(Duration::from_secs(200)).await;
    registry.catch_up();
    sleep(Duration::from_secs(200)).await;
    assert_eq!(registry.index().0 - before.0, results.len() as u64 + 1);
    assert!(!agent.inner.has_overlay.load(Ordering::Relaxed));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_agent_reports_failures_before_its_view_is_current() {
    let registry = Registry::new();
    let (agent, tasks) = started(&registry).await;
    agent.load_files(&[web()], &[]).unwrap();
    agent.register_service(service(&json!({"Name": "db"})), false, &Credential::none()).await.unwrap();
    registry.shows("both", |state| state.node_services("here").count() == 2).await;
    assert!(tasks.shutdown(Duration::from_secs(5)).await);

    registry.begin_lag();
    registry.apply(&foreign(None, Vec::new()));
    let agent = idle(&registry, false);
    agent.load_files(&[web()], &[]).unwrap();
    let tasks = Tasks::new();
    agent.start(&tasks);
    for result in [Status::Critical, Status::Passing, Status::Critical] {
        drop(agent.report(&CHECK.into(), result, "reported", &Credential::none()).await);
        sleep(MOMENT).await;
        assert_eq!(status(&registry.servers_state(), CHECK), Some(result));
    }
    assert_eq!(agent.sync_state(), SyncState::Unsent);

    registry.catch_up();
    sleep(MOMENT).await;
    assert_eq!(agent.sync_state(), SyncState::Synced);
    assert_eq!(registry.reader.base().node_services("here").count(), 2, "it has adopted the other one");
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_its_rows_is_repaired_whatever_else_wakes_the_agent() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    agent.register_service(web(), false, &Credential::none()).await.unwrap();
    // The loop selects one of the events at random.
    for _ in 0..20 {
        sleep(MOMENT).await;
        registry.apply(&Command::Deregister(Deregistration::Node("here".into())));
        registry.reader.wake(Topic::Access);
        registry.shows_within(MOMENT, "it is back", |state| state.node_service("here", "web").is_some()).await;
    }
}
