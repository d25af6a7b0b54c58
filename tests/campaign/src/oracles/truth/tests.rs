//! One server (0) and three sidecars. The sidecar 1 is asked at second 100 about the instances of 2, and has had them since second 1.

use std::sync::Weak;

use super::{
    Expected::{Absent, Doubted, Either, Present, Undenied},
    *,
};
use crate::timeline::{
    Member, Time,
    Trouble::{Cut, Down, Impaired, Isolated, Lagging},
};

/// A trouble that lasts until the end.
const OPEN: u64 = 1000;

fn span(from: u64, to: u64) -> Span {
    Span { from: Time::from_secs(from), to: Time::from_secs(to) }
}

/// The verdicts about the steady instance, the changing one, and the role. The last two have got `value` at second 60.
fn verdicts(troubles: &[(Trouble, u64, u64)], value: bool, registered: u64) -> [Expected; 3] {
    let member = |at| Member {
        name: String::new(),
        datacenter: 0,
        is_server: at == 0,
        address: Some([10, 0, 0, 1].into()),
        is_retired: false,
        is_established: true,
        engine: Weak::new(),
    };
    let mut timeline = Timeline::new(false);
    timeline.members = (0..4).map(member).collect();
    troubles.iter().for_each(|(trouble, from, to)| timeline.record_span(*trouble, span(*from, *to)));

    let mut facts = HostFacts::default();
    facts.is_registered.record(true, span(registered, registered), true);
    facts.is_healthy.record(value, span(60, 60), true);
    facts.is_primary.record(value, span(60, 60), true);

    let truth = Truth { timeline: &timeline, is_protected: false, may_be_empty: false, has_former_agents: false };
    let asked = Asked { agent: 1, span: span(100, 100), seen: Some(span(1, 35)), is_current: false };
    [truth.steady(asked, 2, &facts), truth.changing(asked, 2, &facts), truth.role(asked, 2, &facts)]
}

#[test]
fn the_verdicts_depend_on_who_reaches_whom() {
    let no_server = (Down(0), 40, OPEN);
    for (troubles, if_true, if_false) in [
        (&[][..], [Present; 3], [Present, Doubted, Absent]),
        (&[no_server], [Present, Either, Present], [Present, Doubted, Absent]),
        (&[no_server, (Down(1), 45, 50)], [Present, Either, Present], [Present, Doubted, Absent]),
        (&[(Lagging(1), 40, OPEN)], [Present, Either, Either], [Present, Either, Absent]),
        (&[(Cut(0, 2), 40, OPEN)], [Either; 3], [Either, Either, Absent]),
        (&[(Isolated(1), 40, OPEN)], [Present, Either, Either], [Present, Either, Either]),
        (&[(Down(2), 75, OPEN)], [Absent; 3], [Absent; 3]),
        (&[no_server, (Down(2), 75, OPEN)], [Doubted, Doubted, Absent], [Doubted, Doubted, Absent]),
        (&[no_server, (Down(2), 95, OPEN)], [Either; 3], [Either, Either, Absent]),
        (&[no_server, (Down(2), 75, OPEN), (Down(3), 75, OPEN)], [Either; 3], [Either, Either, Absent]),
        (&[(Down(1), 90, 99)], [Either; 3], [Either; 3]),
    ] {
        assert_eq!([verdicts(troubles, true, 0), verdicts(troubles, false, 0)], [if_true, if_false], "{troubles:?}");
    }
}

#[test]
fn a_host_that_has_left_and_returned_without_servers_is_not_denied() {
    let troubles = [(Down(2), 36, 50), (Impaired(2), 36, 50), (Down(0), 40, OPEN)];
    assert_eq!(verdicts(&troubles, true, 51)[0], Undenied);
}

#[test]
fn a_fact_is_unknown_while_a_change_may_be_on_its_way() {
    let mut fact = Fact::default();
    fact.record(true, span(1, 2), true);
    fact.record(false, span(10, 11), false);
    fact.record(false, span(20, 21), true);
    let known = [0, 5, 10, 15, 25].map(|second| fact.since(span(second, second)).map(|(value, _)| value));
    assert_eq!(known, [None, Some(true), None, None, Some(false)]);
}

#[test]
fn a_settled_fact_holds_until_a_change_begins() {
    let mut fact = Fact::settled(true, Time::ZERO);
    fact.record(true, span(5, 6), false);
    fact.record(false, span(10, 11), false);
    assert_eq!([1, 7, 10].map(|second| fact.unchanged(span(second, second))), [Some(true), Some(true), None]);
}
