//! What the next process takes from the journal, and when it reads the registry instead.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use super::{
    acknowledgement::{kill, process, register},
    *,
};
use crate::{
    clock::Moment,
    containers::{ContainerService, ownership},
    journal::{Entry, FILE_NAME, Header, Journal},
};

#[tokio::test(start_paused = true)]
async fn health_outlives_only_a_restart_in_place_or_a_part_of_the_ttl() {
    use Status::{Critical, Passing};
    let web = service(&json!({"Name": "web", "Checks": [
        {"CheckID": "ttl", "TTL": "20s", "Status": "passing"},
        {"CheckID": "tcp", "TCP": "127.0.0.1:9", "Interval": "1h", "Status": "passing"}]}));
    let stopped = Moment::now();
    let shutdown = Some(Header { is_whole: true, restart: None, boot: None });
    let in_place = Some(Header { is_whole: true, restart: Some(stopped.time), boot: None });
    // The header, the seconds until the next start, the statuses then, and the seconds that remain of the TTL.
    let cases = [
        (shutdown, 5, [Passing, Critical], Some(15)),
        (shutdown, 25, [Critical, Critical], None),
        (shutdown, -3600, [Passing, Critical], Some(20)),
        (in_place, 25, [Passing, Passing], Some(20)),
        (in_place, 3600, [Critical, Critical], None),
        (None, 25, [Passing, Passing], Some(20)),
    ];
    for (header, pause, statuses, remaining) in cases {
        for is_from_file in [false, true] {
            let registry = Registry::new();
            let [first, next] = [(); 2].map(|()| idle(&registry, false));
            if is_from_file {
                first.load_files(std::slice::from_ref(&web), &[]).unwrap();
                next.load_files(std::slice::from_ref(&web), &[]).unwrap();
            } else {
                first.register_service(web.clone(), false, &Credential::none()).await.unwrap();
            }
            first.inner.local().adopt(&State::default(), stopped.instant);
            let entries = first.inner.local().take_unjournaled(stopped);
            let saved = entries.into_iter().map(|entry| (entry.group, entry.wanted.unwrap())).collect();

            let now = Moment { time: Time(stopped.time.0.saturating_add_signed(pause * 1000)), ..stopped };
            next.inner.local().restore(header, saved, now);
            let found = ["ttl", "tcp"].map(|id| next.check(id).unwrap().status);
            let left = next.inner.local().tick(now.instant).next.map(|end| (end - now.instant).as_secs());
            assert_eq!((found, left), (statuses, remaining), "{header:?}, {pause} s, file: {is_from_file}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_check_of_an_own_proxy_keeps_its_status_over_a_crash() {
    let check = json!({"CheckID": "port", "TCP": "127.0.0.1:9", "Interval": "1h", "Status": "passing"});
    for (proxy_for, port, expected) in
        [("web", 9, Status::Passing), ("web", 19, Status::Critical), ("db", 9, Status::Critical)]
    {
        let web = service(&json!({"Name": "web", "Connect": {"SidecarService": {"Port": port, "Check": check}}}));
        let registry = Registry::new();
        let [first, next] = [(); 2].map(|()| idle(&registry, false));
        first.register_service(web, false, &Credential::none()).await.unwrap();
        let entries = first.inner.local().take_unjournaled(Moment::now());
        let saved = entries.into_iter().map(|entry| (entry.group, entry.wanted.unwrap())).collect();

        next.inner.local().proxy_for = vec![Key::new(proxy_for)];
        next.inner.local().restore(Some(Header { is_whole: true, restart: None, boot: None }), saved, Moment::now());
        assert_eq!(next.check("port").unwrap().status, expected, "{proxy_for} at {port}");
    }
}

#[tokio::test(start_paused = true)]
async fn registry_is_read_only_if_the_journal_is_not_whole() {
    for (damage, expected) in [("", &["kept"][..]), ("a damaged line\n", &["kept", "retired"])] {
        let registry = Registry::new();
        let data_dir = tempfile::tempdir().unwrap();
        let (agent, tasks) = process(&registry, data_dir.path());
        agent.adopted().await;
        register(&agent, &json!({"Name": "retired"})).await;
        let retired = Service::clone(&agent.service("retired").unwrap());
        agent.deregister_service(&retired.id).await.unwrap();
        register(&agent, &json!({"Name": "kept", "Token": "own-token"})).await;
        kill(&tasks);

        registry.apply(&foreign(Some(retired), vec![]));
        registry.apply(&Command::Deregister(Deregistration::Service("here".into(), "kept".into())));
        let file = data_dir.path().join(FILE_NAME);
        fs::write(&file, fs::read_to_string(&file).unwrap() + damage).unwrap();

        let (agent, _tasks) = process(&registry, data_dir.path());
        agent.adopted().await;
        assert_eq!(agent.services().iter().map(|service| &*service.id).collect::<Vec<_>>(), expected);
        assert_eq!(agent.inner.local().token(&Key::new("kept")).expose(), "own-token");
    }
}

#[tokio::test(start_paused = true)]
async fn journal_that_cannot_be_written_is_set_aside_once_the_servers_have_its_changes() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    registry.leads.store(false, Ordering::SeqCst);
    let (agent, tasks) = process(&registry, data_dir.path());
    register(&agent, &json!({"Name": "unconfirmed"})).await;
    kill(&tasks);

    // The file cannot be replaced while a directory has the name of its next version.
    let file = data_dir.path().join(FILE_NAME);
    let obstacle = file.with_extension("journal.new");
    fs::create_dir(&obstacle).unwrap();
    let (agent, _tasks) = process(&registry, data_dir.path());
    let refused = agent.register_service(service(&json!({"Name": "web"})), false, &Credential::none()).await;
    assert!(matches!(refused, Err(AgentError::NotSaved(_))) && file.exists(), "{refused:?}");

    registry.leads.store(true, Ordering::SeqCst);
    registry.base_shows("both", |state| state.node_services("here").count() == 2).await;
    register(&agent, &json!({"Name": "committed"})).await;
    assert!(!file.exists());

    fs::remove_dir(&obstacle).unwrap();
    register(&agent, &json!({"Name": "later"})).await;
    assert!(fs::read_to_string(&file).unwrap().contains("unconfirmed"));
}

#[tokio::test(start_paused = true)]
async fn registrations_and_tokens_outlast_restarts_on_a_full_disk() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (agent, tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    register(&agent, &json!({"Name": "kept", "Token": "kept-token", "Check": {"CheckID": "ttl", "TTL": "1h"}})).await;
    register(&agent, &json!({"Name": "retired", "Token": "retired-token"})).await;
    kill(&tasks);

    let obstacle = data_dir.path().join(FILE_NAME).with_extension("journal.new");
    fs::create_dir(&obstacle).unwrap();
    for status in [Status::Critical, Status::Passing] {
        let (agent, tasks) = process(&registry, data_dir.path());
        agent.adopted().await;
        assert_eq!(agent.check("ttl").unwrap().status, status);
        agent.report(&"ttl".into(), Status::Passing, "", &Credential::none()).await.unwrap();
        agent.deregister_service(&"retired".into()).await.unwrap();
        assert!(agent.journal_error().is_some());
        kill(&tasks);
    }

    registry.apply(&Command::Deregister(Deregistration::Node("here".into())));
    fs::remove_dir(&obstacle).unwrap();
    let (agent, _tasks) = process(&registry, data_dir.path());
    tokio::time::sleep(Duration::from_secs(62)).await;
    assert_eq!(agent.services().iter().map(|service| &*service.id).collect::<Vec<_>>(), ["kept"]);
    let files = fs::read_dir(data_dir.path()).unwrap().map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    let stored: String = files.collect();
    assert_eq!(["kept-token", "retired-token"].map(|token| stored.matches(token).count()), [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn token_leaves_the_disk_after_its_registration() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let has_token = || fs::read_to_string(data_dir.path().join(FILE_NAME)).unwrap().contains("own-token");
    let (agent, _tasks) = process(&registry, data_dir.path());
    let by = Credential::new("own-token");
    agent.register_service(service(&json!({"Name": "web"})), false, &by).await.unwrap();
    agent.register_check(check(&json!({"Name": "disk", "TTL": "1h"})), &by).await.unwrap();
    tokio::time::sleep(Duration::from_secs(300)).await;
    assert!(has_token());

    agent.deregister_service(&"web".into()).await.unwrap();
    agent.deregister_check(&"disk".into()).await.unwrap();
    agent.register_check(check(&json!({"Name": "load", "TTL": "1h"})), &Credential::none()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(62)).await;
    assert!(!has_token());
}

#[tokio::test(start_paused = true)]
async fn current_journal_outlives_a_failed_compaction() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (agent, _tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    register(&agent, &json!({"Name": "before"})).await;

    let file = data_dir.path().join(FILE_NAME);
    fs::create_dir(file.with_extension("journal.new")).unwrap();
    tokio::time::sleep(Duration::from_secs(62)).await;
    register(&agent, &json!({"Name": "after"})).await;
    let content = fs::read_to_string(file).unwrap();
    assert!(content.contains("before") && content.contains("after"), "{content}");
}

#[tokio::test(start_paused = true)]
async fn health_of_a_container_outlives_a_crash_but_no_reboot() {
    for (has_rebooted, expected) in [(false, Status::Passing), (true, Status::Critical)] {
        let registry = Registry::new();
        let data_dir = tempfile::tempdir().unwrap();
        let (agent, tasks) = process(&registry, data_dir.path());
        agent.adopted().await;
        register(&agent, &json!({"Name": "web", "Check": {"CheckID": "c", "TTL": "1h", "Status": "passing"}})).await;
        kill(&tasks);

        let (mut journal, mut groups) = Journal::open(data_dir.path().into()).unwrap();
        let (group, mut web) = groups.pop().unwrap();
        web.checks[0].kind = crate::containers::CHECK_KIND.into();
        web.checks[0].runs = None;
        if has_rebooted {
            journal.set_header(Header { boot: Some(0), ..journal.header().unwrap() });
        }
        journal.write(&[Entry { group, wanted: Some(web), header: None }]).unwrap();

        let (agent, _tasks) = process(&registry, data_dir.path());
        assert_eq!(agent.check("c").unwrap().status, expected);
    }
}

fn container(status: Status) -> ContainerService {
    ContainerService {
        container: "c1".into(),
        definition: service(&json!({"Name": "web", "Meta": BTreeMap::from(ownership("c1", "web"))})),
        status,
        output: String::new(),
    }
}

#[tokio::test(start_paused = true)]
async fn crash_undoes_no_change_of_a_container_that_the_servers_have() {
    let registry = Registry::new();
    let data_dir = tempfile::tempdir().unwrap();
    let (mut agent, mut tasks) = process(&registry, data_dir.path());
    agent.adopted().await;
    register(&agent, &json!({"Name": "other"})).await;

    // The container starts, fails and ends.
    for expected in [Some(Status::Passing), Some(Status::Critical), None] {
        agent.load_containers(&Vec::from_iter(&expected.map(container)), &BTreeSet::new());
        registry.base_shows("the change", |state| status(state, "container:web") == expected).await;
        kill(&tasks);

        (agent, tasks) = process(&registry, data_dir.path());
        agent.adopted().await;
        assert_eq!(agent.check("container:web").map(|check| check.status), expected);
    }
}

#[test]
fn servers_get_a_container_while_the_disk_hangs() {
    let data_dir = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build().unwrap();
    runtime.block_on(async {
        let registry = Registry::new();
        let (agent, _tasks) = process(&registry, data_dir.path());
        agent.adopted().await;
        register(&agent, &json!({"Name": "other"})).await;

        // Occupies the only thread that can write the journal, until the test ends.
        let (_end, ended) = tokio::sync::oneshot::channel::<()>();
        tokio::task::spawn_blocking(|| ended.blocking_recv());

        agent.load_containers(&[&container(Status::Passing)], &BTreeSet::new());
        registry.base_shows("the container", |state| status(state, "container:web") == Some(Status::Passing)).await;
        let journal = fs::read_to_string(data_dir.path().join(FILE_NAME)).unwrap();
        assert!(!journal.contains("container:web"), "{journal}");
    });
}
