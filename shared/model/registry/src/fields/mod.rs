//! The fields of a definition. The decoder takes them out one by one; the letter case of their keys does not matter.
//!
//! Files have keys such as `enable_tag_override`, request bodies `EnableTagOverride`; both fold to
//! `enabletagoverride`. Keys that remain after all known fields were taken are unknown, and [`Fields::finish`]
//! rejects them. The keys inside `meta` and other free-form maps are data and are not folded.

pub mod members;
pub mod mesh;
pub mod placement;

use std::{cell::RefCell, collections::BTreeMap, fmt, time::Duration};

pub use lictor_base::hcl::fold;
use lictor_base::{
    boolean,
    duration::{self, DurationError},
    hcl::is_map,
    secrets::without_random_words,
    suggestion::nearest,
    tenancy,
};
use serde_json::{Map, Value};
use smol_str::SmolStr;

use crate::model::SentEmpty;

/// Records the names of the fields that are decoded on this thread, while it is set.
/// The tests of the settings use it to find out which keys a file may have.
#[derive(Default)]
pub struct DecodedKeys {
    pub taken: Vec<String>,
    pub ignored: Vec<String>,
}

thread_local! {
    /// The record of this thread, if it is wanted.
    pub static DECODED_KEYS: RefCell<Option<DecodedKeys>> = const { RefCell::new(None) };
}

/// Fields that any request body may have and that have no effect: the default namespace
/// and partition, and the indexes of a row that a client has read and sends back.
const WITHOUT_EFFECT: [&str; 5] = ["namespace", "ns", "partition", "createindex", "modifyindex"];
/// Room for the names of all fields of a usual object.
const KNOWN_BYTES: usize = 256;

/// The source of an object, which decides how strictly it is decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// A configuration file: a duration needs a unit, and numbers and booleans may be in quotes, as templates write
    /// them.
    File,
    /// A request body: a number without a unit is in nanoseconds.
    Body,
    /// A body whose unknown fields are ignored: a row from another node, or a request that has always been allowed to
    /// have some.
    Lenient,
}

/// An invalid definition: the problem and its location. `Display` is the message that Consul's clients see.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}")]
pub struct DefinitionError {
    path: Vec<String>,
    problem: Problem,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Problem {
    #[error("{0}")]
    Duration(DurationError),
    #[error("{key}: expected {expected}, found {found}")]
    WrongType { key: String, expected: &'static str, found: String },
    #[error("unknown {what} {written:?} ({advice})")]
    Unknown { what: &'static str, written: String, advice: String },
    #[error("{0}")]
    Tenant(tenancy::OtherTenant),
    #[error("{0}")]
    Invalid(String),
}

impl DefinitionError {
    /// An error for an invalid definition whose fields could be decoded.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self { path: Vec::new(), problem: Problem::Invalid(message.into()) }
    }

    /// Whether the definition could not be decoded (`Request decode failed: ...`), rather than decoded and rejected.
    pub fn is_decoding(&self) -> bool {
        !matches!(self.problem, Problem::Invalid(_))
    }

    /// Adds `place` to the start of the error's location.
    #[must_use]
    pub fn within(mut self, place: impl fmt::Display) -> Self {
        self.path.insert(0, place.to_string());
        self
    }

    /// The message for a configuration file: the location, the problem and a suggestion.
    pub fn explain(&self) -> String {
        let mut text = String::new();
        for place in &self.path {
            text += place;
            text += ": ";
        }
        match &self.problem {
            Problem::Duration(error) => text + &error.explain(),
            problem => text + &problem.to_string(),
        }
    }
}

/// Whether a value is null, false, zero or empty. Consul treats such a field like an absent one.
pub fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

fn wrong_type(key: &str, expected: &'static str, value: &Value) -> DefinitionError {
    let found = match value {
        Value::Null => "null".into(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(_) => "a string".into(),
        Value::Array(_) => "a list".into(),
        Value::Object(_) => "an object".into(),
    };
    DefinitionError { path: Vec::new(), problem: Problem::WrongType { key: key.into(), expected, found } }
}

/// The fields of one object that have not been taken yet. Methods expect folded names. Those that take a type fail if
/// the field, or a value in it, has another type.
#[derive(Debug)]
pub struct Fields<'a> {
    /// Sorted by their folded keys. A decoder asks for few names, so a search through all of them is cheapest.
    remaining: Vec<(String, (&'a str, &'a Value))>,
    /// All requested names, each after a space, for suggestions in the message about an unknown key.
    known: String,
    strictness: Strictness,
}

impl<'a> Fields<'a> {
    /// The fields of `value`; empty for null. The parsers refuse a key with several spellings and values. If stored data has
    /// one, the last spelling counts.
    ///
    /// # Errors
    /// `value` is neither an object nor null.
    pub fn of(value: &'a Value, strictness: Strictness) -> Result<Self, DefinitionError> {
        match value {
            Value::Object(map) => Ok(Self::of_map(map, strictness)),
            Value::Null => Ok(Self { remaining: Vec::new(), known: String::new(), strictness }),
            other => Err(wrong_type("the definition", "an object", other)),
        }
    }

    pub fn of_map(map: &'a Map<String, Value>, strictness: Strictness) -> Self {
        let mut remaining: Vec<_> = map.iter().rev().map(|(key, value)| (fold(key), (key.as_str(), value))).collect();
        remaining.sort_by(|(one, _), (other, _)| one.cmp(other));
        remaining.dedup_by(|(one, _), (other, _)| one == other);
        Self { remaining, known: String::with_capacity(KNOWN_BYTES), strictness }
    }

    fn get(&self, name: &str) -> Option<&'a Value> {
        self.remaining.iter().find(|(folded, _)| folded == name).map(|(_, (_, value))| *value)
    }

    fn remove(&mut self, name: &str) -> Option<(&'a str, &'a Value)> {
        let position = self.remaining.iter().position(|(folded, _)| folded == name)?;
        Some(self.remaining.remove(position).1)
    }

    pub fn strictness(&self) -> Strictness {
        self.strictness
    }

    /// Whether a field is present and not null. Does not take it.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| !value.is_null())
    }

    /// Whether a field is present, even if it is null. Does not take it.
    pub fn is_written(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Which of these lists and maps are present but empty. Does not take them.
    pub fn sent_empty<const N: usize>(&self, fields: [(&str, SentEmpty); N]) -> SentEmpty {
        let is_empty = |name: &str| match self.get(name) {
            Some(Value::Array(list)) => list.is_empty(),
            Some(Value::Object(map)) => map.is_empty(),
            _ => false,
        };
        SentEmpty(fields.into_iter().filter(|(name, _)| is_empty(name)).map(|(_, field)| field.0).sum())
    }

    /// Takes a field's value and its key as written. Null counts as absent.
    pub fn take(&mut self, name: &str) -> Option<(&'a str, &'a Value)> {
        DECODED_KEYS.with_borrow_mut(|asked| asked.iter_mut().for_each(|asked| asked.taken.push(name.into())));
        if !self.remaining.is_empty() {
            self.known.extend([" ", name]);
        }
        self.remove(name).filter(|(_, value)| !value.is_null())
    }

    /// Takes a single value. In files it may be in a list of one
    /// item: tools that convert HCL to JSON create such lists.
    pub fn take_one(&mut self, name: &str) -> Option<(&'a str, &'a Value)> {
        match self.take(name)? {
            (key, Value::Array(list)) if self.strictness == Strictness::File && list.len() == 1 => {
                Some((key, &list[0]))
            }
            other => Some(other),
        }
    }

    /// Takes a string; empty if absent.
    pub fn text(&mut self, name: &str) -> Result<SmolStr, DefinitionError> {
        match self.take_one(name) {
            None => Ok(SmolStr::default()),
            Some((_, Value::String(text))) => Ok(text.into()),
            Some((key, other)) => Err(wrong_type(key, "a string", other)),
        }
    }

    /// Takes a list of strings; empty if absent.
    pub fn texts(&mut self, name: &str) -> Result<Vec<SmolStr>, DefinitionError> {
        self.take(name).map_or(Ok(Vec::new()), |(key, value)| texts(key, value))
    }

    /// Takes a boolean; false if absent.
    pub fn flag(&mut self, name: &str) -> Result<bool, DefinitionError> {
        Ok(self.optional_flag(name)?.unwrap_or_default())
    }

    /// Takes a boolean; `None` if absent.
    pub fn optional_flag(&mut self, name: &str) -> Result<Option<bool>, DefinitionError> {
        match self.take_one(name) {
            None => Ok(None),
            Some((_, Value::Bool(flag))) => Ok(Some(*flag)),
            Some((key, quoted @ Value::String(text))) if self.strictness == Strictness::File => {
                boolean::parse(text).map(Some).ok_or_else(|| wrong_type(key, "true or false", quoted))
            }
            Some((key, other)) => Err(wrong_type(key, "true or false", other)),
        }
    }

    /// Takes an integer, which may be written as `8080.0`; `None` if absent.
    ///
    /// # Errors
    /// The field has another type or does not fit in `T`.
    pub fn number<T: TryFrom<i64>>(&mut self, name: &str) -> Result<Option<T>, DefinitionError> {
        self.take_one(name).map(|(key, value)| self.number_of(key, value)).transpose()
    }

    /// Takes a list of integers; empty if absent.
    pub fn numbers<T: TryFrom<i64>>(&mut self, name: &str) -> Result<Vec<T>, DefinitionError> {
        match self.take(name) {
            None => Ok(Vec::new()),
            Some((key, Value::Array(list))) => list.iter().map(|value| self.number_of(key, value)).collect(),
            Some((key, other)) => Err(wrong_type(key, "a list of numbers", other)),
        }
    }

    fn number_of<T: TryFrom<i64>>(&self, key: &str, value: &Value) -> Result<T, DefinitionError> {
        let quoted = || value.as_str().filter(|_| self.strictness == Strictness::File)?.parse().ok();
        let number = integer(value).or_else(quoted).ok_or_else(|| wrong_type(key, "a whole number", value))?;
        T::try_from(number).map_err(|_| wrong_type(key, "a number in range", value))
    }

    /// Takes a duration; zero if absent or empty.
    ///
    /// # Errors
    /// The field is not a duration, or has no unit in a file.
    pub fn duration(&mut self, name: &str) -> Result<Duration, DefinitionError> {
        Ok(self.optional_duration(name)?.unwrap_or_default())
    }

    /// Takes a duration; `None` if absent or empty.
    ///
    /// # Errors
    /// The field is not a duration, or has no unit in a file.
    pub fn optional_duration(&mut self, name: &str) -> Result<Option<Duration>, DefinitionError> {
        let Some((key, value)) = self.take_one(name) else { return Ok(None) };
        let at_key = |error| DefinitionError { path: vec![key.into()], problem: Problem::Duration(error) };
        match value {
            Value::String(text) if text.is_empty() => Ok(None),
            Value::String(text) => duration::parse(text).map(Some).map_err(at_key),
            Value::Number(number) if self.strictness == Strictness::File && number.as_i64() != Some(0) => {
                Err(at_key(DurationError::MissingUnit(number.to_string())))
            }
            Value::Number(number) => {
                let nanoseconds = number.as_i64().ok_or_else(|| wrong_type(key, "a duration", value))?;
                Ok(Some(Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(0))))
            }
            other => Err(wrong_type(key, "a duration such as \"10s\"", other)),
        }
    }

    /// Takes a map of strings; empty if absent.
    pub fn map(&mut self, name: &str) -> Result<BTreeMap<SmolStr, SmolStr>, DefinitionError> {
        let entries = self.object(name)?;
        let entry = |(key, value): (&'a str, &'a Value)| {
            let text = text(value).ok_or_else(|| wrong_type(key, "a string", value).within(name))?;
            Ok((key.into(), text))
        };
        entries.into_iter().map(entry).collect()
    }

    /// Takes a map of lists of strings; empty if absent.
    pub fn map_of_texts(&mut self, name: &str) -> Result<BTreeMap<SmolStr, Vec<SmolStr>>, DefinitionError> {
        let entries = self.object(name)?;
        let texts = |key, value: &Value| if value.is_null() { Ok(Vec::new()) } else { texts(key, value) };
        entries.into_iter().map(|(key, value)| Ok((key.into(), texts(key, value)?))).collect()
    }

    /// Takes the entries of an object, in order; empty if absent.
    pub fn object(&mut self, name: &str) -> Result<Vec<(&'a str, &'a Value)>, DefinitionError> {
        debug_assert!(is_map(name), "add {name:?} to the maps in `hcl/keys.rs`");
        match self.take_one(name) {
            None => Ok(Vec::new()),
            Some((_, Value::Object(map))) => Ok(map.iter().map(|(key, value)| (key.as_str(), value)).collect()),
            Some((key, other)) => Err(wrong_type(key, "an object", other)),
        }
    }

    /// Takes an object as fields; `None` if absent.
    pub fn fields(&mut self, name: &str) -> Result<Option<Self>, DefinitionError> {
        match self.take_one(name) {
            None => Ok(None),
            Some((_, Value::Object(map))) => Ok(Some(Self::of_map(map, self.strictness))),
            Some((key, other)) => Err(wrong_type(key, "an object", other)),
        }
    }

    /// Takes a list; empty if absent.
    pub fn list(&mut self, name: &str) -> Result<&'a [Value], DefinitionError> {
        match self.take(name) {
            None => Ok(&[]),
            Some((_, Value::Array(list))) => Ok(list),
            Some((key, other)) => Err(wrong_type(key, "a list", other)),
        }
    }

    /// Takes a list of objects; empty if absent. A file may have a single object: one block of HCL.
    pub fn blocks(&mut self, name: &str) -> Result<&'a [Value], DefinitionError> {
        match self.take(name) {
            None => Ok(&[]),
            Some((_, Value::Array(list))) => Ok(list),
            Some((_, one @ Value::Object(_))) if self.strictness == Strictness::File => Ok(std::slice::from_ref(one)),
            Some((key, other)) => Err(wrong_type(key, "an object or a list of them", other)),
        }
    }

    /// Takes the items of two keys, one for a single item and one for a list, such as `check` and
    /// `checks`. The order is Consul's: the single item is first in a body and last in a file. In
    /// a file, both keys may have one or several items, because an HCL block can be either.
    pub fn one_or_several(&mut self, one: &str, several: &str) -> Result<Vec<&'a Value>, DefinitionError> {
        if self.strictness != Strictness::File {
            let one = self.take(one).map(|(_, value)| value);
            return Ok(one.into_iter().chain(self.list(several)?).collect());
        }
        Ok(self.blocks(several)?.iter().chain(self.blocks(one)?).collect())
    }

    /// Drops the fields with these names and returns the keys of those present, as written.
    pub fn ignore(&mut self, names: &[&str]) -> Vec<&'a str> {
        let ignored = || names.iter().map(|name| String::from(*name));
        DECODED_KEYS.with_borrow_mut(|asked| asked.iter_mut().for_each(|asked| asked.ignored.extend(ignored())));
        names.iter().filter_map(|name| self.remove(name)).map(|(key, _)| key).collect()
    }

    /// Takes the keys of all fields that have not been taken.
    pub fn take_unknown(&mut self) -> Vec<&'a str> {
        std::mem::take(&mut self.remaining).into_iter().map(|(_, (key, _))| key).collect()
    }

    /// Refuses another namespace or partition than the default one. Does not take their fields.
    pub fn require_default_tenant(&self) -> Result<(), DefinitionError> {
        for (folded, (key, value)) in &self.remaining {
            let is_tenant = matches!(folded.as_str(), "namespace" | "ns" | "partition" | "namespacerules");
            if is_tenant && !is_unset(value) {
                let name = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                // Clients get the status of a body that cannot be decoded, as from Consul's community edition.
                tenancy::require_default(key, &name)
                    .map_err(|other| DefinitionError { path: Vec::new(), problem: Problem::Tenant(other) })?;
            }
        }
        Ok(())
    }

    /// Checks that no unknown field is left.
    ///
    /// # Errors
    /// An unknown key is left, or another namespace or partition. In a body, null values and fields without effect are accepted.
    pub fn finish(self) -> Result<(), DefinitionError> {
        self.require_default_tenant()?;
        let is_body = match self.strictness {
            Strictness::File => false,
            Strictness::Body => true,
            Strictness::Lenient => return Ok(()),
        };

        let mut unknown = self
            .remaining
            .iter()
            .filter(|(folded, (_, value))| !is_body || !value.is_null() && !WITHOUT_EFFECT.contains(&folded.as_str()));
        let Some((folded, (written, _))) = unknown.next() else { return Ok(()) };

        let advice = match nearest(folded, self.known.split_whitespace()) {
            Some(name) => format!("did you mean {name:?}?"),
            None => "remove it".into(),
        };
        let what = if is_body { "field" } else { "key" };
        // A token may stand in the place of a key. A long name has underscores.
        let written = Vec::from_iter(written.split('_').map(without_random_words)).join("_");
        Err(DefinitionError { path: Vec::new(), problem: Problem::Unknown { what, written, advice } })
    }
}

/// Parses an integer, also if it is written as `8080.0`: some JSON encoders have only floating-point numbers.
fn integer(value: &Value) -> Option<i64> {
    let as_float = || value.as_f64().filter(|number| number.fract() == 0.0)?.to_string().parse().ok();
    value.as_i64().or_else(as_float)
}

/// Parses a string in a list or map. As in Go, null becomes an empty string.
fn text(value: &Value) -> Option<SmolStr> {
    if value.is_null() { Some(SmolStr::default()) } else { value.as_str().map(SmolStr::new) }
}

fn texts(key: &str, value: &Value) -> Result<Vec<SmolStr>, DefinitionError> {
    let Value::Array(list) = value else { return Err(wrong_type(key, "a list of strings", value)) };
    list.iter().map(|item| text(item).ok_or_else(|| wrong_type(key, "a list of strings", value))).collect()
}
