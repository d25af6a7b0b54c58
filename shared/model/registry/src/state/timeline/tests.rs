//! Tests the timeline with examples, and with random commands that are compared with a simple model.

use std::{collections::BTreeMap, time::Duration};

use lictor_base::cluster::ClusterId;
use proptest::prelude::*;
use smol_str::SmolStr;
use uuid::Uuid;

use super::*;
use crate::{
    command::{
        AccessCommand, Command, Deregistration, KeyEntry, Named, Operation, Presence, Registration, RestoreCommand,
        SessionCommand,
    },
    model::{
        AccessToken, Behavior, Check, CheckDefinition, KeyValue, Node, Policy, SERF_HEALTH, Secret, Service, Session,
        Status,
        timeline::{Action, Author, Cause, Past, Sender},
    },
    state::{AccessRow, Loader, keys::MAX_DELETED_ONE_BY_ONE, stored::tests::Database},
};

const SESSION: Uuid = Uuid::from_u128(7);

/// A server whose log has one entry per second, and that records a timeline.
struct Server {
    state: StateWithKeys,
    database: Database,
    now: Time,
}

impl Server {
    fn new() -> Self {
        let mut server = Self { state: StateWithKeys::default(), database: Database::default(), now: Time(0) };
        server.apply(&Command::Identify(ClusterId(Uuid::from_u128(1))));
        server.apply(&lead(Some(&["vault/"])));
        server.apply(&check("", SERF_HEALTH, Status::Passing));
        server
    }

    fn apply(&mut self, command: &Command) -> Index {
        self.now.0 += 1000;
        self.state.apply(Index(self.state.index().0 + 1), self.now, command);
        self.state.index()
    }

    fn commit(&mut self) {
        self.database.follow(&self.state);
        assert!(self.database.store_keys(&mut self.state));
    }

    fn restart(&mut self) {
        self.database.follow(&self.state);
        self.state = self.database.load();
    }

    fn restore(&mut self, saved: &StateWithKeys) {
        let id = Uuid::from_u128(9);
        let records = saved.saved_records().collect();
        self.apply(&Command::Restore(RestoreCommand::Begin(id)));
        self.apply(&Command::Restore(RestoreCommand::Records { id, number: 0, records }));
        self.apply(&Command::Restore(RestoreCommand::Commit { id, parts: 1, saved: saved.index(), compared: None }));
    }

    fn events(&self) -> Vec<Event> {
        self.state.events(Place::END, Index(0), |_| true).filter_map(|entry| entry.event().cloned()).collect()
    }

    fn expire(&mut self, max_age: Duration, max_bytes: u64) {
        while let Some(expiry) = self.state.expiry(Retention { max_age, max_bytes }, self.now) {
            self.state.apply(Index(self.state.index().0 + 1), self.now, &Command::Timeline(expiry));
        }
    }
}

fn lead(prefixes: Option<&[&str]>) -> Command {
    let exclusions =
        prefixes.map(|prefixes| Exclusions { prefixes: prefixes.iter().map(SmolStr::new).collect(), locked: true });
    Command::Timeline(TimelineCommand::Lead { leader: "s1".into(), term: 2, exclusions: exclusions.map(Arc::new) })
}

fn entry(key: &str, value: &str) -> KeyEntry {
    KeyEntry { key: key.into(), value: value.to_owned().into(), flags: value.len() as u64 }
}

fn set(key: &str, value: &str) -> Command {
    Command::Key(KeyCommand::Set(entry(key, value)))
}

/// Writes enough keys for a deletion as a whole.
fn fill(prefix: &str, value: &str) -> Vec<Operation> {
    (0..=MAX_DELETED_ONE_BY_ONE)
        .map(|at| Operation::Key(KeyCommand::Set(entry(&format!("{prefix}{at}"), value))))
        .collect()
}

fn session(behavior: Behavior) -> Command {
    Command::Session(SessionCommand::Create(Box::new(Session {
        id: SESSION,
        node: "n1".into(),
        behavior,
        ..Session::default()
    })))
}

/// Registers the node `n1` with a check, and with this service unless it is empty.
fn check(service: &str, id: &str, status: Status) -> Command {
    let runs =
        CheckDefinition { deregister_critical_service_after: Duration::from_secs(60), ..CheckDefinition::default() };
    let check = Check { id: id.into(), name: id.into(), service_id: service.into(), status, ..Check::default() };
    Command::Register(Box::new(Registration {
        node: Node { name: "n1".into(), address: "10.0.0.1".into(), ..Node::default() },
        service: (!service.is_empty()).then(|| Service {
            id: service.into(),
            name: service.into(),
            ..Service::default()
        }),
        checks: vec![Check { output: status.as_str().into(), runs: Some(Box::new(runs)), ..check }],
        skip_node_update: false,
    }))
}

type Rows = BTreeMap<SmolStr, Arc<KeyValue>>;

/// Reads all pages.
fn all_pages<T>(
    keys: usize,
    read: impl Fn(PageLimits<'_>) -> Result<KeyPage<T>, Incomplete>,
) -> Result<(Vec<T>, Vec<Gap>), Incomplete> {
    let mut rows = Vec::new();
    let mut gaps = Vec::new();
    let mut after = None::<SmolStr>;
    loop {
        let page = read(PageLimits { after: after.as_deref(), keys, bytes: 200, visible: &crate::state::AllKeys })?;
        assert!(page.rows.len() <= keys && (page.next.is_none() || page.next > after));
        rows.extend(page.rows);
        gaps.extend(page.gaps);
        after = page.next;
        if after.is_none() {
            return Ok((rows, gaps));
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Apply(Command),
    Commit,
    /// The database gets the state, but the state machine learns of that only later.
    SlowCommit,
    Restart,
    /// The server is replaced, and its successor gets a snapshot.
    Snapshot,
    Expire(u64, u64),
    Restore,
}

fn step() -> impl Strategy<Value = Step> {
    let key = || prop::sample::select(&["a", "a/", "a/1", "a/b/1", "a/b/2", "b/1", "vault/x", "é/1"][..]);
    let prefix = || prop::sample::select(&["", "a", "a/", "a/b/", "b/", "vault/", "é"][..]);
    let write = move || {
        prop_oneof![
            6 => (key(), "[xy]{0,2}").prop_map(|(key, value)| KeyCommand::Set(entry(key, &value))),
            2 => key().prop_map(|key| KeyCommand::Delete(key.into())),
            2 => prefix().prop_map(|prefix| KeyCommand::DeleteTree(prefix.into())),
            2 => (key(), "[xy]").prop_map(|(key, value)| KeyCommand::Acquire(entry(key, &value), SESSION)),
            1 => key().prop_map(|key| KeyCommand::Release(entry(key, "free"), SESSION)),
            1 => key().prop_map(|key| KeyCommand::Cas(entry(key, "new"), Index(0))),
        ]
    };
    let scope = prop_oneof![key().prop_map(Scope::key), prefix().prop_map(Scope::prefix)];
    let command = prop_oneof![
        24 => write().prop_map(Command::Key),
        6 => prop::collection::vec(write().prop_map(Operation::Key), 1..5).prop_map(Command::Transaction),
        4 => (prefix(), "[xy]").prop_map(|(prefix, value)| Command::Transaction(fill(prefix, &value))),
        3 => prop::sample::select(&[Behavior::Release, Behavior::Delete][..]).prop_map(session),
        1 => Just(Command::Session(SessionCommand::Destroy(SESSION))),
        1 => scope.prop_map(|scope| Command::Timeline(TimelineCommand::Purge(scope))),
        1 => prop::sample::select(&["vault/", "b/", "other/"][..]).prop_map(|prefix| lead(Some(&[prefix]))),
    ];
    prop_oneof![
        60 => command.prop_map(Step::Apply),
        5 => Just(Step::Commit),
        3 => Just(Step::SlowCommit),
        3 => Just(Step::Restart),
        2 => Just(Step::Snapshot),
        2 => (5..60_u64, 2000..40_000_u64).prop_map(|(age, bytes)| Step::Expire(age, bytes)),
        1 => Just(Step::Restore),
    ]
}

/// What reads have returned at each index, and when.
#[derive(Default)]
struct Model {
    reads: BTreeMap<Index, (Time, Rows)>,
    /// The keys whose history a command has removed, and its index.
    removals: Vec<(Scope, Index)>,
}

impl Model {
    /// Whether the key may be reported as unknown at an index.
    fn allows_gap(&self, server: &Server, key: &str, at: Index) -> bool {
        server.state.timeline().exclusions.as_ref().is_some_and(|excluded| excluded.has(key))
            || self.removals.iter().any(|(scope, index)| scope.has(key) && *index > at)
            || self.reads.range(at..).any(|(_, (_, rows))| rows.get(key).is_some_and(|row| row.session.is_some()))
    }

    fn check(&self, server: &Server, scope: &Scope, keys: usize) {
        let state = &server.state;
        let head = server.state.timeline();
        let first = head.forgotten[Log::Versions as usize].index.max(head.restored.index);
        let (now, (_, present)) = self.reads.last_key_value().unwrap();
        for (at, (time, rows)) in &self.reads {
            assert_eq!(state.keys_index_at(Point::Index(*at)).ok(), Some(*at).filter(|at| *at >= first));
            if *at < first {
                continue;
            }
            let by_time = state.keys_index_at(Point::Time(*time)).unwrap();
            for at in [*at, by_time] {
                let Ok((found, gaps)) = all_pages(keys, |limits| state.keys_at(scope, at, limits)) else {
                    assert!(self.allows_gap(server, &scope.key, at), "{scope:?} at {at}");
                    continue;
                };
                assert!(gaps.iter().all(|gap| self.allows_gap(server, &gap.scope.key, at)), "{gaps:?} at {at}");
                let is_known = |key: &str| scope.has(key) && !gaps.iter().any(|gap| gap.scope.has(key));
                let expected: Vec<_> = rows.values().filter(|row| is_known(&row.key)).cloned().collect();
                assert_eq!(found, expected, "{scope:?} at {at}");
            }
            let Ok((found, gaps)) = all_pages(keys, |limits| state.key_differences(scope, (*at, *now), limits)) else {
                continue;
            };
            let content = |rows: &Rows| -> BTreeMap<_, _> {
                let known =
                    rows.values().filter(|row| scope.has(&row.key) && !gaps.iter().any(|gap| gap.scope.has(&row.key)));
                known.map(|row| (row.key.clone(), (row.value.clone(), row.flags))).collect()
            };
            let mut undone = present.clone();
            for KeyDifference { key, before, after } in found {
                assert_eq!(undone.remove(&key), after);
                undone.extend(before.map(|row| (key, row)));
            }
            assert_eq!(content(&undone), content(rows), "{scope:?} from {at}");
        }
    }
}

fn perform(step: &Step, server: &mut Server, model: &mut Model, saved: &StateWithKeys) {
    match step {
        Step::Apply(command) => {
            let before = server.state.timeline().exclusions.clone().unwrap();
            let index = server.apply(command);
            if let Command::Timeline(TimelineCommand::Purge(scope)) = command {
                model.removals.push((scope.clone(), index));
            } else if server.state.timeline().exclusions.as_ref() != Some(&before) {
                model.removals.extend(before.prefixes.iter().map(|prefix| (Scope::prefix(prefix.clone()), index)));
            }
        }
        Step::Commit => server.commit(),
        Step::SlowCommit => _ = server.database.follow(&server.state),
        Step::Restart => server.restart(),
        Step::Snapshot => {
            let mut loader = Loader::default();
            server.state.records().for_each(|record| loader.push(record));
            server.state = loader.finish(server.state.index());
        }
        Step::Expire(age, bytes) => server.expire(Duration::from_secs(*age), *bytes),
        Step::Restore => server.restore(saved),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn earlier_values_equal_what_reads_returned(steps in prop::collection::vec(step(), 1..50), keys in 20..90_usize) {
        let mut server = Server::new();
        let mut model = Model::default();
        server.apply(&set("a/1", "saved"));
        let saved = server.state.clone();
        // It applies the same commands, and never commits.
        let mut other = Server { state: saved.clone(), database: Database::default(), now: server.now };
        for step in &steps {
            let forgotten = server.state.timeline().forgotten;
            perform(step, &mut server, &mut model, &saved);
            match step {
                Step::Apply(_) | Step::Restore => perform(step, &mut other, &mut Model::default(), &saved),
                _ => Log::ALL.iter().filter(|_| forgotten != server.state.timeline().forgotten).for_each(|log| {
                    let expiry = TimelineCommand::Expire(*log, server.state.timeline().forgotten[*log as usize]);
                    other.state.apply(server.state.index(), server.now, &Command::Timeline(expiry));
                }),
            }
            let rows = server.state.keys_below("").map(|row| (row.key.clone(), row)).collect();
            model.reads.insert(server.state.index(), (server.now, rows));
        }
        prop_assert!(server.state.records().eq(other.state.records()));
        for scope in [Scope::prefix(""), Scope::prefix("a/b/"), Scope::key("a/1"), Scope::key("b/1")] {
            model.check(&server, &scope, keys);
        }
        // The database has what the state shows, and nothing that is purged or has expired.
        server.apply(&set("z", ""));
        let shown: Vec<Entry> = Log::ALL.iter().flat_map(|log| server.state.timeline.entries(*log, Place::END, Index(0), "")).collect();
        server.commit();
        let mut stored: Vec<Entry> = server.database.blocks().flat_map(|block| block.entries().to_vec()).collect();
        stored.sort_by_key(|entry| (entry.log() as usize, std::cmp::Reverse(entry.place())));
        prop_assert_eq!(stored, shown);
    }
}

#[test]
fn a_change_names_its_author_and_has_the_former_row() {
    let mut server = Server::new();
    let accessor = Uuid::from_u128(5);
    let token = AccessToken { description: "deploy".into(), ..AccessToken::new(accessor, Secret::new("s3cret")) };
    let put = |row, presence| Command::Access(AccessCommand::Put { row, named: Named::default(), presence });
    server.apply(&put(AccessRow::Token(Arc::new(token)), Presence::Absent));
    server.apply(&Command::Transaction(fill("a/", "first")));
    let sender = Sender { node: "n1".into(), address: Some([10, 0, 0, 9].into()) };
    let author = Author { cause: Cause::Request, token: Some(accessor), sender };
    server.apply(&Command::Key(KeyCommand::DeleteTree("a/".into())).by(author.clone()));
    let policy = |rules: &str| {
        AccessRow::Policy(Arc::new(Policy { name: "p".into(), rules: rules.into(), id: accessor, ..Policy::default() }))
    };
    server.apply(&put(policy("acl = \"read\""), Presence::Absent));
    server.apply(&put(policy("acl = \"write\""), Presence::Present));
    for _ in 0..2 {
        let changes: Vec<Entry> = server.state.key_changes(&Scope::key("a/7"), Place::END, Index(0)).collect();
        let [deleted, created] = &changes[..] else { panic!("{changes:?}") };
        assert_eq!((&deleted.stamp.author, deleted.stamp.description.as_str()), (&author, "deploy"));
        assert!(matches!(&deleted.version().unwrap().former, Past::Row(row) if row.value == "first"));
        assert_eq!((created.stamp.author.cause, &created.version().unwrap().former), (Cause::Leader, &Past::Absent));
        let changed = &server.events()[0];
        assert_eq!(
            (changed.kind, changed.action, changed.detail.as_str()),
            (EventKind::Policy, Action::Changed, "acl = \"read\"")
        );
        assert!(!format!("{:?}", server.events()).contains("s3cret"));
        server.restart();
    }
}

#[test]
fn locked_and_excluded_values_are_not_kept() {
    let mut server = Server::new();
    server.apply(&session(Behavior::Delete));
    server.apply(&set("lock", "plain"));
    for value in ["held 1", "held 2"] {
        server.apply(&Command::Key(KeyCommand::Acquire(entry("lock", value), SESSION)));
        server.apply(&set("vault/a", value));
    }
    server.apply(&Command::Transaction(fill("", "x")));
    server.apply(&Command::Key(KeyCommand::DeleteTree("".into())));
    server.commit();
    let stored = format!("{:?}", server.database.blocks().collect::<Vec<_>>());
    assert!(stored.contains("plain") && !stored.contains("held") && !stored.contains("vault"));
}

#[test]
fn a_flapping_check_is_one_event_on_any_page() {
    let mut server = Server::new();
    server.apply(&check("web", "http", Status::Passing));
    let registered = server.state.index();
    let flap = |server: &mut Server, times: usize| {
        for status in [Status::Critical, Status::Passing].into_iter().cycle().take(times) {
            server.apply(&check("web", "http", status));
            server.apply(&check(&format!("other-{}", server.now.0), "other", Status::Passing));
            server.restart();
        }
        server.now.0 += recording::SERIES_GAP_MS;
    };
    [2, 10, 3].into_iter().for_each(|times| flap(&mut server, times));
    let all: Vec<Entry> = server.state.events(Place::END, registered, |_| true).collect();
    let counts: Vec<u32> = all.iter().filter_map(|entry| Some(entry.event()?.series?.count)).collect();
    assert_eq!(counts, [3, 2, 1, 10, 2, 1]);
    assert_eq!(server.events().iter().filter(|event| event.detail == "last failure: critical").count(), 1);
    for (at, entry) in all.iter().enumerate() {
        assert_eq!(server.state.events(entry.place(), registered, |_| true).collect::<Vec<_>>(), all[at..]);
    }
}

#[test]
fn the_health_of_an_instance_follows_its_checks_and_its_node() {
    let mut server = Server::new();
    let remove = Command::Deregister(Deregistration::Service("n1".into(), "web".into()));
    for (second, command) in [
        (125, check("web", "http", Status::Passing)),
        (145, check("web", "http", Status::Warning)),
        (146, check("web", "http", Status::Passing)),
        (165, check("", SERF_HEALTH, Status::Critical)),
        (175, check("", SERF_HEALTH, Status::Passing)),
        (195, check("web", "http", Status::Critical)),
        (255, remove),
        (275, check("web", "http", Status::Passing)),
    ] {
        server.now = Time(second * 1000 - 1000);
        server.apply(&command);
    }
    let removal =
        server.events().into_iter().find(|event| (event.kind, event.action) == (EventKind::Service, Action::Removed));
    assert_eq!(removal.unwrap().detail, "check \"http\" was critical for 1m0s; DeregisterCriticalServiceAfter is 1m0s");
    let letters = |server: &Server| -> String {
        let health = server.state.health_over("WEB", (Time(100_000), Time(300_000)), 20).unwrap();
        let letter = |slot: &Slot| match slot {
            Slot::Unknown => "?",
            Slot::Unregistered => "-",
            Slot::Registered(status) => &status.as_str()[..1],
        };
        health[0].slots.iter().map(letter).collect()
    };
    assert_eq!(letters(&server), "--ppwpccpccccccc-ppp");
    server.expire(Duration::from_secs(125), u64::MAX);
    assert_eq!(letters(&server), "????ppccpccccccc-ppp");
}

#[test]
fn steady_writes_stay_within_the_limits_and_keep_the_events() {
    let mut server = Server::new();
    let events = Server::new().events();
    for round in 0..3000 {
        server.apply(&set("a", &round.to_string()));
        if round % 50 == 0 {
            server.expire(Duration::MAX, 20_000);
            assert!(server.state.key_changes(&Scope::key("a"), Place::END, Index(0)).count() < 400);
        }
        if round % 70 == 0 {
            server.commit();
        }
    }
    assert!(server.state.key_changes(&Scope::key("a"), Place::END, Index(0)).count() > 100);
    assert_eq!(server.events(), events);
    server.expire(Duration::from_secs(20), u64::MAX);
    assert_eq!(
        (server.state.key_changes(&Scope::key("a"), Place::END, Index(0)).count(), server.events()),
        (20, vec![])
    );
    let too_early = server.state.keys_index_at(Point::Time(Time(server.now.0 - 21_000)));
    assert!(matches!(too_early, Err(Incomplete::Forgotten(_))), "{too_early:?}");
}

#[test]
fn growth_counts_former_values_and_is_unknown_after_a_commit() {
    let mut server = Server::new();
    server.apply(&set("a", &"x".repeat(10_000)));
    let mark = server.state.growth_mark();
    server.apply(&set("a", "y"));
    let grown = server.state.growth_mark().bytes_since(mark).unwrap();
    assert!((10_000..10_200).contains(&grown), "{grown}");

    server.commit();
    assert_eq!(server.state.growth_mark().bytes_since(mark), None);
}

#[test]
fn switching_it_off_removes_everything() {
    let mut server = Server::new();
    let before = server.apply(&set("a", "1"));
    server.commit();
    server.apply(&lead(None));
    server.apply(&set("a", "2"));
    assert_eq!(server.state.keys_index_at(Point::Index(before)), Err(Incomplete::NotRecorded));
    server.commit();
    assert_eq!(server.database.blocks().count(), 0);
    server.apply(&lead(Some(&[])));
    assert!(matches!(server.state.keys_index_at(Point::Index(before)), Err(Incomplete::Forgotten(_))));
}
