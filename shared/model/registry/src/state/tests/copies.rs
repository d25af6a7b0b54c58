//! Compares partial states with the whole state that they are copied from.

use std::{collections::BTreeSet, sync::Arc};

use lictor_base::time::Time;
use proptest::prelude::*;
use uuid::Uuid;

use super::{any_command, assert_addresses_are_indexed};
use crate::{
    command::{Command, QueryCommand, Registration},
    model::{Index, Key, Node, PreparedQuery, Service},
    state::{Loader, State, StateWithKeys, Topic},
};

#[derive(Clone, Debug)]
enum Event {
    /// The servers apply a command.
    Applied(Command),
    /// The copy receives the changes.
    Received,
    /// The copy's node asks for a topic for the first time.
    Added(Topic),
    /// No client has used a topic for a long time.
    Forgotten(Topic),
    /// The servers restore the same rows, with other indexes of topics.
    Restored,
}

fn any_topic() -> impl Strategy<Value = Topic> {
    let services = prop::sample::select(&["web", "web0", "web1", "web2", "web3", "absent"][..]);
    let nodes = prop::sample::select(&["n0", "n1", "n2", "absent"][..]);
    prop_oneof![
        services.prop_map(|name| Topic::Service(Key::new(name))),
        nodes.prop_map(|name| Topic::Node(Key::new(name)))
    ]
}

fn any_query() -> impl Strategy<Value = Command> {
    (0..3_u128, 0..3_u8, prop::bool::ANY).prop_map(|(id, name, is_gone)| {
        let id = Uuid::from_u128(id);
        let query = PreparedQuery { id, name: format!("q{name}").into(), ..PreparedQuery::default() };
        let create = QueryCommand::Create(Box::new(query));
        Command::Query(if is_gone { QueryCommand::Delete(id) } else { create })
    })
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        12 => any_command().prop_map(Event::Applied),
        2 => any_query().prop_map(Event::Applied),
        5 => Just(Event::Received),
        3 => any_topic().prop_map(Event::Added),
        1 => any_topic().prop_map(Event::Forgotten),
        1 => Just(Event::Restored),
    ]
}

/// Everything that answers about a topic contain.
fn content(state: &State, topic: &Topic) -> String {
    match topic {
        Topic::Service(key) => {
            let name = key.as_str();
            let entry = state.service(key.as_str());
            format!("{entry:?} {:?}", state.instances(name).collect::<Vec<_>>())
        }
        Topic::Node(key) => {
            let name = key.as_str();
            let own = Key::default();
            let rows = (state.node_services(name).collect::<Vec<_>>(), state.node_checks(name).collect::<Vec<_>>());
            let by_id = state.node(name).and_then(|node| state.node_by_id(node.id?));
            format!("{:?} {rows:?} {by_id:?} {:?}", state.node(name), state.checks_about(key, &own).collect::<Vec<_>>())
        }
        _ => format!("{:?}", state.queries().collect::<Vec<_>>()),
    }
}

proptest! {
    #[test]
    fn copied_topics_are_those_of_the_whole_state(events in prop::collection::vec(any_event(), 1..80)) {
        let mut whole = StateWithKeys::default();
        let mut sent = StateWithKeys::default();
        let mut copy = whole.restricted_to([]);
        let mut topics = BTreeSet::new();
        for event in events {
            match event {
                Event::Applied(command) => {
                    let index = Index(whole.index().0 + 1);
                    whole.apply(index, Time(index.0), &command);
                    continue;
                }
                Event::Restored => {
                    let mut loader = Loader::default();
                    whole.saved_records().for_each(|record| loader.push(record));
                    let index = Index(whole.index().0 + 1);
                    whole = loader.finish(index);
                    whole.indexes.restored = index;
                    continue;
                }
                Event::Added(topic) => _ = topics.insert(topic),
                Event::Forgotten(topic) => {
                    topics.remove(&topic);
                    copy.forget_copy(&topic);
                }
                Event::Received => {}
            }
            let since = |topic: &Topic| (!copy.lacks(topic)).then_some(&sent);
            let parts = topics.iter().filter_map(|topic| whole.part(topic, since(topic).map(|state| &**state)));
            let parts: Vec<_> = parts.chain(whole.common_part(Some(&sent)).map(crate::state::Part::Common)).collect();
            let before = copy.clone();
            let touched = copy.absorb_parts(&parts, whole.position(), whole.indexes());
            sent = whole.clone();
            prop_assert!(topics.iter().eq(copy.copied_topics()));
            for topic in topics.iter().chain([&Topic::Queries]) {
                prop_assert_eq!(content(&copy, topic), content(&whole, topic));
                prop_assert_eq!(copy.index_of(topic), whole.index_of(topic), "{:?}", topic);
                let has_changed = content(&before, topic) != content(&copy, topic);
                prop_assert!(touched.contains(topic) || !has_changed, "{topic:?}");
            }
            prop_assert_eq!((copy.common_index(), copy.autopilot()), (whole.common_index(), whole.autopilot()));
            let rows: usize = topics.iter().map(|topic| match topic {
                Topic::Service(key) => whole.instances(key.as_str()).count(),
                _ => 0,
            }).sum();
            prop_assert_eq!(copy.all_instances().count(), rows, "nothing else is left");
            assert_addresses_are_indexed(&copy);
        }
        let again = whole.restricted_to(topics.iter().cloned());
        for topic in &topics {
            prop_assert_eq!(content(&again, topic), content(&whole, topic));
        }
    }
}

proptest! {
    #[test]
    fn copied_proxies_are_those_of_the_whole_state(commands in prop::collection::vec((any_command(), any::<bool>()), 1..80)) {
        let proxies = Topic::Proxies(Key::new("web"));
        let mut whole = StateWithKeys::default();
        let mut sent = whole.clone();
        let mut copy = whole.restricted_to([Topic::Service(Key::new("web")), proxies.clone()]);
        for (command, is_received) in commands {
            let index = Index(whole.index().0 + 1);
            whole.apply(index, Time(index.0), &command);
            if !is_received {
                continue;
            }

            let before = format!("{:?}", copy.connect_instances("web"));
            let changes: Vec<_> = copy.copied_topics().filter_map(|topic| whole.part(topic, Some(&sent))).collect();
            let mut touched = copy.absorb_parts(&changes, whole.position(), whole.indexes());
            sent = whole.clone();
            let lacking: Vec<_> = copy.further_topics(&proxies).filter(|topic| copy.lacks(topic)).collect();
            prop_assert_eq!(copy.covers(&proxies), lacking.is_empty());

            let added: Vec<_> = lacking.iter().filter_map(|topic| whole.part(topic, None)).collect();
            touched.extend(copy.absorb_parts(&added, whole.position(), whole.indexes()));
            let after = format!("{:?}", copy.connect_instances("web"));
            prop_assert_eq!(&after, &format!("{:?}", whole.connect_instances("web")));
            prop_assert_eq!(copy.index_of(&proxies), whole.index_of(&proxies));
            prop_assert!(before == after || touched.contains(&proxies) || touched.contains(&Topic::Service(Key::new("web"))));
        }
    }
}

#[test]
fn used_topics_are_marked_once() {
    let topic = Topic::Service(Key::new("web"));
    let copy = StateWithKeys::default().restricted_to([topic.clone()]);
    assert!(copy.covers(&topic) && copy.covers(&Topic::Access));
    assert!(!copy.covers(&Topic::Services) && !copy.covers(&Topic::Service(Key::new("other"))));
    assert_eq!(copy.index_of(&Topic::Service(Key::new("other"))), Index(0));
    for used in [true, false] {
        assert_eq!(copy.take_used(), if used { vec![topic.clone()] } else { Vec::new() });
    }
}

#[test]
fn uses_of_a_whole_state_are_recorded_on_request() {
    let mut whole = StateWithKeys::default();
    for (index, name) in (1..).zip(["web", "api"]) {
        let node = Node { name: "n".into(), ..Node::default() };
        let service = Some(Service { id: name.into(), name: name.into(), ..Service::default() });
        let registration = Registration { node, service, ..Registration::default() };
        whole.apply(Index(index), Time(0), &Command::Register(Box::new(registration)));
    }
    let topics = [Topic::Service(Key::new("web")), Topic::Node(Key::new("n"))];
    assert!(whole.covers(&topics[0]) && whole.take_used().is_empty());
    whole.record_uses(Arc::default());
    let later = whole.clone();
    topics.iter().for_each(|topic| assert!(whole.covers(topic)));
    assert!(whole.covers(&Topic::Services) && whole.covers(&Topic::Service(Key::new("absent"))));
    assert_eq!((later.take_used(), whole.take_used()), (topics.to_vec(), Vec::new()));
}

#[test]
fn without_servers_a_node_knows_its_own_services() {
    let mut whole = StateWithKeys::default();
    for (index, node) in (10..).zip(["n1", "n2"]) {
        for (step, service) in (0..).zip(["web", "api"]) {
            let node = Node { name: node.into(), ..Node::default() };
            let service = Some(Service { id: service.into(), name: service.into(), ..Service::default() });
            let registration = Registration { node, service, ..Registration::default() };
            whole.apply(Index(index * 2 + step), Time(0), &Command::Register(Box::new(registration)));
        }
    }
    let [web, api] = ["web", "api"].map(|name| Topic::Service(Key::new(name)));
    let mut copy = whole.restricted_to([web.clone(), Topic::Node(Key::new("n1"))]);
    assert!(!copy.covers(&api));
    assert_eq!(copy.stand_alone(), [api.clone()].into_iter().collect());
    assert!(copy.covers(&api) && !copy.covers(&Topic::Service(Key::new("absent"))));
    assert_eq!((copy.instances("api").count(), copy.instances("web").count()), (1, 2));
    assert!(copy.index_of(&api) > Index(0) && copy.index_of(&api) <= whole.index_of(&api));
    copy.rejoin();
    assert_eq!((copy.index_of(&api), copy.instances("api").count()), (Index(0), 0));
    assert_eq!(content(&copy, &web), content(&whole, &web));
}

#[test]
fn own_instances_have_a_lower_index_than_the_whole_service() {
    let mut whole = StateWithKeys::default();
    let instances = [("other", "a", "web"), ("own", "b", "web"), ("own", "c", "web"), ("other", "d", "db")];
    for (index, (node, id, name)) in (1..).zip(instances) {
        let node = Node { name: node.into(), ..Node::default() };
        let service = Some(Service { id: id.into(), name: name.into(), ..Service::default() });
        let registration = Registration { node, service, ..Registration::default() };
        whole.apply(Index(index), Time(0), &Command::Register(Box::new(registration)));
    }
    let mut copy = whole.restricted_to([Topic::Node(Key::new("own"))]);
    let web = Topic::Service(Key::new("web"));
    copy.stand_alone();
    assert!(copy.stand_alone().is_empty(), "each failed attempt to reach a server repeats it");
    assert_eq!(copy.service("web").unwrap().instances, 2);
    assert!(copy.index_of(&web) < whole.index_of(&web));
    assert_eq!(copy.rejoin(), [web].into_iter().collect());
}

#[test]
fn renamed_node_is_found_by_its_id() {
    let id = Uuid::from_u128(1);
    let register = |name: &str| {
        let node = Node { id: Some(id), name: name.into(), ..Node::default() };
        Command::Register(Box::new(Registration { node, ..Registration::default() }))
    };
    let topics = ["new", "old"].map(|name| Topic::Node(Key::new(name)));
    let mut whole = StateWithKeys::default();
    whole.apply(Index(1), Time(0), &register("old"));
    let mut copy = whole.restricted_to(topics.clone());
    let sent = whole.clone();
    whole.apply(Index(2), Time(0), &register("new"));
    let parts = topics.map(|topic| whole.part(&topic, Some(&sent)).unwrap());
    copy.absorb_parts(&parts, whole.position(), whole.indexes());
    assert_eq!(copy.node_by_id(id).map(|node| node.name.as_str()), Some("new"));
}
