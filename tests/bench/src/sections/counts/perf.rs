//! Counts the system calls of agents that run at their usual speed, with `perf stat`. It usually needs root.

use std::{
    io::{self, Read},
    process::{Child, Stdio},
    thread,
    time::{Duration, Instant},
};

use lictor_tests::child;

const EVENT: &str = "raw_syscalls:sys_enter";
/// perf fails if a thread ends while it attaches.
const ATTEMPTS: usize = 3;

/// The system calls of each process during `work`, and the time that they cover.
pub fn count(pids: &[u32], work: impl FnOnce() -> io::Result<()>) -> io::Result<(Vec<f64>, Duration)> {
    let mut counters = thread::scope(|scope| {
        let attaching: Vec<_> = pids.iter().map(|pid| scope.spawn(|| attach(*pid))).collect();
        attaching.into_iter().map(|thread| thread.join().expect("it returns errors")).collect::<io::Result<Vec<_>>>()
    })?;

    let start = Instant::now();
    work()?;
    let elapsed = start.elapsed();
    for counter in &mut counters {
        drop(counter.stdin.take());
    }

    let mut counts = Vec::new();
    for counter in counters {
        let printed = messages(counter)?;
        counts.push(parse(&printed).ok_or_else(|| io::Error::other(format!("perf gave no count: {printed}")))?);
    }
    Ok((counts, elapsed))
}

/// Returns once perf counts. It does so until its stdin closes.
fn attach(pid: u32) -> io::Result<Child> {
    let mut command = child::command("perf");
    command.args(["stat", "-x,", "-e", EVENT, "-p", &pid.to_string(), "--", "sh", "-c", "echo; read _"]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());

    let mut problem = String::new();
    for _ in 0..ATTEMPTS {
        let mut perf = command.spawn()?;
        if perf.stdout.as_mut().expect("stdout is a pipe").read(&mut [0])? > 0 {
            return Ok(perf);
        }
        problem = messages(perf)?;
    }
    Err(io::Error::other(format!("{command:?}: {problem}")))
}

fn messages(perf: Child) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&perf.wait_with_output()?.stderr).into_owned())
}

fn parse(printed: &str) -> Option<f64> {
    match printed.lines().find(|line| line.contains(EVENT))?.split(',').next()? {
        // The process has not run.
        "<not counted>" => Some(0.0),
        count => count.parse().ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_count_is_not_zero() {
        for (printed, expected) in [
            ("29,,raw_syscalls:sys_enter,2233376,100.00,,\n", Some(29.0)),
            ("<not counted>,,raw_syscalls:sys_enter,0,100.00,,\n", Some(0.0)),
            ("<not supported>,,raw_syscalls:sys_enter,0,100.00,,\n", None),
            ("", None),
        ] {
            assert_eq!(parse(printed), expected, "{printed}");
        }
    }
}
