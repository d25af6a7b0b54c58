//! One run, inside its own namespaces: sets up the installation, performs the steps, and consults the oracles in every
//! calm period. Its progress goes to the standard output.

use std::{path::Path, thread, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{
    actions,
    installation::Installation,
    oracles::{self, Oracle, Violation, resources},
    programs::Programs,
    schedule::{Action, Schedule, Step},
    timeline::{Time, clock, now},
};

/// Clients run for this long before the first step and after the end of the faults.
const UNDISTURBED: Duration = Duration::from_millis(1500);

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Verdict {
    /// Empty if the run has passed.
    pub violations: Vec<Violation>,
    /// The number of steps that were begun.
    pub steps: usize,
    /// What the oracles have judged in the last calm period.
    pub summary: String,
}

fn log(line: impl std::fmt::Display) {
    println!("{} {line}", clock(now()));
}

pub fn run(schedule: &Schedule, programs: Programs, directory: &Path) -> Verdict {
    let mut run = Run {
        installation: Installation::new(schedule.clone(), programs, directory),
        start: now(),
        verdict: Verdict::default(),
    };
    if let Err(violation) = run.all_steps(&schedule.steps) {
        run.verdict.violations.push(violation);
    }
    run.verdict.violations.iter().for_each(log);
    run.verdict
}

struct Run {
    installation: Installation,
    start: Time,
    verdict: Verdict,
}

impl Run {
    fn all_steps(&mut self, steps: &[Step]) -> Result<(), Violation> {
        log("setting up");
        self.installation.set_up()?;
        self.calm();
        if self.verdict.violations.is_empty() {
            actions::prepare(&mut self.installation)?;
            self.installation.shared.resume();
            thread::sleep(UNDISTURBED);
        }
        let last = steps.last().is_none_or(|step| step.action != Action::Calm).then_some(Step::of(Action::Calm));
        for step in steps.iter().copied().chain(last) {
            if !self.verdict.violations.is_empty() {
                break;
            }
            self.verdict.steps += 1;
            self.installation.shared.resume();
            log(step);
            log(format_args!("  {}", actions::perform(&mut self.installation, step)?));
            resources::processes(&mut self.installation)?;
            if step.action == Action::Calm {
                thread::sleep(UNDISTURBED);
                self.calm();
            }
        }
        Ok(())
    }

    /// Pauses the clients, and consults all oracles.
    fn calm(&mut self) {
        let installation = &mut self.installation;
        installation.shared.pause();
        let mut violations = oracles::wait_for_convergence(installation);
        let has_converged = violations.is_empty();
        let (judged, summary) = installation.shared.judge(installation);
        // What an installation holds is final only if it has converged.
        violations
            .extend(judged.into_iter().filter(|violation| has_converged || violation.oracle != Oracle::Procedures));
        violations.extend(resources::judge(installation, now() - self.start));
        log(format_args!("  judged {summary}"));
        installation.timeline().forget();
        installation.calm_since = now();
        (self.verdict.violations, self.verdict.summary) = (violations, summary);
    }
}
