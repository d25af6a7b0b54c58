//! Runs many schedules, and tells the user about each: one line if it passes, and everything needed to fix it if not.

use std::{
    env,
    path::Path,
    sync::{
        atomic::{AtomicUsize, Ordering::Relaxed},
        mpsc,
    },
    time::{Duration, Instant},
};

use crate::{
    installation::node::write,
    oracles::{Oracle, truth::Share},
    programs::Programs,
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
    let start = Instant::now();
    let runs = AtomicUsize::new(0);
    let broken = AtomicUsize::new(0);
    println!("running {} at a time; the logs are in {}", runner.jobs, runner.output.display());
    let (failures, failed) = mpsc::channel();
    let (shares, all_shares) = mpsc::channel();
    runner.in_parallel(schedules, |(name, schedule)| {
        let start = Instant::now();
        let directory = runner.output.join(&name);
        let verdict = runner.run(&schedule, &directory);
        let skipped = verdict.as_ref().map_or(0, |verdict| verdict.skipped);
        let name =
            format!("{name} ({} s, {skipped} of {} steps skipped)", start.elapsed().as_secs(), schedule.steps.len());
        runs.fetch_add(1, Relaxed);
        // The receivers outlive this thread.
        let _ = shares.send(verdict.as_ref().map_or_default(|verdict| verdict.share));
        match verdict {
            Ok(verdict) if verdict.violations.is_empty() => {
                println!("passed {name}: {}; {}", verdict.share, verdict.summary)
            }
            Ok(verdict) => {
                println!("FAILED {name}\n{}", describe(&verdict, &directory));
                let _ = failures.send((schedule, verdict, directory));
            }
            Err(error) => {
                println!("BROKEN {name}: {error}");
                broken.fetch_add(1, Relaxed);
            }
        }
    });
    let failed: Vec<_> = failed.try_iter().collect();
    let broken = broken.into_inner();
    println!("{} runs in {} s: {} failed, {broken} broken", runs.into_inner(), start.elapsed().as_secs(), failed.len());
    let mut share = Share::default();
    all_shares.try_iter().for_each(|own| share += own);
    println!("the oracle of lookups and health has {share}");
    for (mut schedule, verdict, directory) in failed.iter().filter(|_| !shrink_time.is_zero()).cloned() {
        schedule.steps.truncate(verdict.steps);
        println!("shrinking {} for at most {} s", directory.display(), shrink_time.as_secs());
        let deadline = Instant::now() + shrink_time;
        let smallest = smallest(runner, schedule, verdict.violations[0].oracle, &directory, deadline);
        if Instant::now() >= deadline {
            println!("  out of time: replay the result to shrink it further");
        }
        let file = directory.join(SMALLEST_FILE);
        let saved =
            write(&file, smallest.to_string()).map_or_else(|error| error, |()| replay_command(&runner.programs, &file));
        println!("\n{smallest}\n{saved}\n");
    }
    // This succeeds only if no run has left its logs.
    let _ = std::fs::remove_dir(&runner.output);
    if broken == 0 { Ok(failed.is_empty()) } else { Err(format!("{broken} runs had no verdict")) }
}

fn replay_command(programs: &Programs, file: &Path) -> String {
    let own = env::current_exe().unwrap_or_else(|_| "campaign".into());
    let previous = programs.previous.as_ref().map(|program| format!(" --previous {}", program.display()));
    let own = own.display();
    let file = file.display();
    let tested = programs.tested.display();
    format!("{own} replay {file} --program {tested}{}", previous.unwrap_or_default())
}

fn describe(verdict: &Verdict, directory: &Path) -> String {
    let mut text = String::new();
    for violation in &verdict.violations {
        let oracle = violation.oracle;
        let detail = violation.detail.replace('\n', "\n    ");
        text += &format!("  {}: \"{}\"\n    {detail}\n", name(&oracle), oracle.sentence());
    }
    text + &format!(
        "  the first after {} steps; {SCHEDULE_FILE}, {LOG_FILE} and the agents' logs are in {}",
        verdict.steps,
        directory.display()
    )
}

/// The logs of the smallest failure end up in `directory/smallest`.
fn smallest(runner: &Runner, schedule: Schedule, oracle: Oracle, directory: &Path, deadline: Instant) -> Schedule {
    let logs = directory.join("smallest");
    let first_failing = |batch: &[Schedule]| {
        let first = AtomicUsize::new(usize::MAX);
        let trial = |at: usize| directory.join(format!("trial-{at}"));
        runner.in_parallel(batch.iter().enumerate(), |(at, schedule)| {
            let verdict = runner.run(schedule, &trial(at)).unwrap_or_default();
            if verdict.violations.iter().any(|violation| violation.oracle == oracle) {
                first.fetch_min(at, Relaxed);
            }
        });
        let first = Some(first.into_inner()).filter(|&at| at < batch.len());
        // Only the logs are lost if one of these fails.
        if let Some(at) = first {
            let _ = std::fs::remove_dir_all(&logs);
            let _ = std::fs::rename(trial(at), &logs);
            let steps = batch[at].steps.len();
            let features = batch[at].features.len();
            let clients = batch[at].clients.len();
            println!("  still fails with {steps} steps, {features} features and {clients} clients: {}", logs.display());
        }
        (0..batch.len()).for_each(|at| drop(std::fs::remove_dir_all(trial(at))));
        first
    };
    shrink::shrink(schedule, runner.jobs, first_failing, || Instant::now() < deadline)
}
