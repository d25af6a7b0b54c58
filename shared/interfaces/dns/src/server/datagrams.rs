//! DNS over UDP: several threads share one socket. Each has its own batch of packets
//! and its own [response cache](DnsResponseCache).
//!
//! A thread receives a batch of packets with one system call, answers them, and sends the responses with another. A
//! cached response needs no allocation and no shared data. A question that needs a recursor continues in its own task;
//! the number of these tasks is limited.
//!
//! After a batch of several packets, a thread pauses briefly, so that the next batch is larger. The cost of a system call
//! is then shared by more packets, and more answers for the same client leave as one message, which takes less CPU
//! time per answer. A single packet is followed by no pause.
//!
//! **Threads.** The first thread blocks in the receiving system call, without a preceding poll and without waking
//! another thread. A thread that repeatedly receives full batches wakes the next one, which sleeps again when it finds
//! no packets. Fewer active threads mean larger batches. Runtime tasks with one socket each (`SO_REUSEPORT`) gave a
//! sixth fewer answers for the same CPU time, because all of them handled small batches. They also allowed other
//! processes of the same user to share the port.
//!
//! **Shutdown.** When the task that supervises the threads ends, for whatever reason, it wakes them and waits until they
//! have answered the received queries. The socket is not shut down, because the next process may use it. So the first
//! thread blocks in the receiving call only for [`BLOCKING_LIMIT`], and then in a poll that the task can end.

use std::{
    io::{self, ErrorKind, PipeReader, PipeWriter},
    net::{self, IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, Thread, available_parallelism},
    time::{Duration, Instant},
};

use futures_util::future::{join_all, select_all};
use lictor_base::tasks::{Tasks, run_with_grace};
use lictor_config::dns::Settings;
use lictor_net::listeners::Listeners;
use lictor_sys::datagrams::{self, BATCH, Batch, Peer, Waits};
use lictor_telemetry::metrics::DnsTally;
use tokio::{runtime::Handle, sync::oneshot};

use crate::{
    Error,
    access_limits::{QueryAction, write_refusal, write_truncated},
    client::Client,
    freshness::CachedFreshness,
    handler::{QUESTION_BYTES, Reply, Step, Transport},
    recursor::RecentResponses,
    responder::{Outcome, PendingReply, Responder},
    response_cache::{CacheResult, DnsResponseCache, MAX_MESSAGE_BYTES},
};

/// Limit on the number of threads; there is at most one per processor.
const MAX_THREADS: usize = 4;
/// Number of consecutive full batches after which a thread wakes the next one.
const FULL_BATCHES: u32 = 4;
/// Pause after a batch of several packets. The kernel extends it by about 50 microseconds.
const GATHER_PAUSE: Duration = Duration::from_micros(10);
/// Longest wait in the receiving system call.
const BLOCKING_LIMIT: Duration = Duration::from_millis(20);
/// Pause after the kernel reports a lack of memory for received packets.
const MEMORY_PAUSE: Duration = Duration::from_millis(100);

/// Binds the UDP socket.
pub(super) async fn bind(address: SocketAddr, listeners: &mut Listeners) -> io::Result<net::UdpSocket> {
    let socket = listeners.udp(address).await?;
    datagrams::prepare(&socket, BLOCKING_LIMIT)?;
    Ok(socket)
}

/// Starts the threads of a socket.
pub(super) fn serve(socket: net::UdpSocket, address: SocketAddr, responder: &Arc<Responder>, tasks: &Tasks) {
    let responder = responder.clone();
    let stopping = tasks.stopping();
    tasks.spawn("DNS by UDP", async move {
        let failed = |reason| Error::Socket { address, protocol: "UDP", reason };
        let (workers, mut results) = Workers::start(socket, &responder).map_err(failed)?;
        tokio::select! {
            () = stopping.cancelled() => {}
            (first, ..) = select_all(results.iter_mut()) => {
                let panicked = |_| io::Error::other("a thread of it panicked");
                return first.map_err(panicked).flatten().map_err(failed);
            }
        }
        drop(workers);
        join_all(results).await;
        Ok(())
    });
}

/// The threads of a socket. Dropping this value ends them.
struct Workers {
    socket: Arc<Socket>,
    threads: Vec<Thread>,
    /// Closing it ends the poll of the first thread.
    _running: PipeWriter,
}

/// The data that the threads share.
struct Socket {
    socket: net::UdpSocket,
    address: IpAddr,
    is_stopping: AtomicBool,
    /// Reaches its end when the threads must stop.
    stopped: PipeReader,
}

/// Receives the result of a thread, or an error if it panicked.
type ThreadResult = oneshot::Receiver<io::Result<()>>;

impl Workers {
    fn start(socket: net::UdpSocket, responder: &Arc<Responder>) -> io::Result<(Self, Vec<ThreadResult>)> {
        let address = socket.local_addr()?.ip();
        let (stopped, running) = io::pipe()?;
        let socket = Arc::new(Socket { socket, address, is_stopping: AtomicBool::new(false), stopped });
        let mut workers = Self { socket: socket.clone(), threads: Vec::new(), _running: running };
        let mut results = Vec::new();
        let count = available_parallelism().map_or(1, usize::from).min(MAX_THREADS);
        // Start the last thread first: each needs a handle to the next one.
        for number in (0..count).rev() {
            let (sender, receiver) = oneshot::channel();
            let socket = socket.clone();
            let responder = responder.clone();
            let next = workers.threads.last().cloned();
            let runtime = Handle::current();
            let run = move || {
                let result = {
                    // The threads spawn tasks that wait for recursors.
                    let _entered = runtime.enter();
                    Worker::new(socket, responder, next, number == 0).run()
                };
                // An error means that the runtime is gone and no task waits for the result.
                let _ = sender.send(result);
            };
            let thread = thread::Builder::new().name(format!("dns-{number}")).spawn(run)?;
            workers.threads.push(thread.thread().clone());
            results.push(receiver);
        }
        Ok((workers, results))
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.socket.is_stopping.store(true, Relaxed);
        self.threads.iter().for_each(Thread::unpark);
    }
}

/// The state of one thread.
struct Worker {
    socket: Arc<Socket>,
    responder: Arc<Responder>,
    /// The thread to wake when this one is overloaded.
    next: Option<Thread>,
    /// Whether this is the first thread, which is always active.
    is_first: bool,
    /// The settings with which the cached responses were built.
    settings: Arc<Settings>,
    /// The flush count of the interface when the caches were created.
    flush_count: u64,
    cache: DnsResponseCache,
    recent: RecentResponses,
    freshness: CachedFreshness,
    batch: Batch,
    tally: DnsTally,
}

impl Worker {
    fn new(socket: Arc<Socket>, responder: Arc<Responder>, next: Option<Thread>, is_first: bool) -> Self {
        Self {
            socket,
            settings: responder.interface.settings(),
            flush_count: responder.interface.flush_count(),
            responder,
            next,
            is_first,
            cache: DnsResponseCache::default(),
            recent: RecentResponses::default(),
            freshness: CachedFreshness::default(),
            batch: Batch::new(usize::from(QUESTION_BYTES), MAX_MESSAGE_BYTES),
            tally: DnsTally::default(),
        }
    }

    fn run(mut self) -> io::Result<()> {
        let mut full_batches = 0;
        while let Some(received) = self.receive()? {
            full_batches = if received == BATCH { full_batches + 1 } else { 0 };
            if let Some(next) = self.next.as_ref().filter(|_| full_batches >= FULL_BATCHES) {
                full_batches = 0;
                next.unpark();
            }

            let began = Instant::now();
            self.answer_batch(began);
            while let Err(error) = self.batch.send(&self.socket.socket) {
                tracing::debug!(%error, "DNS: cannot send response");
            }
            self.tally.add_up(began.elapsed());

            if (2..BATCH).contains(&received) {
                thread::sleep(GATHER_PAUSE);
            }
        }
        Ok(())
    }

    /// Waits for packets and receives a batch. Returns its size, or `None` at shutdown.
    fn receive(&mut self) -> io::Result<Option<usize>> {
        let waits = if self.is_first { Waits::Yes } else { Waits::No };
        while !self.socket.is_stopping.load(Relaxed) {
            let received = self.batch.receive(&self.socket.socket, waits);
            if let Some(missing) = self.batch.take_fallback().filter(|_| self.is_first) {
                tracing::info!(missing, "DNS: this system lacks a fast path; using the slower one");
            }
            let error = match received {
                Ok(received) => return Ok(Some(received)),
                Err(error) => error,
            };
            match error.kind() {
                ErrorKind::WouldBlock if self.is_first => datagrams::wait(&self.socket.socket, &self.socket.stopped)?,
                ErrorKind::WouldBlock => thread::park(),
                // Some systems report here that an earlier response could not be delivered.
                ErrorKind::ConnectionReset
                | ErrorKind::ConnectionRefused
                | ErrorKind::HostUnreachable
                | ErrorKind::NetworkUnreachable
                | ErrorKind::Interrupted => {}
                _ if datagrams::is_lack_of_memory(&error) => {
                    tracing::warn!(%error, "DNS: cannot receive queries");
                    thread::sleep(MEMORY_PAUSE);
                }
                _ => return Err(error),
            }
        }
        Ok(None)
    }

    /// Empties the caches after a reload or a flush.
    fn discard_outdated_caches(&mut self, settings: &Arc<Settings>) {
        let flush_count = self.responder.interface.flush_count();
        if !Arc::ptr_eq(&self.settings, settings) || self.flush_count != flush_count {
            self.settings = settings.clone();
            self.flush_count = flush_count;
            self.cache = DnsResponseCache::default();
            self.recent = RecentResponses::default();
        }
    }

    fn answer_batch(&mut self, now: Instant) {
        let setup = self.responder.interface.setup.load();
        self.discard_outdated_caches(&setup.settings);

        let Self { socket, responder, cache, recent, freshness, batch, tally, settings, .. } = self;
        let is_limited = setup.limiter.limits(socket.address);
        let rights = responder.rights();
        let bypasses_cache = rights
            .as_ref()
            .map_or(true, |rights| freshness.bypasses_cache(&responder.reads, settings, rights.as_deref(), now));
        let state = responder.reads.reader.load();
        cache.set_snapshot(&state, rights.unwrap_or_default());
        let usage = Some(&*responder.reads.usage).filter(|usage| usage.is_enabled());

        for exchange in batch.exchanges() {
            let requester = exchange.peer.address().map(|address| address.ip());
            let client = || Client::new(Transport::Udp, requester);
            if is_limited && let Some(requester) = requester {
                match setup.limiter.datagram(requester, now) {
                    QueryAction::Answer => {}
                    QueryAction::Truncate => {
                        write_truncated(exchange.question, exchange.answer);
                        continue;
                    }
                    QueryAction::Drop => continue,
                }
            }

            if let Some(stranger) = requester.filter(|requester| !settings.sources.admits(*requester)) {
                write_refusal(exchange.question, stranger, exchange.answer);
                tally.count(Some(exchange.answer));
                continue;
            }

            let may_recurse = || setup.limiter.recurses_for(requester);
            let lookup = if recent.answer(exchange.question, now.into(), may_recurse, exchange.answer) {
                CacheResult::Hit
            } else if bypasses_cache {
                CacheResult::Miss(responder.first_step(exchange.question, &setup, client()))
            } else {
                cache.evaluate_query(exchange.question, &state, settings, usage, exchange.answer)
            };
            let CacheResult::Miss(step) = lookup else {
                tally.count(Some(exchange.answer));
                continue;
            };

            let step = step.and_then(|step| setup.advance(step, client()));
            if let Some(Step::Reply(Reply { message, forwarded: Some(cached), .. })) = &step {
                recent.keep(exchange.question, message, cached.clone(), now.into());
            }
            match responder.complete_advanced(step, &setup, client()) {
                Outcome::Now(message) => {
                    tally.count(message.as_deref());
                    // Copied, not moved: the batch keeps its buffer, so that cached responses need no allocation.
                    exchange.answer.extend(message.unwrap_or_default());
                }
                Outcome::PendingReply(pending) => {
                    spawn_reply(socket.clone(), responder, pending, exchange.peer.clone())
                }
            }
        }
    }
}

fn spawn_reply(socket: Arc<Socket>, responder: &Arc<Responder>, pending: PendingReply, peer: Peer) {
    let stopping = responder.tasks.stopping();
    responder.tasks.spawn_short(async move {
        if let Some(Some(mut answer)) = run_with_grace(&stopping, pending.reply()).await
            && let Err(error) = datagrams::send(&socket.socket, &mut answer, &peer)
        {
            tracing::debug!(client = ?peer, %error, "DNS: cannot send response");
        }
    });
}
