//! The recursors' messages as bytes, and how long they are cached. `tests/system/dns/recursors.rs` tests the sockets.

use std::collections::HashSet;

use hickory_proto::{
    op::{Edns, Message, MessageType, OpCode, Query, ResponseCode},
    rr::{
        Name, RData, Record, RecordType,
        rdata::{A, SOA},
    },
};
use proptest::prelude::*;

use super::{
    response::{RawResponse, is_bare_error},
    *,
};

fn name(text: &str) -> Name {
    Name::from_ascii(text).unwrap()
}

fn message(edns: bool) -> Message {
    let mut message = Message::new(7, MessageType::Query, OpCode::Query);
    message.metadata.recursion_desired = true;
    message.add_query(Query::query(name("WWW.example.test."), RecordType::A));
    message.edns = edns.then(Edns::new);
    message
}

fn asked(message: &Message) -> ForwardedQuery {
    ForwardedQuery::read(&message.to_vec().unwrap(), &message.metadata, message.edns.as_ref()).unwrap()
}

/// A response with one address per TTL.
fn answer(question: &Message, ttls: &[u32]) -> Message {
    let mut answer = question.clone();
    answer.metadata.message_type = MessageType::Response;
    answer.metadata.authoritative = true;
    let record = |ttl: &u32| Record::from_rdata(name("www.example.test."), *ttl, RData::A(A::new(192, 0, 2, 1)));
    answer.answers.extend(ttls.iter().map(record));
    answer
}

fn with_soa(mut answer: Message, ttl: u32, minimum: u32) -> Message {
    let soa = SOA::new(name("ns.test."), name("admin.test."), 1, 2, 3, 4, minimum);
    answer.authorities.push(Record::from_rdata(name("test."), ttl, RData::SOA(soa)));
    answer
}

fn received(answer: &Message, asked: &ForwardedQuery) -> RawResponse {
    RawResponse::read(answer.to_vec().unwrap(), asked).unwrap()
}

#[test]
fn how_long_answers_are_kept() {
    let question = message(false);
    let asked = asked(&question);
    let no_such_name = |mut answer: Message| {
        answer.metadata.response_code = ResponseCode::NXDomain;
        answer
    };
    let table = [
        ("the shortest TTL", answer(&question, &[60, 5, 90]), 5),
        ("no longer than a day", answer(&question, &[1_000_000]), 86_400),
        ("the highest bit", answer(&question, &[0x8000_0001]), 0),
        ("the SOA's minimum", no_such_name(with_soa(answer(&question, &[]), 60, 30)), 30),
        ("the SOA's TTL", with_soa(answer(&question, &[]), 20, 30), 20),
        ("no longer than three hours", with_soa(answer(&question, &[]), 1_000_000, 1_000_000), 10_800),
        ("without a SOA", no_such_name(answer(&question, &[])), 0),
        ("nothing", answer(&question, &[]), 0),
    ];
    for (what, answer, lifetime) in table {
        assert_eq!(received(&answer, &asked).lifetime, lifetime, "{what}");
    }
}

#[test]
fn response_by_client() {
    for edns in [false, true] {
        let question = message(edns);
        let asked = asked(&question);
        let mut other = asked.clone();
        other.id = 99;
        other.question[1..4].copy_from_slice(b"wWw");
        let received = received(&answer(&question, &[60; 40]), &asked);
        let got = Message::from_vec(&received.reply(&other, 7, u16::MAX)).unwrap();
        assert_eq!((got.metadata.id, got.answers.len(), got.edns.is_some()), (99, 40, edns));
        assert!(got.metadata.recursion_available && !got.metadata.authoritative && !got.metadata.truncation);
        assert_eq!(got.queries[0].name.to_string(), "wWw.example.test.");
        assert!(got.answers.iter().all(|record| record.ttl == 53));
        let cut = received.reply(&asked, 0, 512);
        let got = Message::from_vec(&cut).unwrap();
        assert!(got.metadata.truncation && cut.len() <= 512 && cut.len() > 480, "{}", cut.len());
        assert_eq!(got.edns.is_some(), edns);
    }
    // The client cannot accept an EDNS record.
    let with = message(true);
    let without = message(false);
    let received = received(&answer(&with, &[60]), &asked(&with));
    let got = Message::from_vec(&received.reply(&asked(&without), 0, 512)).unwrap();
    assert_eq!((got.answers.len(), got.edns.is_some()), (1, false));
}

#[test]
fn additional_records_go_before_the_answer_is_cut() {
    let question = message(true);
    let mut answer = answer(&question, &[60; 5]);
    let glue = Record::from_rdata(name("glue.example.test."), 60, RData::A(A::new(192, 0, 2, 2)));
    answer.additionals = vec![glue; 60];
    let asked = asked(&question);
    let reply = received(&answer, &asked).reply(&asked, 0, 512);
    let got = Message::from_vec(&reply).unwrap();
    assert_eq!((got.answers.len(), got.additionals.len(), got.metadata.truncation), (5, 0, false));
    assert!(got.edns.is_some());
}

#[test]
fn mismatched_response_is_ignored() {
    let question = message(false);
    let asked = asked(&question);
    let good = answer(&question, &[60]);
    let changed = |change: &dyn Fn(&mut Message)| {
        let mut message = good.clone();
        change(&mut message);
        asked.matches_response(7, &message.to_vec().unwrap())
    };
    assert!(changed(&|_| {}));
    assert!(changed(&|message| message.queries[0].name = name("www.EXAMPLE.test.")));
    assert!(!changed(&|message| message.metadata.id = 8));
    assert!(!changed(&|message| message.metadata.message_type = MessageType::Query));
    assert!(!changed(&|message| message.metadata.op_code = OpCode::Notify));
    assert!(!changed(&|message| message.queries[0].name = name("ww.example.test.")));
    // 65 and 97 are upper and lower case of a letter, but different record types.
    assert!(!changed(&|message| message.queries[0].query_type = RecordType::Unknown(0x21)));
    assert!(!asked.matches_response(7, &[]));
}

#[test]
fn the_cache_is_bounded_and_forgets() {
    let question = message(false);
    let start = Instant::now();
    let asked = asked(&question);
    let mut cache = Cache::new(Duration::ZERO);
    let kept =
        |ttl: u32, since| RecursorAnswer { answer: Arc::new(received(&answer(&question, &[ttl]), &asked)), since };
    cache.put(asked.key(), kept(0, start));
    assert!(cache.get(&asked.key(), start).is_none());
    cache.put(asked.key(), kept(60, start));
    assert!(cache.get(&asked.key(), start + Duration::from_secs(59)).is_some());
    assert!(cache.get(&asked.key(), start + Duration::from_secs(60)).is_none());

    let key = |number: u32| ForwardedQuery::ours(&name(&format!("host-{number}.test.")), RecordType::A).key();
    let entry = kept(600, start);
    for number in 0..2 * cache::ENTRIES_MAX as u32 {
        cache.put(key(number), entry.clone());
    }
    assert!((cache::ENTRIES_MAX - 10..=cache::ENTRIES_MAX).contains(&cache.len()), "{}", cache.len());
    // The flood has evicted its own entries, although they live longer.
    assert!(cache.get(&asked.key(), start).is_some());
    let latest = 2 * cache::ENTRIES_MAX as u32 - 5000..2 * cache::ENTRIES_MAX as u32;
    assert!(latest.into_iter().all(|number| cache.get(&key(number), start).is_some()), "new names have room");
    cache.put(key(u32::MAX), kept(600, start + Duration::from_secs(600)));
    assert_eq!(cache.len(), 1);
}

#[test]
fn an_expired_answer_outlasts_failures_up_to_its_limit() {
    let question = message(false);
    let asked = asked(&question);
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let kept = |message: &Message, since| Some(RecursorAnswer { answer: Arc::new(received(message, &asked)), since });
    let mut failure = answer(&question, &[]);
    failure.metadata.response_code = ResponseCode::ServFail;
    let mut cache = Cache::new(Duration::from_secs(100));
    let served = |cache: &Cache, seconds| cache.get(&asked.key(), at(seconds)).map(|kept| kept.answer.is_conclusive());

    cache.record(asked.key(), kept(&answer(&question, &[60]), start), start);
    assert_eq!(served(&cache, 70), None);
    let stale = cache.fallback(&asked.key(), at(70)).unwrap().answer.reply(&asked, 70, 512);
    assert_eq!(Message::from_vec(&stale).unwrap().answers[0].ttl, 30);

    cache.record(asked.key(), kept(&failure, at(70)), at(70));
    assert_eq!([79, 80].map(|seconds| served(&cache, seconds)), [Some(true), None]);
    cache.record(asked.key(), None, at(155));
    assert_eq!([159, 160].map(|seconds| served(&cache, seconds)), [Some(true), None]);

    cache.record(asked.key(), kept(&failure, at(160)), at(160));
    assert_eq!([161, 162].map(|seconds| served(&cache, seconds)), [Some(false), None]);
    assert!(cache.fallback(&asked.key(), at(162)).is_none());
}

#[test]
fn a_denial_without_a_lifetime_is_served_only_in_an_outage() {
    let question = message(false);
    let asked = asked(&question);
    let now = Instant::now();
    for (ttls, is_kept) in [(&[][..], true), (&[0][..], false)] {
        let mut cache = Cache::new(Duration::from_secs(100));
        cache.put(
            asked.key(),
            RecursorAnswer { answer: Arc::new(received(&answer(&question, ttls), &asked)), since: now },
        );
        assert!(cache.get(&asked.key(), now).is_none());
        assert_eq!(cache.fallback(&asked.key(), now).is_some(), is_kept);
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_answer_comes_sooner_for_checks_and_in_an_outage() {
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let settings = Settings { recursors: vec![silent.local_addr().unwrap().into()], ..Settings::default() };
    let question = message(false);
    let asked = asked(&question);
    let program = Client::new(Transport::Udp, Some([127, 0, 0, 1].into()));

    for (client, waits_ms) in [(program, [1800, 1800, 100]), (Client::AGENT, [400, 400, 100])] {
        let recursors = Recursors::new(&settings, &Tasks::new());
        let answer = Arc::new(received(&answer(&question, &[1]), &asked));
        recursors.state.lock().cache.put(asked.key(), RecursorAnswer { answer, since: Instant::now() });
        for (wait_ms, is_probed) in waits_ms.into_iter().zip([false, false, true]) {
            tokio::time::sleep(Duration::from_secs(60)).await;
            if is_probed {
                recursors.probe_suspects().await;
            }
            let start = Instant::now();
            assert!(recursors.resolve(&asked, client).await.is_some());
            assert_eq!(start.elapsed().as_millis(), wait_ms);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_recent_response_is_repeated_until_its_ttl_changes() {
    let mut question = message(false);
    let start = Instant::now();
    let at = |milliseconds| start + Duration::from_millis(milliseconds);
    let kept =
        RecursorAnswer { answer: Arc::new(received(&answer(&question, &[60]), &asked(&question))), since: start };
    let mut recent = RecentResponses::default();
    tokio::time::sleep_until(at(2500)).await;
    recent.keep(&question.to_vec().unwrap(), &kept.reply(&asked(&question), 512), kept.clone(), at(2500));

    question.metadata.id += 1;
    let expected = kept.reply(&asked(&question), 512);
    for (question, time, may_recurse, expected) in [
        (&question, 2999, true, Some(expected)),
        (&question, 3000, true, None),
        (&question, 2999, false, None),
        (&message(true), 2999, true, None),
    ] {
        let mut response = Vec::new();
        let is_answered = recent.answer(&question.to_vec().unwrap(), at(time), || may_recurse, &mut response);
        assert_eq!(is_answered.then_some(response), expected, "{time} ms");
    }
}

#[test]
fn each_cached_address_comes_first() {
    let question = message(false);
    let asked = asked(&question);
    let mut answer = answer(&question, &[60; 3]);
    answer.answers.iter_mut().zip(1..).for_each(|(record, last)| record.data = RData::A(A::new(192, 0, 2, last)));
    let received = received(&answer, &asked);

    let first = |_| {
        let got = Message::from_vec(&received.reply(&asked, 0, 512)).unwrap().answers;
        assert!(answer.answers.iter().all(|record| got.contains(record)));
        got[0].data.to_string()
    };
    assert_eq!((0..200).map(first).collect::<HashSet<_>>().len(), 3);
}

#[test]
fn only_an_error_may_omit_the_question() {
    for (id, code, expected) in
        [(7, ResponseCode::Refused, true), (8, ResponseCode::Refused, false), (7, ResponseCode::NXDomain, false)]
    {
        assert_eq!(is_bare_error(&Message::error_msg(id, OpCode::Query, code).to_vec().unwrap(), 7), expected);
    }
}

#[test]
fn silent_names_leave_room_for_other_sites_and_recursors() {
    let recursors = ["127.0.0.1", "corp=127.0.0.2"].map(|text| text.parse().unwrap()).into();
    let upstreams = Upstreams::new(&Settings { recursors, ..Settings::default() });
    let fill = |site: &str| -> Vec<_> {
        let queries = (0..).map(|number| ForwardedQuery::ours(&name(&format!("n{number}.{site}.")), RecordType::A));
        queries.map_while(|asked| upstreams.route(&asked)?.shares.send(&asked, Claimant::AGENT)).collect()
    };
    let held = ["corp", "silent.example", "other.example"].map(fill);
    assert_eq!(held.each_ref().map(Vec::len), [384, 256, 128]);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn any_bytes_do_no_harm(
        damage in prop::collection::vec(any::<(u16, u8)>(), 0..6), edns in any::<bool>(), length in 0..300_usize,
        limit in 512..2000_u16, age in any::<u32>(),
    ) {
        let question = message(edns);
        let asked = asked(&question);
        let mut wire = with_soa(answer(&question, &[60; 30]), 60, 60).to_vec().unwrap();
        wire.truncate(wire.len() - length);
        for (place, byte) in damage {
            let place = usize::from(place) % wire.len();
            wire[place] = byte;
        }
        if asked.matches_response(7, &wire) && let Some(received) = RawResponse::read(wire, &asked) {
            let reply = received.reply(&asked, age, limit);
            prop_assert!(reply.len() <= usize::from(limit));
            prop_assert_eq!(&reply[..2], &[0, 7]);
        }
    }
}
