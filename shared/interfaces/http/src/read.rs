//! Executes reads of catalog and health data: ensures the consistency, waits if
//! requested, and answers from one snapshot.
//!
//! 0. If the view has only some services and nodes, a missing one is copied, or a server answers (`partial_view`).
//! 1. The view becomes as current as the request asks ([`lictor_reads::Mode`]).
//! 2. `?index=` waits until a [`Topic`] of the question has changed after that index, the time is over, or
//!    this node stops. If the index is higher than any index of the view, it belongs to a previous
//!    cluster, and the read does not wait.
//! 3. The response is a pure function of the snapshot and the question, with the index of its topics. It is cached
//!    (`response_cache`) and reused until a topic changes that it depends on. [`cached_response`] does that without parsing the
//!    request.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::{Either, FutureExt, OptionFuture, select_all};
use http::{HeaderName, HeaderValue};
use lictor_acl::{AuthenticatedCaller, Rights};
use lictor_consul_json::AccessControlled;
use lictor_filter::{Filter, Schema};
use lictor_reads::{
    Freshness, JITTER_PART, Mode, Source, Unresolved, ViewFault,
    copy_terms::{self, CopyTerms},
};
use lictor_registry::{
    model::Index,
    state::{State, StateWithKeys, Topic},
    view::{Contact, TopicWatch},
};
use lictor_telemetry::{
    metrics::{BLOCKED_READERS, LeaderlessAnswer, WakeUp},
    traces::{Span, SpanKind},
};
use serde::Serialize;

use super::{
    Context, Failure,
    admission::Guard,
    answer::{Answer, encode, encode_list},
    counting::{self, UsageSubject},
    endpoints::ENDPOINTS,
    params::Options,
    partial_view,
    remote::{forward_to_datacenter, relay},
    route::{Origin, Request, reauthorize},
    scans,
};
use crate::cache::response_cache::{CacheRef, question_key};

pub(super) const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
pub(super) const KNOWN_LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
pub(super) const LAST_CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");
/// How the response was determined. Consul also has `streaming`, which makes no difference to clients.
const BACKEND: HeaderName = HeaderName::from_static("x-consul-query-backend");
pub(super) const FILTERED: HeaderName = HeaderName::from_static("x-consul-results-filtered-by-acls");
const EFFECTIVE_CONSISTENCY: HeaderName = HeaderName::from_static("x-consul-effective-consistency");
const CACHE: HeaderName = HeaderName::from_static("x-cache");

/// The definition of a read.
pub(super) struct Read {
    /// The topics that determine the response's index and that a blocking query waits for.
    pub topics: Vec<Topic>,
    /// Other topics that the response depends on. They wake no blocking query, but invalidate a cached response. `None`
    /// if the response depends on more than the catalog and must not be cached.
    pub dependencies: Option<Vec<Topic>>,
    /// The row type for `?filter=`; `None` if the parameter is not supported.
    pub schema: Option<&'static Schema>,
    /// Whether error responses contain the index headers, too, as most of Consul's do.
    pub headers_on_failure: bool,
    /// Whether to fail if the leader cannot be asked, instead of returning stale data. Required
    /// for data on which clients base locks.
    pub requires_leader: bool,
    /// Whether an index selects the rows, so that the cost does not depend on the size of the topics' tables.
    pub uses_index: fn(&Rows) -> bool,
}

impl Read {
    /// Creates a question with one topic.
    pub fn about(topic: Topic, schema: &'static Schema) -> Self {
        Self { schema: Some(schema), ..Self::unfiltered(topic) }
    }

    /// Creates a question with one topic and without `?filter=`.
    pub fn unfiltered(topic: Topic) -> Self {
        Self { dependencies: Some(Vec::new()), ..Self::uncached(vec![topic]) }
    }

    /// Creates a question without `?filter=` whose response is not cached.
    pub fn uncached(topics: Vec<Topic>) -> Self {
        Self {
            topics,
            dependencies: None,
            schema: None,
            headers_on_failure: true,
            requires_leader: false,
            uses_index: |_| false,
        }
    }

    /// Adds a topic that wakes blocking reads.
    pub fn with_topic(mut self, topic: Topic) -> Self {
        self.topics.push(topic);
        self
    }

    /// Adds a topic that the response depends on, if `condition` is true.
    pub fn depends_on_if(mut self, condition: bool, topic: Topic) -> Self {
        if condition {
            self.dependencies.get_or_insert_default().push(topic);
        }
        self
    }

    fn is_large_scan(&self, state: &StateWithKeys, rows: &Rows) -> bool {
        self.topics.iter().any(|topic| scans::is_large(state, topic)) && !(self.uses_index)(rows)
    }

    /// Whether the read is about the catalog, and the caller may see no node and no service.
    fn is_hidden_from(&self, rights: &Rights) -> bool {
        let is_of_catalog = |topic: &Topic| !matches!(topic, Topic::Prefix(_) | Topic::Timeline);
        self.topics.iter().all(is_of_catalog) && !rights.sees_any_node() && !rights.sees_any_service()
    }

    /// Whether finding the index may read many keys. The indexes of all other topics are stored.
    fn is_index_a_scan(&self, state: &StateWithKeys) -> bool {
        self.topics.iter().any(|topic| matches!(topic, Topic::Prefix(_)) && scans::is_large(state, topic))
    }

    fn index(&self, state: &State) -> Index {
        self.topics.iter().map(|topic| state.index_of(topic)).max().unwrap_or(Index(1))
    }
}

/// Encodes rows in the requested format, restricted to those that the caller may see and that match its filter.
pub(super) struct Rows {
    filter: Option<Filter>,
    pub(super) pretty: bool,
    pub(super) caller: Arc<AuthenticatedCaller>,
    /// Whether a row was omitted because the caller may not see it.
    has_hidden: AtomicBool,
}

impl Rows {
    /// Creates the encoder from the caller's parameters.
    pub fn for_request(request: &Request, schema: Option<&Schema>) -> Result<Self, Failure> {
        let query = &request.query;
        let text = query.filled("filter");
        let filter = match (text, schema) {
            (Some(text), Some(schema)) => Some(Filter::parse(text, schema)?),
            // The client would act on rows that it has excluded.
            (Some(_), None) if request.method.is_safe() => {
                return Err(Failure::BadRequest("This endpoint has no filters: omit ?filter".into()));
            }
            _ => None,
        };
        Ok(Self {
            filter,
            pretty: query.has("pretty"),
            caller: request.caller.clone(),
            has_hidden: AtomicBool::new(false),
        })
    }

    pub fn rights(&self) -> &Rights {
        &self.caller.rights
    }

    /// Returns `is_visible`. If it is false, [`Rows::mark_filtered`] adds its header to the response.
    pub fn record_visibility(&self, is_visible: bool) -> bool {
        if !is_visible {
            self.has_hidden.store(true, Relaxed);
        }
        is_visible
    }

    /// Adds a header if rows were omitted. Anonymous callers are not informed.
    pub fn mark_filtered(&self, answer: impl Into<Answer>) -> Answer {
        let answer = answer.into();
        if self.has_hidden.swap(false, Relaxed) && !self.caller.is_anonymous() {
            answer.with_header(FILTERED, HeaderValue::from_static("true"))
        } else {
            answer
        }
    }

    /// Whether the caller may see a row and the row matches the filter.
    pub fn includes(&self, row: &(impl Serialize + AccessControlled)) -> bool {
        self.record_visibility(row.is_visible(self.rights())) && self.passes_filter(|| row)
    }

    /// Whether a row matches the filter. It is made only if there is one.
    pub fn passes_filter<R: Serialize>(&self, row: impl FnOnce() -> R) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.matches(&row()))
    }

    /// The text that the filter requires in this field.
    pub fn required_text(&self, field: &str) -> Option<&str> {
        self.filter.as_ref()?.required_text(field)
    }

    /// Encodes the rows that the caller may see and that match the filter.
    pub fn list<R: Serialize + AccessControlled>(&self, rows: impl Iterator<Item = R>) -> Bytes {
        encode_list(&mut rows.filter(|row| self.includes(row)), self.pretty)
    }

    /// Encodes rows that are selected already.
    pub fn selected<R: Serialize>(&self, mut rows: impl Iterator<Item = R>) -> Answer {
        Answer::json(encode_list(&mut rows, self.pretty))
    }

    /// Encodes a value unchanged.
    pub fn value(&self, value: &impl Serialize) -> Bytes {
        encode(value, self.pretty)
    }
}

/// Encodes the rows that answer a question.
#[derive(Clone, Copy)]
enum Encode<'e> {
    Snapshot(&'e (dyn Fn(&State, &Rows) -> Answer + Sync)),
    Keys(&'e (dyn Fn(&StateWithKeys, &Rows) -> Answer + Sync)),
}

/// Answers a question from this node's view.
pub(super) async fn read<A: Into<Answer>>(
    context: &Context,
    request: &Request,
    question: Read,
    encode: impl Fn(&State, &Rows) -> A + Sync,
) -> Result<Answer, Failure> {
    // Everything else is compiled once, not for each endpoint.
    answer_or_fail(context, request, question, Encode::Snapshot(&|state, rows| encode(state, rows).into())).await
}

/// Answers a question from this server's keys. The response is not cached.
pub(super) async fn read_keys(
    context: &Context,
    request: &Request,
    question: Read,
    encode: impl Fn(&StateWithKeys, &Rows) -> Answer + Sync,
) -> Result<Answer, Failure> {
    answer_or_fail(context, request, question, Encode::Keys(&encode)).await
}

/// Answers in this datacenter or forwards to another one. Adds the headers that Consul sends with a failure.
async fn answer_or_fail(
    context: &Context,
    request: &Request,
    question: Read,
    encode: Encode<'_>,
) -> Result<Answer, Failure> {
    let options = Options::parse(&request.query)?;
    let answered = match answer_locally(context, request, &question, &options, encode).await {
        Err(Failure::OtherDatacenter(name)) => forward_to_datacenter(context, request, &name).await,
        answered => answered,
    };
    match answered {
        Err(failure) if question.headers_on_failure => Ok(with_headers(context, failure.into())),
        other => other,
    }
}

/// Adds the consistency headers to a response that contains no registry data.
pub(super) fn with_headers(context: &Context, answer: Answer) -> Answer {
    with_contact(answer.with_header(INDEX, 1), context.backend.contact())
}

/// Executes the steps that the module documentation lists.
async fn answer_locally(
    context: &Context,
    request: &Request,
    question: &Read,
    options: &Options,
    encode: Encode<'_>,
) -> Result<Answer, Failure> {
    context.require_local_datacenter(request)?;
    let mut rows = Rows::for_request(request, question.schema)?;
    loop {
        if let Some(answer) = partial_view::answer(context, request, question, options).await? {
            return Ok(answer);
        }

        let mut freshness = if question.requires_leader || options.mode == Mode::Consistent {
            context.reads.require(options.mode).await?
        } else if let Some(freshness) = &request.freshness {
            freshness.clone()?
        } else {
            context.reads.ensure(options.mode).await?
        };
        if context.reads.awaits_restore() {
            return Err(Unresolved::from(ViewFault::AwaitsRestore).into());
        }
        if wait_for_change(context, request, question, options).await {
            if context.reader.is_withheld() {
                return relay(context, request).await;
            }
            // The leader may have changed during the wait.
            freshness.contact = context.backend.contact();
        }
        if options.index > Index(0) {
            rows.caller = reauthorize(context, request).await?;
        }

        // In the meantime, this node may have dropped its copy of the data. Then the loop starts again.
        if let Some(answer) = answer_from_view(context, request, question, options, &rows, encode).await {
            counting::count_read(context, request, freshness.consistency, &answer);
            let answer = with_freshness(answer, options.mode, freshness);
            if !request.query.has(copy_terms::PARAMETER) {
                return Ok(answer);
            }
            let terms = CopyTerms::new(&rows.caller, &request.parameter, &context.authority.settings());
            return Ok(answer.with_header(copy_terms::HEADER, terms.header()));
        }
    }
}

/// The cached or newly encoded response. `None` if the view does not have the data.
async fn answer_from_view(
    context: &Context,
    request: &Request,
    question: &Read,
    options: &Options,
    rows: &Rows,
    encode: Encode<'_>,
) -> Option<Answer> {
    let reader = &context.reader;
    let is_large = reader.read_keys(|state| question.is_large_scan(state, rows));
    let respond = |state: &State, encode: &dyn Fn() -> Answer| {
        if Source::of(state, &question.topics, None) != Source::View {
            return None;
        }
        Some(rows.mark_filtered(encode()).with_header(INDEX, question.index(state).0.max(1)))
    };

    let encode = match encode {
        Encode::Snapshot(encode) => encode,
        Encode::Keys(encode) => {
            let read = || reader.read_keys(|state| respond(state, &|| encode(state, rows)));
            return scans::run_if(is_large, request.claimant, read).await;
        }
    };

    // A caller that can see no row gets the response of an empty catalog.
    let is_hidden =
        is_large && ENDPOINTS[request.endpoint].guard == Guard::Filtered && question.is_hidden_from(rows.rights());
    let is_large_scan = is_large && !is_hidden;
    let encode_visible = |state: &State| match rows.record_visibility(!is_hidden) {
        true => encode(state, rows),
        false => encode(&State::default(), rows),
    };
    let respond_from = |state: &State| respond(state, &|| encode_visible(state));

    let Some(dependencies) = &question.dependencies else {
        return scans::run_if(is_large_scan, request.claimant, || reader.read_keys(|state| respond_from(state))).await;
    };

    let all_topics = question.topics.iter().chain(dependencies).cloned();
    let key = question_key(request, &rows.caller);
    let (answer, slot) = match is_large_scan {
        true => {
            Box::pin(request.response_cache.answer_scan(
                &key,
                request.claimant,
                reader,
                all_topics.collect(),
                &respond_from,
            ))
            .await?
        }
        false => request.response_cache.answer(&key, reader, all_topics, respond_from)?,
    };

    // The listener may repeat the response only if the request waits neither for an election nor for a change.
    let may_wait = question.requires_leader || options.mode == Mode::Consistent || options.index > Index(0);
    let is_repeatable = !may_wait && !request.query.has(copy_terms::PARAMETER);
    let Some(slot) = slot.filter(|_| is_repeatable) else { return Some(answer) };
    let usage_subject = UsageSubject::of(context, request);
    Some(answer.with_cache_ref(CacheRef { slot, mode: options.mode, caller: rows.caller.clone(), usage_subject }))
}

/// Repeats the response to an identical request without waiting. Returns `None` if the request must be executed again.
pub(super) fn cached_response(context: &Context, cache_ref: &CacheRef) -> Option<Answer> {
    confirmed_response(context, cache_ref, context.reads.without_servers(cache_ref.mode)?.ok()?)
}

/// As [`cached_response`], after the view has become as current as the request asks.
pub(super) fn confirmed_response(context: &Context, cache_ref: &CacheRef, freshness: Freshness) -> Option<Answer> {
    if context.reader.is_withheld() {
        return None;
    }
    let answer = cache_ref.slot.upgrade()?.current(&context.reader)?;
    Some(with_freshness(answer, cache_ref.mode, freshness))
}

/// Adds the consistency headers.
pub(super) fn with_freshness(answer: Answer, mode: Mode, freshness: Freshness) -> Answer {
    if !freshness.contact.known_leader {
        LeaderlessAnswer::Http.count();
    }
    let answer = with_contact(answer, freshness.contact)
        .with_header(EFFECTIVE_CONSISTENCY, HeaderValue::from_static(freshness.consistency.name()));
    match mode {
        Mode::Cached => answer.with_header(CACHE, HeaderValue::from_static("HIT")),
        _ => answer,
    }
}

pub(super) fn with_contact(answer: Answer, contact: Contact) -> Answer {
    let last = match contact.age.reported_ms() {
        // A leader always returns 0.
        0 => HeaderValue::from_static("0"),
        last_ms => last_ms.into(),
    };
    let known = if contact.known_leader { "true" } else { "false" };
    let answer = answer.with_header(KNOWN_LEADER, HeaderValue::from_static(known)).with_header(LAST_CONTACT, last);
    answer.with_header(BACKEND, HeaderValue::from_static("blocking-query"))
}

/// Waits for a change if requested. Returns whether it had to wait.
async fn wait_for_change(context: &Context, request: &Request, question: &Read, options: &Options) -> bool {
    if options.index == Index(0) {
        return false;
    }

    let is_outdated = |state: &StateWithKeys| {
        let ahead = options.index > state.highest_index().max(Index(1));
        let index = question.index(state);
        // The index is 0 if the view no longer has the data.
        ahead || index > options.index || index == Index(0)
    };

    let waiting: Vec<_> = question.topics.iter().map(|topic| context.reader.wait_for(topic)).collect();
    let access = context.authority.is_enabled().then(|| context.authority.changes_of(&request.token));
    let time_out = tokio::time::sleep(with_jitter(options.wait));
    tokio::pin!(time_out);
    let is_remote = request.origin == Origin::OtherDatacenter;

    let mut has_waited = false;
    let mut blocked_guards = None;
    loop {
        // Subscribe before reading the state, so that no change is missed.
        let next = next_of(&waiting);
        let revoked = access.as_ref().map(TopicWatch::next);
        if access.is_some() && (context.reader.is_withheld() || reauthorize(context, request).await.is_err()) {
            return true;
        }

        let is_scan = context.reader.read_keys(|state| question.is_index_a_scan(state));
        let has_changed = scans::run_if(is_scan, request.claimant, || context.reader.read_keys(is_outdated)).await;
        if has_waited {
            let wake_up = if has_changed { WakeUp::Changed } else { WakeUp::Unchanged };
            wake_up.count();
        }
        if has_changed {
            return has_waited;
        }

        has_waited = true;
        let lag = is_remote.then(|| Box::pin(context.reads.until_outdated()));
        blocked_guards.get_or_insert_with(|| (BLOCKED_READERS.hold(), Span::inside(SpanKind::Internal, "wait")));
        tokio::select! {
            _ = next => {}
            Some(()) = OptionFuture::from(revoked) => {}
            () = &mut time_out => return true,
            Some(()) = OptionFuture::from(lag) => return true,
            () = request.stopping.cancelled() => return true,
        }
    }
}

/// The next change of any of these topics. Most reads have one topic, for which nothing is allocated; there may
/// be ten thousand such reads waiting.
fn next_of(waiting: &[TopicWatch]) -> impl Future<Output = ()> + use<> {
    match waiting {
        [only] => Either::Left(only.next()),
        many => Either::Right(select_all(many.iter().map(|topic| topic.next().boxed())).map(drop)),
    }
}

/// Adds up to 1/16 to a duration, so that callers who started together do not return together.
pub(super) fn with_jitter(wait: Duration) -> Duration {
    wait + wait.mul_f64(rand::random_range(0.0..=1.0) / f64::from(JITTER_PART))
}
