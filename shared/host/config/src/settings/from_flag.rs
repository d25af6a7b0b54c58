//! Converts the values of flags to those of settings.

use std::time::Duration;

use lictor_base::duration;
use lictor_registry::model::Meta;

use crate::error::ConfigError;

/// A setting that a flag can set. `F` is the type of the flag.
pub trait FromFlag<F>: Sized {
    /// Converts a value of the flag `name`.
    ///
    /// # Errors
    /// The value is invalid.
    fn from_flag(name: &'static str, value: &F) -> Result<Self, ConfigError>;
}

impl<T: Clone> FromFlag<T> for T {
    fn from_flag(_: &'static str, value: &T) -> Result<Self, ConfigError> {
        Ok(value.clone())
    }
}

impl FromFlag<Option<String>> for Option<Duration> {
    fn from_flag(name: &'static str, value: &Option<String>) -> Result<Self, ConfigError> {
        let parse = |text| duration::parse(text).map_err(|error| ConfigError::setting(name, error.explain()));
        value.as_deref().map(parse).transpose()
    }
}

/// A negative number means 0, as in files.
impl FromFlag<Option<i64>> for Option<u32> {
    fn from_flag(_: &'static str, value: &Option<i64>) -> Result<Self, ConfigError> {
        Ok(value.map(|number| u32::try_from(number).unwrap_or(0)))
    }
}

impl FromFlag<Vec<String>> for Meta {
    fn from_flag(name: &'static str, value: &Vec<String>) -> Result<Self, ConfigError> {
        let pair = |text: &String| match text.split_once(':') {
            Some((key, value)) => Ok((key.into(), value.into())),
            None => Err(ConfigError::setting(name, format!("invalid pair {text:?} (write {name}=KEY:VALUE)"))),
        };
        value.iter().map(pair).collect()
    }
}
