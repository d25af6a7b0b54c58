//! Servers with ten million keys: memory, restart, and writes while a new server gets all keys.

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

use lictor_tests::{agent::Agent, wait};

use super::million::{cluster_with_keys, has_key, restart};
use crate::{figure::Figure, footprint::largest, sections::Effort};

const KEYS: usize = 10_000_000;
/// Time for the servers to store pending changes.
const SETTLE: Duration = Duration::from_secs(10);
/// Time limit for the new server.
const LIMIT: Duration = Duration::from_secs(300);

/// Runs the section.
pub fn run(effort: Effort, give: &mut dyn FnMut(Figure)) {
    let count = effort.choose(KEYS / 10, KEYS);
    let mut cluster = cluster_with_keys(count);
    thread::sleep(SETTLE);
    give(largest(&cluster.servers).figure("largest server"));

    let leader = cluster.leader();
    let mut joining = Agent::server("server-4", 3).joining(cluster.servers.iter().map(|server| &server.ports));
    let (longest, time) = write_until(&cluster.servers[leader], || {
        let began = Instant::now();
        joining.start();
        wait::timed("the new server has the last key", LIMIT, || has_key(&joining, count - 1));
        began.elapsed()
    });
    give(Figure::new("longest write while a new server gets all keys", longest.as_secs_f64() * 1000.0, "ms"));
    give(Figure::new("the new server has all keys", time.as_secs_f64(), "s"));

    let follower = (leader + 1) % cluster.servers.len();
    let time = restart(&mut cluster.servers[follower], count);
    give(Figure::new("a killed server has all keys again", time.as_secs_f64(), "s"));
}

/// Writes a key repeatedly, one request after the other, while `work` runs. Returns the duration of the longest write.
fn write_until<T>(server: &Agent, work: impl FnOnce() -> T) -> (Duration, T) {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let writing = scope.spawn(|| {
            let client = server.http();
            let mut longest = Duration::ZERO;
            while !is_done.load(Relaxed) {
                let began = Instant::now();
                let answer =
                    client.send("PUT", "/v1/kv/traffic", &[], b"x").unwrap_or_else(|reason| panic!("{reason}"));
                assert_eq!(answer.text(), "true");
                longest = longest.max(began.elapsed());
            }
            longest
        });
        // Also ends the writes if `work` panics.
        let ends = Ends(&is_done);
        let result = work();
        drop(ends);
        (writing.join().unwrap_or(Duration::MAX), result)
    })
}

/// Sets a flag when it is dropped.
struct Ends<'a>(&'a AtomicBool);

impl Drop for Ends<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}
