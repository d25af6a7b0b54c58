//! Combines the values of a key that occurs several times in one object.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// Which values of a repeated key remain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeats {
    /// Objects in HCL become a list. Otherwise the last value counts.
    KeepLast,
    /// All values become one list, in HCL and JSON.
    KeepAll,
}

impl Repeats {
    /// Adds a key to an object.
    pub fn put(self, object: &mut Map<String, Value>, key: String, value: Value) {
        let are_objects = |value: &Value| match value {
            Value::Array(list) => list.iter().all(Value::is_object),
            value => value.is_object(),
        };
        let are_blocks = |old: &Value| are_objects(old) && are_objects(&value) && (old.is_array() || value.is_object());
        let joined = match object.remove(&key) {
            Some(old) if self == Self::KeepAll || are_blocks(&old) => {
                let mut list = items(old);
                list.extend(items(value));
                Value::Array(list)
            }
            _ => value,
        };
        object.insert(key, joined);
    }
}

fn items(value: Value) -> Vec<Value> {
    match value {
        Value::Array(list) => list,
        value => vec![value],
    }
}

/// A JSON value that is decoded with [`Repeats::KeepAll`].
pub struct JsonWithRepeats(Value);

impl JsonWithRepeats {
    /// The members of an object; empty for any other value.
    pub fn into_object(self) -> Map<String, Value> {
        if let Value::Object(object) = self.0 { object } else { Map::new() }
    }
}

impl<'de> Deserialize<'de> for JsonWithRepeats {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor).map(Self)
    }
}

struct ValueVisitor;

impl<'de> Visitor<'de> for ValueVisitor {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut list = Vec::new();
        while let Some(JsonWithRepeats(item)) = items.next_element()? {
            list.push(item);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some((key, JsonWithRepeats(value))) = entries.next_entry()? {
            Repeats::KeepAll.put(&mut object, key, value);
        }
        Ok(Value::Object(object))
    }
}
