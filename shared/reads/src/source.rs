//! Decides where the data for a question about this datacenter comes from.
//!
//! In a large registry, a sidecar's view has only some services and nodes (`catalog_copy`). A missing one is copied
//! when a client asks for it. What needs the whole catalog, such as lists, searches and distances, is left to a server.

use lictor_acl::Rights;
use lictor_registry::state::{State, Topic};

/// Where the data for a question is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    View,
    /// The view, once it has a copy of the topics.
    Copy,
    /// A server: the question needs the whole catalog.
    Server,
    /// A server: the view lacks a service or a node that the caller may not read, and may not cause a copy of.
    Hidden,
}

impl Source {
    /// The source of these topics for a caller. `None` stands for all permissions. Marks the topics as used.
    pub fn of(state: &State, topics: &[Topic], rights: Option<&Rights>) -> Self {
        // No short circuit, so that all are marked.
        let is_covered = topics.iter().fold(true, |all, topic| state.covers(topic) & all);
        let can_be_copied = || topics.iter().all(|topic| state.can_copy(topic));
        let is_visible = || rights.is_none_or(|rights| topics.iter().all(|topic| rights.sees_topic(topic)));
        if is_covered {
            Self::View
        } else if !can_be_copied() {
            Self::Server
        } else if is_visible() {
            Self::Copy
        } else {
            Self::Hidden
        }
    }
}

#[cfg(test)]
mod tests {
    use lictor_acl::Authority;
    use lictor_registry::{model::Key, view};

    use super::*;

    #[test]
    fn a_partial_view_copies_only_single_rows_that_the_caller_may_read() {
        let whole = State::default();
        let partial = State::default().restricted_to([]);
        let web = Topic::Service(Key::new("web"));
        let nobody = Authority::open(view::new().1).denied_caller();
        for (state, topics, rights, expected) in [
            (&whole, vec![Topic::Nodes, web.clone()], Some(&*nobody.rights), Source::View),
            (&partial, vec![Topic::Queries], None, Source::View),
            (&partial, vec![web.clone()], None, Source::Copy),
            (&partial, vec![web.clone()], Some(&*nobody.rights), Source::Hidden),
            (&partial, vec![web.clone(), Topic::Nodes], None, Source::Server),
        ] {
            assert_eq!(Source::of(state, &topics, rights), expected, "{topics:?}");
        }
    }
}
