//! The kinds of values that a setting can have: how each is read from a file, and how the documentation shows it.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use lictor_acl::login::Introductions;
use lictor_base::duration;
use lictor_registry::{
    fields::{DefinitionError, Fields},
    model::Meta,
};
use serde_json::Value;
use smol_str::SmolStr;

/// A reload applies the setting.
#[cfg_attr(not(test), allow(dead_code, reason = "only tests read this column of most rows"))]
pub const RELOAD: bool = true;
/// The setting is read only at the start.
pub const RESTART: bool = false;

/// A kind of value, with the type of its field in a layer.
pub struct ValueKind<T> {
    /// Reads the value of a key from the fields of its stanza.
    pub read: fn(&mut Fields<'_>, &str) -> Result<T, DefinitionError>,
    #[cfg_attr(not(test), allow(dead_code, reason = "only tests generate the documentation"))]
    format: Format,
}

/// The format of a value in a file.
#[derive(Clone, Copy)]
#[cfg_attr(not(test), allow(dead_code, reason = "only tests generate the documentation"))]
pub struct Format {
    /// The name of the format.
    pub label: &'static str,
    /// An example in JSON. It differs from the default if that is a constant.
    pub sample: &'static str,
}

pub const fn format(label: &'static str, sample: &'static str) -> Format {
    Format { label, sample }
}

impl<T> ValueKind<T> {
    /// Sets a more specific format for the documentation.
    pub const fn format_as(self, label: &'static str, sample: &'static str) -> Self {
        Self { read: self.read, format: format(label, sample) }
    }

    /// How the documentation shows the value.
    #[cfg(test)]
    pub const fn into_format(self) -> Format {
        self.format
    }
}

pub const TEXT: ValueKind<Option<SmolStr>> = ValueKind { read: some_text, format: format("text", "\"x\"") };
pub const IP: ValueKind<Option<SmolStr>> = TEXT.format_as("address", "\"127.0.0.3\"");
pub const IPS: ValueKind<Option<SmolStr>> = TEXT.format_as("addresses", "\"127.0.0.3 127.0.0.4\"");
/// The address of a server for metrics.
pub const METRIC_SINK: ValueKind<Option<SmolStr>> = TEXT.format_as("`HOST:PORT`", "\"127.0.0.1:8125\"");
/// A path that is more than the name of a file: a directory or a URL's path.
pub const PATH_TEXT: ValueKind<Option<SmolStr>> = TEXT.format_as("path", "\"/x\"");
pub const UUID: ValueKind<Option<SmolStr>> = TEXT.format_as("UUID", "\"5ca1ab1e-0000-4000-8000-000000000001\"");
/// A user or a group.
pub const ID: ValueKind<Option<SmolStr>> = TEXT.format_as("name or number", "\"7\"");
pub const PATH: ValueKind<Option<PathBuf>> = ValueKind {
    read: |fields, key| Ok(some_text(fields, key)?.map(|path| path.as_str().into())),
    format: format("path", "\"/x\""),
};
pub const SWITCH: ValueKind<Option<bool>> =
    ValueKind { read: |fields, key| fields.optional_flag(key), format: format("true or false", "true") };
/// A duration with a unit.
pub const TIME: ValueKind<Option<Duration>> =
    ValueKind { read: |fields, key| fields.optional_duration(key), format: format("time", "\"36h\"") };
pub const PORT: ValueKind<Option<i32>> = number().format_as("port", "1234");
pub const SECONDS: ValueKind<Option<u32>> = number().format_as("seconds", "7");
/// A rate per second. A negative number means no limit, as in Consul.
pub const RATE: ValueKind<Option<f64>> = ValueKind { read: rate, format: format("number a second", "7.5") };
pub const DNS_RATE: ValueKind<Option<f64>> =
    ValueKind { read: |fields, key| rate(fields, key).map_err(|error| error.within("dns_config")), ..RATE };
pub const SHARE: ValueKind<Option<f64>> = RATE.format_as("share, 0 to 1", "0.3");
pub const TRACE_RATIO: ValueKind<Option<f64>> =
    ValueKind { read: |fields, key| rate(fields, key).map_err(|error| error.within("traces")), ..SHARE };
pub const THRESHOLD: ValueKind<Option<f64>> = ValueKind {
    read: |fields, key| rate(fields, key).map_err(|error| error.within("discovery_protection")),
    format: format("share, 0 to less than 1", "0.3"),
};
pub const TEXTS: ValueKind<Vec<SmolStr>> =
    ValueKind { read: |fields, key| fields.texts(key), format: format("list of texts", "[\"x\"]") };
pub const NETWORKS: ValueKind<Vec<SmolStr>> = TEXTS.format_as("list of networks", "[\"10.9.0.0/16\"]");
pub const STRINGS: ValueKind<Vec<String>> = ValueKind {
    read: |fields, key| Ok(fields.texts(key)?.into_iter().map(String::from).collect()),
    format: format("list of texts", "[\"x\"]"),
};
pub const HOSTS: ValueKind<Vec<String>> = STRINGS.format_as("list of hosts", "[\"127.0.0.3\"]");
pub const PAIRS: ValueKind<Meta> =
    ValueKind { read: |fields, key| fields.map(key), format: format("map of texts", "{\"a\": \"x\"}") };

/// A list of key prefixes that replaces the default, also if it is empty.
pub const PREFIXES: ValueKind<Option<Vec<SmolStr>>> = ValueKind {
    read: |fields, key| {
        let is_set = fields.has(key);
        let prefixes = fields.texts(key)?;
        if let Some(prefix) = prefixes.iter().find(|prefix| prefix.starts_with('/')) {
            let problem = format!("history: exclude_prefixes: {prefix:?} matches no key; remove the leading slash");
            return Err(DefinitionError::invalid(problem));
        }
        Ok(is_set.then_some(prefixes))
    },
    format: format("list of key prefixes", "[\"vault/\", \"secrets/\"]"),
};
pub const HISTORY_AGE: ValueKind<Option<Duration>> = ValueKind {
    read: |fields, key| match fields.optional_duration(key)? {
        Some(age) if age < Duration::from_secs(1) => Err(too_little_history("max_age", &duration::show(age), "1s")),
        age => Ok(age),
    },
    ..TIME
};
pub const HISTORY_SIZE: ValueKind<Option<usize>> = ValueKind {
    read: |fields, key| match (SIZE.read)(fields, key)? {
        Some(bytes) if bytes < 1 << 16 => Err(too_little_history("max_bytes", &bytes, "65536")),
        bytes => Ok(bytes),
    },
    format: format("number of bytes", "1073741824"),
};

fn too_little_history(key: &str, value: &dyn std::fmt::Display, least: &str) -> DefinitionError {
    DefinitionError::invalid(format!("history: {key}: {value} is less than {least}; to keep none, set enabled = false"))
}

/// Which introductions servers accept.
pub const INTRODUCTIONS: ValueKind<Option<Introductions>> = ValueKind {
    read: |fields, key| {
        let Some((written, value)) = fields.take_one(key) else { return Ok(None) };
        let invalid = |error| DefinitionError::invalid(format!("auto_config: authorization: {written}: {error}"));
        Introductions::parse(value).map(Some).map_err(invalid)
    },
    format: format("map", "{\"jwks_url\": \"http://127.0.0.9/keys\", \"bound_audiences\": [\"x\"]}"),
};

pub const fn minutes(count: u64) -> Duration {
    Duration::from_secs(count * 60)
}

pub const fn hours(count: u64) -> Duration {
    minutes(count * 60)
}

/// An integer.
pub const fn number<T: TryFrom<i64>>() -> ValueKind<Option<T>> {
    ValueKind { read: |fields, key| fields.number(key), format: format("number", "7") }
}

/// An integer of which negative values mean 0, as in Consul. For most settings, 0 means no limit or the default.
pub const fn limit<T: TryFrom<i64> + Default + Copy>() -> ValueKind<Option<T>> {
    ValueKind { read: |fields, key| signed(fields, key, T::default()), format: format("number", "7") }
}

/// A size in bytes. A negative number means no limit, as in Consul.
pub const SIZE: ValueKind<Option<usize>> =
    ValueKind { read: |fields, key| signed(fields, key, usize::MAX), format: format("number of bytes", "4096") };

/// Durations by name. Names are not case-sensitive.
pub const SERVICE_TTL: ValueKind<BTreeMap<SmolStr, Duration>> = ValueKind {
    read: |fields, key| {
        let ttl = |(service, ttl): (SmolStr, SmolStr)| match duration::parse(&ttl) {
            Ok(ttl) => Ok((service.to_lowercase().into(), ttl)),
            Err(error) => {
                let problem = format!("dns_config: service_ttl: {service}: {}", error.explain());
                Err(DefinitionError::invalid(problem))
            }
        };
        fields.map(key)?.into_iter().map(ttl).collect()
    },
    format: format("map of times", "{\"web*\": \"36h\"}"),
};

/// Reads a text. An empty text means that the setting is not set.
fn some_text(fields: &mut Fields<'_>, key: &str) -> Result<Option<SmolStr>, DefinitionError> {
    fields.text(key).map(|text| (!text.is_empty()).then_some(text))
}

/// Reads an integer, of which negative values mean `unlimited`.
fn signed<T: TryFrom<i64> + Copy>(
    fields: &mut Fields<'_>,
    key: &str,
    unlimited: T,
) -> Result<Option<T>, DefinitionError> {
    let number = fields.number::<i64>(key)?;
    Ok(number.map(|number| if number < 0 { unlimited } else { T::try_from(number).unwrap_or(unlimited) }))
}

fn rate(fields: &mut Fields<'_>, key: &str) -> Result<Option<f64>, DefinitionError> {
    let read = |(key, value): (&str, &Value)| {
        let quoted = || value.as_str()?.parse().ok().filter(|number: &f64| number.is_finite());
        value.as_f64().or_else(quoted).ok_or_else(|| DefinitionError::invalid(format!("{key}: invalid number {value}")))
    };
    fields.take(key).map(read).transpose()
}
