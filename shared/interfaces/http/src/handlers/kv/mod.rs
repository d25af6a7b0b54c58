//! `/v1/kv/...`: keys. The key is the rest of the path, decoded, and may contain slashes.
//!
//! Many parameters are flags whose value is ignored (`?recurse=false` recurses). A server answers from its own view,
//! but never with staler data than requested, because clients base locks on it. A sidecar has no keys and forwards
//! reads to a server (`key_copies`); its writes are regular commands.

pub mod listing;

use std::fmt::Display;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};
use lictor_acl::{Level, Resource, Rights};
use lictor_backend::Fetch;
use lictor_consul_json::kv::KeyRow;
use lictor_reads::keys::KeySubject;
use lictor_registry::{
    command::{Command, KeyCommand, KeyEntry, Outcome, Refusal},
    model::{Index, KeyValue},
    state::Topic,
};
use smol_str::SmolStr;
use uuid::Uuid;

use self::listing::Form;
use crate::{
    Context, Failure,
    answer::Answer,
    cache::key_copies::KeyCopies,
    read::{Read, read_keys},
    route::Request,
};

const CONTENT_TYPE_OPTIONS: HeaderName = HeaderName::from_static("x-content-type-options");

pub(crate) async fn get(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let key = request.parameter.as_str();
    let query = &request.query;
    let lists_keys = query.has("keys");
    let recurses = query.has("recurse");
    if !lists_keys && !recurses {
        name(request)?;
    }
    context.require_local_datacenter(request)?;
    let is_prefix = lists_keys || recurses;
    require_read(context, request, is_prefix, &request.caller.rights)?;
    if !context.is_server() {
        return KeyCopies::read(context, request).await;
    }

    let sees_any = |rights: &Rights| rights.allow_any_below(Resource::Key, Level::Read, key);
    let topic = match is_prefix {
        false => Topic::Key(key.into()),
        true if sees_any(&request.caller.rights) => Topic::Prefix(key.into()),
        // The index of the prefix would cost a scan, and reveal the names of keys letter by letter.
        true => Topic::Access,
    };
    let question = Read { headers_on_failure: false, requires_leader: true, ..Read::uncached(vec![topic]) };
    let separator = query.get("separator").unwrap_or_default();
    let raw = query.has("raw");

    read_keys(context, request, question, |state, rows| {
        // Check the permission again, since a blocking query may have waited for a long time.
        if let Err(denied) = require_read(context, request, is_prefix, rows.rights()) {
            return denied.into();
        }
        if is_prefix {
            let form = if lists_keys { Form::Names { separator: separator.into() } } else { Form::Rows };
            let listing = rows
                .record_visibility(sees_any(rows.rights()))
                .then(|| listing::answer(state, rows, key, form, request.claimant, &context.spools));
            return match listing.flatten() {
                Some(answer) => answer,
                None if lists_keys && key.is_empty() => rows.value(&[(); 0]).into(),
                None => not_found(),
            };
        }
        match state.key(key) {
            None => not_found(),
            Some(row) if raw => raw_value(&row),
            Some(row) => rows.value(&[KeyRow::new(&row)]).into(),
        }
    })
    .await
}

/// Checks whether the caller may read this key, or list keys with this prefix.
pub(super) fn require_read(
    context: &Context,
    request: &Request,
    is_prefix: bool,
    rights: &Rights,
) -> Result<(), Failure> {
    let name = request.parameter.as_str().into();
    let subject = if is_prefix { KeySubject::Prefix(name) } else { KeySubject::Key(name) };
    Ok(subject.require_read(&context.authority, rights)?)
}

/// Answers a node whose applications watch keys.
pub(crate) async fn answer_changes(context: &Context, fetch: &Fetch) -> Answer {
    match context.reads.answer_key_changes(fetch).await {
        Ok(changes) => Answer::json(changes),
        Err(error) => Answer::text(error.to_string()).with_status(error.status()),
    }
}

fn not_found() -> Answer {
    Answer::empty().with_status(StatusCode::NOT_FOUND)
}

/// The value without metadata. Its type is unknown, so the headers prevent browsers from guessing it.
fn raw_value(row: &KeyValue) -> Answer {
    Answer::plain(row.value.clone())
        .with_header(CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"))
        .with_header(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"))
}

pub(crate) async fn put(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let key = name(request)?;
    refuse_conflict(request, &["cas", "acquire", "release"])?;
    context.require_local_datacenter(request)?;

    let number = |name| request.query.get(name).map(unsigned).transpose();
    let flags = number("flags")?;
    let cas = number("cas")?;
    let limit = context.settings.limits.kv_value_bytes;
    if request.body.len() > limit {
        return Err(Failure::TooLarge(limit));
    }

    let entry = KeyEntry { key: key.into(), value: request.body.clone(), flags: flags.unwrap_or_default() };
    let session = |name| request.query.get(name).map(session_id).transpose();
    let command = match (cas, session("acquire")?, session("release")?) {
        (Some(index), _, _) => KeyCommand::Cas(entry, Index(index)),
        (_, Some(session), _) => KeyCommand::Acquire(entry, session),
        (_, _, Some(session)) => KeyCommand::Release(entry, session),
        _ => KeyCommand::Set(entry),
    };
    write(context, request, command).await
}

pub(crate) async fn delete(context: &Context, request: &Request) -> Result<Answer, Failure> {
    let recurses = request.query.has("recurse");
    refuse_conflict(request, &["recurse", "cas"])?;
    let key: SmolStr = if recurses { request.parameter.as_str() } else { name(request)? }.into();
    context.require_local_datacenter(request)?;
    let command = match request.query.get("cas") {
        Some(index) => KeyCommand::DeleteCas(key, Index(unsigned(index)?)),
        None if recurses => KeyCommand::DeleteTree(key),
        None => KeyCommand::Delete(key),
    };
    write(context, request, command).await
}

async fn write(context: &Context, request: &Request, command: KeyCommand) -> Result<Answer, Failure> {
    match context.propose(request, Command::Key(command)).await?.outcome {
        Outcome::Refused(refusal @ Refusal::NoSession(_)) => Err(apply_failed(&refusal)),
        Outcome::Refused(refusal) => Err(refusal.into()),
        outcome => Ok(Answer::json(Bytes::from_static(if outcome.is_done() { b"true" } else { b"false" }))),
    }
}

pub(super) fn name(request: &Request) -> Result<&str, Failure> {
    request.required_parameter("Missing key name")
}

fn refuse_conflict(request: &Request, names: &[&str]) -> Result<(), Failure> {
    if names.iter().filter(|name| request.query.has(name)).count() > 1 {
        // The other parameters may contain a token.
        let flags = names.iter().filter_map(|name| Some(format!("{name}={}", request.query.get(name)?)));
        let mut flags: Vec<String> = flags.collect();
        flags.sort();
        return Err(Failure::BadRequest(format!("Conflicting flags: {}", flags.join("&"))));
    }
    Ok(())
}

/// Parses a number like Go's `strconv.ParseUint`, with the same error messages.
fn unsigned(text: &str) -> Result<u64, Failure> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let problem = if digits { "value out of range" } else { "invalid syntax" };
    let failure = || Failure::Rejected(format!("strconv.ParseUint: parsing {text:?}: {problem}"));
    if digits { text.parse().map_err(|_| failure()) } else { Err(failure()) }
}

fn session_id(text: &str) -> Result<Uuid, Failure> {
    if text.is_empty() {
        return Err(apply_failed(&"missing session"));
    }
    super::session::parse_id(text).map_err(|reason| apply_failed(&reason))
}

fn apply_failed(reason: &dyn Display) -> Failure {
    Failure::Rejected(format!("raft apply failed: {reason}"))
}
