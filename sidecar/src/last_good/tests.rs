//! The file after cuts, damage and a lack of room.

use lictor_registry::{
    command::{Command, Registration},
    model::{
        ANONYMOUS, AccessToken, Check, ConfigEntry, EntryId, EntryKind, Node, Policy, Secret, SecretDigest, Service,
    },
    state::{AccessRow, Change, MeshRow, Row, StateWithKeys, Topic},
};
use lictor_sys::durable_files::recorder;
use uuid::Uuid;

use super::*;

const DNS: u128 = 101;
const POLICY: Uuid = Uuid::from_u128(500);

fn state() -> StateWithKeys {
    let mut state = StateWithKeys::default();
    for n in 0..50_u64 {
        let node = Node { name: format!("n{n}").as_str().into(), address: "10.0.0.1".into(), ..Node::default() };
        let service = Some(Service { id: "web".into(), name: "web".into(), ..Service::default() });
        let checks = vec![Check { id: "c".into(), service_id: "web".into(), ..Check::default() }];
        let registration = Registration { node, skip_node_update: false, service, checks };
        state.apply(Index(n + 1), Time(n), &Command::Register(Box::new(registration)));
    }
    state
}

fn header() -> Header {
    Header {
        node: "here".into(),
        datacenter: "dc1".into(),
        server_ids: vec![1, u64::MAX],
        index: Index(50),
        led_at: Time(1_700_000_000_000),
        ..Header::default()
    }
}

fn save(directory: &Path, header: &Header, state: &State) -> io::Result<StateFile> {
    let mut file = prepare(directory, header, state, 0)?;
    file.install(&Permissions::of(state, None))?;
    durable_files::sync_directory(directory)?;
    Ok(file)
}

fn token(number: u128) -> Row {
    let mut token = AccessToken::new(Uuid::from_u128(number), Secret::new(format!("s{number}")));
    token.grants.policies.extend((number == DNS).then_some(POLICY));
    Row::Access(AccessRow::Token(std::sync::Arc::new(token).without_secret()))
}

fn token_gone(number: u128) -> Row {
    Row::Access(AccessRow::TokenGone(Uuid::from_u128(number)))
}

fn policy(rules: &str) -> Row {
    Row::Access(AccessRow::Policy(Policy { id: POLICY, rules: rules.into(), ..Policy::default() }.into()))
}

fn intentions(bytes: usize) -> Row {
    let id = EntryId::new(EntryKind::ServiceIntentions, "db");
    let entry = ConfigEntry { id, content: " ".repeat(bytes).into(), create_index: Index(1), modify_index: Index(1) };
    Row::Mesh(MeshRow::Entry(entry.into()))
}

/// The next state.
fn after(state: &State, rows: impl IntoIterator<Item = Row>) -> State {
    let mut next = state.clone();
    let position = Position { epoch: None, index: Index(state.index().0 + 1) };
    next.absorb(&Change { position, rows: Vec::from_iter(rows) });
    next
}

fn revoked(state: &State) -> Permissions {
    Permissions { revocations: state.index().0, ..Permissions::of(state, None) }
}

#[test]
fn state_file_round_trip() {
    let directory = tempfile::tempdir().unwrap();
    let nested = directory.path().join("data");
    assert!(matches!(load(&nested, "dc1"), Err(LoadError::Absent)));
    for _ in 0..2 {
        assert!(recorder::is_durable(|| drop(save(&nested, &header(), &state()).unwrap())));
    }
    let Stored { header: read, state: loaded, .. } = load(&nested, "dc1").unwrap();
    assert_eq!(read, header());
    assert_eq!(loaded.index(), Index(50));
    assert_eq!(
        StateWithKeys::from(loaded.clone()).records().collect::<Vec<_>>(),
        state().records().collect::<Vec<_>>()
    );
    assert_eq!(fs::read_dir(&nested).unwrap().count(), 1, "nothing unfinished is left");
}

#[test]
fn later_file_counts() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let web = Topic::Service(Key::new("web"));
    let copy = state().restricted_to([web.clone(), Topic::Node(Key::new("n7"))]);
    let at = |milliseconds| Header { led_at: Time(milliseconds), ..header() };
    let last_uses = vec![LastUse::Service(Key::new("web"), Time(5))];
    save(directory, &Header { last_uses: last_uses.clone(), ..at(2) }, &copy).unwrap();
    let used = fs::read(directory.join(USED_FILE_NAME)).unwrap();
    for (whole_at, is_partial) in [(None, true), (Some(1), true), (Some(3), false)] {
        if let Some(time) = whole_at {
            save(directory, &at(time), &state()).unwrap();
            assert!(!directory.join(USED_FILE_NAME).exists());
            // A crash between the two steps keeps both files.
            fs::write(directory.join(USED_FILE_NAME), &used).unwrap();
        }
        let Stored { header: read, state: loaded, .. } = load(directory, "dc1").unwrap();
        assert_eq!(loaded.is_partial(), is_partial);
        assert_eq!(read.last_uses, if is_partial { last_uses.clone() } else { Vec::new() });
        assert_eq!((loaded.index(), loaded.index_of(&web)), (Index(50), copy.index_of(&web)));
        assert_eq!(loaded.instances("web").count(), 50);
        assert_eq!(loaded.node_checks("n7").count(), 1);
    }
}

#[test]
fn a_revocation_costs_its_own_size_and_only_an_unfinished_one_is_ignored() {
    let first = after(&state(), [token(101), token(102)]);
    let second = after(&first, [token_gone(101)]);
    let third = after(&second, [token_gone(102)]);
    let versions = [first, second, third];
    let partial = versions.each_ref().map(|state| state.restricted_to([Topic::Service(Key::new("web"))]));

    for versions in [versions, partial] {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        let mut file = save(directory, &header(), &versions[0]).unwrap();
        let mut ends = vec![file.end as usize];
        for version in &versions[1..] {
            file.follow(&revoked(version)).unwrap();
            ends.push(file.end as usize);
        }
        assert!(ends[2] - ends[0] < 250, "{ends:?}");

        let whole = &fs::read(&file.path).unwrap()[..ends[2] + 500];
        for length in ends[0]..=ends[2] {
            let mut torn = whole.to_vec();
            torn[length..].fill(0);
            fs::write(&file.path, &torn).unwrap();
            let complete = ends[1..].iter().filter(|end| torn[..**end] == whole[..**end]).count();
            let loaded = load(directory, "dc1").unwrap_or_else(|error| panic!("{length} of {ends:?}: {error}"));
            let Stored { state, appended, mut file, .. } = loaded;
            let found = (state.access_tokens().count(), appended, state.instances("web").count());
            assert_eq!(found, (2 - complete, (complete > 0).then(|| versions[complete].position()), 50), "{length}");

            // Reading a whole reserve takes time.
            if length % 16 == 0 {
                file.follow(&revoked(&versions[2])).unwrap();
                assert_eq!(load(directory, "dc1").unwrap().state.access_tokens().count(), 0, "after {length}");
            }
        }
        for position in ends[0]..ends[2] {
            let mut altered = whole.to_vec();
            altered[position] = if whole[position] == 0x40 { 0x41 } else { whole[position] ^ 0x40 };
            fs::write(&file.path, &altered).unwrap();
            assert!(load(directory, "dc1").is_err(), "altered at {position} of {ends:?}");
            fs::write(&file.path, &whole[..position]).unwrap();
            assert!(ends.contains(&position) || load(directory, "dc1").is_err(), "cut at {position} of {ends:?}");
        }
    }
}

#[test]
fn a_marked_file_keeps_only_what_was_not_revoked() {
    let anonymous = |description: &str| {
        let token = AccessToken { description: description.into(), ..AccessToken::new(ANONYMOUS, Secret::new("")) };
        Row::Access(AccessRow::Token(std::sync::Arc::new(token).without_secret()))
    };
    let stored = after(&state(), [anonymous(""), policy("a"), token(DNS), token(102), token(103), intentions(1)]);

    // Each change follows the one before it. The results are the numbers of tokens, config entries and instances.
    for steps in [
        vec![(token(104), (4, 1, 50)), (intentions(2), (4, 0, 50)), (intentions(1), (4, 0, 50))],
        vec![(token_gone(102), (2, 1, 50)), (token(102), (2, 1, 50)), (policy("b"), (1, 1, 50))],
        vec![(token_gone(DNS), (1, 1, 50))],
        vec![(anonymous("changed"), (0, 0, 0))],
    ] {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        save(directory, &header(), &stored).unwrap();
        let mut view = stored.clone();
        for (row, expected) in steps {
            view = after(&view, [row.clone()]);
            let mut file = load(directory, "dc1").unwrap().file;
            let mark = file.mark_for(file.stored(), &revoked(&view), SecretDigest::of(&format!("s{DNS}")));
            file.set_mark(mark).unwrap();

            let Stored { state, appended, header, .. } = load(directory, "dc1").unwrap();
            let found = (state.access_tokens().count(), state.all_config_entries().count(), state.instance_count());
            assert_eq!((found, appended), (expected, Some(view.position())), "{row:?}");
            assert_eq!(header.access.is_some_and(|access| access.enabled), expected.0 == 0, "{row:?}");
            assert!(!directory.join(FILE_NAME).exists(), "an earlier release would use it");
        }

        save(directory, &header(), &stored).unwrap();
        assert_eq!(load(directory, "dc1").unwrap().appended, None);
        assert_eq!(fs::read_dir(directory).unwrap().count(), 1);
    }
}

#[test]
fn a_mark_keeps_its_recorded_name() {
    for name in [
        "last-good.state.outdated-7-00000000000000ff-mesh-all",
        "last-good.state.outdated-7-0-none-none",
        "last-used.state.outdated-7-0-mesh-00000000000000000000000000000002",
    ] {
        let (kind, mark) = Kind::parse(name).unwrap();
        assert_eq!(kind.name(mark), name);
    }
    assert_eq!(Kind::parse("last-good.state.new"), None);
}

#[test]
fn damaged_and_foreign_files_are_ignored() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    save(directory, &header(), &state()).unwrap();
    assert!(matches!(load(directory, "dc2"), Err(LoadError::Foreign { .. })));
    let path = directory.join(FILE_NAME);
    let whole = fs::read(&path).unwrap();
    for length in (0..whole.len()).step_by(7) {
        fs::write(&path, &whole[..length]).unwrap();
        assert!(matches!(load(directory, "dc1"), Err(LoadError::Damaged(_))), "cut at {length}");
    }
    for position in (0..whole.len()).step_by(3) {
        let mut altered = whole.clone();
        altered[position] ^= 0x40;
        fs::write(&path, &altered).unwrap();
        assert!(load(directory, "dc1").is_err(), "altered at {position}");
    }
    let mut later = whole;
    later[8] = 2;
    fs::write(&path, &later).unwrap();
    assert!(matches!(load(directory, "dc1"), Err(LoadError::Version(2))));
}

#[test]
fn the_header_keeps_its_recorded_form() {
    let recorded = concat!(
        r#"{"node":"a","datacenter":"dc1","release":"0.5.0","server_ids":[7],"index":20,"#,
        r#""epoch":"00000000000000ff","led_at":21,"#,
        r#""last_uses":[{"Service":["web",1]},{"Node":["b",2]},{"Proxies":["db",3]}],"indexes":{"nodes":1,"#,
        r#""nodes_gone":2,"services":3,"services_gone":4,"checks":5,"by_status":[6,7,8],"coordinates":9,"#,
        r#""queries":10,"queries_gone":11,"access":12,"mesh":13,"restored":14},"access":{"enabled":true,"#,
        r#""allowed_otherwise":true,"down_policy":"allow","policy_ttl":{"secs":30,"nanos":0},"#,
        r#""key_list_policy":true,"primary_datacenter":"dc2","has_global_tokens":true}}"#,
    );
    let read: Header = serde_json::from_str(recorded).unwrap();
    assert_eq!(serde_json::to_string(&read).unwrap(), recorded);
}
