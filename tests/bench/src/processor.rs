//! Processor time of processes, from `/proc/PID/stat`, and throughput relative to it.

use std::{
    fs,
    path::PathBuf,
    thread,
    time::{Duration, Instant},
};

use lictor_tests::cluster::Cluster;

/// The unit of CPU times in `/proc`. Linux reports them
/// in this unit to programs, whatever the kernel's own tick is.
const TICK: Duration = Duration::from_millis(10);
/// Processes that use less than this share of one core are idle.
const REST_SHARE: f64 = 0.15;
/// Time over which the idle share is measured.
const REST_LOOK: Duration = Duration::from_millis(300);
/// Longest time to wait for idle processes.
const REST_LIMIT: Duration = Duration::from_secs(10);
/// Processes with a smaller share of the total are not listed.
const NAMED_SHARE: f64 = 0.02;

/// Processes whose CPU time is measured.
#[derive(Clone, Debug)]
pub struct Processes {
    named: Vec<(String, u32)>,
}

/// An amount of work and its cost.
#[derive(Clone, Debug)]
pub struct Work {
    /// Number of operations, such as responses or writes.
    pub done: f64,
    /// Elapsed time.
    pub elapsed: Duration,
    /// Processor time of each process during the work.
    spent: Vec<(String, Duration)>,
}

impl Processes {
    /// All agents of a cluster.
    pub fn of(cluster: &Cluster) -> Self {
        Self { named: cluster.agents().map(|agent| (agent.name.clone(), agent.pid())).collect() }
    }

    /// These processes, each with a name.
    pub fn all(named: &[(&str, u32)]) -> Self {
        Self { named: named.iter().map(|(name, pid)| ((*name).into(), *pid)).collect() }
    }

    /// A single process.
    pub fn one(name: &str, pid: u32) -> Self {
        Self::all(&[(name, pid)])
    }

    pub fn ids(&self) -> Vec<u32> {
        self.named.iter().map(|(_, pid)| *pid).collect()
    }

    /// Measures the processes during `work`, which returns the number of operations.
    pub fn during(&self, work: impl FnOnce() -> f64) -> Work {
        let before = self.used();
        let start = Instant::now();
        let done = work();
        let elapsed = start.elapsed();
        let after = self.used();
        let spent = self.named.iter().zip(after.iter().zip(&before));
        let spent = spent.map(|((name, _), (after, before))| (name.clone(), after.saturating_sub(*before))).collect();
        Work { done, elapsed, spent }
    }

    /// Waits until the processes are idle, up to a time limit.
    pub fn rest(&self) {
        let start = Instant::now();
        while start.elapsed() < REST_LIMIT {
            if self.during(|| idle(REST_LOOK)).share() < REST_SHARE {
                return;
            }
        }
    }

    fn used(&self) -> Vec<Duration> {
        self.named.iter().map(|(_, pid)| used(*pid)).collect()
    }
}

fn idle(time: Duration) -> f64 {
    thread::sleep(time);
    0.0
}

impl Work {
    /// Total CPU time.
    pub fn cost(&self) -> Duration {
        // A cost below the resolution counts as one tick, to avoid a division by zero.
        self.spent.iter().map(|(_, time)| *time).sum::<Duration>().max(TICK)
    }

    /// Operations per second of CPU time.
    pub fn per_cpu_second(&self) -> f64 {
        self.done / self.cost().as_secs_f64()
    }

    /// Operations per second of elapsed time.
    pub fn per_second(&self) -> f64 {
        self.done / self.elapsed.as_secs_f64()
    }

    /// Total CPU time as a share of one core.
    pub fn share(&self) -> f64 {
        self.cost().as_secs_f64() / self.elapsed.as_secs_f64()
    }

    /// Processor time of the processes whose name begins with `prefix`, as a share of one core.
    pub fn share_of(&self, prefix: &str) -> f64 {
        let spent = self.spent.iter().filter(|(name, _)| name.starts_with(prefix));
        spent.map(|(_, time)| time.as_secs_f64()).sum::<f64>() / self.elapsed.as_secs_f64()
    }

    /// Each process's share of the total, as text.
    pub fn shares(&self) -> String {
        let all = self.cost().as_secs_f64();
        let named = self.spent.iter().map(|(name, time)| (name, time.as_secs_f64() / all));
        let named = named.filter(|(_, share)| *share >= NAMED_SHARE);
        named.map(|(name, share)| format!("{name} {:.0} %", share * 100.0)).collect::<Vec<_>>().join(", ")
    }

    /// The median of several runs, by operations per second of CPU time.
    ///
    /// # Panics
    /// `runs` is empty.
    pub fn median(mut runs: Vec<Self>) -> Self {
        assert!(!runs.is_empty(), "a median of no runs");
        runs.sort_by(|left, right| left.per_cpu_second().total_cmp(&right.per_cpu_second()));
        runs.swap_remove(runs.len() / 2)
    }
}

fn used(pid: u32) -> Duration {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat"));
    let stat = stat.unwrap_or_else(|error| panic!("/proc/{pid}/stat: {error} (has the process ended?)"));
    // The process name may contain any character, the fields after it may not. The first field after the name is the
    // third of proc_pid_stat(5); utime and stime are the 14th and 15th.
    let after_name = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
    after_name.split(' ').skip(11).take(2).filter_map(|field| field.parse::<u32>().ok()).map(|ticks| ticks * TICK).sum()
}

/// The CPU time of each living thread, in milliseconds. That of a whole process has steps of 10 ms, which is more than
/// an idle host needs in a turn.
pub fn thread_times(pid: u32) -> Vec<(PathBuf, f64)> {
    let directory = format!("/proc/{pid}/task");
    let mut times = Vec::new();
    for thread in fs::read_dir(&directory).unwrap_or_else(|error| panic!("{directory}: {error}")).flatten() {
        // A thread may end at any time.
        let Ok(counters) = fs::read_to_string(thread.path().join("schedstat")) else { continue };
        let nanoseconds = counters.split(' ').next().and_then(|field| field.parse::<f64>().ok());
        times.push((thread.path(), nanoseconds.expect("schedstat begins with a number") / 1e6));
    }
    assert!(!times.is_empty(), "no thread in {directory} has the file schedstat");
    times
}

#[cfg(test)]
mod tests {
    use super::*;

    fn work(done: f64, milliseconds: &[u64]) -> Work {
        let spent = milliseconds.iter().enumerate();
        let spent = spent.map(|(number, time)| (format!("server-{number}"), Duration::from_millis(*time))).collect();
        Work { done, elapsed: Duration::from_secs(2), spent }
    }

    #[test]
    fn throughput_is_per_second_of_all_processes() {
        let work = work(1000.0, &[400, 90, 10]);
        assert_eq!(work.per_cpu_second(), 2000.0);
        assert_eq!(work.per_second(), 500.0);
        assert_eq!(work.share(), 0.25);
        assert_eq!(work.share_of("server-1"), 0.045);
        assert_eq!(work.shares(), "server-0 80 %, server-1 18 %, server-2 2 %");
    }

    #[test]
    fn the_median_is_by_cost_and_not_by_the_clock() {
        let runs = vec![work(100.0, &[1000]), work(100.0, &[100]), work(100.0, &[500])];
        assert_eq!(Work::median(runs).cost(), Duration::from_millis(500));
    }

    #[test]
    fn a_process_that_computes_is_seen_to() {
        let own = Processes::one("own", std::process::id());
        let seen = own.during(|| {
            let mut sum = 0_u64;
            let enough = used(std::process::id()) + 5 * TICK;
            while used(std::process::id()) < enough {
                sum = std::hint::black_box(sum.wrapping_add(1));
            }
            sum as f64
        });
        assert!(seen.cost() >= 5 * TICK, "{seen:?}");
    }
}
