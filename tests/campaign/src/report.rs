//! Runs many schedules, and tells the user about each: one line if it passes, and everything needed to fix it if not.

use std::{
    path::Path,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::{Duration, Instant},
};

use crate::{
    installation::node::write,
    oracles::Oracle,
    run::Verdict,
    runner::{LOG_FILE, Runner, SCHEDULE_FILE},
    schedule::{Schedule, name},
    shrink,
};

/// The file in a failed run's directory that has the smallest failing schedule.
const SMALLEST_FILE: &str = "smallest.schedule";

/// Runs the named schedules, and then shrinks each failed one for at most `shrink_time`. Returns whether all passed,
/// or an error if a run had no verdict.
pub fn run_all(
    runner: &Runner,
    schedules: impl Iterator<Item = (String, Schedule)> + Send,
    shrink_time: Duration,
) -> Result<bool, String> {
    let (start, runs, broken) = (Instant::now(), AtomicUsize::new(0), AtomicUsize::new(0));
    let (failures, failed) = std::sync::mpsc::channel();
    runner.in_parallel(schedules, |(name, schedule)| {
        let (start, directory) = (Instant::now(), runner.output.join(&name));
        let verdict = runner.run(&schedule, &directory);
        let name = format!("{name} ({} s)", start.elapsed().as_secs());
        runs.fetch_add(1, Relaxed);
        match verdict {
            Ok(verdict) if verdict.violations.is_empty() => println!("passed {name}: {}", verdict.summary),
            Ok(verdict) => {
                println!("FAILED {name}\n{}", describe(&verdict, &directory));
                // The receiver outlives this thread.
                let _ = failures.send((schedule, verdict, directory));
            }
            Err(error) => {
                println!("BROKEN {name}: {error}");
                broken.fetch_add(1, Relaxed);
            }
        }
    });
    let (failed, broken): (Vec<_>, _) = (failed.try_iter().collect(), broken.into_inner());
    println!("{} runs in {} s: {} failed, {broken} broken", runs.into_inner(), start.elapsed().as_secs(), failed.len());
    for (mut schedule, verdict, directory) in failed.iter().filter(|_| !shrink_time.is_zero()).cloned() {
        schedule.steps.truncate(verdict.steps);
        println!("shrinking {} for at most {} s", directory.display(), shrink_time.as_secs());
        let smallest = smallest(runner, schedule, verdict.violations[0].oracle, &directory, shrink_time);
        let file = directory.join(SMALLEST_FILE);
        let saved = write(&file, smallest.to_string())
            .map_or_else(|error| error, |()| format!("campaign replay {}", file.display()));
        println!("\n{smallest}\n{saved}\n");
    }
    // This succeeds only if no run has left its logs.
    let _ = std::fs::remove_dir(&runner.output);
    if broken == 0 { Ok(failed.is_empty()) } else { Err(format!("{broken} runs had no verdict")) }
}

fn describe(verdict: &Verdict, directory: &Path) -> String {
    let mut text = String::new();
    for violation in &verdict.violations {
        let (oracle, detail) = (violation.oracle, violation.detail.replace('\n', "\n    "));
        text += &format!("  {}: \"{}\"\n    {detail}\n", name(&oracle), oracle.sentence());
    }
    text + &format!(
        "  the first after {} steps; {SCHEDULE_FILE}, {LOG_FILE} and the agents' logs are in {}",
        verdict.steps,
        directory.display()
    )
}

/// The logs of the smallest failure end up in `directory/smallest`.
fn smallest(runner: &Runner, schedule: Schedule, oracle: Oracle, directory: &Path, time: Duration) -> Schedule {
    let deadline = Instant::now() + time;
    let first_failing = |batch: &[Schedule]| {
        let (first, trial) = (AtomicUsize::new(usize::MAX), |at: usize| directory.join(format!("trial-{at}")));
        runner.in_parallel(batch.iter().enumerate(), |(at, schedule)| {
            let verdict = runner.run(schedule, &trial(at)).unwrap_or_default();
            if verdict.violations.iter().any(|violation| violation.oracle == oracle) {
                first.fetch_min(at, Relaxed);
            }
        });
        let first = Some(first.into_inner()).filter(|&at| at < batch.len());
        // Only the logs are lost if one of these fails.
        if let Some(at) = first {
            let _ = std::fs::remove_dir_all(directory.join("smallest"));
            let _ = std::fs::rename(trial(at), directory.join("smallest"));
            println!("  still fails with {} steps and {} features", batch[at].steps.len(), batch[at].features.len());
        }
        (0..batch.len()).for_each(|at| drop(std::fs::remove_dir_all(trial(at))));
        first
    };
    shrink::shrink(schedule, runner.jobs, first_failing, || Instant::now() < deadline)
}
