//! The lookup policies.

use std::sync::Arc;

use lictor_registry::{
    model::{Check, Index, Locality, MAINTENANCE, Meta, Node, Service, Status},
    state::{Instance, PREFER, Requester, WHEN_UNHEALTHY},
};

use crate::{Question, resolve::select::Selector};

/// `NODE:ZONE:HEALTH`, where the health is `+`, `-`, `m` for maintenance, or `p` for protected. Also returns whether it is protected.
fn instance(text: &str, meta: &Meta, index: u64) -> (Arc<Instance>, bool) {
    let [name, zone, health] = text.split(':').collect::<Vec<_>>()[..] else { panic!("{text}") };
    let node = Arc::new(Node { name: name.into(), locality: Locality::new("r", zone), ..Node::default() });
    let status = if health == "+" { Status::Passing } else { Status::Critical };
    let check = Check { status, kind: if health == "m" { MAINTENANCE } else { "" }.into(), ..Check::default() };
    let service = Arc::new(Service { meta: meta.clone(), modify_index: Index(index), ..Service::default() });
    (Arc::new(Instance { node, service, checks: [Arc::new(check)].into(), hint: None }), health == "p")
}

fn served(instances: &[(Arc<Instance>, bool)], requester: Option<&Requester>) -> String {
    let selector = Selector { question: &Question::service("web"), query: None, rights: None, requester };
    let known = selector.select(instances.iter().map(|(instance, is_protected)| (instance, *is_protected)));
    known.served().map(|candidate| candidate.instance.node.name.as_str()).collect()
}

fn meta(prefer: &str, when_unhealthy: &str) -> Meta {
    [(PREFER.into(), prefer.into()), (WHEN_UNHEALTHY.into(), when_unhealthy.into())].into()
}

#[test]
fn policies_select_instances() {
    let requester = Requester::new("A", Locality::new("r", "1").as_deref(), &Meta::new());
    for (prefer, when_unhealthy, instances, expected) in [
        ("", "", "a:1:+ b:1:- c:2:+", "ac"),
        ("zone", "", "a:1:+ b:1:+ c:2:+", "ab"),
        ("zone", "", "a:1:+ b:1:- c:2:+", "a"),
        ("zone", "", "a:1:+ b:1:- d:1:m c:2:+", "ac"),
        ("zone", "", "b:2:+ c:3:+", "bc"),
        ("zone", "", "a:1:p b:1:p c:2:+", "abc"),
        ("node", "", "a:1:+ b:1:+", "a"),
        ("node", "", "a:1:- b:1:+ c:2:+", "bc"),
        ("rack", "", "a:1:+ c:2:+", "ac"),
        ("", "", "a:1:- b:1:-", ""),
        ("", "all", "a:1:- b:1:m c:2:-", "ac"),
        ("", "all", "a:1:- c:2:+", "c"),
        ("", "all", "a:1:- c:2:p", "c"),
        ("zone", "all", "a:1:- c:2:-", "ac"),
    ] {
        let rows: Vec<_> = instances.split(' ').map(|text| instance(text, &meta(prefer, when_unhealthy), 1)).collect();
        assert_eq!(served(&rows, Some(&requester)), expected, "{prefer} {when_unhealthy} {instances}");
    }
}

#[test]
fn nothing_is_near_an_agent_without_a_zone() {
    let rows = ["a::+", "b:2:+"].map(|text| instance(text, &meta("zone", ""), 1));
    let requester = Requester::new("a", Locality::new("r", "").as_deref(), &Meta::new());
    assert_eq!([served(&rows, Some(&requester)), served(&rows, None)], ["ab", "ab"]);
}

#[test]
fn the_last_registration_decides() {
    let requester = Requester::new("a", None, &Meta::new());
    for (index, expected) in [(1, "ab"), (3, "a")] {
        let rows = [instance("a:1:+", &meta("node", ""), index), instance("b:1:+", &Meta::new(), 2)];
        assert_eq!(served(&rows, Some(&requester)), expected);
    }
}
