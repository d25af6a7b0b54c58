//! Sessions in Consul's JSON, and the body that creates one.

use std::time::Duration;

use lictor_acl::{Level, Resource, Rights};
use lictor_base::duration;
use lictor_registry::{
    fields::{Fields, Strictness},
    model::{Behavior, CheckId, SERF_HEALTH, SentEmpty, Session},
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use smol_str::SmolStr;
use uuid::Uuid;

use super::parse_or_null;
use crate::{AccessControlled, BodyError};

const DEFAULT_LOCK_DELAY: Duration = Duration::from_secs(15);
const MAX_LOCK_DELAY: Duration = Duration::from_mins(1);
/// A shorter delay is a number of seconds, as in Consul.
const MIN_LOCK_DELAY: Duration = Duration::from_micros(1);
const MIN_TTL: Duration = Duration::from_secs(10);
const MAX_TTL: Duration = Duration::from_hours(24);

/// The created object.
#[derive(Serialize, JsonSchema)]
pub struct Created {
    #[serde(rename = "ID")]
    id: Uuid,
}

pub fn created(id: Uuid) -> Created {
    Created { id }
}

/// A service check that ends the session when it becomes critical.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "SessionServiceCheck", rename_all = "PascalCase")]
struct ServiceCheckRow<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    namespace: &'static str,
}

/// A session.
#[derive(Serialize, JsonSchema)]
#[serde(rename = "Session", rename_all = "PascalCase")]
pub struct SessionRow<'a> {
    #[serde(rename = "ID")]
    id: Uuid,
    name: &'a str,
    node: &'a str,
    /// In nanoseconds.
    lock_delay: u64,
    #[schemars(with = "crate::schema::BehaviorName")]
    behavior: &'static str,
    #[serde(rename = "TTL")]
    ttl: &'a str,
    #[schemars(with = "Vec<String>")]
    node_checks: &'a [CheckId],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    #[schemars(with = "Vec<String>")]
    checks: &'a [CheckId],
    service_checks: Option<Vec<ServiceCheckRow<'a>>>,
    create_index: u64,
    modify_index: u64,
}

impl<'a> SessionRow<'a> {
    pub fn new(session: &'a Session) -> Self {
        let service_checks = session.service_checks.iter().map(|id| ServiceCheckRow { id, namespace: "" });
        Self {
            id: session.id,
            name: &session.name,
            node: &session.node,
            lock_delay: u64::try_from(session.lock_delay.as_nanos()).unwrap_or(u64::MAX),
            behavior: session.behavior.as_str(),
            ttl: &session.ttl_text,
            node_checks: &session.node_checks,
            checks: &session.older_checks,
            service_checks: (!session.service_checks.is_empty() || session.sent_empty.has(SentEmpty::SERVICE_CHECKS))
                .then(|| service_checks.collect()),
            create_index: session.create_index.0,
            modify_index: session.modify_index.0,
        }
    }
}

/// Decodes the body that creates a session, which may be empty. The caller sets the session's ID.
pub fn session(body: &[u8], own_node: &str) -> Result<Session, BodyError> {
    let body = if body.is_empty() { Value::Null } else { parse_or_null(body)? };
    let mut fields = Fields::of(&body, Strictness::Body)?;
    let node = fields.text("node")?;
    let ttl_text = fields.text("ttl")?;
    let lock_delay = fields.optional_duration("lockdelay")?.map_or(DEFAULT_LOCK_DELAY, lock_delay);
    let (node_checks, older_checks) = node_checks(&mut fields)?;
    let session = Session {
        sent_empty: fields.sent_empty([("servicechecks", SentEmpty::SERVICE_CHECKS)]),
        name: fields.text("name")?,
        node: if node.is_empty() { own_node.into() } else { node.into() },
        node_checks,
        older_checks,
        service_checks: service_checks(&mut fields)?,
        behavior: behavior(&fields.text("behavior")?)?,
        ttl: ttl(&ttl_text)?,
        lock_delay,
        ttl_text,
        ..Session::default()
    };

    // The client cannot choose the ID.
    fields.ignore(&["id"]);
    fields.finish()?;
    Ok(session)
}

fn lock_delay(given: Duration) -> Duration {
    let delay = if given < MIN_LOCK_DELAY { given.saturating_mul(1_000_000_000) } else { given };
    delay.min(MAX_LOCK_DELAY)
}

/// Decodes the checks of the node that end the session if they fail: `NodeChecks` and the older `Checks`.
///
/// By default, both are `serfHealth`, and responses show it in `NodeChecks` only.
/// If either is an empty list or null, no check of the node ends the session.
fn node_checks(fields: &mut Fields<'_>) -> Result<(Vec<CheckId>, Vec<CheckId>), BodyError> {
    let mut given = |name| -> Result<Vec<CheckId>, BodyError> {
        if !fields.is_written(name) {
            return Ok(vec![SERF_HEALTH.into()]);
        }
        Ok(fields.texts(name)?.into_iter().map(CheckId).collect())
    };
    let node_checks = given("nodechecks")?;
    let checks = given("checks")?;
    Ok(match (node_checks.is_empty(), checks.as_slice()) {
        (_, []) => (Vec::new(), Vec::new()),
        (_, [only]) if only.as_str() == SERF_HEALTH => (node_checks, Vec::new()),
        (true, _) => (Vec::new(), Vec::new()),
        (false, _) => (node_checks, checks),
    })
}

fn service_checks(fields: &mut Fields<'_>) -> Result<Vec<CheckId>, BodyError> {
    let mut checks = Vec::new();
    for check in fields.list("servicechecks")? {
        let mut check = Fields::of(check, Strictness::Body)?;
        checks.push(check.text("id")?.into());
        check.finish()?;
    }
    Ok(checks)
}

fn behavior(text: &SmolStr) -> Result<Behavior, BodyError> {
    match text.as_str() {
        "" | "release" => Ok(Behavior::Release),
        "delete" => Ok(Behavior::Delete),
        other => Err(BodyError::Rejected(format!("Invalid Behavior setting '{other}'"))),
    }
}

fn ttl(text: &str) -> Result<Duration, BodyError> {
    if text.is_empty() {
        return Ok(Duration::ZERO);
    }
    let ttl =
        duration::parse(text).map_err(|error| BodyError::Rejected(format!("Session TTL '{text}' invalid: {error}")))?;
    if ttl.is_zero() || (MIN_TTL..=MAX_TTL).contains(&ttl) {
        return Ok(ttl);
    }

    let shortest = duration::show(MIN_TTL);
    let longest = duration::show(MAX_TTL);
    let nanoseconds = ttl.as_nanos();
    Err(BodyError::Rejected(format!("Invalid Session TTL '{nanoseconds}', must be between [{shortest}={longest}]")))
}

impl AccessControlled for SessionRow<'_> {
    fn is_visible(&self, rights: &Rights) -> bool {
        rights.allow(Resource::Session, Level::Read, self.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_body_is_a_session_of_this_node() {
        for body in ["", "{}"] {
            let session = session(body.as_bytes(), "n").unwrap();
            assert_eq!((session.node.as_str(), session.node_checks), ("n", vec![SERF_HEALTH.into()]));
            assert_eq!((session.lock_delay, session.ttl), (DEFAULT_LOCK_DELAY, Duration::ZERO));
        }
    }

    #[test]
    fn lock_delays() {
        for (body, delay_ms) in [
            (r#"{"LockDelay": "0s"}"#, 0),
            (r#"{"LockDelay": 20}"#, 20_000),
            (r#"{"LockDelay": 1500000000}"#, 1500),
            (r#"{"LockDelay": "5m"}"#, 60_000),
        ] {
            assert_eq!(session(body.as_bytes(), "n").unwrap().lock_delay, Duration::from_millis(delay_ms), "{body}");
        }
    }

    #[test]
    fn the_checks_of_a_session() {
        for (body, node_checks, checks) in [
            ("null", &["serfHealth"][..], &[][..]),
            ("{}", &["serfHealth"], &[]),
            (r#"{"Checks": []}"#, &[], &[]),
            (r#"{"Checks": null}"#, &[], &[]),
            (r#"{"NodeChecks": null}"#, &[], &[]),
            (r#"{"NodeChecks": []}"#, &[], &[]),
            (r#"{"Checks": ["serfHealth", "alive"]}"#, &["serfHealth"], &["serfHealth", "alive"]),
            (r#"{"Checks": ["serfHealth"]}"#, &["serfHealth"], &[]),
            (r#"{"Checks": ["alive"]}"#, &["serfHealth"], &["alive"]),
            (r#"{"NodeChecks": ["alive"], "ServiceChecks": null}"#, &["alive"], &[]),
            (r#"{"NodeChecks": ["a"], "Checks": ["b"]}"#, &["a"], &["b"]),
        ] {
            let session = session(body.as_bytes(), "n").unwrap();
            let ids = |checks: &[CheckId]| checks.iter().map(ToString::to_string).collect::<Vec<_>>();
            assert_eq!(
                (ids(&session.node_checks), ids(&session.older_checks)),
                (owned(node_checks), owned(checks)),
                "{body}"
            );
        }
        let refused = session(br#"{"Name": "a", "TLL": "10s"}"#, "n").unwrap_err();
        assert!(refused.to_string().contains(r#"unknown field "TLL" (did you mean "ttl"?)"#), "{refused}");
    }

    fn owned(texts: &[&str]) -> Vec<String> {
        texts.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn times_to_live() {
        for (text, good) in [("", true), ("0s", true), ("10s", true), ("24h", true), ("9s", false), ("25h", false)] {
            assert_eq!(ttl(text).is_ok(), good, "{text}");
        }
        assert!(ttl("1s").unwrap_err().to_string().starts_with("Invalid Session TTL '1000000000'"));
    }
}
