//! The thresholds of a check count from its first run, and that run comes soon.

use serde_json::Value;
use tokio::time::sleep;

use super::{acknowledgement::register, *};
use crate::{clock::Moment, journal::Header};

/// The service `web` with the check `c`, which passes after two successes, warns after two failures, and fails after three.
fn web(fields: Value) -> Value {
    let mut check = json!({"CheckID": "c", "TCP": "127.0.0.1:9", "Interval": "10h",
        "SuccessBeforePassing": 2, "FailuresBeforeWarning": 2, "FailuresBeforeCritical": 3});
    let Value::Object(fields) = fields else { unreachable!() };
    check.as_object_mut().unwrap().extend(fields);
    json!({"Name": "web", "Check": check})
}

/// An agent whose checks get their results only from the test.
async fn without_runs(registry: &Arc<Registry>) -> (Agent, Tasks) {
    let (agent, tasks) = started(registry).await;
    agent.inner.request_permits.close();
    (agent, tasks)
}

/// Records results, given by their first letters. Returns the check's result after each; `?`: none.
fn run(agent: &Agent, results: &str) -> String {
    let key = Key::new("c");
    let run = agent.inner.local().checks[&key].run;
    let record = |letter| {
        let result = Status::ALL.into_iter().find(|status| status.as_str().starts_with(letter)).unwrap();
        agent.record(&key, run, result, "ran");
        agent.check("c").unwrap().result().map_or("?", |status| &status.as_str()[..1])
    };
    results.chars().map(record).collect()
}

#[tokio::test(start_paused = true)]
async fn they_count_from_the_initial_status() {
    for (fields, results, expected) in [
        (json!({}), "ppccc", "cppwc"),
        (json!({}), "wwp", "cwp"),
        (json!({}), "ccpcpp", "cccccp"),
        (json!({}), "ppccpc", "cppwww"),
        (json!({"Status": "passing"}), "ccc", "pwc"),
        (json!({"Status": "passing"}), "cpcc", "pppw"),
        (json!({"Status": "warning"}), "pp", "wp"),
        (json!({"SuccessBeforePassing": 0}), "p", "p"),
        (json!({"Tag": "primary"}), "ppcc", "cppw"),
    ] {
        let (agent, _tasks) = without_runs(&Registry::new()).await;
        register(&agent, &web(fields.clone())).await;
        assert_eq!(run(&agent, results), expected, "{fields} with {results}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_registration_neither_skips_nor_restarts_the_count() {
    let (agent, _tasks) = without_runs(&Registry::new()).await;
    for (fields, results, expected) in [
        (json!({}), "p", "c"),
        (json!({}), "p", "p"),
        // Another definition has its own count, which begins with the present status.
        (json!({"Timeout": "1s"}), "cc", "pw"),
        (json!({"Timeout": "1s"}), "cpp", "ccp"),
    ] {
        register(&agent, &web(fields)).await;
        assert_eq!(run(&agent, results), expected, "{results}");
    }

    let again = web(json!({"Timeout": "1s", "Name": "c", "ServiceID": "web", "Status": "critical"}));
    agent.register_check(check(&again["Check"]), &Credential::none()).await.unwrap();
    assert_eq!(run(&agent, "pp"), "cp");
}

#[tokio::test(start_paused = true)]
async fn a_service_that_warms_up_is_not_deregistered() {
    let (agent, _tasks) = without_runs(&Registry::new()).await;
    register(&agent, &web(json!({"DeregisterCriticalServiceAfter": "1m"}))).await;
    assert_eq!(run(&agent, "p"), "c");
    sleep(Duration::from_mins(10)).await;
    assert_eq!(run(&agent, "p"), "p");
}

#[tokio::test(start_paused = true)]
async fn only_a_reboot_makes_a_healthy_service_warm_up_again() {
    let tag = || json!({"Tag": "primary"});
    for (end, fields, before, results, expected) in [
        ("in place", json!({}), "pp", "ccc", "pwc"),
        ("crash", json!({}), "pp", "p", "p"),
        ("crash", json!({}), "pp", "ccpp", "cccp"),
        ("crash", json!({}), "c", "pp", "cp"),
        ("reboot", json!({}), "pp", "pp", "cp"),
        // Without a result, the tag stays as the registry has it.
        ("crash", tag(), "pp", "cc", "?w"),
        ("crash", tag(), "c", "pp", "?p"),
        ("reboot", tag(), "pp", "pp", "cp"),
    ] {
        let registry = Registry::new();
        let (first, _tasks) = without_runs(&registry).await;
        register(&first, &web(fields.clone())).await;
        run(&first, before);
        let now = Moment::now();
        let entries = first.inner.local().take_unjournaled(now);
        let saved = entries.into_iter().filter_map(|entry| Some((entry.group, entry.wanted?))).collect();

        let next = idle(&registry, false);
        let header = Header { is_whole: true, restart: (end == "in place").then_some(now.time), boot: None };
        next.inner.local().restore(Some(header), saved, now);
        if end == "reboot" {
            next.inner.local().note_reboot();
        }
        assert_eq!(run(&next, results), expected, "{end}, {fields}, {before}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_early_result_does_not_replace_the_status_in_the_registry() {
    let file = [service(&web(json!({})))];
    let registry = Registry::new();
    let (first, _tasks) = without_runs(&registry).await;
    first.load_files(&file, &[]).unwrap();
    run(&first, "pp");
    registry.shows("it passes", |state| status(state, "c") == Some(Status::Passing)).await;

    for early in ["p", "c"] {
        let next = idle(&registry, false);
        next.load_files(&file, &[]).unwrap();
        run(&next, early);
        next.inner.local().adopt(&registry.reader.base(), Instant::now());
        assert_eq!(next.check("c").unwrap().status, Status::Passing, "{early}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_alias_has_no_thresholds() {
    let registry = Registry::new();
    let (agent, _tasks) = started(&registry).await;
    register(&agent, &json!({"Name": "db"})).await;
    let alias = json!({"CheckID": "c", "AliasService": "db", "SuccessBeforePassing": 3});
    register(&agent, &json!({"Name": "web", "Check": alias})).await;
    registry.shows("it passes", |state| status(state, "c") == Some(Status::Passing)).await;
}
