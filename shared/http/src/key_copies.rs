//! Live copies of the keys that clients read repeatedly, on nodes that store no keys.
//!
//! Reads with `stale` or `cached` may get older data. After some such reads of the same key or prefix, a task follows it
//! with consecutive blocking queries to a server, and its copy answers. All other reads are forwarded to a server.
//!
//! A copy is older than the servers' data only for the time that a change takes to arrive. While no server can be
//! reached, it keeps answering, and the response states the time since the last contact. After a write through
//! this node, the affected copies are read from the leader again, so that they never return an older value.
//!
//! Callers with different permissions have different copies. A copy is updated with the token of one of its callers, and ends
//! when that has other permissions (`copy_terms`). Unused copies are dropped.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use http::Method;
use lictor_acl::{AuthenticatedCaller, Authority};
use lictor_backend::{Backend, BackendError, Fetch, Fetched};
use lictor_base::{query::encode, tasks::Tasks};
use lictor_catalog::{model::Index, view::Reader};
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{
    Context, Failure,
    answer::Answer,
    copy_terms::{self, CopyTerms},
    params::{JITTER_PART, Mode, Options},
    read::{INDEX, again},
    remote,
    response_cache::{CacheRef, CurrentAnswer, question_key, shaping_parameters},
    route::Request,
};

/// Limit on the number of copies.
const MAX_COPIES: usize = 128;
/// Size limit of a copy in bytes.
const COPY_BYTES: usize = 128 * 1024;
/// The number of reads after which a copy is made, if the last one follows within [`READS_LIMIT`].
const READS: u32 = 3;
const READS_LIMIT: Duration = Duration::from_secs(10);
/// Duration of a blocking query.
const WAIT: Duration = Duration::from_secs(60);
/// The time after which an unused copy is dropped when the next query ends.
const UNUSED_LIMIT: Duration = Duration::from_secs(60);
/// Additional time allowed for the response.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Pause after a query, however often the key changes, and the longest one while queries fail.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// All copies of this node.
pub struct KeyCopies {
    tasks: Tasks,
    copies: Arc<Copies>,
}

/// The copies by question.
type Copies = Mutex<HashMap<Vec<u8>, Arc<KeyCopy>>>;

/// The copy of a key, or of the keys with a prefix, as a response.
#[derive(Debug)]
struct KeyCopy {
    /// The key or the prefix.
    key: String,
    kept: Mutex<Kept>,
    /// Whether the copy answered since the last query.
    used: AtomicBool,
    /// Notified when the copy must be read again.
    restarted: Notify,
}

#[derive(Debug)]
struct Kept {
    /// The response; `None` before the first one and after a write.
    answer: Option<Answer>,
    /// How often a write has discarded the response.
    restarts: u64,
    /// The reads before there is a copy, and when the first of them was.
    reads: u32,
    since: Instant,
}

impl KeyCopies {
    /// Creates an empty set of copies, which are updated by tasks of this group.
    #[must_use]
    pub fn new(tasks: Tasks) -> Self {
        Self { tasks, copies: Arc::default() }
    }

    /// Answers a read from a copy, or forwards it to a server.
    pub(super) async fn read(context: &Context, request: &Request) -> Result<Answer, Failure> {
        let options = Options::parse(&request.query)?;
        if !matches!(options.mode, Mode::Stale(_) | Mode::Cached) || options.index > Index(0) {
            return remote::fetch(context, request).await;
        }
        let (copies, caller) = (&context.key_copies, &request.caller);
        let question = question_key(request, caller);
        let copy = copies.of(&question, request);
        if let Some(copy) = &copy {
            let slot: Weak<dyn CurrentAnswer> = Arc::<KeyCopy>::downgrade(copy);
            let repeat = CacheRef { slot, mode: options.mode, caller: caller.clone() };
            if let Some(answer) = again(context, &repeat) {
                return Ok(answer.with_repeat(repeat));
            }
        }
        let answer = remote::fetch(context, request).await?;
        if let Some(copy) = copy.filter(|copy| copy.is_popular()) {
            copies.follow(context, question, copy, request);
        }
        Ok(answer)
    }

    /// Reads the copies again that a write of this key, or of the keys below it, may change. An empty key means all copies.
    pub(super) fn restart(&self, key: &str) {
        for copy in lock(&self.copies).values() {
            if key.starts_with(&copy.key) || copy.key.starts_with(key) {
                copy.restart();
            }
        }
    }

    /// The copy for this question, which may be empty. `None` if there are too many.
    fn of(&self, question: &[u8], request: &Request) -> Option<Arc<KeyCopy>> {
        let mut copies = lock(&self.copies);
        if let Some(copy) = copies.get(question) {
            return Some(copy.clone());
        }
        if copies.len() >= MAX_COPIES {
            copies.retain(|_, copy| copy.is_followed());
        }
        let has_room = copies.len() < MAX_COPIES;
        has_room.then(|| copies.entry(question.to_vec()).or_insert(Arc::new(KeyCopy::new(&request.parameter))).clone())
    }

    /// Starts the task that updates a copy.
    fn follow(&self, context: &Context, question: Vec<u8>, copy: Arc<KeyCopy>, request: &Request) {
        let path = request.target.split_once('?').map_or(&*request.target, |(path, _)| path);
        let parameters = shaping_parameters(&request.query).map(|(name, value)| format!("&{name}={}", encode(value)));
        let fetch = Fetch {
            method: Method::GET.to_string(),
            path_and_query: format!("{path}?{}{}", copy_terms::PARAMETER, parameters.collect::<String>()),
            token: request.token.clone(),
            ..Fetch::default()
        };
        let (authority, caller) = (context.authority.clone(), request.caller.clone());
        let updater = Updater { copy, backend: context.backend.clone(), fetch, authority, caller };
        let (copies, stopping) = (self.copies.clone(), self.tasks.stopping());
        self.tasks.spawn_short(async move {
            stopping.run_until_cancelled(updater.follow()).await;
            lock(&copies).remove(&question);
        });
    }
}

impl KeyCopy {
    fn new(key: &str) -> Self {
        let kept = Kept { answer: None, restarts: 0, reads: 0, since: Instant::now() };
        Self { key: key.to_owned(), kept: Mutex::new(kept), used: AtomicBool::new(true), restarted: Notify::new() }
    }

    /// Counts a read. Returns true once, when there were enough.
    fn is_popular(&self) -> bool {
        let mut kept = lock(&self.kept);
        if kept.reads < READS && kept.since.elapsed() > READS_LIMIT {
            (kept.reads, kept.since) = (0, Instant::now());
        }
        kept.reads = kept.reads.saturating_add(1);
        kept.reads == READS
    }

    fn is_followed(&self) -> bool {
        lock(&self.kept).reads >= READS
    }

    fn restart(&self) {
        let mut kept = lock(&self.kept);
        (kept.answer, kept.restarts) = (None, kept.restarts + 1);
        drop(kept);
        self.restarted.notify_one();
    }
}

impl CurrentAnswer for KeyCopy {
    fn current(&self, _: &Reader) -> Option<Answer> {
        let answer = lock(&self.kept).answer.as_ref()?.again();
        self.used.store(true, Relaxed);
        answer
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Every update under these locks is complete, so a poisoned lock still guards consistent data.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The task that updates one copy.
struct Updater {
    copy: Arc<KeyCopy>,
    backend: Arc<dyn Backend>,
    fetch: Fetch,
    authority: Arc<Authority>,
    /// Whom the copy is for.
    caller: Arc<AuthenticatedCaller>,
}

impl Updater {
    /// Runs until nobody reads the copy, or the data cannot be copied.
    async fn follow(self) {
        let (mut index, mut pause, mut used_at) = (0, PAUSE_MIN, Instant::now());
        let mut restarts = 0;
        loop {
            if self.copy.used.swap(false, Relaxed) {
                used_at = Instant::now();
            } else if used_at.elapsed() >= UNUSED_LIMIT {
                break;
            }
            let former_restarts = std::mem::replace(&mut restarts, lock(&self.copy.kept).restarts);
            if restarts != former_restarts {
                index = 0;
            }
            let response = tokio::select! {
                fetched = self.backend.fetch(self.query(index)) => self.response(fetched),
                () = self.copy.restarted.notified() => continue,
            };
            pause = match response {
                Response::Found(answer, new_index) => {
                    // A server that lags behind has returned older data. Ask the leader.
                    index = if new_index < index { 0 } else { new_index };
                    let mut kept = lock(&self.copy.kept);
                    if index > 0 && kept.restarts == restarts {
                        kept.answer = Some(answer);
                    }
                    PAUSE_MIN
                }
                Response::Failed => {
                    // The servers may return with another history, in which the index means nothing.
                    index = 0;
                    (pause * 2).min(PAUSE_MAX)
                }
                Response::OtherCaller => break,
                Response::Unsuitable => {
                    lock(&self.copy.kept).answer = None;
                    // Until then, reads do not start another attempt.
                    sleep(UNUSED_LIMIT).await;
                    break;
                }
            };
            sleep(pause).await;
        }
        lock(&self.copy.kept).answer = None;
    }

    fn response(&self, fetched: Result<Fetched, BackendError>) -> Response {
        let Ok(mut fetched) = fetched else { return Response::Failed };
        let now = self.authority.recall(&self.fetch.token);
        if now.is_none_or(|now| now.sharing_key() != self.caller.sharing_key()) {
            return Response::OtherCaller;
        }
        let wanted = CopyTerms::new(&self.caller, "", &self.authority.settings()).caller;
        let fits = CopyTerms::take(&mut fetched.headers).is_none_or(|terms| terms.caller == wanted)
            && fetched.rest.is_none()
            && fetched.body.len() <= COPY_BYTES;
        let (status, answer) = (fetched.status, Answer::from(fetched));
        match (status, answer.header(&INDEX).and_then(|index| index.parse().ok())) {
            (500.., _) => Response::Failed,
            (200 | 404, Some(index)) if fits => Response::Found(answer, index),
            _ => Response::Unsuitable,
        }
    }

    /// The next query: to the leader for the first response, and then to any server for the next change.
    fn query(&self, index: u64) -> Fetch {
        let fetch = self.fetch.clone();
        if index == 0 {
            return Fetch { limit: ANSWER_LIMIT, ..fetch };
        }
        let path_and_query = format!("{}&stale&index={index}&wait={}s", fetch.path_and_query, WAIT.as_secs());
        Fetch { path_and_query, any_server: true, limit: WAIT + WAIT / JITTER_PART + ANSWER_LIMIT, ..fetch }
    }
}

/// The response to a query.
enum Response {
    /// The data with its index. A missing key is data, too.
    Found(Answer, u64),
    /// No server could answer.
    Failed,
    /// The caller may not read the data, the server gives it other permissions, or there is too much.
    Unsuitable,
    /// The token no longer stands for the copy's callers.
    OtherCaller,
}
