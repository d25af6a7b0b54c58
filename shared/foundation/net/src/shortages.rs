//! Tells the delays and failures of this process from those of a check's target.
//!
//! A run of a check is [observed](observe). Within it, a [`timeout`] does not count the time of `waiting` for this process, and an error
//! for a lack of descriptors or memory is [noted](note). Other callers of the same code get ordinary timeouts and errors.

use std::{cell::Cell, io, net::Ipv4Addr, pin::pin, time::Duration};

use lictor_base::reason::system_reason;
use lictor_sys::process::is_shortage;
use tokio::time::{Instant, error::Elapsed};

/// A timer that is this late shows that the process has not run.
pub const STALL: Duration = Duration::from_millis(500);
/// How often a timeout looks whether a wait has ended.
const RECHECK: Duration = Duration::from_millis(100);

tokio::task_local! {
    static RUN: Run;
}

#[derive(Default)]
struct Run {
    /// The total of the waits that have ended.
    waited: Cell<Duration>,
    waiting_since: Cell<Option<Instant>>,
    has_stalled: Cell<bool>,
    shortage: Cell<Option<String>>,
}

/// Returns the result of `run`, and the system's reason if this process has lacked a resource for it.
pub async fn observe<T>(run: impl Future<Output = T>) -> (T, Option<String>) {
    RUN.scope(Run::default(), async { (run.await, RUN.with(|run| run.shortage.take())) }).await
}

/// Notes an error if it means that this process or its host lacks descriptors or memory.
pub fn note(error: &io::Error) {
    if is_shortage(error) {
        note_refusal(error);
    }
}

/// Notes an error that the caller knows to be a shortage.
pub fn note_refusal(error: &io::Error) {
    let _ = RUN.try_with(|run| run.shortage.set(Some(system_reason(error))));
}

/// For a failure in a library that hides its cause: notes whether a socket can be opened.
pub(crate) fn test_descriptors() {
    let _ = RUN.try_with(|_| std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).inspect_err(note));
}

/// Awaits a resource of this process.
pub(crate) async fn waiting<T>(wait: impl Future<Output = T>) -> T {
    /// Also ends a wait that is cancelled.
    struct Wait;

    impl Drop for Wait {
        fn drop(&mut self) {
            let _ = RUN.try_with(|run| {
                run.waited.set(waited());
                run.waiting_since.set(None);
            });
        }
    }

    let _ = RUN.try_with(|run| run.waiting_since.update(|since| since.or(Some(Instant::now()))));
    let _wait = Wait;
    wait.await
}

/// How long the current run has waited so far.
fn waited() -> Duration {
    let total = |run: &Run| run.waited.get() + run.waiting_since.get().map_or_default(|since| since.elapsed());
    RUN.try_with(total).unwrap_or_default()
}

/// As that of tokio, without the time of `waiting`.
pub async fn timeout<T>(limit: Duration, work: impl Future<Output = T>) -> Result<T, Elapsed> {
    Deadline::after(limit).run(work).await
}

/// A [`timeout`] for several steps.
#[derive(Clone, Copy)]
pub struct Deadline {
    start: Instant,
    waited_before: Duration,
    limit: Duration,
}

impl Deadline {
    pub fn after(limit: Duration) -> Self {
        Self { start: Instant::now(), waited_before: waited(), limit }
    }

    pub async fn run<T>(self, work: impl Future<Output = T>) -> Result<T, Elapsed> {
        let mut work = pin!(work);
        let mut pause = self.limit.saturating_sub(self.used());
        loop {
            let start = Instant::now();
            let elapsed = match tokio::time::timeout(pause, &mut work).await {
                Ok(result) => return Ok(result),
                Err(elapsed) => elapsed,
            };
            if start.elapsed() > pause.saturating_add(STALL) {
                self.restart_after_stall();
            }

            match self.limit.saturating_sub(self.used()) {
                Duration::ZERO => return Err(elapsed),
                left => pause = left.max(RECHECK),
            }
        }
    }

    fn used(self) -> Duration {
        self.start.elapsed().saturating_sub(waited().saturating_sub(self.waited_before))
    }

    /// Nothing shows when the stall began, so all time until now counts as a wait. That happens once in a run, so that it ends on a
    /// host that stalls all the time.
    fn restart_after_stall(self) {
        let _ = RUN.try_with(|run| {
            if !run.has_stalled.replace(true) {
                run.waited.set(run.waited.get() + self.used());
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::{advance, sleep};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn only_an_observed_timeout_leaves_out_the_waits() {
        let run = |own: u32| {
            timeout(10 * SECOND, async move {
                sleep(SECOND).await;
                waiting(sleep(100 * SECOND)).await;
                sleep(own * SECOND).await;
            })
        };
        assert!(observe(run(8)).await.0.is_ok());
        assert!(observe(run(10)).await.0.is_err());
        assert!(run(0).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_wait_ends() {
        let run = timeout(10 * SECOND, async {
            let _ = tokio::time::timeout(SECOND, waiting(pending::<()>())).await;
            sleep(11 * SECOND).await;
        });
        assert!(observe(run).await.0.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_run_gets_its_time_again_after_one_stall() {
        for (stalls, expected) in [(1, true), (2, false)] {
            let run = timeout(10 * SECOND, async {
                for _ in 0..stalls {
                    advance(20 * SECOND).await;
                    sleep(SECOND).await;
                }
            });
            assert_eq!(observe(run).await.0.is_ok(), expected, "{stalls}");
        }
    }
}
