//! The response cache: same responses as the normal path, no stale data, fair order, limited size.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use lictor_registry::command::Deregistration;
use proptest::prelude::*;

use super::*;
use crate::{
    handler::Step,
    response_cache::{CacheResult, MAX_BYTES, MAX_QUESTIONS},
};

/// A client with a response cache and the state that it queries.
struct Asking {
    ready: DnsResponseCache,
    state: Arc<State>,
    settings: Settings,
}

impl Asking {
    fn new(state: State) -> Self {
        Self { ready: DnsResponseCache::seeded(1), state: Arc::new(state), settings: Settings::default() }
    }

    fn ask(&mut self, packet: &[u8]) -> Option<Vec<u8>> {
        let mut reply = Vec::new();
        self.ready.answer_packet(packet, &self.state, &self.settings, &mut reply).then_some(reply)
    }

    fn message(&mut self, question: &Message) -> Message {
        Message::from_vec(&self.ask(&question.to_vec().unwrap()).unwrap()).unwrap()
    }

    /// Whether the response is cached.
    fn is_ready(&mut self, question: &Message) -> bool {
        self.ready.set_snapshot(&self.state, None);
        let taken =
            self.ready.evaluate_query(&question.to_vec().unwrap(), &self.state, &self.settings, None, &mut Vec::new());
        matches!(taken, CacheResult::Hit)
    }

    /// Repeats a query until all its messages are cached.
    fn warm(&mut self, question: &Message) {
        assert!((0..1000).any(|_| self.is_ready(question)), "the answer is never kept");
    }
}

fn set(records: &[Record]) -> BTreeSet<String> {
    // Include the SOA serial, which `texts` masks. Ignore letter case: a name with the same suffix as the queried one
    // takes over its case and so may differ from the normal path, which is insignificant in DNS (RFC 4343).
    records.iter().map(|record| format!("{record}").to_ascii_lowercase()).collect()
}

/// Checks that the messages are equal, except for the order of records and for which of many were removed.
fn same(got: &Message, want: &Message, all: &Message) -> Result<(), TestCaseError> {
    prop_assert_eq!(&got.metadata, &want.metadata);
    prop_assert_eq!(&got.queries, &want.queries);
    let letters = |message: &Message| message.queries.iter().map(|query| query.name.to_string()).collect::<Vec<_>>();
    prop_assert_eq!(letters(got), letters(want));
    prop_assert_eq!(&got.edns, &want.edns);
    for (got, want, all) in [
        (&got.answers, &want.answers, &all.answers),
        (&got.authorities, &want.authorities, &all.authorities),
        (&got.additionals, &want.additionals, &all.additionals),
    ] {
        prop_assert_eq!(got.len(), want.len());
        prop_assert_eq!(set(got).len(), got.len());
        prop_assert!(set(got).is_subset(&set(all)), "{:?} is not in {:?}", texts(got), texts(all));
    }
    Ok(())
}

#[derive(Clone, Debug)]
enum Action {
    /// Repeats a query a few times.
    Ask {
        name: usize,
        kind: RecordType,
        payload: Option<u16>,
        upper: u32,
        recursion: bool,
    },
    Put {
        node: u8,
        service: u8,
        status: Status,
    },
    Remove {
        node: u8,
        service: Option<u8>,
    },
}

/// Names of equal length, so that the same number of records fits in any order.
const SERVICES: [&str; 4] = ["alpha", "bravo", "consul", "delta"];
const NAMES: [&str; 14] = [
    "alpha.service.consul.",
    "bravo.service.consul.",
    "delta.service.dc1.consul.",
    "v1.alpha.service.consul.",
    "_bravo._tcp.service.consul.",
    "nothing.service.consul.",
    "host-1.node.consul.",
    "host-2.node.dc1.consul.",
    "host-99.node.consul.",
    "0a000001.addr.consul.",
    "3.0.0.10.in-addr.arpa.",
    "consul.",
    "no-such.consul.",
    "example.com.",
];

fn action() -> impl Strategy<Value = Action> {
    let kind = prop::sample::select(vec![
        RecordType::A,
        RecordType::A,
        RecordType::SRV,
        RecordType::AAAA,
        RecordType::ANY,
        RecordType::TXT,
        RecordType::PTR,
        RecordType::SOA,
        RecordType::NS,
    ]);
    let payload = prop::sample::select(vec![None, Some(512), Some(700), Some(1232), Some(4096)]);
    let status = prop::sample::select(vec![Status::Passing, Status::Warning, Status::Critical]);
    let ask = (0..NAMES.len(), kind, payload, prop_oneof![Just(0), any::<u32>()], any::<bool>());
    prop_oneof![
        4 => ask.prop_map(|(name, kind, payload, upper, recursion)| Action::Ask { name, kind, payload, upper, recursion }),
        2 => (0..9_u8, 0..4_u8, status).prop_map(|(node, service, status)| Action::Put { node, service, status }),
        1 => (0..9_u8, prop::option::of(0..4_u8)).prop_map(|(node, service)| Action::Remove { node, service }),
    ]
}

/// The name with some letters in upper case.
fn spelled(name: &str, upper: u32) -> String {
    let letter = |(place, c): (usize, char)| if upper >> (place % 32) & 1 == 1 { c.to_ascii_uppercase() } else { c };
    name.chars().enumerate().map(letter).collect()
}

fn change(state: &mut State, action: &Action) {
    let node_name = |node: u8| format!("host-{}", node + 1);
    let command = match *action {
        Action::Ask { .. } => return,
        Action::Remove { node, service } => {
            let node = node_name(node).as_str().into();
            Command::Deregister(match service {
                None => Deregistration::Node(node),
                Some(service) => Deregistration::Service(node, SERVICES[usize::from(service)].into()),
            })
        }
        Action::Put { node, service, status } => {
            let name = SERVICES[usize::from(service)];
            // At most three servers, the limit on NS records; otherwise a random selection would be returned.
            let node = if name == "consul" { node % 3 } else { node };
            let check = Check { id: name.into(), service_id: name.into(), status, ..Check::default() };
            let tags = vec![SmolStr::new("v1")];
            let service = Service { id: name.into(), name: name.into(), port: 80, tags, ..Service::default() };
            let address = format!("10.0.0.{}", node + 1).as_str().into();
            let meta = [("rack".into(), "r1".into())].into();
            let node = Node { name: node_name(node).as_str().into(), address, meta, ..Node::default() };
            let registration =
                Registration { node, service: Some(service), checks: vec![check], ..Registration::default() };
            Command::Register(Box::new(registration))
        }
    };
    super::apply(state, &command);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 100, ..ProptestConfig::default() })]

    #[test]
    fn both_paths_agree_whatever_changes(actions in prop::collection::vec(action(), 1..80), compress in any::<bool>()) {
        let mut asking = Asking::new(State::default());
        asking.settings = Settings { disable_compression: !compress, enable_truncate: true, ..Settings::default() };
        for action in actions {
            if let Action::Ask { name, kind, payload, upper, recursion } = action {
                let mut message = question(&spelled(NAMES[name], upper), kind);
                message.metadata.recursion_desired = recursion;
                if let Some(payload) = payload {
                    message = with_edns(message, payload);
                }
                let (want, _) = ask(&asking.state, &asking.settings, &message, Transport::Udp);
                let (all, _) = ask(&asking.state, &asking.settings, &message, Transport::Tcp);
                for _ in 0..4 {
                    same(&asking.message(&message), &want, &all)?;
                }
            } else {
                let mut state = State::clone(&asking.state);
                change(&mut state, &action);
                asking.state = Arc::new(state);
            }
        }
        asking.ready.size();
    }
}

#[test]
fn any_packet_is_answered_as_by_the_ordinary_path() {
    let mut asking = Asking::new(many(1));
    let good = with_edns(question("web.service.consul.", RecordType::A), 1232).to_vec().unwrap();
    let mut packets: Vec<Vec<u8>> = (0..good.len()).map(|length| good[..length].to_vec()).collect();
    for place in 0..good.len() {
        for byte in [0, 1, 0x3f, 0x40, 0xc0, 0xff] {
            let mut packet = good.clone();
            packet[place] = byte;
            packets.push(packet);
        }
    }
    for packet in packets {
        let want = answer_packet(&packet, Transport::Udp, &asking.state, &asking.settings, &mut rand::rng());
        for _ in 0..4 {
            assert_eq!(asking.ask(&packet), want, "{packet:?}");
        }
    }
}

#[test]
fn a_change_elsewhere_keeps_an_answer_and_one_of_its_own_does_not() {
    let mut catalog = Catalog { state: many(3) };
    let web = question("web.service.consul.", RecordType::A);
    let node = question("host-1.node.consul.", RecordType::A);
    let negative = question("none.service.consul.", RecordType::A);
    let mut asking = Asking::new(catalog.state.clone());
    for question in [&web, &node, &negative] {
        asking.warm(question);
    }
    catalog.instance("other", "10.0.9.9", "other", Status::Passing);
    asking.state = Arc::new(catalog.state.clone());
    assert_eq!([&web, &node, &negative].map(|question| asking.is_ready(question)), [true, true, false]);

    catalog.instance("host-1", "10.0.0.1", "web", Status::Critical);
    asking.state = Arc::new(catalog.state.clone());
    assert_eq!([&web, &node].map(|question| asking.is_ready(question)), [false, true]);
    assert_eq!(asking.message(&web).answers.len(), 2);
}

#[test]
fn further_orders_read_no_instance_and_an_empty_answer_has_none() {
    let mut asking = Asking::new(many(200));
    let [web, other_family] = [RecordType::A, RecordType::AAAA].map(|kind| question("web.service.consul.", kind));
    for question in [&web, &web, &other_family, &other_family] {
        asking.message(question);
    }
    assert!(asking.is_ready(&other_family));

    // The cache still takes the other state for current, so only a new selection would look at this one.
    let mut first_records = BTreeSet::new();
    for _ in 0..100 {
        let result = asking.ready.evaluate_query(
            &web.to_vec().unwrap(),
            &State::default(),
            &asking.settings,
            None,
            &mut Vec::new(),
        );
        let CacheResult::Miss(Some(Step::Reply(reply))) = result else { panic!("{result:?}") };
        first_records.insert(Message::from_vec(&reply.message).unwrap().answers[0].to_string());
    }
    assert_eq!(first_records.len(), 100);
}

#[test]
fn cached_responses_expire_with_another_lineage() {
    // The same indexes with different rows, as after the registry was rebuilt.
    let mut before = Catalog::default();
    let mut after = Catalog::default();
    before.instance("n", "10.0.0.1", "web", Status::Passing);
    after.instance("n", "10.0.0.2", "web", Status::Passing);
    let web = question("web.service.consul.", RecordType::A);
    let mut asking = Asking::new(before.state);
    asking.warm(&web);
    asking.state = Arc::new(after.state);
    assert_eq!(texts(&asking.message(&web).answers), ["web.service.consul. 0 A 10.0.0.2"]);
}

#[test]
fn recursive_responses_are_not_cached() {
    let mut catalog = Catalog { state: many(1) };
    catalog.instance("ext", "db.example.com", "ext", Status::Passing);
    let mut asking = Asking::new(catalog.state);
    asking.settings.recursors = vec!["127.0.0.1:53".parse().unwrap()];
    for (name, kind) in [
        ("example.com.", RecordType::A),
        ("ext.service.consul.", RecordType::A),
        ("ext.service.consul.", RecordType::SRV),
        ("9.9.9.10.in-addr.arpa.", RecordType::PTR),
    ] {
        let packet = question(name, kind).to_vec().unwrap();
        for _ in 0..4 {
            asking.ready.set_snapshot(&asking.state, None);
            let taken = asking.ready.evaluate_query(&packet, &asking.state, &asking.settings, None, &mut Vec::new());
            assert!(matches!(taken, CacheResult::Miss(Some(Step::Wait(_)))), "{name}");
        }
    }
    assert_eq!(asking.ready.size(), (0, 0));
}

/// Counts the data of the first two records over many responses.
fn counted(asking: &mut Asking, kind: RecordType, answers: u32) -> [BTreeMap<String, u32>; 2] {
    let packet = question("web.service.consul.", kind).to_vec().unwrap();
    let mut counts = [BTreeMap::new(), BTreeMap::new()];
    for _ in 0..answers {
        let reply = Message::from_vec(&asking.ask(&packet).unwrap()).unwrap();
        for (counts, record) in counts.iter_mut().zip(&reply.answers) {
            *counts.entry(record.data.to_string()).or_insert(0) += 1;
        }
    }
    counts
}

fn check_about(expected: u32, off: f64, counts: &BTreeMap<String, u32>, instances: u32) {
    assert_eq!(counts.len(), instances as usize, "of {instances} instances");
    for count in counts.values() {
        let is_off = (f64::from(*count) - f64::from(expected)).abs();
        assert!(is_off <= off, "{instances} instances, {expected} of each: {counts:?}");
    }
}

#[test]
fn each_instance_comes_first_equally_often() {
    // Six times the standard deviation of independent draws. With 200 instances, some wait for their turn to come
    // first, which adds to the deviation.
    let expected = 300_u32;
    let off = 6.0 * f64::from(expected).sqrt();
    let table =
        [(2, RecordType::A, off), (3, RecordType::SRV, off), (10, RecordType::A, off), (200, RecordType::A, 2.0 * off)];
    for (instances, kind, off) in table {
        let [first, _] = counted(&mut Asking::new(many(instances)), kind, expected * instances);
        check_about(expected, off, &first, instances);
    }
}

#[test]
fn behind_the_first_the_others_are_in_any_order() {
    let mut all = BTreeMap::new();
    for seed in 0..200 {
        let mut asking = Asking { ready: DnsResponseCache::seeded(seed), ..Asking::new(many(10)) };
        for (data, count) in counted(&mut asking, RecordType::A, 60)[1].iter() {
            *all.entry(data.clone()).or_insert(0) += count;
        }
    }
    check_about(1200, 6.0 * 1200_f64.sqrt(), &all, 10);
}

#[test]
fn query_flood_does_not_evict_frequent_entries() {
    let mut asking = Asking::new(many(3));
    let web = question("web.service.consul.", RecordType::A);
    asking.warm(&web);
    let flood = |number: usize| question(&format!("x{number}.service.consul."), RecordType::A).to_vec().unwrap();
    for number in 0..5000 {
        asking.ask(&flood(number));
    }
    assert_eq!(asking.ready.size().0, 1, "a response to a single query is not cached");
    for number in 0..2 * MAX_QUESTIONS {
        (0..2).for_each(|_| drop(asking.ask(&flood(number))));
        if number % 100 == 0 {
            asking.ask(&web.to_vec().unwrap());
        }
    }
    let (questions, bytes) = asking.ready.size();
    assert!(questions > 1000 && questions <= MAX_QUESTIONS && bytes <= MAX_BYTES, "{questions}, {bytes}");
    assert!(asking.ready.holds(&web.to_vec().unwrap()), "driven out");

    // Large responses, which reach the size limit before the limit on entries.
    let mut asking = Asking::new(many(200));
    for payload in 3000..3100 {
        let packet = with_edns(question("web.service.consul.", RecordType::A), payload).to_vec().unwrap();
        (0..20).for_each(|_| drop(asking.ask(&packet)));
    }
    let (questions, bytes) = asking.ready.size();
    assert!(questions > 10 && bytes > MAX_BYTES / 2 && bytes <= MAX_BYTES, "{questions}, {bytes}");
}
