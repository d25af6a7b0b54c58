//! The gossip tag with a host's failures: their digests in base64, after a colon.

use std::collections::BTreeSet;

use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD};
use lictor_registry::state::InstanceDigest;

/// The most digests in a tag.
pub(super) const MAX_DIGESTS: usize = 256;

pub(super) fn write(digests: &BTreeSet<InstanceDigest>) -> String {
    let bytes: Vec<u8> = digests.iter().flat_map(|digest| digest.0.to_be_bytes()).collect();
    // COMPAT(0.5.0): it takes a tag without a colon for hexadecimal digits. Stop writing the colon, which `read` does not need.
    format!(":{}", BASE64_STANDARD_NO_PAD.encode(bytes))
}

/// Reads another host's tag, without the text before a colon. An invalid tag has no digests.
pub(super) fn read(tag: &str) -> BTreeSet<InstanceDigest> {
    let encoded = tag.split(':').nth(1).unwrap_or(tag);
    let bytes = BASE64_STANDARD_NO_PAD.decode(encoded).unwrap_or_default();
    bytes.as_chunks().0.iter().copied().map(u32::from_be_bytes).take(MAX_DIGESTS).map(InstanceDigest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_digests_follow_the_first_colon() {
        assert_eq!(write(&[InstanceDigest(2)].into()), ":AAAAAg");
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
    fn a_long_tag_is_cut() {
        let many = (0..1000).map(InstanceDigest).collect();
        assert_eq!(read(&write(&many)).len(), MAX_DIGESTS);
    }
}
