//! One run, inside its own namespaces: sets up the installation, performs the steps, and consults the oracles in every
//! calm period. Its progress goes to the standard output.

use std::{path::Path, thread, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{
    actions::{self, Outcome},
    installation::Installation,
    oracles::{self, Violation, resources, restarts, truth::Share},
    programs::Programs,
    schedule::{Action, Feature, Schedule, Step},
    timeline::{Time, clock, now},
};

/// Clients run for this long before the first step and after the end of the faults.
const UNDISTURBED: Duration = Duration::from_millis(1500);

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Verdict {
    /// Empty if the run has passed.
    pub violations: Vec<Violation>,
    /// The number of steps up to the first violation.
    pub steps: usize,
    /// The number of skipped steps, which were impossible at their time.
    pub skipped: usize,
    /// What the oracles have judged in the last calm period.
    pub summary: String,
    pub share: Share,
}

fn log(line: impl std::fmt::Display) {
    println!("{} {line}", clock(now()));
}

pub fn run(schedule: &Schedule, programs: Programs, directory: &Path) -> Verdict {
    let mut run = Run {
        installation: Installation::new(schedule.clone(), programs, directory),
        start: now(),
        steps: 0,
        verdict: Verdict::default(),
    };
    if let Err(violations) = run.all_steps(&schedule.steps) {
        run.record(violations);
    }
    run.verdict
}

struct Run {
    installation: Installation,
    start: Time,
    /// The number of started steps.
    steps: usize,
    verdict: Verdict,
}

impl Run {
    /// An error ends the run: the installation does not work. After other violations it continues, so that they hide nothing.
    fn all_steps(&mut self, steps: &[Step]) -> Result<(), Vec<Violation>> {
        log("setting up");
        self.installation.set_up()?;
        self.calm()?;
        actions::prepare(&mut self.installation)?;
        self.installation.shared.resume();
        thread::sleep(UNDISTURBED);
        let last = steps.last().is_none_or(|step| step.action != Action::Calm).then_some(Step::of(Action::Calm));
        for step in steps.iter().copied().chain(last) {
            self.steps = steps.len().min(self.steps + 1);
            self.installation.shared.resume();
            log(step);
            let outcome = actions::perform(&mut self.installation, step)?;
            log(format_args!("  {outcome}"));
            self.verdict.skipped += usize::from(matches!(outcome, Outcome::Skipped(_)));
            resources::processes(&mut self.installation)?;
            if step.action == Action::Calm {
                thread::sleep(UNDISTURBED);
                self.calm()?;
            }
        }
        Ok(())
    }

    /// Pauses the clients, and consults all oracles.
    fn calm(&mut self) -> Result<(), Vec<Violation>> {
        let installation = &mut self.installation;
        installation.shared.pause();
        actions::register_again(installation)?;
        let mut unconverged = oracles::wait_for_convergence(installation);
        if unconverged.is_empty() && self.steps > 0 && installation.schedule.has(Feature::CalmRestarts) {
            let choice = self.steps.wrapping_add(installation.schedule.seed as usize);
            restarts::judge(installation, choice)?;
            unconverged = oracles::wait_for_convergence(installation);
        }
        let (mut violations, summary) = installation.shared.judge(installation);
        violations.extend(resources::judge(installation, now() - self.start));
        log(format_args!("  judged {summary}"));
        installation.timeline().forget();
        installation.calm_since = now();
        self.verdict.summary = summary;
        self.verdict.share = installation.shared.share();
        if !unconverged.is_empty() {
            return Err([unconverged, violations].concat());
        }
        self.record(violations);
        Ok(())
    }

    /// Keeps the violations that are not repetitions of earlier ones with other numbers.
    fn record(&mut self, violations: Vec<Violation>) {
        let words = |violation: &Violation| violation.detail.replace(|letter: char| letter.is_ascii_digit(), "");
        for violation in violations {
            log(&violation);
            if self.verdict.violations.is_empty() {
                self.verdict.steps = self.steps;
            }
            if self.verdict.violations.iter().all(|earlier| words(earlier) != words(&violation)) {
                self.verdict.violations.push(violation);
            }
        }
    }
}
