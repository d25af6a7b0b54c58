//! The letter case of a UUID that a client has chosen. Lookups ignore it, but clients compare the text that comes back.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A bit for each character of a hyphenated UUID that is in upper case. The lowest is that of the first character.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capitals(pub u64);

impl Capitals {
    pub const NONE: Self = Self(0);

    pub fn of(id: &str) -> Self {
        Self(id.bytes().zip(0..u64::BITS).map(|(byte, bit)| u64::from(byte.is_ascii_uppercase()) << bit).sum())
    }

    /// The ID as the client wrote it.
    #[must_use]
    pub fn spell(self, id: Uuid) -> String {
        let spell = |(bit, c): (usize, char)| if (self.0 >> bit) & 1 == 1 { c.to_ascii_uppercase() } else { c };
        id.to_string().char_indices().map(spell).collect()
    }
}
