//! Tests hints through a view, as lookups see them.

use lictor_base::time::Time;
use proptest::prelude::*;

use super::*;
use crate::{
    command::{Command, Deregistration, KeyCommand, KeyEntry, Registration},
    model::{CheckTag, Node, SERF_HEALTH, Service},
    state::{State, StateWithKeys, Topic},
    view::{self, Reader, Writer},
};

const ADDRESS: &str = "10.0.0.1";
const OWN: &str = "own";

/// Registers `web` on a node, and sets the status of `serfHealth` or of [`OWN`].
fn check(node: usize, id: &str, status: Status) -> Command {
    let service_id = if id == OWN { "web" } else { "" };
    Command::Register(Box::new(Registration {
        node: Node { name: format!("N{node}").into(), address: ADDRESS.into(), ..Node::default() },
        service: Some(Service { id: "Web".into(), name: "web".into(), ..Service::default() }),
        checks: vec![Check { id: id.into(), service_id: service_id.into(), status, ..Check::default() }],
        skip_node_update: false,
    }))
}

/// A letter for each node: `+` is alive, `-` is gone, and `@` is alive elsewhere. `!` reports the ID of `web`, `e` its endpoint,
/// and `*` its node. `s` has reported `web`, and is silent now.
fn hints(letters: &str, outage_end: Option<Index>) -> Hints {
    let hosts = letters.chars().enumerate().map(|(number, letter)| {
        let node = Key::new(&format!("n{number}"));
        let reporting = |id| HostCondition::Alive([InstanceDigest::of(&node, &Key::new(id))].into());
        let condition = match letter {
            '!' => reporting("web"),
            'e' => {
                let web = Service { name: "WEB".into(), address: ADDRESS.into(), ..Service::default() };
                HostCondition::Alive([InstanceDigest::of_endpoint(&node, &Endpoint::of(&Node::default(), &web))].into())
            }
            '*' => reporting(""),
            '-' => HostCondition::Gone,
            's' => HostCondition::Silent([InstanceDigest::of(&node, &Key::new("web"))].into()),
            _ => reporting("other"),
        };
        let address = if letter == '@' { "10.0.0.2" } else { ADDRESS }.parse().unwrap();
        (node, HostHint { address, condition })
    });
    Hints { hosts: hosts.collect(), outage_end, ..Hints::default() }
}

struct View {
    writer: Writer,
    reader: Reader,
}

impl View {
    /// Has `web` on three healthy members.
    fn new() -> Self {
        let (writer, reader) = view::new();
        let mut view = Self { writer, reader };
        (0..3).for_each(|node| _ = view.apply(&check(node, SERF_HEALTH, Status::Passing)));
        view
    }

    fn apply(&mut self, command: &Command) -> Index {
        let mut state = StateWithKeys::clone(&self.writer.state());
        let index = Index(state.index().0 + 1);
        let applied = state.apply(index, Time(0), command);
        self.writer.publish(state, &applied.touched);
        index
    }

    /// The numbers of the nodes whose instances are healthy, and have no hint against them.
    fn trusted(&self) -> String {
        let state = self.reader.load();
        let is_doubted = |instance: &Instance| matches!(instance.hint, Some(Hint::HostGone | Hint::Reported));
        let trusted = state.instances("web").filter(|own| own.status() != Status::Critical && !is_doubted(own));
        trusted.map(|instance| &instance.node.name[1..]).collect()
    }
}

#[test]
fn hints_mark_instances_and_change_no_row() {
    let mut partial = View::new();
    partial.writer.replace(partial.writer.state().restricted_to([Topic::Service(Key::new("web"))]));
    for view in [View::new(), partial] {
        assert_eq!(view.reader.base().agent_addresses().len(), 3);
        for (letters, expected) in
            [("+++", "012"), ("!e+", "2"), ("+*-", "0"), ("!*-", ""), ("-@", "2"), ("s", "12"), ("", "012")]
        {
            view.reader.set_hints(hints(letters, None));
            assert_eq!(view.trusted(), expected, "{letters}");
            assert_eq!(view.reader.load().critical_checks().count(), 0);
            assert!(view.reader.base().all_instances().all(|instance| instance.hint.is_none()));
        }
    }
}

#[test]
fn an_external_node_is_not_the_member_with_its_name() {
    let mut view = View::new();
    view.apply(&check(3, OWN, Status::Passing));
    view.reader.set_hints(hints("+++-", None));
    assert_eq!(view.trusted(), "0123");
    assert_eq!(view.reader.base().agent_addresses().len(), 3);
}

#[test]
fn a_host_that_is_alive_at_its_address_counts_as_alive() {
    for (letters, expected) in [("+++", "02"), ("++!", "0"), ("++e", "0"), ("-+-", ""), ("@+@", ""), ("", "")] {
        let mut view = View::new();
        view.apply(&check(0, SERF_HEALTH, Status::Critical));
        view.reader.set_hints(hints(letters, None));
        for (node, id) in [(1, OWN), (1, SERF_HEALTH), (2, SERF_HEALTH)] {
            view.apply(&check(node, id, Status::Critical));
        }
        assert_eq!(view.trusted(), expected, "{letters}");
        assert_eq!(view.reader.hint_counts().reachable, expected.len());
    }
}

#[test]
fn a_node_has_a_hint_only_if_gossip_contradicts_its_check() {
    let (gone, reachable) = (Some(Hint::HostGone), Some(Hint::Reachable));
    let mut view = View::new();
    view.apply(&check(0, SERF_HEALTH, Status::Critical));
    let state = view.reader.base();
    for (letters, expected) in [("!!-", [reachable, None, gone]), ("-@", [None, gone, None]), ("@", [None; 3])] {
        let hints = hints(letters, None);
        assert_eq!(state.nodes().map(|node| hints.of_node(&state, node)).collect::<Vec<_>>(), expected, "{letters}");
    }
}

#[test]
fn newer_rows_end_a_hint_only_by_a_verdict_about_a_gone_host() {
    let mut view = View::new();
    let index = Some(view.reader.load().index());
    view.reader.set_hints(hints("!-+", index));
    for (node, id, expected) in [(0, SERF_HEALTH, "2"), (0, OWN, "2"), (1, OWN, "2"), (1, SERF_HEALTH, "12")] {
        view.apply(&check(node, id, Status::Critical));
        view.apply(&check(node, id, Status::Passing));
        assert_eq!(view.trusted(), expected, "{id} of {node}");
    }
    view.reader.set_hints(hints("+-+", index));
    assert_eq!(view.trusted(), "012");
}

#[test]
fn a_write_of_its_agent_brings_back_an_instance_of_a_gone_host() {
    for (origin, has_caught_up, expected) in
        [(Origin::Agent, true, "012"), (Origin::Agent, false, "12"), (Origin::Catalog, true, "12")]
    {
        let mut view = View::new();
        let index = Some(view.reader.load().index());
        view.reader.set_hints(Hints { caught_up: index.filter(|_| has_caught_up), ..hints("-++", index) });
        let Command::Register(mut write) = check(0, OWN, Status::Passing) else { unreachable!() };
        write.checks[0].origin = origin;
        view.apply(&Command::Register(write));
        assert_eq!(view.trusted(), expected, "{origin:?}");
    }
}

#[test]
fn a_host_decides_about_the_roles_of_its_own_checks() {
    use Status::{Critical, Passing};
    for (origin, result, letter, is_held, may_give, expected) in [
        (Origin::Agent, Passing, "+", true, true, true),
        (Origin::Agent, Passing, "+", false, false, false),
        (Origin::Agent, Passing, "!", false, true, false),
        (Origin::Agent, Passing, "-", true, true, false),
        (Origin::File, Critical, "+", true, true, true),
        (Origin::File, Critical, "+", true, false, false),
        (Origin::Catalog, Passing, "-", false, true, true),
        (Origin::Catalog, Critical, "+", true, true, false),
    ] {
        let mut view = View::new();
        let Command::Register(mut write) = check(0, OWN, Passing) else { unreachable!() };
        write.checks[0].origin = origin;
        write.checks[0].tag = Some(Box::new(CheckTag { name: "primary".into(), result: Some(result) }));
        // No check declares the second role.
        let held = ["primary", "other"].map(|role| RoleDigest::of(&write.node, write.service.as_ref().unwrap(), role));
        view.apply(&Command::Register(write));

        let held = held.into_iter().filter(|_| is_held).collect();
        let roles = [(Key::new("n0"), RoleHint { held, may_give })].into();
        let list_index = view.reader.load().index_of(&Topic::Services);
        view.reader.set_hints(Hints { roles, ..hints(letter, None) });
        let tags = |state: &State| state.instances("web").next().unwrap().service.tags.join(" ");
        let case = format!("{origin:?} {result:?} {letter} {is_held} {may_give}");
        assert_eq!(tags(&view.reader.load()), if expected { "primary" } else { "" }, "{case}");
        let is_changed = expected != (result == Passing);
        assert_eq!(view.reader.load().index_of(&Topic::Services) > list_index, is_changed, "{case}");

        view.reader.set_hints(Hints::default());
        assert_eq!(tags(&view.reader.load()), tags(&view.reader.base()), "{case}");
    }
}

#[test]
fn an_unlisted_name_is_uncertain_and_gets_a_new_index() {
    let view = View::new();
    let topics = ["web", "new"].map(|name| Topic::Service(Key::new(name)));
    let indexes = || topics.each_ref().map(|topic| view.reader.load().index_of(topic));
    for names in [&["web", "new"][..], &[]] {
        let before = indexes();
        let digests = names.iter().map(|name| NameDigest::of_service(&Key::new(name))).collect();
        view.reader.set_hints(Hints { unlisted: UnlistedNames { digests, is_incomplete: false }, ..Hints::default() });

        let state = view.reader.load();
        assert!(topics.iter().all(|topic| state.is_uncertain(topic) != names.is_empty()));
        assert!(!state.is_uncertain(&Topic::Service(Key::new("other"))));
        assert!(indexes().iter().zip(before).all(|(is, was)| *is > was), "{names:?}");
    }
}

#[test]
fn the_names_of_a_former_cluster_are_uncertain_until_the_new_one_has_had_them() {
    let in_new_cluster = |state: &StateWithKeys| {
        let mut state = state.clone();
        state.lineage.cluster = Some(lictor_base::cluster::ClusterId::random());
        state
    };
    let mut view = View::new();
    view.writer.replace(in_new_cluster(&view.writer.state()));
    assert!(!view.reader.load().has_uncertain_names());

    let topics = [Topic::Service(Key::new("web")), Topic::Node(Key::new("n0")), Topic::Node(Key::new("n1"))];
    let uncertain = |view: &View| topics.each_ref().map(|topic| view.reader.load().is_uncertain(topic));
    for _ in 0..2 {
        view.writer.replace_lineage(in_new_cluster(&StateWithKeys::default()));
        assert_eq!(uncertain(&view), [true; 3]);
    }

    view.apply(&check(0, OWN, Status::Passing));
    view.apply(&Command::Deregister(Deregistration::Node("n0".into())));
    assert_eq!(uncertain(&view), [false, false, true]);

    let before = view.reader.load().index_of(&topics[2]);
    view.reader.forget_former_cluster();
    assert!(!view.reader.load().has_uncertain_names() && view.reader.load().index_of(&topics[2]) > before);
}

#[test]
fn newer_rows_do_not_revive_a_reported_instance_of_a_lost_host() {
    let mut view = View::new();
    let index = Some(view.reader.load().index());
    view.reader.set_hints(hints("!*+", index));
    for node in 0..3 {
        view.apply(&check(node, OWN, Status::Passing));
        view.apply(&check(node, SERF_HEALTH, Status::Critical));
    }
    assert_eq!(view.trusted(), "2");
}

#[test]
fn a_key_keeps_its_index_at_a_server_that_had_hints() {
    let mut view = View::new();
    let written = view.apply(&Command::Key(KeyCommand::Set(KeyEntry { key: "k".into(), value: "v".into(), flags: 0 })));
    view.reader.set_hints(hints("-++", None));
    view.writer.replace(StateWithKeys::clone(&view.writer.state()));
    assert_eq!(view.reader.read_keys(|state| state.index_of(&Topic::Key("k".into()))), written);
}

#[test]
fn other_writes_do_not_recompute_the_floors_of_former_hints() {
    let set = |flags| Command::Key(KeyCommand::Set(KeyEntry { key: "k".into(), value: "v".into(), flags }));
    let web = Topic::Service(Key::new("web"));
    let mut view = View::new();
    view.reader.set_hints(hints("-++", None));
    view.reader.set_hints(Hints::default());
    let raised = view.reader.load().index_of(&web);
    (0..2).for_each(|flags| _ = view.apply(&set(flags)));

    let floors = view.reader.load().floors.clone().unwrap();
    view.apply(&set(2));
    assert!(Arc::ptr_eq(&floors, view.reader.load().floors.as_ref().unwrap()));
    assert_eq!(view.reader.load().index_of(&web), raised);

    view.apply(&check(0, OWN, Status::Passing));
    assert!(!view.reader.load().has_floors());
}

#[derive(Clone, Debug)]
enum Event {
    Replicated(Command),
    Pending(Vec<Command>),
    Gossiped(Hints),
    Replaced(Command),
}

fn any_event() -> impl Strategy<Value = Event> {
    let command = || {
        let status = prop::sample::select(&Status::ALL[..]);
        (0..3_usize, 0..5, status).prop_map(|(node, kind, status)| match kind {
            0 => Command::Deregister(Deregistration::Node(format!("n{node}").into())),
            1 | 2 => check(node, OWN, status),
            _ => check(node, SERF_HEALTH, status),
        })
    };
    let end = prop::option::of((0..20_u64).prop_map(Index));
    prop_oneof![
        3 => command().prop_map(Event::Replicated),
        1 => prop::collection::vec(command(), 0..2).prop_map(Event::Pending),
        3 => ("[-+!e*@s]{0,3}", end).prop_map(|(letters, end)| Event::Gossiped(hints(&letters, end))),
        1 => command().prop_map(Event::Replaced),
    ]
}

fn instances(state: &State) -> Vec<Instance> {
    state.all_instances().map(|instance| Instance::clone(instance)).collect()
}

proptest! {
    #[test]
    fn marks_follow_every_change_and_raise_the_index(events in prop::collection::vec(any_event(), 1..40)) {
        let mut hinted = View::new();
        let mut plain = View::new();
        let mut current = Hints::default();
        for event in events {
            let before = hinted.reader.load_full();
            for view in [&mut hinted, &mut plain] {
                match &event {
                    Event::Replicated(command) => _ = view.apply(command),
                    Event::Pending(commands) => view.reader.set_pending(commands.clone(), Time(0)),
                    Event::Gossiped(hints) => current = hints.clone(),
                    Event::Replaced(command) => {
                        let mut state = StateWithKeys::clone(&view.writer.state());
                        state.apply(Index(view.writer.state().index().0 + 1), Time(0), command);
                        view.writer.replace(state);
                    }
                }
            }
            hinted.reader.set_hints(current.clone());

            let after = hinted.reader.load_full();
            let expected = instances(&plain.reader.load()).into_iter().map(|row| current.mark(&row).unwrap_or(row));
            prop_assert_eq!(instances(&after), expected.collect::<Vec<_>>());

            let [was, is] = [&before, &after].map(|state| state.index_of(&Topic::Service(Key::new("web"))));
            prop_assert!(is > was || (is == was && instances(&before) == instances(&after)), "{event:?}: {was} to {is}");
        }
    }
}
