//! The names that one host reports, as another one understands them.

use std::{collections::HashMap, sync::Arc};

use lictor_agent::OwnHealth;
use lictor_gossip::tags;
use lictor_registry::{
    model::Key,
    state::{NameDigest, UnlistedNames},
};

use super::*;
use crate::hints::{
    hosts::{Present, Verdicts},
    names::{Names, report},
    outages::Phase,
};

/// A copy with an instance of `web` in this state, if any.
fn copy(is_healthy: Option<bool>) -> StateWithKeys {
    let mut copy = StateWithKeys::default();
    register(&mut copy, &host(), None, true);
    is_healthy.into_iter().for_each(|is_healthy| register(&mut copy, &host(), Some(&web("web", 80)), is_healthy));
    copy
}

fn tag_of(services: Vec<Service>, copy: &StateWithKeys, had_leader: bool) -> String {
    let own = OwnHealth { healthy: services.into_iter().map(Arc::new).collect(), ..OwnHealth::default() };
    report(&host(), &own, copy, had_leader)
}

fn hear(names: &mut Names, tag: String, phase: Phase, had_leader: bool) -> UnlistedNames {
    let members = [reporting("host", MemberStatus::Alive, tags::NAMES, tag)];
    let present = Present { members: &members, recorded: &HashMap::new(), phase, verdicts: Verdicts::All };
    names.update(&present, &Key::new("other"), &copy(None), had_leader)
}

#[test]
fn a_host_names_the_services_that_a_copy_may_lack() {
    let tagged = Service { tags: vec!["new".into()], ..web("web", 80) };
    for (service, in_copy, had_leader, expected) in [
        (web("web", 80), Some(true), true, false),
        (web("web", 80), Some(true), false, true),
        (web("web", 80), Some(false), true, true),
        (web("web", 80), None, true, true),
        (tagged, Some(true), true, true),
    ] {
        let tag = tag_of(vec![service], &copy(in_copy), had_leader);
        assert_eq!(!tag.is_empty(), expected, "{in_copy:?} {had_leader}");
        let digests = expected.then(|| NameDigest::of_service(&Key::new("web"))).into_iter().collect();
        let heard = hear(&mut Names::default(), tag, Phase::Outage, true);
        assert_eq!(heard, UnlistedNames { digests, is_incomplete: false });
    }
}

#[test]
fn a_copy_from_a_file_denies_names_only_if_all_hosts_have_named_theirs() {
    for (host_had_leader, expected) in [(true, true), (false, false)] {
        let tag = tag_of(Vec::new(), &copy(None), host_had_leader);
        assert_eq!(hear(&mut Names::default(), tag, Phase::Outage, false).is_incomplete, expected);
    }
}

#[test]
fn too_many_names_stand_for_any() {
    let many = (0..200).map(|number| Service { name: format!("s{number}").into(), ..web("web", 80) }).collect();
    assert!(hear(&mut Names::default(), tag_of(many, &copy(None), true), Phase::Outage, true).is_incomplete);
}

#[test]
fn a_name_stays_until_this_agent_has_a_leader() {
    let mut names = Names::default();
    hear(&mut names, tag_of(vec![web("web", 80)], &copy(None), true), Phase::Outage, true);
    assert_eq!(hear(&mut names, String::new(), Phase::Outage, true).digests.len(), 1);
    assert_eq!(hear(&mut names, String::new(), Phase::Recovery(Index(1)), true), UnlistedNames::default());
}
