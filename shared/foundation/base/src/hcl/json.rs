//! Parses strict JSON with `serde_json`, and keeps the repeated keys and the positions that its own tree loses.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Value, value::RawValue};

use super::{Member, Node, SyntaxError, lexer::SourceOffset};

/// Parses the text of a file, which may begin with a byte order mark.
pub fn file(text: &str) -> Result<Node, SyntaxError> {
    bytes(text.trim_prefix('\u{feff}').as_bytes()).map_err(|error| {
        let message = error.to_string();
        // The message ends in the position, which `SyntaxError` has already.
        let problem = message.rsplit_once(" at line ").map_or(message.as_str(), |(problem, _)| problem);
        let remedy = if problem == "invalid escape" { r#" (write "\\" for a backslash)"# } else { "" };
        SyntaxError { line: error.line(), column: error.column(), problem: format!("not JSON: {problem}{remedy}") }
    })
}

pub fn bytes(text: &[u8]) -> serde_json::Result<Node> {
    let mut deserializer = serde_json::Deserializer::from_slice(text);
    let root = NodeReader { text }.deserialize(&mut deserializer)?;
    deserializer.end()?;
    Ok(root)
}

#[derive(Clone, Copy)]
struct NodeReader<'de> {
    text: &'de [u8],
}

impl<'de> DeserializeSeed<'de> for NodeReader<'de> {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for NodeReader<'de> {
    type Value = Node;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Node, E> {
        Ok(Node::Scalar(Value::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node, E> {
        Ok(Node::Scalar(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Node, E> {
        Ok(Node::Scalar(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Node, E> {
        Ok(Node::Scalar(value.into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Node, E> {
        Ok(Node::Scalar(value.into()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Node, E> {
        Ok(Node::Scalar(value.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(self)? {
            list.push(item);
        }
        Ok(Node::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Node, A::Error> {
        let mut members = Vec::new();
        // A raw key is a slice of the text, so its address gives its position.
        while let Some(quoted) = entries.next_key::<&RawValue>()?.map(RawValue::get) {
            let offset = SourceOffset(quoted.as_ptr().addr() - self.text.as_ptr().addr());
            let key = serde_json::from_str(quoted).map_err(|_| A::Error::custom("invalid escape in a key"))?;
            members.push(Member { key, value: entries.next_value_seed(self)?, offset });
        }
        Ok(Node::Object(members))
    }
}
