//! The gossip tags of a host's reports. Each is a word, a colon, and digests in base64. Together, they fit into a member's record.

use std::collections::BTreeSet;

use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD};
use lictor_registry::state::{InstanceDigest, NameDigest, RoleDigest};

/// A digest in a tag.
pub(super) trait Digest: Copy + Ord {
    /// The most digests in a tag.
    const MOST: usize;

    fn bytes(self) -> impl IntoIterator<Item = u8>;

    fn all_in(bytes: &[u8]) -> impl Iterator<Item = Self>;
}

macro_rules! digests {
    ($($digest:ident($number:ty): $most:literal,)*) => {$(
        impl Digest for $digest {
            const MOST: usize = $most;

            fn bytes(self) -> impl IntoIterator<Item = u8> {
                self.0.to_be_bytes()
            }

            fn all_in(bytes: &[u8]) -> impl Iterator<Item = Self> {
                bytes.as_chunks().0.iter().map(|chunk| Self(<$number>::from_be_bytes(*chunk)))
            }
        }
    )*};
}

digests! {
    InstanceDigest(u32): 256,
    RoleDigest(u64): 128,
    NameDigest(u32): 128,
}

/// Omits the digests beyond [`Digest::MOST`].
pub(super) fn write<D: Digest>(word: &str, digests: &BTreeSet<D>) -> String {
    let bytes: Vec<u8> = digests.iter().take(D::MOST).flat_map(|digest| digest.bytes()).collect();
    format!("{word}:{}", BASE64_STANDARD_NO_PAD.encode(bytes))
}

/// The digests in another host's tag. An invalid tag has none.
pub(super) fn read<D: Digest>(tag: &str) -> BTreeSet<D> {
    let encoded = tag.split(':').nth(1).unwrap_or(tag);
    let bytes = BASE64_STANDARD_NO_PAD.decode(encoded).unwrap_or_default();
    D::all_in(&bytes).take(D::MOST).collect()
}

pub(super) fn word(tag: &str) -> &str {
    tag.split_once(':').map_or("", |(word, _)| word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digests_follow_the_first_colon() {
        assert_eq!(write("", &[InstanceDigest(2)].into()), ":AAAAAg");
        for (tag, expected) in [
            (":AAAAAg", &[2][..]),
            ("AAAAAg", &[2]),
            ("00000001:AAAAAg", &[2]),
            (":AAAAAg:later", &[2]),
            ("00000001:", &[]),
            (":ä", &[]),
        ] {
            assert_eq!(read(tag), expected.iter().copied().map(InstanceDigest).collect(), "{tag}");
        }
    }

    #[test]
    fn the_longest_tags_leave_room_for_the_others() {
        let failures = write("", &(0..1000).map(InstanceDigest).collect());
        assert_eq!(read::<InstanceDigest>(&failures).len(), InstanceDigest::MOST);
        let roles = write("", &(0..1000).map(RoleDigest).collect());
        let names = write("", &(0..1000).map(NameDigest).collect());
        assert!(failures.len() + roles.len() + names.len() < 4096 - 600);
    }
}
