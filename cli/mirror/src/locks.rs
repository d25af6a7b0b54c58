//! Keeps a lock from being held in both registries at the same time.
//!
//! **Argument.** Each lock has a *home*: the side on which clients can acquire it. On the other side, the mirror holds
//! the key with a session of its own, so no client can acquire it there. The session has no TTL and no checks, and belongs
//! to a node that only the mirror registers. So it also holds while the mirror does not run. `lictor mirror move-locks`
//! changes the home: it acquires the key in Consul, which is possible only when no client holds it there, and then
//! releases it here. At every moment the mirror holds the key on at least one side, so clients hold it on at most one.
//!
//! A lock is known to the mirror after its first use. If clients on both sides use a new lock for the first time within
//! the mirror's lag, both can acquire it. The mirror then takes it from the client here, and Consul becomes its home.
//!
//! If the key is deleted at home, which is how some clients release a lock, an empty key remains on the other side: the
//! clients at home may compete for the lock at that moment. Keys that end in the ID of a session belong to that session
//! only, as in semaphores, and are copied like other keys.

use std::collections::BTreeSet;

use anyhow::Context;
use lictor_api_client::{keys::Entry, query::Query};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    item::{Both, Item, Lock},
    merge::Rule,
    node::NODE,
    registry::Registry,
    side::Side,
};

/// Lengths of the parts of a session's ID.
const ID_PARTS: [usize; 5] = [8, 4, 4, 4, 12];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Session {
    #[serde(rename = "ID")]
    id: String,
}

/// The mirror's sessions in a registry. There can be several, because the mirror and `move-locks` each create one if they
/// find none.
pub async fn sessions(registry: &Registry) -> anyhow::Result<BTreeSet<String>> {
    let sessions: Option<Vec<Session>> = registry.read(Query::of("/v1/session/node", NODE)).await?;
    Ok(sessions.into_iter().flatten().map(|session| session.id).collect())
}

/// The mirror's session that holds this key. `None` if the key is free, or a client holds it.
pub async fn own_holder<'a>(registry: &Registry, row: Option<&'a Entry>) -> anyhow::Result<Option<&'a str>> {
    let Some(holder) = row.and_then(|row| row.session.as_deref()) else { return Ok(None) };
    // These are read after the key, so they include the session of a new lock.
    Ok(sessions(registry).await?.contains(holder).then_some(holder))
}

/// Creates a session for the mirror. Its node must be registered.
pub async fn create_session(registry: &Registry) -> anyhow::Result<String> {
    let body = json!({"Name": NODE, "Node": NODE, "Checks": [], "LockDelay": "0s", "Behavior": "release"});
    let created = registry.put(Query::new("/v1/session/create"), &body).await;
    let created = created.with_context(|| format!("{}: cannot create a session", registry.side))?;
    Ok(serde_json::from_slice::<Session>(&created)?.id)
}

/// The rule for a key, or `None` if the key is not a lock. `both_ways` is whether the mirror writes to Consul, too.
pub fn rule(name: &str, seen: &Both<'_>, both_ways: bool) -> Option<Rule> {
    let lock = |side| seen[side].map_or(Lock::Unused, |item| item.lock);
    match (lock(Side::Consul), lock(Side::Lictor)) {
        // `move-locks` is at work. If it was killed, the lock remains free until it runs again.
        (Lock::Mirror, Lock::Mirror) => Some(Rule::Leave),
        (Lock::Mirror, _) if !both_ways => Some(Rule::Leave),
        (Lock::Mirror, _) => Some(follow_home(seen, Side::Consul)),
        (_, Lock::Mirror) => Some(follow_home(seen, Side::Lictor)),
        (Lock::Unused, Lock::Unused) => None,
        // A restored copy of the session may have ended here, and deleted the key with it.
        (Lock::Held, _) if is_of_session(name) && seen.lictor.is_none() => Some(Rule::From(Side::Consul)),
        _ if is_of_session(name) => None,
        (Lock::Free | Lock::Unused, Lock::Held) | (Lock::Unused, Lock::Free) if both_ways => {
            Some(Rule::Lock(Side::Consul))
        }
        (Lock::Unused, Lock::Held | Lock::Free) => None,
        _ => Some(Rule::Lock(Side::Lictor)),
    }
}

/// The rule for a key that the mirror holds on the side `held`: it has the value that it has at home.
fn follow_home(seen: &Both<'_>, held: Side) -> Rule {
    let is_same = match seen[held.other()] {
        Some(wanted) => seen[held].is_some_and(|present| present.digest == wanted.digest),
        None => seen[held].is_some_and(|present| present.content == without_value(seen[held])),
    };
    if is_same { Rule::Leave } else { Rule::To(held) }
}

/// The content of a lock that its home does not have any more. It keeps its flags, because Consul's client libraries
/// refuse a lock with other flags than theirs.
pub fn without_value(lock: Option<&Item>) -> String {
    let flags = lock.and_then(|item| item.fields().remove("Flags")).unwrap_or_else(|| 0.into());
    json!({"Flags": flags, "Value": ""}).to_string()
}

/// Whether the key's last part is the ID of a session.
fn is_of_session(name: &str) -> bool {
    let last = name.rsplit('/').next().unwrap_or_default();
    last.split('-').map(str::len).eq(ID_PARTS) && last.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

/// The operations that acquire a key, after taking it from the client that may hold it.
pub fn acquire(key: &str, content: &Value, session: &str, is_held: bool) -> Vec<Value> {
    let delete = json!({"KV": {"Verb": "delete", "Key": key}});
    let lock = json!({"KV": {
        "Verb": "lock", "Key": key, "Value": content["Value"], "Flags": content["Flags"], "Session": session,
    }});
    if is_held { vec![delete, lock] } else { vec![lock] }
}

#[cfg(test)]
mod tests {
    use super::{super::side::Pair, *};

    fn item(lock: Lock, content: &str) -> Item {
        Item { lock, ..Item::of(content.into()) }
    }

    #[test]
    fn the_mirror_holds_each_lock_on_one_side() {
        use Lock::{Free, Held, Mirror, Unused};
        let consul = Some(Rule::Lock(Side::Consul));
        let lictor = Some(Rule::Lock(Side::Lictor));
        for (in_consul, here, one_way, both) in [
            (Unused, Unused, None, None),
            (Held, Unused, lictor, lictor),
            (Free, Free, lictor, lictor),
            (Held, Held, lictor, lictor),
            (Unused, Held, None, consul),
            (Free, Held, lictor, consul),
            (Mirror, Mirror, Some(Rule::Leave), Some(Rule::Leave)),
            (Mirror, Held, Some(Rule::Leave), Some(Rule::To(Side::Consul))),
            (Held, Mirror, Some(Rule::To(Side::Lictor)), Some(Rule::To(Side::Lictor))),
        ] {
            let first = item(in_consul, "1");
            let second = item(here, "2");
            let seen = Pair { consul: Some(&first), lictor: Some(&second) };
            assert_eq!(rule("job/.lock", &seen, false), one_way, "{in_consul:?} {here:?}");
            assert_eq!(rule("job/.lock", &seen, true), both, "{in_consul:?} {here:?}");
        }
    }

    #[test]
    fn a_lock_that_is_deleted_at_home_remains_locked_on_the_other_side() {
        let full = r#"{"Flags":7,"Value":"eA=="}"#;
        let empty = r#"{"Flags":7,"Value":""}"#;
        let full = item(Lock::Mirror, full);
        let empty = item(Lock::Mirror, empty);
        assert_eq!(without_value(Some(&full)), empty.content);
        for (held, expected) in [(&full, Rule::To(Side::Lictor)), (&empty, Rule::Leave)] {
            assert_eq!(rule("job/.lock", &Pair { consul: None, lictor: Some(held) }, true), Some(expected));
        }
    }

    #[test]
    fn keys_of_sessions_are_no_locks() {
        let held = item(Lock::Held, "1");
        let of_session = "job/5ec2e700-0000-4000-8000-00000000000a";
        assert_eq!(rule(of_session, &Pair { consul: Some(&held), lictor: Some(&held) }, true), None);
        let seen = Pair { consul: Some(&held), lictor: None };
        assert_eq!(rule(of_session, &seen, true), Some(Rule::From(Side::Consul)));
        assert_eq!(rule("job/5ec2e700-0000-4000-8000-00000000000x", &seen, true), Some(Rule::Lock(Side::Lictor)));
    }
}
