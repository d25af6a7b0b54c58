//! How much of the answers under faults the oracle has judged.

use std::{fmt, ops::AddAssign};

use serde::{Deserialize, Serialize};

use super::Expected;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Share {
    answers: usize,
    /// Those with a verdict about at least one instance or host.
    judged_answers: usize,
    /// The instances and hosts that these answers could have had.
    subjects: usize,
    judged_subjects: usize,
}

impl Share {
    /// One answer.
    pub fn of(verdicts: impl Iterator<Item = Expected> + Clone) -> Self {
        let judged_subjects = verdicts.clone().filter(|verdict| *verdict != Expected::Either).count();
        Self { answers: 1, judged_answers: judged_subjects.min(1), subjects: verdicts.count(), judged_subjects }
    }
}

impl AddAssign for Share {
    fn add_assign(&mut self, other: Self) {
        self.answers += other.answers;
        self.judged_answers += other.judged_answers;
        self.subjects += other.subjects;
        self.judged_subjects += other.judged_subjects;
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let percent = |part: usize, all: usize| (100 * part).checked_div(all).unwrap_or(100);
        let answers = percent(self.judged_answers, self.answers);
        let subjects = percent(self.judged_subjects, self.subjects);
        write!(f, "judged {answers} % of {} answers under faults, and {subjects} % of their instances", self.answers)
    }
}
