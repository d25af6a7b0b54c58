//! Compares this agent's clock with the leader's.

use lictor_base::time::Time;
use lictor_doctor::{Severity, Symptom, SymptomKind};

/// A clock may differ from the leader's by this many seconds. Tokens, invitations and drains end by the clock.
const SKEW_MAX_S: u64 = 5;
const HOUR_S: u64 = 3600;

/// Compares the leader's time with this agent's before the request and after the response.
pub(super) fn symptom(before: Time, leader: Time, after: Time) -> Option<Symptom> {
    let ahead_s = before.0.saturating_sub(leader.0) / 1000;
    let behind_s = leader.0.saturating_sub(after.0) / 1000;
    let skew_s = ahead_s.max(behind_s);
    if skew_s < SKEW_MAX_S {
        return None;
    }

    let direction = if ahead_s > 0 { "ahead" } else { "behind" };
    let detail = match (skew_s + HOUR_S / 2) / HOUR_S {
        ..2 => format!("{skew_s} s {direction}"),
        hours @ 2..48 => format!("{hours} hours {direction}"),
        hours => format!("{} days {direction}", hours / 24),
    };
    let remedy = "Synchronize the clocks by NTP. If all other agents are named, the leader's clock is wrong";
    let symptom = Symptom::warning(SymptomKind::Clock, "Clocks differ from the leader's", remedy);
    Some(symptom.urgent_if(skew_s >= HOUR_S).with(detail))
}

/// Whether this is the symptom of a clock that is wrong by an hour or more.
pub(super) fn is_far_off(symptom: &Symptom) -> bool {
    symptom.kind == SymptomKind::Clock && symptom.severity == Severity::Error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_response_is_no_skew() {
        for (before, leader, after, expected) in [
            (100, 130, 160, None),
            (104, 100, 104, None),
            (107, 100, 130, Some(("7 s ahead", false))),
            (100, 190, 130, Some(("60 s behind", false))),
            (0, 7200, 1, Some(("2 hours behind", true))),
            (345_599, 0, 345_601, Some(("4 days ahead", true))),
        ] {
            let found = symptom(Time(before * 1000), Time(leader * 1000), Time(after * 1000));
            assert_eq!(found.as_ref().map(|symptom| (symptom.detail.as_str(), is_far_off(symptom))), expected);
        }
    }
}
