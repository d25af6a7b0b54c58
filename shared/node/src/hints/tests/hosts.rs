//! The condition of each host over time.

use std::time::Duration;

use lictor_gossip::{Member, MemberStatus, tags};
use lictor_registry::{
    model::{Index, Key},
    state::HostCondition,
};
use tokio::time::Instant;

use crate::hints::{
    hosts::{Hosts, Present, Verdicts},
    outages::Phase::{self, Outage},
};

const RECOVERY: Phase = Phase::Recovery(Index(1));

/// `+` is alive, `!` reports a failure, `r` has restarted, `f` has failed, `F` after a report, `l` has left, and the pool lacks `m`.
fn member((number, letter): (usize, char)) -> Option<Member> {
    let status = match letter {
        'm' => return None,
        'f' | 'F' => MemberStatus::Failed,
        'l' => MemberStatus::Left,
        _ => MemberStatus::Alive,
    };
    Some(Member {
        name: format!("Host-{number}"),
        address: ([10, 0, 0, 1], 8301).into(),
        tags: "!F".contains(letter).then(|| (tags::FAILURES.into(), "00000001".into())).into_iter().collect(),
        status,
        incarnation: u64::from(letter == 'r'),
    })
}

/// Each step has its second, the members, and their conditions: `-` is gone, `s` has only its last report, and `?` is left to the servers.
fn check_with(verdicts: Verdicts, steps: &[(u64, Phase, &str, &str)]) {
    let start = Instant::now();
    let mut hosts = Hosts::new(Key::new("host-0"));
    for &(second, phase, letters, expected) in steps {
        let names: Vec<Key> = (0..letters.len()).map(|number| Key::new(&format!("host-{number}"))).collect();
        let recorded = names.iter().map(|name| (name.clone(), [10, 0, 0, 1].into())).collect();
        let members: Vec<_> = letters.chars().enumerate().filter_map(member).collect();
        let present = Present { members: &members, recorded: &recorded, phase, verdicts };

        let hints = hosts.update(&present, start + Duration::from_secs(second));
        let letters = names.iter().map(|name| match hints.get(name).map(|hint| &hint.condition) {
            Some(HostCondition::Alive(failed)) if failed.is_empty() => '+',
            Some(HostCondition::Alive(_)) => '!',
            Some(HostCondition::Silent(_)) => 's',
            Some(HostCondition::Gone) => '-',
            None => '?',
        });
        assert_eq!(letters.collect::<String>(), expected, "at second {second}");
    }
}

fn check(steps: &[(u64, Phase, &str, &str)]) {
    check_with(Verdicts::All, steps);
}

#[test]
fn without_verdicts_only_the_statements_of_hosts_count() {
    for (phase, was_isolated, has_protection, expected) in [
        (Outage, false, false, "++!---"),
        (Outage, false, true, "++!?-?"),
        (Outage, true, false, "++!?-?"),
        (RECOVERY, true, false, "+?!?-?"),
    ] {
        let verdicts = Verdicts::new(phase, was_isolated, has_protection);
        let at_first = format!("{}?", &expected[..5]);
        check_with(verdicts, &[(0, Outage, "++!flm", &at_first), (10, Outage, "++!flm", expected)]);
    }
}

#[test]
fn reports_departures_and_earlier_failures_count_at_once() {
    check(&[(0, Outage, "!!f++", "+!-++"), (1, Outage, "++f!l", "++-!-")]);
}

#[test]
fn a_new_failure_counts_unless_it_is_refuted() {
    check(&[(0, Outage, "+++", "+++"), (1, Outage, "+ff", "+++"), (4, Outage, "+rf", "++-")]);
}

#[test]
fn a_restart_leaves_time_for_a_report() {
    check(&[(0, Outage, "+!f", "+!-"), (1, Outage, "+rr", "+!-"), (4, Outage, "+rr", "+++")]);
}

#[test]
fn a_missing_host_is_gone_ten_seconds_after_another_was_found() {
    check(&[
        (0, Outage, "+mm", "+??"),
        (100, Outage, "+mm", "+??"),
        (200, Outage, "+rm", "++?"),
        (209, Outage, "+rm", "++?"),
        (210, Outage, "+rm", "++-"),
        (211, Outage, "+rr", "++-"),
        (214, Outage, "+rr", "+++"),
    ]);
}

#[test]
fn many_missing_hosts_get_more_time() {
    let [members, waiting, gone] = ["m", "?", "-"].map(|letter| format!("++{}", letter.repeat(30)));
    check(&[(0, Outage, &members, &waiting), (29, Outage, &members, &waiting), (30, Outage, &members, &gone)]);
}

#[test]
fn a_change_of_the_cluster_revives_no_host() {
    check(&[
        (0, Outage, "++!f", "++!-"),
        (1, Outage, "+mmm", "++!-"),
        (2, Outage, "+rmm", "++!-"),
        (12, Outage, "+rmm", "++--"),
    ]);
}

#[test]
fn in_a_recovery_the_servers_judge_new_failures_and_those_that_a_minority_saw() {
    check(&[(0, Outage, "+f+m", "+-+?"), (1, RECOVERY, "+ffm", "+-+?"), (40, RECOVERY, "+ffm", "+-??")]);
    check(&[(0, Outage, "+ff", "+--"), (1, RECOVERY, "+rf", "+??"), (2, RECOVERY, "+rf", "++?")]);
}

#[test]
fn a_report_outlasts_a_verdict_that_does_not_count() {
    check(&[(0, Outage, "+!+", "+!+"), (1, RECOVERY, "+F+", "+!+"), (5, RECOVERY, "+F+", "+s+")]);
    check_with(Verdicts::OnlyAlive, &[(0, Outage, "+Ff", "+s?")]);
}
