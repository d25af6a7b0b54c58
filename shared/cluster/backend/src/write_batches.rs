//! Batches concurrent writes to one recipient.
//!
//! A request or a proposal costs far more than the command in it: here, at the leader, and at every follower. So
//! commands are batched: only one batch is in flight, and commands that arrive in the meantime wait for the next batch.
//! A single command is sent immediately. Under load, the next batch waits briefly for the callers that have just
//! received their results, because most of them write again. This way, all concurrent callers come to share each batch.
//! A separate task sends the batches, so a caller that gives up does not affect the others.

use std::{collections::VecDeque, future::Future, sync::Arc, time::Duration};

use lictor_registry::command::Written;
use lictor_telemetry::traces::{self, Span, SpanContext, SpanKind};
use parking_lot::{Mutex, MutexGuard};
use tokio::{
    sync::{Notify, oneshot},
    time::timeout,
};

use crate::forward::AskError;

/// The next batch stops waiting for further callers when none has arrived for this long ...
const PAUSE: Duration = Duration::from_millis(1);
/// ... or after this many such pauses.
const MAX_PAUSES: usize = 3;
/// With fewer callers than this, waiting costs more than it gains.
const MIN_CALLERS: usize = 4;
/// The most commands in a batch.
const MAX_COMMANDS: usize = 256;
/// The most bytes in a batch of more than one command.
const MAX_BYTES: usize = 1 << 20;

/// The result of one write.
pub type WriteResult = Result<Written, AskError>;

/// Executes batches of writes.
pub trait Recipient: Send + Sync + 'static {
    /// A command, with everything that the recipient needs to execute it.
    type Write: Send + 'static;

    /// How much a write contributes to the size of a batch.
    fn bytes(write: &Self::Write) -> usize;

    /// Executes the writes and returns their results in the same order. Must always complete, for example because of a
    /// timeout.
    ///
    /// # Errors
    /// [`AskError`] if all writes have this result.
    fn execute(&self, writes: Vec<Self::Write>) -> impl Future<Output = Result<Vec<WriteResult>, AskError>> + Send;
}

/// The writes to one recipient. The queue is unbounded, because the number of callers is limited elsewhere.
#[derive(Debug)]
pub struct WriteBatches<R: Recipient> {
    recipient: R,
    queue: Mutex<Queue<R::Write>>,
    /// Notified when enough commands are waiting.
    gathered: Notify,
}

#[derive(Debug)]
struct Queue<W> {
    waiting: VecDeque<Waiting<W>>,
    /// Whether a task is sending batches.
    sending: bool,
    /// The number of commands for which the next batch waits.
    wanted: Option<usize>,
}

#[derive(Debug)]
struct Waiting<W> {
    write: W,
    /// The caller's span.
    span: Option<SpanContext>,
    caller: oneshot::Sender<WriteResult>,
}

impl<R: Recipient> WriteBatches<R> {
    /// Creates an empty queue.
    pub fn new(recipient: R) -> Arc<Self> {
        let queue = Mutex::new(Queue { waiting: VecDeque::new(), sending: false, wanted: None });
        Arc::new(Self { recipient, queue, gathered: Notify::new() })
    }

    /// Lets the recipient execute a write, together with others.
    pub async fn write(self: &Arc<Self>, write: R::Write) -> WriteResult {
        let (caller, result) = oneshot::channel();
        let first = {
            let mut queue = self.queue();
            queue.waiting.push_back(Waiting { write, span: traces::current(), caller });
            if queue.wanted.is_some_and(|wanted| queue.waiting.len() >= wanted) {
                queue.wanted = None;
                self.gathered.notify_one();
            }
            !std::mem::replace(&mut queue.sending, true)
        };
        if first {
            tokio::spawn(SenderTask { writes: self.clone(), has_finished: false }.run());
        }
        result.await.unwrap_or_else(|_| Err(AskError::Unknown("this node is stopping".into())))
    }

    fn queue(&self) -> MutexGuard<'_, Queue<R::Write>> {
        self.queue.lock()
    }

    /// Waits until `callers` commands are queued, or until no more arrive.
    async fn gather(&self, callers: usize) {
        let mut queued = {
            let mut queue = self.queue();
            if callers < MIN_CALLERS || queue.waiting.len() >= callers {
                return;
            }
            queue.wanted = Some(callers);
            queue.waiting.len()
        };

        for _ in 0..MAX_PAUSES {
            let complete = timeout(PAUSE, self.gathered.notified()).await.is_ok();
            let before = std::mem::replace(&mut queued, self.queue().waiting.len());
            if complete || queued == before {
                break;
            }
        }
        self.queue().wanted = None;
    }

    /// The next writes to send, without those of callers that gave up. `None` if the queue is
    /// empty, in which case the sending task must end.
    fn next(&self) -> Option<Vec<Waiting<R::Write>>> {
        let mut queue = self.queue();
        let mut next = Vec::new();
        let mut bytes = 0;
        while next.len() < MAX_COMMANDS
            && let Some(waiting) = queue.waiting.pop_front()
        {
            if waiting.caller.is_closed() {
                continue;
            }
            bytes += R::bytes(&waiting.write);
            if bytes > MAX_BYTES && !next.is_empty() {
                queue.waiting.push_front(waiting);
                break;
            }
            next.push(waiting);
        }

        if next.is_empty() {
            queue.sending = false;
        }
        Some(next).filter(|next| !next.is_empty())
    }
}

/// The task that sends batches while there are writes.
struct SenderTask<R: Recipient> {
    writes: Arc<WriteBatches<R>>,
    has_finished: bool,
}

impl<R: Recipient> SenderTask<R> {
    async fn run(mut self) {
        let mut callers_seen = 0;
        loop {
            self.writes.gather(callers_seen).await;
            let Some(waiting) = self.writes.next() else { break };

            let mut span =
                Span::of(waiting.iter().filter_map(|waiting| waiting.span), SpanKind::Internal, "write.round");
            span.set("lictor.commands", waiting.len());
            let (writes, callers): (Vec<_>, Vec<_>) =
                waiting.into_iter().map(|waiting| (waiting.write, waiting.caller)).unzip();
            let results = span.around(self.writes.recipient.execute(writes)).await;
            span.note(&results);
            drop(span);

            callers_seen = MAX_COMMANDS.min(callers.len() + self.writes.queue().waiting.len());
            let missing = || Err(AskError::Unknown("fewer results than commands".into()));
            let mut results = results.map(Vec::into_iter);
            for caller in callers {
                let result = match &mut results {
                    Ok(results) => results.next().unwrap_or_else(missing),
                    Err(error) => Err(error.clone()),
                };
                // The receiver is gone if the caller has given up.
                let _ = caller.send(result);
            }
        }
        self.has_finished = true;
    }
}

impl<R: Recipient> Drop for SenderTask<R> {
    fn drop(&mut self) {
        if !self.has_finished {
            self.writes.queue().sending = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use lictor_registry::{command::Outcome, model::Index};
    use tokio::{
        sync::{Semaphore, mpsc},
        task::JoinHandle,
    };

    use super::*;

    const LIMIT: Duration = Duration::from_secs(10);

    /// Executes each batch after a permit, and reports its length. The result of a write is its place in the batch.
    struct Server {
        permits: Arc<Semaphore>,
        batches: mpsc::UnboundedSender<usize>,
    }

    impl Recipient for Server {
        /// The size.
        type Write = usize;

        fn bytes(write: &usize) -> usize {
            *write
        }

        async fn execute(&self, writes: Vec<usize>) -> Result<Vec<WriteResult>, AskError> {
            self.batches.send(writes.len()).unwrap();
            self.permits.acquire().await.unwrap().forget();
            Ok((0..writes.len() as u64).map(|place| Ok(written(place))).collect())
        }
    }

    fn written(index: u64) -> Written {
        Written { index: Index(index), outcome: Outcome::Done }
    }

    type Writes = Arc<WriteBatches<Server>>;

    fn server() -> (Writes, Arc<Semaphore>, mpsc::UnboundedReceiver<usize>) {
        let (batches, received) = mpsc::unbounded_channel();
        let permits = Arc::new(Semaphore::new(0));
        (WriteBatches::new(Server { permits: permits.clone(), batches }), permits, received)
    }

    fn write(writes: &Writes, bytes: usize) -> JoinHandle<WriteResult> {
        let writes = writes.clone();
        tokio::spawn(async move { writes.write(bytes).await })
    }

    async fn next(received: &mut mpsc::UnboundedReceiver<usize>) -> usize {
        timeout(LIMIT, received.recv()).await.unwrap().unwrap()
    }

    async fn until(writes: &Writes, condition: impl Fn(&Queue<usize>) -> bool) {
        let wait = async {
            while !condition(&writes.queue()) {
                tokio::task::yield_now().await;
            }
        };
        timeout(LIMIT, wait).await.unwrap();
    }

    #[tokio::test]
    async fn one_batch_is_under_way_and_the_rest_share_the_next() {
        let (writes, permits, mut received) = server();
        let mut callers = vec![write(&writes, 1)];
        assert_eq!(next(&mut received).await, 1);
        callers.extend((0..10).map(|_| write(&writes, 1)));
        until(&writes, |queue| queue.waiting.len() == 10).await;
        permits.add_permits(1);
        assert_eq!(next(&mut received).await, 10);
        permits.add_permits(1);
        let mut indexes = Vec::new();
        for caller in callers {
            indexes.push(timeout(LIMIT, caller).await.unwrap().unwrap().unwrap().index.0);
        }
        assert_eq!(indexes, [0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_waits_briefly_for_repeated_callers() {
        let (writes, permits, mut received) = server();
        permits.add_permits(100);
        let first = write(&writes, 1);
        assert_eq!(next(&mut received).await, 1);
        first.await.unwrap().unwrap();
        let together: Vec<_> = (0..4).map(|_| write(&writes, 1)).collect();
        assert_eq!(next(&mut received).await, 4);
        for caller in together {
            caller.await.unwrap().unwrap();
        }
        // Four callers were answered together. When three of them write again, the batch waits for the fourth ...
        let again: Vec<_> = (0..3).map(|_| write(&writes, 1)).collect();
        until(&writes, |queue| queue.waiting.len() == 3).await;
        assert!(received.try_recv().is_err());
        let last = write(&writes, 1);
        assert_eq!(next(&mut received).await, 4);
        for caller in again.into_iter().chain([last]) {
            caller.await.unwrap().unwrap();
        }
        // ... but not for callers that do not return, and those are not waited for a second time.
        let alone = write(&writes, 1);
        assert_eq!(next(&mut received).await, 1);
        alone.await.unwrap().unwrap();
        let before = tokio::time::Instant::now();
        write(&writes, 1).await.unwrap().unwrap();
        assert_eq!((next(&mut received).await, before.elapsed()), (1, Duration::ZERO));
        until(&writes, |queue| !queue.sending).await;
    }

    #[tokio::test]
    async fn cancelled_callers_are_dropped_from_the_queue() {
        let (writes, permits, mut received) = server();
        drop(write(&writes, 1));
        next(&mut received).await;
        let gone = write(&writes, 1);
        until(&writes, |queue| queue.waiting.len() == 1).await;
        gone.abort();
        assert!(gone.await.unwrap_err().is_cancelled());
        let large: Vec<_> = (0..3).map(|_| write(&writes, MAX_BYTES * 2 / 5)).collect();
        let huge = write(&writes, 2 * MAX_BYTES);
        until(&writes, |queue| queue.waiting.len() == 5).await;
        permits.add_permits(1);
        assert_eq!(next(&mut received).await, 2, "two of the large ones");
        permits.add_permits(1);
        assert_eq!(next(&mut received).await, 1, "the third");
        permits.add_permits(1);
        assert_eq!(next(&mut received).await, 1, "an oversized write is sent separately");
        permits.add_permits(1);
        for caller in large.into_iter().chain([huge]) {
            assert!(timeout(LIMIT, caller).await.unwrap().unwrap().is_ok());
        }
    }

    /// Returns a fixed result for every batch.
    struct Fixed(Result<Vec<WriteResult>, AskError>);

    impl Recipient for Fixed {
        type Write = ();

        fn bytes((): &()) -> usize {
            0
        }

        async fn execute(&self, _: Vec<()>) -> Result<Vec<WriteResult>, AskError> {
            self.0.clone()
        }
    }

    #[tokio::test]
    async fn each_caller_has_a_result() {
        let unsent = AskError::Unsent("too many".into());
        for (results, expected) in [
            (Ok(vec![Ok(written(7))]), Ok(written(7))),
            (Ok(vec![Err(unsent.clone())]), Err(unsent.clone())),
            (Err(unsent.clone()), Err(unsent)),
            (Ok(Vec::new()), Err(AskError::Unknown("fewer results than commands".into()))),
        ] {
            assert_eq!(timeout(LIMIT, WriteBatches::new(Fixed(results)).write(())).await.unwrap(), expected);
        }
    }
}
