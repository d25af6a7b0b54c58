//! Names without records that exist because there are names below them.
//!
//! NXDOMAIN means that there are no names below the queried one either (RFC 8020), and a resolver that queries label by
//! label (RFC 9156) then stops. `question` handles the names that always have others below them. This module handles
//! those that depend on the catalog: suffixes of names with dots, and `_TAG.service` above `_NAME._TAG.service`. Names
//! that only a query template would match are not considered.
//!
//! A C library needs the opposite: musl tries the next domain of its search list only after NXDOMAIN. So a query in its form, for an address
//! with RD and without EDNS, gets NXDOMAIN for all these names. Resolvers send EDNS, and no RD while they query label by label.

use lictor_reads::{Known, Standing};
use rand::Rng;

use super::Search;

/// Whether `name` is `ANYTHING.parent`, in any letter case.
fn is_below(name: &str, parent: &str) -> bool {
    let name = name.as_bytes();
    let parent = parent.as_bytes();
    let dot = name.len().checked_sub(parent.len() + 1).filter(|dot| *dot > 0);
    dot.is_some_and(|dot| name[dot] == b'.' && name[dot + 1..].eq_ignore_ascii_case(parent))
}

/// Whether an instance has a tag that ends in this one. Its health does not count: NXDOMAIN may outlast a failure.
pub(super) fn has_longer_tag(known: &Known, tag: &str) -> bool {
    let visible = known.candidates().iter().filter(|candidate| candidate.standing != Standing::Hidden);
    visible.flat_map(|candidate| &candidate.instance.service.tags).any(|longer| is_below(longer, tag))
}

impl<R: Rng> Search<'_, R> {
    /// Whether the name is `_TAG`, and an instance has that tag.
    pub(super) fn is_above_service(&self, name: &str) -> bool {
        let Some(tag) = name.strip_prefix('_').filter(|tag| !tag.is_empty()) else { return false };
        self.state.all_instances().any(|instance| instance.has_tag(tag) && self.context.sees(instance))
    }

    pub(super) fn is_above_node(&self, node: &str) -> bool {
        let mut below = self.state.node_names().filter(|name| is_below(name.as_str(), node));
        below.any(|name| self.state.node(name.as_str()).is_some_and(|node| self.context.sees_node(node)))
    }

    pub(super) fn is_above_query(&self, name: &str) -> bool {
        // A suffix of the name and, in `_NAME._ANYTHING.query`, the part before the protocol.
        let (rest, last) = name.rsplit_once('.').unwrap_or(("", name));
        let before_protocol = last.starts_with('_').then_some(rest);
        self.state.queries().any(|query| {
            let is_below = |parent: &str| query.template.is_none() && is_below(&query.name, parent);
            is_below(name) || before_protocol.is_some_and(|rest| rest.is_empty() || is_below(rest))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_labels_count() {
        for (name, parent, below) in [
            ("a.b", "b", true),
            ("A.b.C", "B.c", true),
            ("a.b.c", "c", true),
            ("a.b", "a.b", false),
            (".b", "b", false),
            ("ab", "b", false),
            ("a.bb", "b", false),
            ("b", "a.b", false),
            ("ä.b", "b", true),
        ] {
            assert_eq!(is_below(name, parent), below, "{name} {parent}");
        }
    }
}
