//! Live copies of the keys that clients read repeatedly, on nodes that store no keys.
//!
//! Reads with `stale` or `cached` may get older data. After some such reads of the same key or prefix, a task follows it
//! with consecutive blocking queries to a server, and its copy answers. All other reads are forwarded to a server.
//!
//! Its queries wait at the server that the view follows, so a copy has the age of the view. While no server can be
//! reached, it keeps answering. After a write through
//! this node, the affected copies are read from the leader again, so that they never return an older value. The end of a session may
//! affect any copy. While there is a leader, reads then go to a server again, until a response has the index of the copy.
//!
//! Callers with different permissions have different copies. A copy is updated with one caller's token, and ends
//! when the permissions of that token change (`copy_terms`). Unused copies are dropped.

use std::{
    collections::HashMap,
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use http::Method;
use lictor_acl::{AuthenticatedCaller, Authority};
use lictor_backend::{Backend, Fetch, Fetched};
use lictor_base::{query::encode, tasks::Tasks};
use lictor_net::limits::{Capacity, Claimant, Lease, cache_bytes};
use lictor_reads::{
    Followed, Follower, LookupError, Pace,
    copy_terms::{self, CopyTerms},
};
use lictor_registry::{model::Index, view::Reader};
use lictor_telemetry::metrics::ExceededLimit;
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{
    response_cache::{CacheRef, CurrentAnswer, key_parameters, question_key},
    written_keys::WrittenKeys,
};
use crate::{
    Context, Failure,
    answer::Answer,
    counting::UsageSubject,
    params::Options,
    read::{INDEX, cached_response},
    remote,
    route::Request,
};

/// Limit on the number of copies.
const MAX_COPIES: usize = 128;
/// The memory of all copies, in bytes. Three quarters of it hold as many of the largest size, unless a small budget lowers it.
const MEMORY_BYTES: usize = 22 << 20;
/// The number of reads after which a copy is made, if the last one follows within [`READS_WINDOW`].
const READS_BEFORE_COPY: u32 = 3;
const READS_WINDOW: Duration = Duration::from_secs(10);
/// The time after which an unused copy is dropped when the next query ends.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// The time allowed for the first response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const PACE: Pace = Pace {
    wait: Duration::from_secs(60),
    shortest_pause: Duration::from_millis(10),
    longest_pause: Duration::from_secs(2),
    max_bytes: 128 << 10,
};

/// All copies of this node.
pub struct KeyCopies {
    tasks: Tasks,
    copies: Arc<Copies>,
    memory: Capacity,
}

/// The copies by question.
type Copies = Mutex<HashMap<Vec<u8>, Arc<KeyCopy>>>;

/// The copy of a key, or of the keys with a prefix, as a response.
struct KeyCopy {
    /// The key or the prefix.
    key: String,
    content: Mutex<Content>,
    /// Whether the copy answered since the last query.
    used: AtomicBool,
    /// Notified when the copy must be read again.
    restarted: Notify,
    backend: Arc<dyn Backend>,
}

#[derive(Debug)]
struct Content {
    /// The response; `None` before the first one and after a write.
    answer: Option<Answer>,
    /// Whether the last query has failed.
    is_interrupted: bool,
    /// How often a write has discarded the response.
    restarts: u64,
    /// How many writes may have ended a session, and how many of them the response is known to include.
    session_ends: u64,
    included_session_ends: u64,
    /// The reads before there is a copy, and when the first of them was.
    reads: u32,
    since: Instant,
}

impl KeyCopies {
    /// Creates an empty set of copies, which are updated by tasks of this group.
    pub fn new(tasks: Tasks) -> Self {
        let memory = Capacity::new(ExceededLimit::WatchedKeys, cache_bytes(MEMORY_BYTES), usize::MAX);
        Self { tasks, copies: Arc::default(), memory }
    }

    /// Answers a read from a copy, or forwards it to a server.
    pub(crate) async fn read(context: &Context, request: &Request) -> Result<Answer, Failure> {
        let options = Options::parse(&request.query)?;
        if !options.mode.allows_stale() || options.index > Index(0) {
            return remote::fetch(context, request).await;
        }

        let copies = &context.key_copies;
        let caller = &request.caller;
        let question = question_key(request, caller);
        let copy = copies.get_or_insert(context, &question, request);
        if let Some(copy) = &copy {
            let slot: Weak<dyn CurrentAnswer> = Arc::<KeyCopy>::downgrade(copy);
            let cache_ref =
                CacheRef { slot, mode: options.mode, caller: caller.clone(), usage_subject: UsageSubject::default() };
            if let Some(answer) = cached_response(context, &cache_ref) {
                return Ok(answer.with_cache_ref(cache_ref));
            }
        }

        let Some(copy) = copy else { return remote::fetch(context, request).await };
        let session_ends = copy.content.lock().session_ends;
        let answer = remote::fetch(context, request).await?;
        copy.confirm(&answer, session_ends);
        if copy.count_read() {
            copies.follow(context, question, copy, request);
        }
        Ok(answer)
    }

    /// Call it after each write through this node, also one that has failed.
    pub(crate) fn invalidate(&self, written: &WrittenKeys) {
        for copy in self.copies.lock().values() {
            if written.names_any_below(&copy.key) {
                copy.restart();
            } else if written.may_end_sessions {
                copy.content.lock().session_ends += 1;
            }
        }
    }

    /// The copy for this question, which may be empty. `None` if there are too many.
    fn get_or_insert(&self, context: &Context, question: &[u8], request: &Request) -> Option<Arc<KeyCopy>> {
        let mut copies = self.copies.lock();
        if let Some(copy) = copies.get(question) {
            return Some(copy.clone());
        }
        if copies.len() >= MAX_COPIES {
            copies.retain(|_, copy| copy.is_followed());
        }
        let has_room = copies.len() < MAX_COPIES;
        let new_copy = || Arc::new(KeyCopy::new(&request.parameter, context.backend.clone()));
        has_room.then(|| copies.entry(question.to_vec()).or_insert_with(new_copy).clone())
    }

    /// Starts the task that updates a copy.
    fn follow(&self, context: &Context, question: Vec<u8>, copy: Arc<KeyCopy>, request: &Request) {
        let path = request.target.split_once('?').map_or(&*request.target, |(path, _)| path);
        let parameters = key_parameters(&request.query).map(|(name, value)| format!("&{name}={}", encode(value)));
        let fetch = Fetch {
            method: Method::GET.to_string(),
            path_and_query: format!("{path}?{}{}", copy_terms::PARAMETER, parameters.collect::<String>()),
            token: request.token.clone(),
            limit: RESPONSE_TIMEOUT,
            ..Fetch::default()
        };
        let updater = Updater {
            copy,
            follower: Follower::new(context.backend.clone(), fetch, PACE),
            authority: context.authority.clone(),
            caller: request.caller.clone(),
            memory: self.memory.clone(),
            lease: None,
        };

        let copies = self.copies.clone();
        let stopping = self.tasks.stopping();
        self.tasks.spawn_short(async move {
            stopping.run_until_cancelled(updater.follow()).await;
            copies.lock().remove(&question);
        });
    }
}

impl KeyCopy {
    fn new(key: &str, backend: Arc<dyn Backend>) -> Self {
        let content = Content {
            answer: None,
            is_interrupted: false,
            restarts: 0,
            session_ends: 0,
            included_session_ends: 0,
            reads: 0,
            since: Instant::now(),
        };
        Self {
            key: key.to_owned(),
            content: Mutex::new(content),
            used: AtomicBool::new(true),
            restarted: Notify::new(),
            backend,
        }
    }

    /// Returns true once, at the read that reaches [`READS_BEFORE_COPY`].
    fn count_read(&self) -> bool {
        let mut content = self.content.lock();
        if content.reads < READS_BEFORE_COPY && content.since.elapsed() > READS_WINDOW {
            content.reads = 0;
            content.since = Instant::now();
        }
        content.reads = content.reads.saturating_add(1);
        content.reads == READS_BEFORE_COPY
    }

    /// Compares the copy with a server's response to a read that began after so many ends of sessions.
    fn confirm(&self, response: &Answer, session_ends: u64) {
        let mut content = self.content.lock();
        let is_same = |own: &Answer| own.status() == response.status() && own.header(&INDEX) == response.header(&INDEX);
        if content.answer.as_ref().is_some_and(is_same) {
            content.included_session_ends = content.included_session_ends.max(session_ends);
        }
    }

    fn is_followed(&self) -> bool {
        self.content.lock().reads >= READS_BEFORE_COPY
    }

    fn restart(&self) {
        let mut content = self.content.lock();
        content.answer = None;
        content.restarts += 1;
        drop(content);
        self.restarted.notify_one();
    }
}

impl fmt::Debug for KeyCopy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyCopy").field("key", &self.key).finish_non_exhaustive()
    }
}

impl CurrentAnswer for KeyCopy {
    fn current(&self, _: &Reader) -> Option<Answer> {
        let content = self.content.lock();
        let answer = content.answer.as_ref()?;
        self.used.store(true, Relaxed);
        // After an outage, the view is current sooner than the copy.
        let may_be_outdated = content.is_interrupted || content.included_session_ends < content.session_ends;
        if may_be_outdated && self.backend.contact().is_current() {
            return None;
        }
        answer.try_clone()
    }
}

/// The task that updates one copy.
struct Updater {
    copy: Arc<KeyCopy>,
    follower: Follower,
    authority: Arc<Authority>,
    /// The copy serves all callers with the same permissions as this caller.
    caller: Arc<AuthenticatedCaller>,
    memory: Capacity,
    /// That of the last response.
    lease: Option<Lease>,
}

impl Updater {
    /// Runs until the copy is unused, or the data cannot be copied.
    async fn follow(mut self) {
        let mut used_at = Instant::now();
        let mut restarts = 0;
        loop {
            if self.copy.used.swap(false, Relaxed) {
                used_at = Instant::now();
            } else if used_at.elapsed() >= IDLE_TIMEOUT {
                break;
            }

            let former_restarts = std::mem::replace(&mut restarts, self.copy.content.lock().restarts);
            if restarts != former_restarts {
                self.follower.restart();
            }
            let followed = tokio::select! {
                followed = self.follower.next() => followed,
                () = self.copy.restarted.notified() => continue,
            };

            if matches!(followed, Err(_) | Ok(Followed { is_older: true, .. })) {
                self.copy.content.lock().is_interrupted = true;
            }

            let answer = match followed {
                Err(LookupError::Unavailable(_)) => continue,
                _ if !self.is_same_caller() => break,
                // After older data from a server that lags, the follower asks the leader.
                Err(LookupError::Refused(500.., _)) | Ok(Followed { is_older: true, .. }) => continue,
                Ok(followed) => self.answer(followed),
                Err(_) => None,
            };

            if answer.is_none() {
                self.copy.content.lock().answer = None;
                // Until then, reads do not start another attempt.
                sleep(IDLE_TIMEOUT).await;
                break;
            }
            let mut content = self.copy.content.lock();
            if content.restarts == restarts {
                content.answer = answer;
                content.is_interrupted = false;
            }
        }
        self.copy.content.lock().answer = None;
    }

    /// Whether the token still stands for the copy's callers.
    fn is_same_caller(&self) -> bool {
        self.authority
            .identify_locally(self.follower.token())
            .is_some_and(|now| now.sharing_key() == self.caller.sharing_key())
    }

    /// The response to keep. `None` if it has no room, or the server has made it with other permissions than the callers have here.
    fn answer(&mut self, Followed { status, mut headers, body, .. }: Followed) -> Option<Answer> {
        // The former response makes room first.
        self.lease = None;
        self.lease = Some(self.memory.take_if_free(Claimant::AGENT, body.len())?);

        let wanted = CopyTerms::new(&self.caller, "", &self.authority.settings()).caller;
        let fits = CopyTerms::take(&mut headers).is_none_or(|terms| terms.caller == wanted);
        fits.then(|| Fetched { status, headers, body, ..Fetched::default() }.into())
    }
}
