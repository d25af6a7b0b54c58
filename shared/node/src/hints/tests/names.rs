//! The names that one host reports, as another one understands them.

use std::{collections::HashMap, sync::Arc, time::Duration};

use lictor_agent::OwnHealth;
use lictor_gossip::tags;
use lictor_registry::{
    model::Key,
    state::{NameDigest, UnlistedNames},
};
use tokio::time::Instant;

use super::*;
use crate::hints::{
    hosts::{Present, Verdicts},
    names::{HeardNames, Occasion, OwnNames, oldest_copy},
    outages::Phase,
};

const OUTAGE: Occasion = Occasion { phase: Some(Phase::Outage), had_leader: true, is_behind: false, oldest_copy: None };

/// A copy that gets an instance of `web` in this state, if any, at the index 2.
fn copy(is_healthy: Option<bool>) -> StateWithKeys {
    let mut copy = StateWithKeys::default();
    register(&mut copy, &host(), None, true);
    is_healthy.into_iter().for_each(|is_healthy| register(&mut copy, &host(), Some(&web("web", 80)), is_healthy));
    copy
}

fn member(services: Vec<Service>, copy: &StateWithKeys, occasion: Occasion) -> Member {
    let own = || OwnHealth { healthy: services.into_iter().map(Arc::new).collect(), ..OwnHealth::default() };
    reporting("host", MemberStatus::Alive, tags::NAMES, OwnNames::default().update(&host(), own, copy, occasion))
}

fn hear(names: &mut HeardNames, member: Member, phase: Phase, now: Instant) -> UnlistedNames {
    let present = Present { members: &[member], recorded: &HashMap::new(), phase, verdicts: Verdicts::All };
    names.update(&present, &Key::new("other"), &copy(None), false, now)
}

#[test]
fn a_host_names_the_services_that_a_copy_may_lack() {
    let plain = || web("web", 80);
    let asked = |index| Occasion { phase: None, oldest_copy: Some(Index(index)), ..OUTAGE };
    for (case, (service, in_copy, occasion, expected)) in (0..).zip([
        (plain(), Some(true), OUTAGE, false),
        (plain(), Some(true), Occasion { had_leader: false, ..OUTAGE }, true),
        (plain(), Some(false), OUTAGE, true),
        (plain(), None, OUTAGE, true),
        (plain(), None, Occasion { phase: None, ..OUTAGE }, false),
        (Service { tags: vec!["new".into()], ..plain() }, Some(true), OUTAGE, true),
        (plain(), Some(true), asked(1), true),
        (plain(), Some(true), asked(2), false),
    ]) {
        let member = member(vec![service], &copy(in_copy), occasion);
        assert_eq!(!member.tags.is_empty(), expected, "case {case}");
        let digests = expected.then(|| NameDigest::of_service(&Key::new("web"))).into_iter().collect();
        let heard = hear(&mut HeardNames::default(), member, Phase::Outage, Instant::now());
        assert_eq!(heard, UnlistedNames { digests, is_incomplete: false }, "case {case}");
    }
}

#[test]
fn an_agent_that_may_be_behind_announces_its_index() {
    for (is_behind, expected) in [(true, Some(Index(1))), (false, None)] {
        let member = member(Vec::new(), &copy(None), Occasion { is_behind, ..OUTAGE });
        assert_eq!(oldest_copy(&[member], &Key::new("other")), expected);
    }
}

#[test]
fn too_many_names_stand_for_any() {
    let many = (0..200).map(|number| Service { name: format!("s{number}").into(), ..web("web", 80) }).collect();
    let member = member(many, &copy(None), Occasion { is_behind: true, ..OUTAGE });
    assert!(hear(&mut HeardNames::default(), member, Phase::Outage, Instant::now()).is_incomplete);
}

#[test]
fn a_withdrawn_name_stays_for_a_while_unless_this_agent_has_a_leader() {
    let start = Instant::now();
    for (phase, second, expected) in [(Phase::Outage, 29, 1), (Phase::Outage, 30, 0), (Phase::Recovery(Index(1)), 1, 0)]
    {
        let mut names = HeardNames::default();
        hear(&mut names, member(vec![web("web", 80)], &copy(None), OUTAGE), Phase::Outage, start);
        let silent = member(Vec::new(), &copy(None), OUTAGE);
        hear(&mut names, silent.clone(), Phase::Outage, start);
        assert_eq!(hear(&mut names, silent, phase, start + Duration::from_secs(second)).digests.len(), expected);
    }
}
