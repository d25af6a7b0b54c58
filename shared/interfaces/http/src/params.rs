//! The common query parameters: consistency, blocking queries, node metadata, filters.
//!
//! Other common parameters (`token`, `pretty`) are accepted everywhere. `listener` reads the token, which may also be
//! in `X-Consul-Token` or `Authorization: Bearer`.

use std::time::Duration;

use lictor_base::{boolean, duration, query::Query};
use lictor_reads::{Mode, OWN_NODE};
use lictor_registry::{
    model::{Index, Node, NodeName},
    state::State,
};

use super::Failure;

/// The default duration of a blocking query.
pub const DEFAULT_WAIT: Duration = Duration::from_mins(5);
/// The maximum duration of a blocking query.
pub const LONGEST_WAIT: Duration = Duration::from_mins(10);

/// The parameters of every read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    pub mode: Mode,
    /// The index after which a blocking query waits for a change; 0: do not wait.
    pub index: Index,
    /// The duration, without jitter.
    pub wait: Duration,
}

impl Options {
    /// Parses the parameters.
    ///
    /// # Errors
    /// 400 if a value is invalid, or if modes conflict.
    pub fn parse(query: &Query) -> Result<Self, Failure> {
        Ok(Self { mode: mode(query)?, index: index(query)?, wait: wait(query)? })
    }
}

fn mode(query: &Query) -> Result<Mode, Failure> {
    let max_stale = match query.filled("max_stale") {
        Some(text) => Some(duration::parse(text).map_err(|_| bad("Invalid max_stale value", text))?),
        None => None,
    };
    let stale = query.has("stale") || max_stale.is_some();
    match (query.has("consistent"), stale, query.has("cached")) {
        (true, true, _) => Err(conflict("stale")),
        (true, _, true) => Err(conflict("cached")),
        (true, false, false) => Ok(Mode::Consistent),
        (false, _, true) => Ok(Mode::Cached),
        (false, true, false) => Ok(Mode::Stale(max_stale)),
        (false, false, false) => Ok(Mode::Leader),
    }
}

fn conflict(with: &str) -> Failure {
    Failure::BadRequest(format!("Cannot specify ?{with} with ?consistent, conflicting semantics."))
}

fn bad(what: &str, text: &str) -> Failure {
    Failure::BadRequest(format!("{what}: {text:?}"))
}

fn index(query: &Query) -> Result<Index, Failure> {
    let Some(text) = query.filled("index") else { return Ok(Index(0)) };
    text.parse().map(Index).map_err(|_| bad("Invalid index", text))
}

fn wait(query: &Query) -> Result<Duration, Failure> {
    let Some(text) = query.filled("wait") else { return Ok(DEFAULT_WAIT) };
    let wait = duration::parse(text).map_err(|_| bad("Invalid wait time", text))?;
    Ok(if wait.is_zero() { DEFAULT_WAIT } else { wait.min(LONGEST_WAIT) })
}

/// Parses a flag, which is true if it has no value (`?passing`). Other values are parsed like Go's booleans.
///
/// # Errors
/// 400 if the value is not a boolean.
pub fn switch(query: &Query, name: &str) -> Result<bool, Failure> {
    match query.get(name) {
        None => Ok(false),
        Some("") => Ok(true),
        Some(text) => boolean::parse(text).ok_or_else(|| Failure::BadRequest(format!("Invalid value for ?{name}"))),
    }
}

/// Parses a duration from a second to a year.
///
/// # Errors
/// 400 if the value is no such duration.
pub fn lifetime(query: &Query, name: &str, default: Duration) -> Result<Duration, Failure> {
    let Some(text) = query.get(name) else { return Ok(default) };
    let allowed = Duration::from_secs(1)..=Duration::from_hours(365 * 24);
    let invalid = || format!("Invalid duration {text:?}: use one from 1s to 8760h, in the units s, m and h");
    duration::parse(text).ok().filter(|own| allowed.contains(own)).ok_or_else(|| Failure::BadRequest(invalid()))
}

/// The metadata that a node must have: `?node-meta=rack:r1`, repeatable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeMeta(Vec<(String, String)>);

impl NodeMeta {
    /// Parses the parameters. A pair without a colon requires an empty value.
    pub fn parse(query: &Query) -> Self {
        let pair = |text: &str| {
            let (key, value) = text.split_once(':').unwrap_or((text, ""));
            (key.to_string(), value.to_string())
        };
        Self(query.all("node-meta").map(pair).collect())
    }

    /// Whether no metadata is required.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the node has all of these pairs.
    pub fn matches(&self, node: &Node) -> bool {
        self.0.iter().all(|(key, value)| node.meta.get(key.as_str()).is_some_and(|v| v == value))
    }
}

/// The node from which lists are sorted by distance: `?near=NAME`, or `?near=_agent` for this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Near(Option<String>);

impl Near {
    /// Parses the parameter. `own` is this node's name.
    pub fn parse(query: &Query, own: &str) -> Self {
        Self(query.filled("near").map(|name| if name == OWN_NODE { own } else { name }.to_string()))
    }

    /// Whether the parameter is missing.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Sorts rows with [`State::nearest_first`], or keeps their order if the parameter is missing.
    pub fn sort<T>(&self, state: &State, rows: impl Iterator<Item = T>, node: fn(&T) -> &NodeName) -> Vec<T> {
        let rows = rows.collect();
        match &self.0 {
            Some(name) => state.nearest_first(name, rows, node),
            None => rows,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn options(text: &str) -> Result<Options, Failure> {
        Options::parse(&Query::parse(text))
    }

    #[test]
    fn modes() {
        let minute = Duration::from_secs(60);
        for (text, mode) in [
            ("", Mode::Leader),
            ("consistent", Mode::Consistent),
            ("stale=false", Mode::Stale(None)),
            ("max_stale=1m", Mode::Stale(Some(minute))),
            ("stale&max_stale=1m", Mode::Stale(Some(minute))),
            ("cached", Mode::Cached),
            ("cached&stale", Mode::Cached),
        ] {
            assert_eq!(options(text).unwrap().mode, mode, "{text}");
        }
        for text in ["stale&consistent", "consistent&cached", "consistent&max_stale=1s"] {
            assert!(options(text).unwrap_err().to_string().contains("conflicting semantics"), "{text}");
        }
    }

    #[test]
    fn waits() {
        for (text, index, wait) in [
            ("", 0, DEFAULT_WAIT),
            ("index=0&wait=", 0, DEFAULT_WAIT),
            ("index=7&wait=525s", 7, Duration::from_secs(525)),
            ("index=7&wait=0s", 7, DEFAULT_WAIT),
            ("wait=11m", 0, LONGEST_WAIT),
        ] {
            let options = options(text).unwrap();
            assert_eq!((options.index.0, options.wait), (index, wait), "{text}");
        }
        for (text, sentence) in [
            ("index=-1", "Invalid index: \"-1\""),
            ("index=x", "Invalid index: \"x\""),
            ("wait=10", "Invalid wait time: \"10\""),
            ("max_stale=soon", "Invalid max_stale value: \"soon\""),
        ] {
            assert_eq!(options(text).unwrap_err().to_string(), sentence);
        }
    }

    #[test]
    fn switches_count_when_present_and_are_read_when_filled() {
        for (text, on) in [("", Some(false)), ("passing", Some(true)), ("passing=0", Some(false)), ("passing=x", None)]
        {
            assert_eq!(switch(&Query::parse(text), "passing").ok(), on, "{text}");
        }
    }

    #[test]
    fn node_metadata_must_all_match() {
        let meta = [("rack".into(), "r1".into()), ("os".into(), "linux".into())].into();
        let node = Node { meta, ..Node::default() };
        for (text, matches) in [
            ("", true),
            ("node-meta=rack:r1", true),
            ("node-meta=rack:r1&node-meta=os:linux", true),
            ("node-meta=rack:r1&node-meta=os:bsd", false),
            ("node-meta=rack", false),
        ] {
            assert_eq!(NodeMeta::parse(&Query::parse(text)).matches(&node), matches, "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_query_panics(text in ".*", wait in "[0-9.a-zµ+-]{0,12}") {
            let _ = Options::parse(&Query::parse(&text));
            let _ = Options::parse(&Query::parse(&format!("wait={wait}&index={wait}&max_stale={wait}")));
        }
    }
}
