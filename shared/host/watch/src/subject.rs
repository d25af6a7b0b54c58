//! The subject of a watch: the path to query, and how to extract the changes from the response.

use bytes::Bytes;
use lictor_base::{path_names::key_of_argument, query::encode};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::{Value, value::RawValue};

/// The supported types, for messages.
const KINDS: &str = "service, services, nodes, checks, key, keyprefix or event";

/// The document for a key that does not exist.
const ABSENT_KEY: &str = "null";

/// The parameters of a watch, by Consul's names. Which of them are valid depends on the type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WatchParameters {
    /// `service`, `services`, `nodes`, `checks`, `key`, `keyprefix` or `event`.
    pub kind: String,
    /// The service (for `service`, `checks`).
    pub service: Option<String>,
    /// Only instances with all of these tags (for `service`).
    pub tags: Vec<String>,
    /// Only instances whose checks all pass (for `service`).
    pub passing_only: bool,
    /// Only checks with this status (for `checks`).
    pub state: Option<String>,
    /// Only events with this name (for `event`).
    pub name: Option<String>,
    /// A filter expression (for `service`, `services`, `nodes`, `checks`).
    pub filter: Option<String>,
    /// The key (for `key`).
    pub key: Option<String>,
    /// The prefix of the keys (for `keyprefix`).
    pub prefix: Option<String>,
    /// The datacenter, if it is not the agent's own (for all but `event`).
    pub datacenter: Option<String>,
    /// Whether stale responses are allowed (for all but `event`).
    pub stale: bool,
    /// The secret of the token for the queries.
    pub token: Option<String>,
}

/// Why the parameters of a watch are invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubjectError {
    #[error("Watch type must be specified: {KINDS}")]
    MissingType,
    #[error("Unsupported watch type: {0} (try {KINDS})")]
    UnknownType(String),
    #[error("no {0} given ({0})")]
    MissingParameter(&'static str),
    #[error("{name} is not valid for a watch of type {kind}")]
    UnexpectedParameter { name: &'static str, kind: String },
    #[error("Cannot specify service and state")]
    ServiceAndState,
}

/// A validated subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// Its type, for messages.
    pub kind: String,
    /// The path to query.
    pub path: String,
    /// Whether responses are lists of events. Then only new events are reported, and
    /// the index does not grow monotonically.
    pub is_event: bool,
}

impl Subject {
    /// Validates the parameters.
    ///
    /// # Errors
    /// The type is unknown, or a parameter does not apply to it. Such a parameter is never ignored silently.
    pub fn new(parameters: &WatchParameters) -> Result<Self, SubjectError> {
        let kind = parameters.kind.as_str();
        let known: &[&str] = match kind {
            "" => return Err(SubjectError::MissingType),
            "service" => &["service", "tag", "passingonly", "filter"],
            "services" | "nodes" => &["filter"],
            "checks" => &["service", "state", "filter"],
            "event" => &["name"],
            "key" => &["key"],
            "keyprefix" => &["prefix"],
            other => return Err(SubjectError::UnknownType(other.into())),
        };
        parameters.ensure_only(known)?;

        let path = match kind {
            "service" => format!("/v1/health/service/{}", encode(required(parameters.service.as_deref(), "service")?)),
            "checks" => parameters.checks_path()?,
            "key" => key_path(required(parameters.key.as_deref(), "key")?),
            "keyprefix" => key_path(required(parameters.prefix.as_deref(), "prefix")?),
            "event" => "/v1/event/list".into(),
            _ => format!("/v1/catalog/{kind}"),
        };
        let is_event = kind == "event";
        Ok(Self { kind: kind.into(), path: path + &parameters.query_string(is_event), is_event })
    }

    /// Extracts the document for the handler: for events, only those after the one with the
    /// last seen index; for a key, its row.
    ///
    /// # Errors
    /// The response has an unexpected format.
    pub fn extract_document(&self, body: Bytes, last_index: u64) -> Result<Bytes, serde_json::Error> {
        match self.kind.as_str() {
            "event" => events_after(&body, last_index).map(Bytes::from),
            // The key or prefix does not exist.
            "key" | "keyprefix" if body.is_empty() => Ok(Bytes::from_static(ABSENT_KEY.as_bytes())),
            "key" => match key_rows(&body)?.as_slice() {
                [row] => Ok(Bytes::from(row.clone())),
                rows => Err(serde::de::Error::invalid_length(rows.len(), &"one key")),
            },
            "keyprefix" => Ok(Bytes::from(format!("[{}]", key_rows(&body)?.join(",")))),
            _ => Ok(body),
        }
    }

    /// Whether a response that the resource does not exist is valid.
    pub fn may_be_absent(&self) -> bool {
        matches!(self.kind.as_str(), "key" | "keyprefix")
    }
}

fn key_path(key: &str) -> String {
    format!("/v1/kv/{}", encode(key_of_argument(key)))
}

fn required<'a>(value: Option<&'a str>, parameter: &'static str) -> Result<&'a str, SubjectError> {
    value.filter(|value| !value.is_empty()).ok_or(SubjectError::MissingParameter(parameter))
}

#[derive(Deserialize)]
struct Holder {
    #[serde(rename = "Session")]
    session: Option<IgnoredAny>,
}

/// The rows of keys as the agent returned them, each with a `Session`. Consul's watches have an empty one for unlocked
/// keys, while its HTTP interface omits it.
fn key_rows(list: &[u8]) -> Result<Vec<String>, serde_json::Error> {
    let rows: Vec<&RawValue> = serde_json::from_slice(list)?;
    let with_session = |row: &RawValue| {
        let holder: Holder = serde_json::from_str(row.get())?;
        Ok(match row.get().strip_suffix('}') {
            Some(open) if holder.session.is_none() => format!("{open},\"Session\":\"\"}}"),
            _ => row.get().to_owned(),
        })
    };
    rows.into_iter().map(with_session).collect()
}

impl WatchParameters {
    fn ensure_only(&self, known: &[&str]) -> Result<(), SubjectError> {
        let given = [
            ("service", self.service.is_some()),
            ("tag", !self.tags.is_empty()),
            ("passingonly", self.passing_only),
            ("state", self.state.is_some()),
            ("name", self.name.is_some()),
            ("filter", self.filter.is_some()),
            ("key", self.key.is_some()),
            ("prefix", self.prefix.is_some()),
        ];
        match given.iter().find(|(name, given)| *given && !known.contains(name)) {
            Some((name, _)) => Err(SubjectError::UnexpectedParameter { name, kind: self.kind.clone() }),
            None => Ok(()),
        }
    }

    fn checks_path(&self) -> Result<String, SubjectError> {
        match (&self.service, &self.state) {
            (Some(_), Some(_)) => Err(SubjectError::ServiceAndState),
            (Some(service), None) => Ok(format!("/v1/health/checks/{}", encode(service))),
            (None, state) => Ok(format!("/v1/health/state/{}", encode(state.as_deref().unwrap_or("any")))),
        }
    }

    fn query_string(&self, is_event: bool) -> String {
        let mut pairs: Vec<(&str, &str)> = self.tags.iter().map(|tag| ("tag", tag.as_str())).collect();
        pairs.extend(self.passing_only.then_some(("passing", "1")));
        pairs.extend(self.prefix.is_some().then_some(("recurse", "")));
        pairs.extend(self.filter.as_deref().map(|filter| ("filter", filter)));
        pairs.extend(self.name.as_deref().map(|name| ("name", name)));
        if !is_event {
            pairs.extend(self.datacenter.as_deref().map(|datacenter| ("dc", datacenter)));
            pairs.extend(self.stale.then_some(("stale", "")));
        }
        pairs.extend(self.token.as_deref().map(|token| ("token", token)));
        let pairs: Vec<String> = pairs.into_iter().map(|(name, value)| format!("{name}={}", encode(value))).collect();
        if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
    }
}

#[derive(Deserialize)]
struct EventId {
    #[serde(rename = "ID")]
    id: String,
}

/// The events after the one with this index, or all events if it is not in the list.
fn events_after(events: &[u8], last_index: u64) -> Result<Vec<u8>, serde_json::Error> {
    let events: Option<Vec<Value>> = serde_json::from_slice(events)?;
    let events = events.unwrap_or_default();
    let known = events.iter().position(|event| {
        EventId::deserialize(event).is_ok_and(|event| last_index != 0 && index_of(&event.id) == Some(last_index))
    });
    serde_json::to_vec(&events[known.map_or(0, |known| known + 1)..])
}

/// The index of an event list that ends with this event: the exclusive or of the two halves of its UUID.
fn index_of(id: &str) -> Option<u64> {
    let (upper, lower) = uuid::Uuid::try_parse(id).ok()?.as_u64_pair();
    Some(upper ^ lower)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(kind: &str) -> WatchParameters {
        WatchParameters { kind: kind.into(), ..WatchParameters::default() }
    }

    #[test]
    fn each_kind_asks_its_endpoint() {
        let some = |text: &str| Some(text.to_string());
        for (parameters, expected) in [
            (of("services"), "/v1/catalog/services"),
            (
                WatchParameters { filter: some("a==b"), datacenter: some("dc2"), stale: true, ..of("nodes") },
                "/v1/catalog/nodes?filter=a%3D%3Db&dc=dc2&stale=",
            ),
            (
                WatchParameters { service: some("web"), tags: vec!["x".into()], passing_only: true, ..of("service") },
                "/v1/health/service/web?tag=x&passing=1",
            ),
            (of("checks"), "/v1/health/state/any"),
            (WatchParameters { state: some("critical"), ..of("checks") }, "/v1/health/state/critical"),
            (WatchParameters { service: some("a/b"), ..of("checks") }, "/v1/health/checks/a%2Fb"),
            (WatchParameters { key: some("a/b c"), ..of("key") }, "/v1/kv/a%2Fb%20c"),
            (WatchParameters { prefix: some("a/"), stale: true, ..of("keyprefix") }, "/v1/kv/a%2F?recurse=&stale="),
            (
                WatchParameters { name: some("deploy"), datacenter: some("dc2"), ..of("event") },
                "/v1/event/list?name=deploy",
            ),
        ] {
            assert_eq!(Subject::new(&parameters).unwrap().path, expected);
        }
    }

    #[test]
    fn invalid_watches_are_rejected() {
        let some = |text: &str| Some(text.to_string());
        for (parameters, part) in [
            (of(""), "Watch type must be specified"),
            (of("key"), "no key given"),
            (WatchParameters { key: some("a"), ..of("keyprefix") }, "key is not valid"),
            (of("nods"), "Unsupported watch type: nods"),
            (of("service"), "no service given"),
            (WatchParameters { state: some("any"), service: some("web"), ..of("checks") }, "Cannot specify"),
            (WatchParameters { service: some("web"), ..of("nodes") }, "service is not valid for a watch of type nodes"),
        ] {
            let error = Subject::new(&parameters).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn the_row_of_a_key_is_handed_on_and_null_where_there_is_none() {
        for (kind, body, document) in [
            ("key", r#"[{"Key":"k","Flags":2}]"#, r#"{"Key":"k","Flags":2,"Session":""}"#),
            ("key", r#"[{"Key":"k","Session":"s","Flags":2}]"#, r#"{"Key":"k","Session":"s","Flags":2}"#),
            ("key", "", "null"),
            ("keyprefix", r#"[{"Key":"a"},{"Key":"b"}]"#, r#"[{"Key":"a","Session":""},{"Key":"b","Session":""}]"#),
            ("keyprefix", "", "null"),
        ] {
            let parameters = WatchParameters { key: Some("a".into()), ..of("key") };
            let subject = Subject { kind: kind.into(), ..Subject::new(&parameters).unwrap() };
            assert_eq!(subject.extract_document(Bytes::from(body), 1).unwrap(), document);
            assert!(subject.may_be_absent());
        }
    }

    #[test]
    fn only_new_events_are_news() {
        let subject = Subject::new(&of("event")).unwrap();
        let first = "00000000-0000-0001-0000-000000000003";
        let events = format!(r#"[{{"ID":"{first}"}},{{"ID":"00000000-0000-0001-0000-000000000004"}}]"#);
        let count_new = |last_index| {
            let document = subject.extract_document(Bytes::from(events.clone()), last_index).unwrap();
            serde_json::from_slice::<Vec<Value>>(&document).unwrap().len()
        };
        assert_eq!(index_of(first), Some(2));
        assert_eq!((count_new(0), count_new(2), count_new(5), count_new(77)), (2, 1, 0, 2));
        assert_eq!(index_of("no-uuid"), None);
        assert_eq!(subject.extract_document(Bytes::from("null"), 1).unwrap(), "[]");
        assert!(subject.extract_document(Bytes::from("{}"), 1).is_err());
    }
}
