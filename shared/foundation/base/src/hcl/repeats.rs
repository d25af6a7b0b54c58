//! Turns a document into its meaning, in which each key occurs once.

use std::collections::{HashMap, hash_map::Entry};

use serde_json::{Map, Value};

use super::{Document, Member, Node, SyntaxError, keys::Scope, lexer::SourceOffset};
use crate::{secrets::without_random_words, text::beginning};

/// The most bytes of a key in a message.
const SHOWN_BYTES: usize = 80;

/// Which values of a repeated key remain in a policy, whose stored text must keep its meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeats {
    /// Objects in HCL become a list. Otherwise the last value counts.
    KeepLast,
    /// All values become one list, in HCL and JSON.
    KeepAll,
}

impl Document<'_> {
    /// The meaning of the document. Repeated blocks of HCL become a list, and null yields to another value.
    ///
    /// # Errors
    /// Any other key is repeated with another value, in any spelling.
    pub fn into_value(self) -> Result<Value, SyntaxError> {
        Strict { text: self.text, has_blocks: self.has_blocks }.value(self.root, Scope::Fields)
    }

    /// The members of the top level, without refusing a repeated key.
    pub fn merged(self, repeats: Repeats) -> Map<String, Value> {
        match repeats.value(self.root, self.has_blocks) {
            Value::Object(members) => members,
            _ => Map::new(),
        }
    }

    /// The error for two keys that mean the same and have different values.
    pub fn conflict(&self, first: &Member, second: &Member) -> SyntaxError {
        conflict(self.text, (&first.key, first.offset), (&second.key, second.offset))
    }
}

fn conflict(text: &[u8], first: (&str, SourceOffset), second: (&str, SourceOffset)) -> SyntaxError {
    let [first_key, key] = [first.0, second.0].map(shown);
    let (first_line, _) = first.1.line_and_column(text);
    let (line, column) = second.1.line_and_column(text);
    let problem = format!("{key:?} repeats {first_key:?} of line {first_line} with another value (remove one)");
    SyntaxError { line, column, problem }
}

/// A token may stand in the place of a key. A long name has underscores.
fn shown(key: &str) -> String {
    let words = Vec::from_iter(key.split('_').map(without_random_words));
    beginning(&words.join("_"), SHOWN_BYTES).into()
}

struct Strict<'a> {
    text: &'a [u8],
    has_blocks: bool,
}

/// A key with its value so far.
struct Kept {
    key: String,
    offset: SourceOffset,
    value: Value,
    is_blocks: bool,
}

impl Strict<'_> {
    fn value(&self, node: Node, scope: Scope) -> Result<Value, SyntaxError> {
        match node {
            Node::Scalar(value) => Ok(value),
            Node::List(items) => items.into_iter().map(|item| self.value(item, scope)).collect(),
            Node::Object(members) => self.object(members, scope),
        }
    }

    fn object(&self, members: Vec<Member>, scope: Scope) -> Result<Value, SyntaxError> {
        let scope = scope.of_object(&members);
        let mut kept: Vec<Kept> = Vec::with_capacity(members.len());
        let mut places = HashMap::with_capacity(members.len());
        for Member { key, value, offset } in members {
            let name = scope.name(&key);
            let value = self.value(value, scope.within(&name))?;
            let member = Kept { key, offset, is_blocks: self.has_blocks && are_objects(&value), value };
            match places.entry(name) {
                Entry::Occupied(place) => self.repeat(&mut kept[*place.get()], member)?,
                Entry::Vacant(place) => {
                    place.insert(kept.len());
                    kept.push(member);
                }
            }
        }
        Ok(kept.into_iter().map(|member| (member.key, member.value)).collect())
    }

    fn repeat(&self, first: &mut Kept, second: Kept) -> Result<(), SyntaxError> {
        if first.is_blocks && second.is_blocks {
            first.value = joined(first.value.take(), second.value);
        } else if first.value.is_null() {
            // Some clients send each field in two spellings, one of them null.
            *first = second;
        } else if !second.value.is_null() && first.value != second.value {
            return Err(conflict(self.text, (&first.key, first.offset), (&second.key, second.offset)));
        }
        Ok(())
    }
}

impl Repeats {
    fn value(self, node: Node, has_blocks: bool) -> Value {
        let members = match node {
            Node::Scalar(value) => return value,
            Node::List(items) => return items.into_iter().map(|item| self.value(item, has_blocks)).collect(),
            Node::Object(members) => members,
        };

        let mut object = Map::new();
        for Member { key, value, .. } in members {
            let value = self.value(value, has_blocks);
            let are_blocks =
                |old: &Value| are_objects(old) && are_objects(&value) && (old.is_array() || value.is_object());
            let value = match object.remove(&key) {
                Some(old) if self == Self::KeepAll || (has_blocks && are_blocks(&old)) => joined(old, value),
                _ => value,
            };
            object.insert(key, value);
        }
        Value::Object(object)
    }
}

fn are_objects(value: &Value) -> bool {
    match value {
        Value::Array(list) => list.iter().all(Value::is_object),
        value => value.is_object(),
    }
}

fn joined(first: Value, second: Value) -> Value {
    let mut list = items(first);
    list.extend(items(second));
    Value::Array(list)
}

fn items(value: Value) -> Vec<Value> {
    match value {
        Value::Array(list) => list,
        value => vec![value],
    }
}
