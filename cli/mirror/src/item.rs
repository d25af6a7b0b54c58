//! An object of a registry in the form that the mirror compares.

use std::{cmp::Ordering, collections::BTreeMap};

use lictor_registry::fields::is_unset;
use serde_json::{Map, Value};

use super::side::Pair;
use crate::memory::digest::Digest;

/// The fields whose members are the user's. An empty value in them differs from an absent one.
const USER_MAPS: [&str; 7] = ["Meta", "NodeMeta", "ServiceMeta", "TaggedAddresses", "Header", "Config", "Arguments"];

/// An object of a registry: a key, a service instance, a policy, ...
#[derive(Clone, Debug, PartialEq)]
pub struct Item {
    /// The compared content: JSON without unset fields, with sorted names.
    pub content: String,
    pub digest: Digest,
    /// Identifies the item in writes to its side: its ID, or its index for check-and-set.
    pub handle: String,
    /// The index on its side at which a client has last written it; 0 if the registry does not return one.
    pub index: u64,
    /// Fields that are written but not compared, such as a secret that one side does not return.
    pub uncompared: Option<Value>,
    /// The state of a key's lock.
    pub lock: Lock,
}

/// The state of a key's lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lock {
    /// It was not used since the last plain write of the key.
    #[default]
    Unused,
    /// It was used and is free.
    Free,
    /// A client holds it.
    Held,
    /// The mirror holds it.
    Mirror,
}

/// The items of one kind on one side, by a name that is the same on both sides.
pub type Items = BTreeMap<String, Item>;

/// An item on both sides, where it exists.
pub type Both<'a> = Pair<Option<&'a Item>>;

/// The items of both sides with their names, in order.
pub fn join(seen: &Pair<Items>) -> impl Iterator<Item = (&str, Both<'_>)> {
    let mut consul = seen.consul.iter().peekable();
    let mut lictor = seen.lictor.iter().peekable();
    std::iter::from_fn(move || {
        let order = match (consul.peek(), lictor.peek()) {
            (Some((first, _)), Some((second, _))) => first.cmp(second),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        let consul = consul.next_if(|_| order.is_le());
        let lictor = lictor.next_if(|_| order.is_ge());
        let (name, _) = consul.or(lictor)?;
        Some((name.as_str(), Pair { consul: consul.map(|(_, item)| item), lictor: lictor.map(|(_, item)| item) }))
    })
}

impl Item {
    /// Creates an item with this content.
    pub fn new(content: &Value) -> Self {
        Self::of(without_unset(content).unwrap_or_default().to_string())
    }

    /// Creates an item with a content in its final form.
    pub fn of(content: String) -> Self {
        let digest = Digest::of(&content);
        Self { content, digest, handle: String::new(), index: 0, uncompared: None, lock: Lock::Unused }
    }

    /// The fields of the content.
    pub fn fields(&self) -> Map<String, Value> {
        serde_json::from_str(&self.content).unwrap_or_default()
    }
}

/// A string field of a row; empty if it is absent.
pub fn text<'a>(row: &'a Map<String, Value>, name: &str) -> &'a str {
    row.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// The index of a row's last change; 0 if the field is absent.
pub fn index_of(row: &Map<String, Value>) -> u64 {
    row.get("ModifyIndex").and_then(Value::as_u64).unwrap_or_default()
}

/// The value without nulls, zeros, and empty texts, lists and objects, at any depth. Versions of Consul differ in which
/// of them they omit. Lists keep their elements, and [`USER_MAPS`] their members.
pub fn without_unset(value: &Value) -> Option<Value> {
    let kept = match value {
        Value::Array(list) => {
            let element = |item: &Value| if item.is_object() { without_unset(item) } else { Some(item.clone()) };
            list.iter().map(|item| element(item).unwrap_or_default()).collect()
        }
        Value::Object(fields) => {
            let fields = fields.iter().filter_map(|(name, field)| {
                let is_verbatim = USER_MAPS.contains(&name.as_str()) && !is_unset(field);
                Some((name.clone(), if is_verbatim { field.clone() } else { without_unset(field)? }))
            });
            fields.collect()
        }
        _ => value.clone(),
    };
    (!is_unset(&kept)).then_some(kept)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn items_of_both_sides_are_joined_by_name() {
        let items = |names: &[&str]| names.iter().map(|name| ((*name).to_owned(), Item::new(&json!(1)))).collect();
        let seen = Pair { consul: items(&["a", "c", "d"]), lictor: items(&["b", "c", "e", "f"]) };
        let joined = join(&seen).map(|(name, both)| (name, both.consul.is_some(), both.lictor.is_some()));
        let first = (true, false);
        let second = (false, true);
        let both = (true, true);
        let expected = [("a", first), ("b", second), ("c", both), ("d", first), ("e", second), ("f", second)];
        assert!(joined.eq(expected.map(|(name, (consul, lictor))| (name, consul, lictor))));
    }

    #[test]
    fn unset_fields_make_no_difference() {
        let full = json!({"b": {"x": null, "y": {}}, "a": [0, ""], "c": 0, "d": "", "e": false, "f": 1});
        assert_eq!(Item::new(&full).content, r#"{"a":[0,""],"f":1}"#);
        assert_eq!(Item::new(&json!({"f": 1, "a": [0, ""], "z": [], "Meta": {}})), Item::new(&full));
        assert_eq!(Item::new(&json!({})).fields(), Map::new());
    }
}
