//! What the `.proto` file says about `WatchKeys`, case by case.

use std::{sync::atomic::Ordering::SeqCst, time::Duration};

use futures_util::StreamExt;
use lictor_proto::v1::{
    WatchKeysRequest, registry_server::Registry, watch_keys_request::Subject, watch_keys_response::Event,
};
use lictor_registry::{
    command::{Command, KeyCommand, KeyEntry, Operation, Presence, SessionCommand},
    model::{Session, Status},
};
use tokio::time::sleep;
use tonic::{Code, Request};
use uuid::Uuid;

use super::{
    datacenter::{Datacenter, Route, set},
    watcher::Watcher,
};
use crate::{HEARTBEAT, MAX_KEY_BYTES, tests::test_registry::register_node};

const NOTHING: [&str; 0] = [];
const READS_A: &str = r#"key_prefix "a/" { policy = "read" }"#;

fn fill(datacenter: &mut Datacenter, keys: usize, value: &str) {
    let writes = (0..keys).map(|key| Operation::Key(set(&format!("a/{key:05}"), value)));
    datacenter.apply(&Command::Transaction(writes.collect()));
}

fn ending(watcher: &Watcher) -> Option<Code> {
    watcher.end.as_ref().map(tonic::Status::code)
}

#[tokio::test(start_paused = true)]
async fn each_command_is_one_delta() {
    let mut datacenter = Datacenter::new();
    datacenter.apply(&register_node("n1", Status::Passing));
    datacenter.set("a/1", "old");
    let mut watcher = Watcher::start(&datacenter.sidecar, "a/", "").await;
    assert_eq!(watcher.catch_up().await, ["whole a/1"]);

    let id = Uuid::from_u128(1);
    let session = Session { id, node: "n1".into(), ..Session::default() };
    let lock = KeyCommand::Acquire(KeyEntry { key: "a/2".into(), value: "held".into(), flags: 7 }, id);
    let transaction = [set("a/2", "x"), set("a/3", "x"), KeyCommand::Delete("a/1".into()), set("b", "x")];
    for (command, expected) in [
        (Command::Key(set("a/1", "new")), &["delta a/1"][..]),
        (Command::Key(set("a/1", "new")), &[]),
        (Command::Key(set("ab", "x")), &[]),
        (Command::Transaction(transaction.map(Operation::Key).into()), &["delta a/2 a/3 -a/1"]),
        (Command::Session(SessionCommand::Create(session.into())), &[]),
        (Command::Key(lock), &["delta a/2"]),
        (Command::Session(SessionCommand::Destroy(id)), &["delta a/2"]),
        (Command::Key(KeyCommand::DeleteTree("a".into())), &["delta -a/2 -a/3"]),
    ] {
        datacenter.apply(&command);
        assert_eq!(watcher.catch_up().await, expected, "{command:?}");
        assert_eq!(watcher.keys, watcher.expected(&datacenter.state()));
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_gap_or_another_state_begins_again() {
    type Event = fn(&mut Datacenter);
    let cases: [(&str, Event, &str); 5] = [
        ("an outage", |_| {}, "delta a/2"),
        ("a restart", Datacenter::restart_leader, "whole a/1 a/2"),
        ("a restore", |datacenter| datacenter.restore(&datacenter.state()), "whole a/1 a/2"),
        ("a new cluster", |datacenter| datacenter.begin_lineage(Default::default()), "whole"),
        (
            "a full log",
            |datacenter| (0..5).for_each(|key| datacenter.set(&key.to_string().repeat(1 << 20), "")),
            "whole a/1 a/2",
        ),
    ];
    for (name, event, expected) in cases {
        let mut datacenter = Datacenter::new();
        datacenter.set("a/1", "x");
        let mut watcher = Watcher::start(&datacenter.sidecar, "a/", "").await;
        watcher.catch_up().await;

        datacenter.route.send_replace(Route::Nowhere);
        datacenter.set("a/2", "x");
        event(&mut datacenter);
        datacenter.route.send_replace(Route::Leader);
        assert_eq!(watcher.catch_up().await, [expected], "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lagging_server_takes_no_watcher_back() {
    let mut datacenter = Datacenter::new();
    datacenter.set("a/1", "x");
    let mut watcher = Watcher::start(&datacenter.sidecar, "a/", "").await;
    watcher.catch_up().await;

    datacenter.route.send_replace(Route::Follower);
    datacenter.set("a/2", "x");
    assert_eq!(watcher.catch_up().await, NOTHING);
    datacenter.replicate();
    assert_eq!(watcher.catch_up().await, ["delta a/2"]);
}

#[tokio::test(start_paused = true)]
async fn without_servers_the_keys_are_unknown_or_old() {
    let mut datacenter = Datacenter::new();
    datacenter.set("a/1", "x");
    datacenter.route.send_replace(Route::Nowhere);
    let mut watcher = Watcher::start(&datacenter.sidecar, "a/", "").await;
    assert_eq!(watcher.catch_up().await, NOTHING);
    assert!(watcher.freshness.last_contact_ms > 1 << 40, "an unknown age is never zero");

    for (route, is_current) in [(Route::Leader, true), (Route::Nowhere, false), (Route::Leader, true)] {
        datacenter.route.send_replace(route);
        for _ in 0..4 {
            watcher.read(HEARTBEAT * 2).await;
        }
        let freshness = watcher.freshness;
        assert_eq!(
            (freshness.known_leader, freshness.last_contact_ms < 15_000),
            (is_current, is_current),
            "{freshness:?}"
        );
        assert_eq!(watcher.keys.len(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_folder_is_the_content_at_one_index_although_it_changes_between_its_pages() {
    let mut datacenter = Datacenter::new();
    fill(&mut datacenter, 40, &"v".repeat(100_000));
    let mut watcher = Watcher::start(&datacenter.sidecar, "a/", "").await;
    sleep(Duration::from_millis(1)).await;
    assert_eq!(datacenter.traffic.requests.load(SeqCst), 1);

    let writes = [set("a/00000", "new"), KeyCommand::Delete("a/00001".into()), set("a/00039", "new")];
    datacenter.apply(&Command::Transaction(writes.map(Operation::Key).into()));
    let events = watcher.catch_up().await;
    let (whole, parts) = events.split_last().unwrap();
    assert!(whole.starts_with("whole") && parts.len() > 10 && parts.iter().all(|event| event == "part"), "{events:?}");
    assert!(watcher.keys == watcher.expected(&datacenter.state()));
}

#[tokio::test(start_paused = true)]
async fn changes_that_fit_into_no_response_are_a_gap() {
    let mut datacenter = Datacenter::new();
    let mut watcher = Watcher::start(&datacenter.sidecar, "a/", "").await;
    watcher.catch_up().await;

    fill(&mut datacenter, 34, &"v".repeat(512 << 10));
    assert!(watcher.catch_up().await.last().unwrap().starts_with("whole"));
    assert!(watcher.keys == watcher.expected(&datacenter.state()));
}

#[tokio::test(start_paused = true)]
async fn a_change_costs_one_small_response_for_all_watchers_with_equal_permissions() {
    let mut datacenter = Datacenter::denying(false);
    fill(&mut datacenter, 2000, "value");
    let mut watchers = Vec::new();
    for number in 0..5 {
        let token = datacenter.token(number, READS_A);
        watchers.push(Watcher::start(&datacenter.sidecar, "a/", &token).await);
    }
    for watcher in &mut watchers {
        while watcher.read(Duration::from_millis(20)).await {}
        assert_eq!(watcher.keys.len(), 2000);
    }

    datacenter.traffic.requests.store(0, SeqCst);
    datacenter.traffic.bytes.store(0, SeqCst);
    datacenter.set("a/01000", "new");
    for watcher in &mut watchers {
        assert!(watcher.read(Duration::from_millis(20)).await);
        assert_eq!(watcher.keys["a/01000"].value, "new");
    }
    sleep(Duration::from_millis(20)).await;
    assert_eq!(datacenter.traffic.requests.load(SeqCst), 1);
    assert!(datacenter.traffic.bytes.load(SeqCst) < 500);

    // The source ends with its last watcher.
    drop(watchers);
    sleep(Duration::from_secs(60)).await;
    assert_eq!(datacenter.traffic.requests.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_slow_watcher_delays_nobody_and_gets_one_delta_for_what_it_missed() {
    let mut datacenter = Datacenter::new();
    let mut fast = Watcher::start(&datacenter.sidecar, "a/", "").await;
    let mut slow = Watcher::start(&datacenter.sidecar, "a/", "").await;
    fast.catch_up().await;
    for value in 0..100 {
        datacenter.set("a/1", &value.to_string());
        while fast.read(Duration::from_millis(10)).await {}
        assert_eq!(fast.keys["a/1"].value, value.to_string());
    }

    assert_eq!(slow.catch_up().await, ["whole", "delta a/1"]);
    assert_eq!(slow.keys, fast.keys);
}

#[tokio::test(start_paused = true)]
async fn a_large_value_has_a_message_of_its_own() {
    let mut datacenter = Datacenter::new();
    for (key, bytes) in [("a/1", 250_000), ("a/2", 4_000_000), ("a/3", 1)] {
        datacenter.set(key, &"v".repeat(bytes));
    }
    let mut stream = Watcher::start(&datacenter.sidecar, "a/", "").await.stream.unwrap();
    for expected in ["a/1", "a/2", "a/3"] {
        let part = loop {
            if let Some(Event::Whole(part)) = stream.next().await.unwrap().unwrap().event {
                break part;
            }
        };
        assert_eq!(Vec::from_iter(part.keys.iter().map(|row| &row.key)), [expected]);
        assert_eq!(part.complete, expected == "a/3");
    }
}

#[tokio::test(start_paused = true)]
async fn a_watcher_gets_the_keys_that_its_token_may_read() {
    let prefix = || Subject::Prefix("a/".into());
    let except_2 = r#"key_prefix "a/" { policy = "list" } key "a/2" { policy = "deny" }"#;
    for (key_list_policy, rules, subject, expected) in [
        (false, READS_A, prefix(), Ok(vec!["whole a/1 a/2", "delta -a/1 -a/2"])),
        (false, except_2, prefix(), Ok(vec!["whole a/1", "delta -a/1"])),
        (false, "", prefix(), Ok(vec!["whole"])),
        (true, READS_A, prefix(), Err(Code::PermissionDenied)),
        (true, except_2, prefix(), Ok(vec!["whole a/1", "delta -a/1"])),
        (true, READS_A, Subject::Key("a/2".into()), Ok(vec!["whole a/2", "delta -a/2"])),
        (false, except_2, Subject::Key("a/2".into()), Err(Code::PermissionDenied)),
    ] {
        let mut datacenter = Datacenter::denying(key_list_policy);
        ["a/1", "a/2"].iter().for_each(|key| datacenter.set(key, "x"));
        // Another watcher of the same keys may read them all.
        let mut other = Watcher::of(subject.clone(), &datacenter.token(1, r#"key_prefix "" { policy = "write" }"#));
        other.connect(&datacenter.sidecar).await.unwrap();

        let mut watcher = Watcher::of(subject, &datacenter.token(2, rules));
        let started = watcher.connect(&datacenter.sidecar).await;
        let mut events = watcher.catch_up().await;
        datacenter.apply(&Command::Key(KeyCommand::DeleteTree("".into())));
        events.extend(watcher.catch_up().await);
        let events = started.map(|()| events.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!(events.map_err(|status| status.code()), expected, "{key_list_policy} {rules}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_revocation_ends_one_watch_before_the_next_write_and_leaves_the_others() {
    let revocations: [fn(&mut Datacenter, u128); 2] =
        [Datacenter::delete_token, |datacenter, number| datacenter.put_policy(number, "", Presence::Present)];
    // The source uses the token of watcher 0. The sidecar may learn of the revocation after the write.
    let situations = [(0, false), (0, true), (1, false), (1, true)];
    for (revoke, (revoked, view_lags)) in revocations.iter().flat_map(|revoke| situations.map(|one| (revoke, one))) {
        let mut datacenter = Datacenter::denying(false);
        let tokens = [0, 1].map(|number| datacenter.token(number, READS_A));
        let mut watchers = Vec::new();
        for token in &tokens {
            watchers.push(Watcher::start(&datacenter.sidecar, "a/", token).await);
            assert_eq!(watchers.last_mut().unwrap().catch_up().await, ["whole"]);
        }

        datacenter.holds_view = view_lags;
        revoke(&mut datacenter, revoked as u128);
        datacenter.set("a/secret", "x");
        sleep(Duration::from_secs(1)).await;
        datacenter.holds_view = false;
        datacenter.update_view();

        assert_eq!(watchers[revoked].catch_up().await, NOTHING, "{revoked} {view_lags}");
        assert_eq!(ending(&watchers[revoked]), Some(Code::PermissionDenied));
        assert_eq!(watchers[1 - revoked].catch_up().await, ["delta a/secret"], "{revoked} {view_lags}");
        assert_eq!(ending(&watchers[1 - revoked]), None);
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_name_the_field() {
    let datacenter = Datacenter::new();
    let prefix = |text: &str| Some(Subject::Prefix(text.into()));
    for (subject, name, code, words) in [
        (None, "", Code::InvalidArgument, "subject: missing"),
        (Some(Subject::Key(String::new())), "", Code::InvalidArgument, "key: empty"),
        (prefix(&"x".repeat(MAX_KEY_BYTES + 1)), "", Code::InvalidArgument, "prefix: 8193 bytes"),
        (prefix(""), "dc2", Code::FailedPrecondition, "\"dc1\", not \"dc2\""),
    ] {
        let request = WatchKeysRequest { subject, datacenter: name.into(), resume: None };
        let status = datacenter.sidecar.watch_keys(Request::new(request)).await.unwrap_err();
        assert!(status.code() == code && status.message().contains(words), "{status}");
    }
}
