//! `/v1/lictor/history/...`: past changes. Only servers have them, so a sidecar forwards every read.
//!
//! `keys` has the versions of keys, `restore` writes them back, and `events` has the timeline. This file has their
//! common parts: points in time, paging, and access to a server's state. Every read may scan the whole history, so it
//! runs as a scan, unless the caller can see nothing of it.
//!
//! The header for filtered results depends only on the caller's permissions. If it depended on the entries, it would give away the names of
//! deleted keys letter by letter.

mod drained;
pub mod events;
pub mod keys;
pub mod restore;

use std::time::Duration;

use lictor_base::{
    duration,
    query::Query,
    time::{Time, parse_moment},
};
use lictor_registry::{
    model::{
        Index,
        timeline::{Entry, Log, Place},
    },
    state::{Point, StateWithKeys},
};

use crate::{
    Context, Failure,
    answer::Answer,
    params::Options,
    read::{self, INDEX, Rows},
    remote,
    route::Request,
    scans,
};

/// The most entries on a page.
const MAX_LIMIT: usize = 10_000;
/// A page ends after this many bytes of values or details.
const PAGE_BYTES: usize = 4 << 20;

/// Answers from a server's state that is as current as the request asks. Without `sees_any`, `encode` must read no entry.
async fn answer(
    context: &Context,
    request: &Request,
    sees_any: bool,
    encode: impl FnOnce(&StateWithKeys, &Rows) -> Result<Answer, Failure>,
) -> Result<Answer, Failure> {
    let mode = Options::parse(&request.query)?.mode;
    context.require_local_datacenter(request)?;
    if !context.is_server() {
        return remote::fetch(context, request).await;
    }
    let rows = Rows::for_request(request, None)?;
    let freshness = context.reads.require(mode).await?;
    let answer = scans::run_if(sees_any, request.claimant, || {
        let state = context.reader.base_with_keys();
        encode(&state, &rows).map(|answer| rows.mark_filtered(answer).with_header(INDEX, state.index().0))
    });
    Ok(read::with_freshness(answer.await?, mode, freshness))
}

/// Parses a point: an index, a time in RFC 3339, or a duration before now.
fn point(query: &Query, name: &str) -> Result<Option<Point>, Failure> {
    let invalid = |text| {
        Failure::BadRequest(format!(
            "Invalid point {text:?} for {name}: use an index, a time such as 2026-01-31T14:00:00Z, or a duration such as 10m or 2d"
        ))
    };
    query.filled(name).map(|text| parse_point(text, Time::now()).ok_or_else(|| invalid(text))).transpose()
}

fn required_point(query: &Query, name: &str) -> Result<Point, Failure> {
    point(query, name)?.ok_or_else(|| Failure::BadRequest(format!("Missing ?{name}: an index, a time or a duration")))
}

fn parse_point(text: &str, now: Time) -> Option<Point> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok().map(|index| Point::Index(Index(index)));
    }
    // The plus of an offset becomes a space if the client does not encode it.
    if let Some(time) = parse_moment(text).or_else(|| parse_moment(&text.replace(' ', "+"))) {
        return Some(Point::Time(time));
    }
    // `duration` reads a negative one as zero, which would mean now.
    let text = text.trim_prefix('-');
    let ago = match text.strip_suffix('d').and_then(|days| days.parse::<u32>().ok()) {
        Some(days) => Duration::from_secs(u64::from(days) * 24 * 60 * 60),
        None => duration::parse(text).ok()?,
    };
    Some(Point::Time(Time(now.0.saturating_sub(u64::try_from(ago.as_millis()).ok()?))))
}

pub(super) fn limit(query: &Query, default: usize) -> Result<usize, Failure> {
    let Some(text) = query.filled("limit") else { return Ok(default) };
    let limit = text.parse().ok().filter(|limit| (1..=MAX_LIMIT).contains(limit));
    limit.ok_or_else(|| Failure::BadRequest(format!("Invalid limit {text:?}: use a number from 1 to {MAX_LIMIT}")))
}

/// The requested page of a log.
#[derive(Clone, Copy)]
struct Paging {
    /// The place of the newest entry.
    from: Place,
    since: Option<Point>,
    limit: usize,
}

impl Paging {
    fn parse(query: &Query) -> Result<Self, Failure> {
        let place = |text: &str| {
            let (index, number) = text.split_once('.')?;
            Some(Place { index: Index(index.parse().ok()?), number: number.parse().ok()? })
        };
        let invalid = |text| Failure::BadRequest(format!("Invalid value {text:?} for before: use Next of a response"));
        let from = query.filled("before").map_or(Ok(Place::END), |text| place(text).ok_or_else(|| invalid(text)))?;
        Ok(Self { from, since: point(query, "since")?, limit: limit(query, 100)? })
    }

    /// The index after which the requested entries begin.
    fn after(self, state: &StateWithKeys, log: Log) -> Result<Index, Failure> {
        Ok(state.last_index_at(log, self.since.unwrap_or(Point::Index(Index(0))))?)
    }

    /// Takes a page of entries. Returns it with the value of `before` for the next one.
    fn take(self, entries: impl Iterator<Item = Entry>, bytes_of: impl Fn(&Entry) -> usize) -> (Vec<Entry>, String) {
        let mut page = Vec::new();
        let mut bytes = 0;
        for entry in entries {
            if page.len() == self.limit || bytes > PAGE_BYTES {
                return (page, format!("{}.{}", entry.place().index, entry.number));
            }
            bytes += bytes_of(&entry);
            page.push(entry);
        }
        (page, String::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points() {
        let now = Time(1_000_000_000);
        let time = |ms| Some(Point::Time(Time(ms)));
        for (text, expected) in [
            ("0", Some(Point::Index(Index(0)))),
            ("42", Some(Point::Index(Index(42)))),
            ("10m", time(999_400_000)),
            ("-10m", time(999_400_000)),
            ("1.5s", time(999_998_500)),
            ("2d", time(827_200_000)),
            ("400d", time(0)),
            ("1970-01-01T00:00:01.5Z", time(1500)),
            ("1970-01-01T01:00:01+01:00", time(1000)),
            ("1970-01-01T01:00:01 01:00", time(1000)),
            ("99999999999999999999", None),
            ("yesterday", None),
            ("2026-01-31", None),
            ("d", None),
        ] {
            assert_eq!(parse_point(text, now), expected, "{text}");
        }
    }
}
