//! Digests of items, by which the mirror remembers content without storing it: items may be secrets.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

/// The first 16 bytes of the SHA-256 digest of an item's content.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Digest(u128);

impl Digest {
    /// Computes the digest of a text.
    pub fn of(text: &str) -> Self {
        let bytes = digest(&SHA256, text.as_bytes());
        Self(bytes.as_ref().iter().take(size_of::<u128>()).fold(0, |sum, byte| sum << 8 | u128::from(*byte)))
    }
}

#[cfg(test)]
impl Digest {
    /// A digest that only tests have.
    pub const fn sample(number: u128) -> Self {
        Self(number)
    }
}

impl From<Digest> for String {
    fn from(digest: Digest) -> Self {
        format!("{:032x}", digest.0)
    }
}

impl TryFrom<String> for Digest {
    type Error = std::num::ParseIntError;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        u128::from_str_radix(&text, 16).map(Self)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from(*self))
    }
}

#[cfg(test)]
mod tests {
    use crate::item::Item;

    /// With another digest, an item in an existing journal would look changed on both sides.
    #[test]
    fn an_item_has_its_recorded_digest() {
        let row = r#"{"Port": 80, "Meta": {"owner": "Zoë", "empty": ""}, "Tags": [], "Address": "a"}"#;
        let item = Item::new(&serde_json::from_str(row).unwrap());
        assert_eq!(String::from(item.digest), "2d6fe52a4f836bb8704b73e3a835587f");
    }
}
