//! The roles that one host reports, as another one understands them.

use lictor_gossip::tags;
use lictor_registry::model::{CheckTag, Key};

use super::*;
use crate::hints::{
    hosts::{Present, Verdicts},
    outages::Phase::{self, Outage},
    roles::{HeardRoles, OwnRoles, first_tag, is_unconfirmed},
};

const RECOVERY: Phase = Phase::Recovery(Index(1));

fn primary(result: Option<Status>) -> CheckTag {
    CheckTag { name: "primary".into(), result }
}

fn copy(result: Status, is_alive: bool) -> StateWithKeys {
    let mut copy = StateWithKeys::default();
    register(&mut copy, &host(), None, is_alive);
    let check = Check { id: "role".into(), service_id: "web".into(), origin: Origin::Agent, ..Check::default() };
    let checks = vec![Check { status: Status::Passing, tag: Some(Box::new(primary(Some(result)))), ..check }];
    let registration = Registration { node: host(), service: Some(web("web", 80)), checks, skip_node_update: false };
    apply(&mut copy, &Command::Register(Box::new(registration)));
    copy
}

fn member(own: &mut OwnRoles, result: Option<Status>, copy: &StateWithKeys, phase: Option<Phase>) -> Member {
    let tag = own.update(&host(), [(&web("web", 80), &primary(result))].into_iter(), copy, phase);
    reporting("host", MemberStatus::Alive, tags::ROLES, tag)
}

#[test]
fn a_report_is_unconfirmed_from_an_outage_or_a_lasting_difference_until_the_servers_agree() {
    use Status::{Critical, Passing};
    let mut own = OwnRoles::default();
    for (step, (phase, result, recorded, is_alive, expected)) in (0..).zip([
        (None, None, Passing, true, true),
        (None, Some(Critical), Critical, true, false),
        (None, Some(Passing), Critical, true, false),
        (Some(Outage), Some(Passing), Passing, true, true),
        (Some(RECOVERY), Some(Passing), Passing, false, true),
        (Some(RECOVERY), Some(Critical), Passing, true, true),
        (None, None, Passing, true, true),
        (None, Some(Passing), Passing, true, false),
        (None, Some(Critical), Passing, true, false),
        (None, Some(Critical), Passing, true, false),
        (None, Some(Critical), Passing, true, false),
        (None, Some(Critical), Passing, true, true),
    ]) {
        let member = member(&mut own, result, &copy(recorded, is_alive), phase);
        assert_eq!(is_unconfirmed(&member.tags), expected, "step {step}");
    }
}

#[test]
fn only_a_running_host_gives_a_role() {
    use MemberStatus::{Alive, Failed};
    let recorded = [(Key::new("host"), [10, 0, 0, 1].into())].into();
    // The result is the number of held roles, and whether they are given.
    for (phase, own_phase, status, result, expected) in [
        (Outage, None, Some(Alive), Some(Status::Passing), Some((1, true))),
        (Outage, None, Some(Alive), None, Some((0, true))),
        (Outage, None, Some(Failed), Some(Status::Passing), Some((1, false))),
        (Outage, None, None, Some(Status::Passing), Some((0, false))),
        (RECOVERY, Some(Outage), Some(Alive), Some(Status::Passing), Some((1, true))),
        (RECOVERY, None, Some(Alive), Some(Status::Passing), None),
    ] {
        let member = member(&mut OwnRoles::default(), result, &copy(Status::Passing, true), own_phase);
        let members = Vec::from_iter(status.map(|status| Member { status, ..member }));
        let present = Present { members: &members, recorded: &recorded, phase, verdicts: Verdicts::All };
        let hint = HeardRoles::default().without_leader(&present, None).remove(&Key::new("host"));
        assert_eq!(hint.map(|hint| (hint.held.len(), hint.may_give)), expected, "{phase:?} {status:?}");
    }
}

#[test]
fn a_withdrawal_outlasts_the_start_of_its_agent() {
    let (tag, value) = first_tag();
    let starting = [reporting("host", MemberStatus::Alive, &tag, value)];
    let mut heard = HeardRoles::default();
    assert!(heard.with_leader(&starting).is_empty());

    let demoted = member(&mut OwnRoles::default(), Some(Status::Critical), &copy(Status::Passing, true), None);
    let withdrawal = heard.with_leader(&[demoted]);
    assert_eq!((withdrawal.len(), heard.with_leader(&starting)), (1, withdrawal));
}
