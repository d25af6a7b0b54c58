//! The gossip tag with a host's failures: `IDS:DIGESTS`.
//!
//! 0.4.0 writes and reads only `IDS`: the digest of each failed ID, in eight hexadecimal digits. `DIGESTS` replaces it for later
//! releases. It is in base64, so that both parts fit into a member's tags.

use std::collections::BTreeSet;

use base64::{Engine, prelude::BASE64_STANDARD_NO_PAD};
use lictor_registry::state::InstanceDigest;

/// The most digests in each part.
pub(super) const MAX_DIGESTS: usize = 256;
const DIGITS: usize = 8;
const SEPARATOR: char = ':';

pub(super) fn write(by_id: &BTreeSet<InstanceDigest>, exact: &BTreeSet<InstanceDigest>) -> String {
    let mut tag: String = by_id.iter().map(|digest| format!("{:0DIGITS$x}", digest.0)).collect();
    tag.push(SEPARATOR);
    let bytes: Vec<u8> = exact.iter().flat_map(|digest| digest.0.to_be_bytes()).collect();
    BASE64_STANDARD_NO_PAD.encode_string(bytes, &mut tag);
    tag
}

/// Reads another host's tag, and skips what is invalid.
pub(super) fn read(tag: &str) -> BTreeSet<InstanceDigest> {
    let digests: Vec<u32> = match tag.split(SEPARATOR).nth(1) {
        Some(exact) => {
            let bytes = BASE64_STANDARD_NO_PAD.decode(exact).unwrap_or_default();
            bytes.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect()
        }
        None => {
            let digest = |digits: &[u8; DIGITS]| u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok();
            tag.as_bytes().as_chunks().0.iter().filter_map(digest).collect()
        }
    };
    digests.into_iter().take(MAX_DIGESTS).map(InstanceDigest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_part_replaces_the_first() {
        assert_eq!(write(&[InstanceDigest(1)].into(), &[InstanceDigest(2)].into()), "00000001:AAAAAg");
        for (tag, expected) in [
            ("00000001:AAAAAg", &[2][..]),
            ("00000001:AAAAAg:later", &[2]),
            ("00000001:", &[]),
            ("00000001:ä", &[]),
            ("0000000100000003", &[1, 3]),
            ("1234567ä234567800000002123", &[2]),
        ] {
            assert_eq!(read(tag), expected.iter().copied().map(InstanceDigest).collect(), "{tag}");
        }
    }

    #[test]
    fn a_long_tag_is_cut() {
        let many = (0..1000).map(InstanceDigest).collect();
        let tag = write(&many, &many);
        assert_eq!([&tag, &tag[..8000]].map(|tag| read(tag).len()), [MAX_DIGESTS; 2]);
    }
}
