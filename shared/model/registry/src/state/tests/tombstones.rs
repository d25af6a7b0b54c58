//! The indexes of keys and prefixes while deletions expire.

use lictor_base::{cluster::ClusterId, time::Time};
use proptest::prelude::*;
use smol_str::SmolStr;
use uuid::Uuid;

use crate::{
    command::{Command, KeyCommand, KeyEntry, Operation},
    level::{ClusterLevel, LevelRise},
    state::{keys::MAX_DELETED_ONE_BY_ONE, *},
};

const MINUTE_MS: u64 = 60_000;

struct Log {
    state: StateWithKeys,
    now: Time,
}

impl Log {
    fn at(level: ClusterLevel) -> Self {
        let mut log = Self { state: StateWithKeys::default(), now: Time(0) };
        log.apply(&Command::Identify(ClusterId(Uuid::from_u128(1))));
        log.raise(level);
        log
    }

    fn apply(&mut self, command: &Command) {
        assert!(self.state.apply(Index(self.state.index().0 + 1), self.now, command).outcome.is_done());
    }

    fn raise(&mut self, level: ClusterLevel) {
        self.apply(&Command::RaiseLevel(LevelRise::without_archive(level).into()));
    }

    fn set(&mut self, keys: impl IntoIterator<Item = impl Into<SmolStr>>) {
        let entry = |key| KeyEntry { key, value: bytes::Bytes::new(), flags: 0 };
        let operations = keys.into_iter().map(|key| Operation::Key(KeyCommand::Set(entry(key.into()))));
        self.apply(&Command::Transaction(operations.collect()));
    }

    fn fill(&mut self, prefix: &str) {
        self.set((0..=MAX_DELETED_ONE_BY_ONE).map(|number| format!("{prefix}{number}")));
    }

    fn delete(&mut self, key: &str) {
        self.apply(&Command::Key(KeyCommand::Delete(key.into())));
    }

    fn delete_tree(&mut self, prefix: &str) {
        self.apply(&Command::Key(KeyCommand::DeleteTree(prefix.into())));
    }

    /// Only a command lets tombstones expire.
    fn wait(&mut self, minutes: u64) {
        self.now.0 += minutes * MINUTE_MS;
        self.delete("never written");
    }

    fn observe(&self, topic: &Topic) -> (Vec<Arc<crate::model::KeyValue>>, Index) {
        let rows = match topic {
            Topic::Key(key) => self.state.key(key).into_iter().collect(),
            Topic::Prefix(prefix) => self.state.keys_below(prefix).collect(),
            other => panic!("{other:?} has no keys"),
        };
        (rows, self.state.index_of(topic))
    }
}

#[test]
fn deletions_elsewhere_leave_an_index_and_take_no_memory() {
    let prefix = |text: &str| Topic::Prefix(text.into());
    let missing = Topic::Key("app/config/missing".into());
    for (deleted, quiet) in [
        ("jobs/N", vec![prefix("app/config/"), prefix("app/config"), prefix("app"), prefix("empty/"), missing.clone()]),
        ("jobs/N/state", vec![prefix("app/config/"), prefix("app"), missing]),
        ("app/N/state", vec![prefix("app/config/"), prefix("app/config/c")]),
        ("app/lock-N", vec![prefix("app/config/")]),
        ("N", vec![prefix("app/"), prefix("app/config")]),
    ] {
        for (level, is_quiet) in [(ClusterLevel(4), false), (ClusterLevel::V5, true)] {
            let mut log = Log::at(level);
            log.set(["app/config/colour"]);
            let observe = |log: &Log| quiet.iter().map(|topic| log.observe(topic)).collect::<Vec<_>>();
            let before = observe(&log);

            for number in 0..100 {
                let key = deleted.replace('N', &number.to_string());
                log.set([&key]);
                log.delete(&key);
                log.wait(1);
            }
            assert_eq!(observe(&log) == before, is_quiet, "{deleted} at {level}");
            log.wait(15);
            assert!(log.state.keys.tombstones().count() <= 1, "{deleted} at {level}");
        }
    }
}

#[test]
fn a_large_tree_leaves_the_indexes_of_other_folders() {
    let mut log = Log::at(ClusterLevel::V5);
    log.set(["app/config/colour"]);
    let quiet = Topic::Prefix("app/config/".into());
    let before = log.observe(&quiet);
    log.fill("app/jobs/");
    log.delete_tree("app/jobs/");
    assert_eq!(log.observe(&quiet), before);
    log.wait(16);
    assert_eq!(log.observe(&quiet), before);
}

#[derive(Clone, Debug)]
enum Step {
    Set(String),
    Delete(String),
    Fill(String),
    DeleteTree(String),
    Wait(u64),
    Raise,
}

fn any_step() -> impl Strategy<Value = Step> {
    let key = || prop::sample::select(&TEXTS[1..]).prop_map(String::from);
    prop_oneof![
        4 => key().prop_map(Step::Set),
        5 => key().prop_map(Step::Delete),
        1 => key().prop_map(Step::Fill),
        1 => prop::sample::select(&TEXTS[..]).prop_map(|prefix| Step::DeleteTree(prefix.into())),
        3 => prop::sample::select(&[1, 10, 16, 1500][..]).prop_map(Step::Wait),
        1 => Just(Step::Raise),
    ]
}

static TEXTS: [&str; 12] = ["", "a", "ab", "a/", "a/b", "a/bc", "a/b/", "a/b/c", "a/b/d", "a/c/d", "a//", "b/c"];

proptest! {
    #[test]
    fn an_index_never_decreases_and_shows_every_change(steps in prop::collection::vec(any_step(), 1..60)) {
        let topics: Vec<_> = TEXTS.iter().flat_map(|text| [Topic::Key((*text).into()), Topic::Prefix((*text).into())]).collect();
        let mut log = Log::at(ClusterLevel(4));
        for step in &steps {
            let before: Vec<_> = topics.iter().map(|topic| log.observe(topic)).collect();
            match step {
                Step::Set(key) => log.set([key]),
                Step::Delete(key) => log.delete(key),
                Step::Fill(prefix) => log.fill(prefix),
                Step::DeleteTree(prefix) => log.delete_tree(prefix),
                Step::Wait(minutes) => log.wait(*minutes),
                Step::Raise => log.raise(ClusterLevel::V5),
            }

            let is_exact = log.state.level() == ClusterLevel::V5;
            for (topic, (former_rows, former_index)) in topics.iter().zip(before) {
                let (rows, index) = log.observe(topic);
                let least = if rows == former_rows { former_index } else { log.state.index() };
                prop_assert!(index >= least, "{:?} {:?}", step, topic);

                let is_folder_with_keys = matches!(topic, Topic::Prefix(prefix) if prefix.ends_with('/')) && !rows.is_empty();
                if is_exact && is_folder_with_keys && matches!(step, Step::Wait(_)) {
                    prop_assert_eq!(index, former_index, "{:?}", topic);
                }
            }
        }
    }
}
