//! The tag with a host's failed instances: the digest of each, in eight hexadecimal digits.

use std::collections::BTreeSet;

use lictor_registry::{model::Key, state::InstanceDigest};

use super::outages::Phase;

/// The most instances of one host. They take half of the room for its tags.
const MAX_INSTANCES: usize = 256;
const DIGITS: usize = 8;

/// This host's report.
pub(super) struct Report {
    node: Key,
    ids: BTreeSet<Key>,
}

impl Report {
    pub fn new(node: Key) -> Self {
        Self { node, ids: BTreeSet::new() }
    }

    /// The IDs of the reported services.
    pub fn ids(&self) -> &BTreeSet<Key> {
        &self.ids
    }

    /// Takes the current failures, the most important first. Returns the tag if it has changed.
    pub fn update(&mut self, mut failures: Vec<Key>, phase: Phase) -> Option<String> {
        if phase == Phase::Recovery {
            failures.retain(|id| self.ids.contains(id));
        }
        let ids: BTreeSet<Key> = failures.into_iter().take(MAX_INSTANCES).collect();
        if ids == self.ids {
            return None;
        }

        self.ids = ids;
        let digests = self.ids.iter().map(|id| format!("{:0DIGITS$x}", InstanceDigest::of(&self.node, id).0));
        Some(digests.collect())
    }
}

/// Reads another host's tag, and skips invalid digests.
pub(super) fn parse(tag: &str) -> BTreeSet<InstanceDigest> {
    let digest = |digits| u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok();
    tag.as_bytes().chunks_exact(DIGITS).take(MAX_INSTANCES).filter_map(digest).map(InstanceDigest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_only_takes_failures_back() {
        let mut report = Report::new(Key::new("Host-1"));
        let mut update = |ids: &[&str], phase| report.update(ids.iter().copied().map(Key::new).collect(), phase);
        assert_eq!(update(&[], Phase::Outage), None);
        assert_eq!(update(&["web"], Phase::Outage).as_deref(), Some("666e742e"));
        assert_eq!(update(&["db", "web"], Phase::Recovery), None);
        assert_eq!(update(&["db"], Phase::Recovery).as_deref(), Some(""));
    }

    #[test]
    fn reports_are_bounded_at_both_ends() {
        let node = Key::new("host-1");
        let ids: Vec<_> = (0..1000).map(|number| Key::new(&format!("web-{number}"))).collect();
        let first = ids[..MAX_INSTANCES].iter().map(|id| InstanceDigest::of(&node, id)).collect();
        let tag = Report::new(node).update(ids, Phase::Outage).unwrap();
        assert_eq!(tag.len(), MAX_INSTANCES * DIGITS);
        assert_eq!(parse(&format!("{tag}00000001")), first);
        assert_eq!(parse("1234567ä234567800000002123"), [InstanceDigest(2)].into());
    }
}
