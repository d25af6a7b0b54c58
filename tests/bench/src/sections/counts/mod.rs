//! The instructions and system calls of one operation, against those in [`recorded`]. Unlike times, these counts show a
//! change of a tenth on any machine.

mod callgrind;
mod operation;
mod perf;
mod recorded;
mod subject;

use std::{fs, io, path::Path, process, thread, time::Duration};

use lictor_tests::{binary, child, command::succeeded};

use self::{
    callgrind::Callgrind,
    recorded::{IDLE_SYSTEM_CALLS, OPERATIONS},
    subject::Subject,
};
use crate::{figure::Figure, report::number, sections::Effort};

/// The budget, as a multiple of the recorded count.
const GROWTH: f64 = 1.1;
const IDLE_TIME: Duration = Duration::from_secs(10);
/// Agents at their usual speed get this many times the rounds.
const NATIVE_FACTOR: usize = 6;

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let program = effort.counted.map_or_else(|| binary::optimized("release", "lictor"), Path::to_owned);
    use_two_processors();

    for pass in [system_calls, instructions] {
        // Each run has a new cluster, because chance decides which server the sidecar follows.
        let runs: io::Result<Vec<Vec<Figure>>> = (0..effort.runs()).map(|_| pass(&program)).collect();
        let runs = runs.unwrap_or_else(|error| panic!("{error}"));
        for row in 0..runs[0].len() {
            give(median(runs.iter().map(|run| run[row].clone()).collect()));
        }
    }
}

/// Restricts this thread and its future children. An agent with more processors has more threads to wake.
fn use_two_processors() {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_else(|error| panic!("/proc/self/status: {error}"));
    let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap_or_default();
    let list = first_two(allowed.trim()).expect("the counts need two processors");
    succeeded(child::command("taskset").args(["-p", "-c", &list, &process::id().to_string()]));
}

/// Shortens a list of processors such as `0,4-7`.
fn first_two(list: &str) -> Option<String> {
    let mut processors: Vec<u32> = Vec::new();
    for range in list.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        processors.extend(first.parse::<u32>().ok()?..=last.parse().ok()?);
    }
    let [first, second] = processors.first_chunk()?;
    Some(format!("{first},{second}"))
}

fn system_calls(program: &Path) -> io::Result<Vec<Figure>> {
    const UNIT: &str = "system calls";

    let subject = Subject::start(program)?;
    let (idle, idle_time) = perf::count(&subject.pids(), || {
        thread::sleep(IDLE_TIME);
        Ok(())
    })?;
    let mut figures = vec![figure("an idle second", &idle, idle_time.as_secs_f64(), UNIT, IDLE_SYSTEM_CALLS)];

    for operation in &OPERATIONS {
        let rounds = operation.rounds * NATIVE_FACTOR;
        let mut callers = subject.callers(operation)?;
        let (mut counts, time) = perf::count(&subject.involved(operation), || callers.perform(rounds))?;
        for (count, idle) in counts.iter_mut().zip(&idle) {
            *count -= idle * time.div_duration_f64(idle_time);
        }

        let requests = (rounds * operation.callers) as f64;
        figures.push(figure(&operation.name(), &counts, requests, UNIT, operation.system_calls));
    }
    subject.finish();
    Ok(figures)
}

fn instructions(program: &Path) -> io::Result<Vec<Figure>> {
    let callgrind = Callgrind::prepare(program)?;
    let subject = Subject::start(&callgrind.wrapper())?;
    callgrind.begin(&subject.pids())?;

    let mut figures = Vec::new();
    for operation in &OPERATIONS {
        let mut callers = subject.callers(operation)?;
        let counts = callgrind.count(&subject.involved(operation), || callers.perform(operation.rounds))?;

        let requests = (operation.rounds * operation.callers) as f64;
        figures.push(figure(&operation.name(), &counts, requests, "instructions", operation.instructions.into()));
    }
    subject.finish();
    Ok(figures)
}

/// The cost of one of `done` operations. `counts` has the order of [`Subject::pids`].
fn figure(what: &str, counts: &[f64], done: f64, unit: &str, recorded: f64) -> Figure {
    let total: f64 = counts.iter().sum();
    let shares = ["sidecar", "leader"].iter().zip(counts);
    let shares: Vec<_> = shares.map(|(role, count)| format!("{role} {:.0} %", 100.0 * count / total)).collect();
    let figure = Figure { reference: Some(recorded), ..Figure::new(what, total / done, unit).noted(shares.join(", ")) };

    // The recorded counts say nothing about another instruction set.
    if cfg!(target_arch = "x86_64") { figure.at_most(GROWTH * recorded) } else { figure }
}

fn median(mut runs: Vec<Figure>) -> Figure {
    runs.sort_by(|left, right| left.value.total_cmp(&right.value));
    let all: Vec<String> = runs.iter().map(|run| number(run.value)).collect();
    let middle = runs.swap_remove(runs.len() / 2);
    let note = format!("{}; all: {}", middle.note, all.join(" / "));
    middle.noted(note)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_processors_are_chosen() {
        for (list, expected) in [("0-63", Some("0,1")), ("2,6-7", Some("2,6")), ("3", None), ("", None)] {
            assert_eq!(first_two(list).as_deref(), expected, "{list}");
        }
    }
}
