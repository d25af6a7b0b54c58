//! The property: whatever happens, each set that a watcher assembles is the content at its index, and the last one is current.

use std::{sync::Arc, time::Duration};

use lictor_proto::v1::watch_keys_request::Subject;
use lictor_registry::{
    command::{Command, KeyCommand, Operation},
    state::StateWithKeys,
};
use proptest::{prelude::*, sample::select};

use super::{
    datacenter::{Datacenter, Route, set},
    watcher::Watcher,
};

const KEYS: [&str; 8] = ["a", "a/1", "a/2", "a/b/1", "a/b/x07", "a/c", "ab", "c/1"];
const PREFIXES: [&str; 6] = ["", "a", "a/", "a/b/", "a/b/x0", "c/"];
const WATCHERS: usize = 6;

#[derive(Clone, Debug)]
enum Step {
    Write(KeyCommand),
    Transaction(Vec<KeyCommand>),
    /// Writes more keys than a server deletes one by one.
    Fill(&'static str),
    /// Writes values that together need several pages.
    FillPages,
    Save,
    Restore,
    /// The servers lose everything after the saved state.
    Recover,
    RestartLeader,
    Replicate,
    Route(Route),
    /// The watcher, and whether it connects to the leader.
    Connect(usize, bool),
    Disconnect(usize),
    /// The watcher, and the number of messages.
    Read(usize, usize),
    /// In milliseconds.
    Wait(u64),
}

fn write() -> impl Strategy<Value = KeyCommand> {
    prop_oneof![
        5 => (select(&KEYS[..]), 0..3u8).prop_map(|(key, value)| set(key, &value.to_string())),
        2 => select(&KEYS[..]).prop_map(|key| KeyCommand::Delete(key.into())),
        2 => select(&PREFIXES[..]).prop_map(|prefix| KeyCommand::DeleteTree(prefix.into())),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        16 => write().prop_map(Step::Write),
        12 => prop::collection::vec(write(), 2..6).prop_map(Step::Transaction),
        8 => select(&["a/b/x", "c/x"][..]).prop_map(Step::Fill),
        1 => Just(Step::FillPages),
        2 => Just(Step::Save),
        2 => Just(Step::Restore),
        2 => Just(Step::Recover),
        2 => Just(Step::RestartLeader),
        6 => Just(Step::Replicate),
        6 => select(&[Route::Leader, Route::Follower, Route::Nowhere][..]).prop_map(Step::Route),
        8 => (0..WATCHERS, prop::bool::weighted(0.2)).prop_map(|(watcher, at_leader)| Step::Connect(watcher, at_leader)),
        2 => (0..WATCHERS).prop_map(Step::Disconnect),
        24 => (0..WATCHERS, 1..5usize).prop_map(|(watcher, messages)| Step::Read(watcher, messages)),
        12 => select(&[1, 6, 100, 1500][..]).prop_map(Step::Wait),
    ]
}

fn transaction(writes: impl IntoIterator<Item = KeyCommand>) -> Command {
    Command::Transaction(writes.into_iter().map(Operation::Key).collect())
}

/// Reads a message, and requires that the watcher's keys are those of a state with its index.
async fn read(watcher: &mut Watcher, history: &[Arc<StateWithKeys>]) {
    if watcher.read(Duration::from_millis(1)).await
        && let Some(position) = watcher.position
    {
        let mut states = history.iter().filter(|state| state.index().0 == position.index);
        assert!(states.any(|state| watcher.expected(state) == watcher.keys), "{:?} at {position:?}", watcher.subject);
    }
}

async fn run(steps: Vec<Step>) {
    let mut datacenter = Datacenter::new();
    let subjects = ["", "a/", "a/", "a/b/"].map(|prefix| Subject::Prefix(prefix.into()));
    let subjects = subjects.into_iter().chain(["a", "a/b/x07"].map(|key| Subject::Key(key.into())));
    let mut watchers: Vec<_> = subjects.map(|subject| Watcher::of(subject, "")).collect();
    for watcher in &mut watchers {
        watcher.connect(&datacenter.sidecar).await.unwrap();
    }

    let mut saved = datacenter.state();
    let mut history = vec![datacenter.state()];
    for (number, step) in steps.into_iter().enumerate() {
        match step {
            Step::Write(command) => datacenter.apply(&Command::Key(command)),
            Step::Transaction(writes) => datacenter.apply(&transaction(writes)),
            Step::Fill(prefix) => {
                datacenter
                    .apply(&transaction((0..70).map(|key| set(&format!("{prefix}{key:02}"), &number.to_string()))));
            }
            Step::FillPages => {
                datacenter.apply(&transaction(["a/1", "a/b/1"].map(|key| set(key, &"v".repeat(530_000)))))
            }
            Step::Save => saved = datacenter.state(),
            Step::Restore => datacenter.restore(&saved),
            Step::Recover => datacenter.begin_lineage(StateWithKeys::clone(&saved)),
            Step::RestartLeader => datacenter.restart_leader(),
            Step::Replicate => datacenter.replicate(),
            Step::Route(route) => drop(datacenter.route.send_replace(route)),
            Step::Connect(watcher, at_leader) => {
                let service = if at_leader { &datacenter.at_leader } else { &datacenter.sidecar };
                watchers[watcher].connect(service).await.unwrap();
            }
            Step::Disconnect(watcher) => watchers[watcher].stream = None,
            Step::Read(watcher, messages) => {
                for _ in 0..messages {
                    read(&mut watchers[watcher], &history).await;
                }
            }
            Step::Wait(time_ms) => tokio::time::sleep(Duration::from_millis(time_ms)).await,
        }
        history.push(datacenter.state());
    }

    datacenter.replicate();
    datacenter.route.send_if_modified(|route| std::mem::replace(route, Route::Follower) != Route::Follower);
    for watcher in &mut watchers {
        watcher.catch_up().await;
        // It was disconnected, or has not read for too long.
        if watcher.stream.is_none() {
            watcher.connect(&datacenter.sidecar).await.unwrap();
        }
        // A copy with a lower index than the watcher's waits for a server's next response.
        for _ in 0..3 {
            watcher.catch_up().await;
        }
        assert!(
            watcher.keys == watcher.expected(&datacenter.state()),
            "{:?}: {:?}",
            watcher.subject,
            watcher.keys.keys()
        );

        watcher.connect(&datacenter.at_leader).await.unwrap();
        assert_eq!(watcher.catch_up().await, ["resumed"]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]
    #[test]
    fn a_watcher_has_the_content_of_its_folder(steps in prop::collection::vec(step(), 0..100)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(run(steps));
    }
}
