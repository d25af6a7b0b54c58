//! The effects of check results.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_ttl_check_turns_critical_unless_it_is_reported() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    let start = Instant::now();
    agent
        .register_check(check(&json!({"Name": "t", "TTL": "10s", "Status": "passing"})), &Credential::none())
        .await
        .unwrap();
    for _ in 0..5 {
        tokio::time::sleep(Duration::from_secs(6)).await;
        agent.report(&"t".into(), Status::Passing, "alive", &Credential::none()).await.unwrap();
    }
    assert_eq!(status(&registry.reader.load(), "t"), Some(Status::Passing));
    registry
        .shows_within(Duration::from_secs(60), "it expires", |state| status(state, "t") == Some(Status::Critical))
        .await;
    let elapsed = start.elapsed();
    assert!(elapsed >= Duration::from_secs(40) && elapsed < Duration::from_millis(40_500), "{elapsed:?}");
    assert_eq!(
        registry.reader.load().node_check("here", "t").unwrap().output,
        "TTL expired (last output before timeout follows): alive"
    );
    agent.report(&"t".into(), Status::Warning, "back", &Credential::none()).await.unwrap();
    registry.shows("it is back", |state| status(state, "t") == Some(Status::Warning)).await;
}

#[tokio::test(start_paused = true)]
async fn after_a_stall_of_the_agent_a_ttl_waits_for_the_reports_that_have_arrived() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    let body = json!({"Name": "t", "TTL": "10s", "Status": "passing"});
    agent.register_check(check(&body), &Credential::none()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;

    tokio::time::advance(Duration::from_secs(20)).await;
    for (milliseconds, expected) in [(500, Status::Passing), (1000, Status::Critical)] {
        tokio::time::sleep(Duration::from_millis(milliseconds)).await;
        assert_eq!(agent.check("t").unwrap().status, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn each_registration_of_a_ttl_check_begins_a_period() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    let body = json!({"Name": "t", "TTL": "10s", "Status": "passing"});
    // Only the last registration comes after the end of a TTL.
    for (seconds, expected) in
        [(8, Status::Passing), (8, Status::Passing), (11, Status::Critical), (11, Status::Critical)]
    {
        agent.register_check(check(&body), &Credential::none()).await.unwrap();
        assert_eq!(agent.check("t").unwrap().status, Status::Passing);
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        assert_eq!(agent.check("t").unwrap().status, expected, "{seconds}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_service_that_is_registered_again_is_still_deregistered() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    let body = json!({"Name": "web", "Check": {"TTL": "10s", "DeregisterCriticalServiceAfter": "1m"}});
    for _ in 0..2 {
        agent.register_service(service(&body), false, &Credential::none()).await.unwrap();
        tokio::time::sleep(Duration::from_secs(69)).await;
        assert_eq!(agent.check("service:web").unwrap().output, "TTL expired");
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(agent.service("web").is_none());
}

#[tokio::test(start_paused = true)]
async fn a_result_that_arrives_late_is_corrected_at_once() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    agent.register_check(check(&json!({"Name": "t", "TTL": "1h"})), &Credential::none()).await.unwrap();
    registry.leads.store(false, Ordering::SeqCst);
    for result in [Status::Passing, Status::Critical] {
        agent.report(&"t".into(), result, "", &Credential::none()).await.unwrap();
        tokio::time::sleep(Duration::from_secs(3)).await;
    }

    registry.leads.store(true, Ordering::SeqCst);
    let late =
        Check { status: Status::Passing, ..Check::clone(registry.reader.base().node_check("here", "t").unwrap()) };
    registry.apply(&foreign(None, vec![late]));
    assert_eq!(status(&registry.reader.base(), "t"), Some(Status::Passing));
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(status(&registry.reader.base(), "t"), Some(Status::Critical));
}

#[tokio::test(start_paused = true)]
async fn a_change_of_output_alone_waits() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    agent
        .register_check(check(&json!({"Name": "t", "TTL": "10h", "Status": "passing"})), &Credential::none())
        .await
        .unwrap();
    let start = Instant::now();
    agent.report(&"t".into(), Status::Passing, "new", &Credential::none()).await.unwrap();
    assert_eq!(agent.checks()[0].output, "new");
    let own = registry.reader.wait_for(&Topic::Node(Key::new("here")));
    own.next().await;
    assert_eq!(registry.reader.load().node_check("here", "t").unwrap().output, "new");
    assert!(
        start.elapsed() >= Duration::from_secs(300) && start.elapsed() < Duration::from_secs(365),
        "{:?}",
        start.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn a_service_critical_for_too_long_is_deregistered() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    let body = json!({"Name": "web", "Check": {"TTL": "10s", "DeregisterCriticalServiceAfter": "1m"}});
    agent.register_service(service(&body), false, &Credential::none()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(30)).await;
    agent.report(&"service:web".into(), Status::Passing, "", &Credential::none()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(69)).await;
    assert!(agent.service("web").is_some());
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(agent.service("web").is_none() && agent.checks().is_empty());
    assert_eq!(registry.reader.load().node_services("here").count(), 0);
}

#[tokio::test(start_paused = true)]
async fn service_is_removed_a_minute_after_its_first_critical_result_at_the_earliest() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    // No run gets its turn.
    agent.inner.request_permits.close();
    let body = json!({"Name": "web", "Check": {
        "CheckID": "c", "TCP": "127.0.0.1:9", "Interval": "1000000h", "DeregisterCriticalServiceAfter": "5s"}});
    agent.register_service(service(&body), false, &Credential::none()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(300)).await;
    assert!(agent.service("web").is_some(), "its check has not run yet");
    let run = agent.inner.local().checks[&Key::new("c")].run;
    agent.record(&Key::new("c"), run, Status::Critical, "refused");
    registry
        .base_shows("the leader can see that it ran", |s| s.node_check("here", "c").unwrap().output == "refused")
        .await;
    tokio::time::sleep(Duration::from_secs(58)).await;
    assert!(agent.service("web").is_some(), "less than a minute");
    agent.register_service(service(&body), false, &Credential::none()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(300)).await;
    assert!(agent.service("web").is_some(), "registered again, and no result since");
    agent.record(&Key::new("c"), run, Status::Critical, "refused");
    tokio::time::sleep(Duration::from_secs(62)).await;
    assert!(agent.service("web").is_none());
}

#[tokio::test(start_paused = true)]
async fn long_output_of_a_report_is_cut_and_says_so() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    let body = json!({"Name": "t", "TTL": "10h", "OutputMaxSize": 5});
    agent.register_check(check(&body), &Credential::none()).await.unwrap();
    for (output, expected) in [("fünf", "fünf"), ("zwölf", "zwöl ... (captured 5 of 6 bytes)")] {
        agent.report(&"t".into(), Status::Passing, output, &Credential::none()).await.unwrap();
        assert_eq!(agent.check("t").unwrap().output, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn first_output_is_written_at_once_also_if_another_follows() {
    for status in [Status::Critical, Status::Warning, Status::Passing] {
        let registry = Registry::new();
        let (agent, _tasks) = started(&registry).await;
        agent.inner.request_permits.close();
        let body = json!({"Name": "c", "TCP": "127.0.0.1:9", "Interval": "1000000h", "Status": status.to_string()});
        agent.register_check(check(&body), &Credential::none()).await.unwrap();
        let run = agent.inner.local().checks[&Key::new("c")].run;
        for outputs in [["first", "second"], ["third", "fourth"]] {
            outputs.iter().for_each(|output| agent.record(&Key::new("c"), run, status, output));
            tokio::time::sleep(Duration::from_secs(5)).await;
            assert_eq!(registry.reader.base().node_check("here", "c").unwrap().output, "second", "{status}");
        }
    }
}
