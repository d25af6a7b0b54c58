//! Coalesces identical requests: any number of callers share one request.
//!
//! A caller that arrives while a request is in flight cannot use its response, which may be older than the call. It
//! shares the *next* request with all other callers that arrive in the meantime. So at most one request is in flight,
//! and a caller waits for at most two. Requests run in their own tasks, so a caller that gives up does not affect the
//! others. The request is a [`SharedRequest`]; the most frequent one is the read barrier (see `forward`).
//!
//! Callers that ask in a loop would form two groups that take turns, and each call would wait for two requests. Under
//! sustained load, the next request therefore waits until the callers of the previous one are back. Single callers and
//! bursts are never delayed.

use std::{future::Future, sync::Arc, time::Duration};

use lictor_base::tasks::Tasks;
use lictor_telemetry::traces::{self, Span, SpanContext, SpanKind};
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

/// Load is sustained after this many consecutive requests ...
const BUSY_REQUESTS: usize = 8;
/// ... with at least this many concurrent callers.
const BUSY_CALLERS: usize = 8;
/// The longest wait for returning callers. After a timeout, the count of busy requests restarts.
const GATHER_LIMIT: Duration = Duration::from_millis(1);

/// A request that can be repeated. It must always complete, for example because of a timeout.
pub trait SharedRequest: Send + Sync + 'static {
    /// The response that all callers receive.
    type Output: Clone + Send + 'static;
    /// The name of its span in a trace.
    const NAME: &'static str;

    /// Sends one request.
    fn ask(&self) -> impl Future<Output = Self::Output> + Send;
}

/// Shares the responses to one question among its callers.
pub struct Coalesce<Q: SharedRequest> {
    tasks: Tasks,
    question: Q,
    queue: Mutex<Queue<Q::Output>>,
    /// Notified when the expected callers are waiting.
    gathered: Notify,
}

/// Holds one entry for each waiting caller. The limits on callers bound its length.
struct Queue<A> {
    /// The waiting callers, each with its trace span.
    waiting: Vec<(oneshot::Sender<A>, Option<SpanContext>)>,
    is_sending: bool,
    /// The number of callers for which the next request waits.
    expected: usize,
}

impl<Q: SharedRequest> Coalesce<Q> {
    /// Creates a coalescer for `question`, which runs in short tasks of `tasks`.
    pub fn new(question: Q, tasks: Tasks) -> Arc<Self> {
        let queue = Mutex::new(Queue { waiting: Vec::new(), is_sending: false, expected: 0 });
        Arc::new(Self { tasks, question, queue, gathered: Notify::new() })
    }

    /// The repeated request.
    pub fn question(&self) -> &Q {
        &self.question
    }

    /// Returns the response to a request sent after this call, or `None` if the process stops first. Cancel-safe.
    pub async fn ask(self: &Arc<Self>) -> Option<Q::Output> {
        let (sender, receiver) = oneshot::channel();
        let first = {
            let mut queue = self.queue();
            queue.waiting.push((sender, traces::current()));
            if queue.waiting.len() == queue.expected {
                self.gathered.notify_waiters();
            }
            !std::mem::replace(&mut queue.is_sending, true)
        };
        if first {
            self.tasks.spawn_cancellable(SenderTask { shared: self.clone(), has_finished: false }.run());
        }
        receiver.await.ok()
    }

    /// Waits until this many callers are waiting. Returns false after [`GATHER_LIMIT`].
    async fn gather(&self, callers: usize) -> bool {
        let gathered = {
            let mut queue = self.queue();
            if queue.waiting.len() >= callers {
                return true;
            }
            queue.expected = callers;
            self.gathered.notified()
        };
        timeout(GATHER_LIMIT, gathered).await.is_ok()
    }

    fn queue(&self) -> MutexGuard<'_, Queue<Q::Output>> {
        self.queue.lock()
    }
}

/// The task that sends the requests. When it ends, for whatever reason, no caller is left waiting for it.
struct SenderTask<Q: SharedRequest> {
    shared: Arc<Coalesce<Q>>,
    has_finished: bool,
}

impl<Q: SharedRequest> SenderTask<Q> {
    async fn run(mut self) {
        let mut busy_requests = 0;
        loop {
            let callers = {
                let mut queue = self.shared.queue();
                queue.waiting.retain(|(caller, _)| !caller.is_closed());
                if queue.waiting.is_empty() {
                    queue.is_sending = false;
                    self.has_finished = true;
                    return;
                }
                std::mem::take(&mut queue.waiting)
            };

            let span = Span::of(callers.iter().filter_map(|(_, span)| *span), SpanKind::Internal, Q::NAME);
            let answer = span.around(self.shared.question.ask()).await;
            drop(span);

            let concurrent = callers.len() + self.shared.queue().waiting.len();
            for (caller, _) in callers {
                // An error means that the caller gave up and dropped its receiver.
                let _ = caller.send(answer.clone());
            }

            if concurrent < BUSY_CALLERS {
                busy_requests = 0;
            } else if busy_requests < BUSY_REQUESTS {
                busy_requests += 1;
            } else if !self.shared.gather(concurrent).await {
                busy_requests = 0;
            }
        }
    }
}

impl<Q: SharedRequest> Drop for SenderTask<Q> {
    fn drop(&mut self) {
        // After a normal end, another task may already be serving new callers.
        if !self.has_finished {
            let mut queue = self.shared.queue();
            queue.waiting.clear();
            queue.is_sending = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures_util::future::join_all;
    use tokio::{
        sync::Semaphore,
        time::{Instant, sleep},
    };

    use super::*;

    /// Answers with the number of times it was asked, once per permit.
    struct Counted {
        asked: AtomicU64,
        permits: Semaphore,
    }

    impl SharedRequest for Arc<Counted> {
        type Output = u64;
        const NAME: &'static str = "count";

        async fn ask(&self) -> u64 {
            let asked = self.asked.fetch_add(1, Ordering::SeqCst) + 1;
            self.permits.acquire().await.unwrap().forget();
            asked
        }
    }

    async fn until(condition: impl Fn() -> bool) {
        let wait = async {
            while !condition() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(5), wait).await.unwrap();
    }

    #[tokio::test]
    async fn callers_during_a_request_share_the_next_one() {
        let counted = Arc::new(Counted { asked: AtomicU64::new(0), permits: Semaphore::new(0) });
        let coalesce = Coalesce::new(counted.clone(), Tasks::new());
        let ask = || {
            let coalesce = coalesce.clone();
            tokio::spawn(async move { coalesce.ask().await })
        };
        let first = ask();
        until(|| counted.asked.load(Ordering::SeqCst) == 1).await;
        let gives_up = ask();
        let meanwhile: Vec<_> = (0..100).map(|_| ask()).collect();
        until(|| coalesce.queue().waiting.len() == 101).await;
        gives_up.abort();
        counted.permits.add_permits(3);
        assert_eq!(first.await.unwrap(), Some(1));
        for caller in meanwhile {
            assert_eq!(caller.await.unwrap(), Some(2));
        }
        assert_eq!(coalesce.ask().await, Some(3));
        assert_eq!(counted.asked.load(Ordering::SeqCst), 3);
    }

    const ROUND_TRIP: Duration = Duration::from_millis(10);

    struct Distant;

    impl SharedRequest for Distant {
        type Output = ();
        const NAME: &'static str = "distant";

        async fn ask(&self) {
            sleep(ROUND_TRIP).await;
        }
    }

    /// The time until all callers have asked `calls` times. All but the first one arrive during the first request.
    async fn time_of(callers: usize, calls: u32) -> Duration {
        let coalesce = Coalesce::new(Distant, Tasks::new());
        let start = Instant::now();
        let caller = async |number| {
            sleep(if number == 0 { Duration::ZERO } else { ROUND_TRIP / 2 }).await;
            for _ in 0..calls {
                coalesce.ask().await.unwrap();
            }
        };
        join_all((0..callers).map(caller)).await;
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn under_sustained_load_a_call_takes_one_round_trip() {
        let time = time_of(BUSY_CALLERS, 100).await;
        assert!(time < ROUND_TRIP * 110, "{time:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn single_callers_and_bursts_are_not_delayed() {
        assert_eq!(time_of(1, 100).await, ROUND_TRIP * 100);
        assert_eq!(time_of(100, 1).await, ROUND_TRIP * 2);
    }

    #[tokio::test]
    async fn shutdown_leaves_nobody_waiting() {
        let counted = Arc::new(Counted { asked: AtomicU64::new(0), permits: Semaphore::new(0) });
        let tasks = Tasks::new();
        let coalesce = Coalesce::new(counted.clone(), tasks.clone());
        let waiting = tokio::spawn({
            let coalesce = coalesce.clone();
            async move { coalesce.ask().await }
        });
        until(|| counted.asked.load(Ordering::SeqCst) == 1).await;
        assert!(tasks.shutdown(Duration::from_secs(5)).await);
        assert_eq!(waiting.await.unwrap(), None);
    }
}
