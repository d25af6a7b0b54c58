//! Decodes JSON as Go writes it.

use serde::{Deserialize, Deserializer};

/// Accepts `null` for an empty list or map.
pub fn nullable<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(input: D) -> Result<T, D::Error> {
    Option::deserialize(input).map(Option::unwrap_or_default)
}
