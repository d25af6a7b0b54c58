//! The differences between two states, by row. The tables share unchanged subtrees, so the cost depends on the number
//! of differences and not on the size of the state.

use std::sync::Arc;

use imbl::{OrdMap, ordmap::DiffItem};

use super::State;
use crate::model::{Check, Node, Service};

/// An added, changed or removed row. At least one field is set.
#[derive(Debug)]
pub struct Difference<'a, R> {
    /// The old row.
    pub before: Option<&'a R>,
    /// The new row.
    pub after: Option<&'a R>,
}

impl<'a, R> Difference<'a, R> {
    /// The new row or, if it was removed, the old one.
    ///
    /// # Panics
    /// Both are missing, which `between` never returns.
    pub fn latest(&self) -> &'a R {
        self.after.or(self.before).expect("a difference has a row")
    }

    /// The existing rows: the old one, then the new one.
    pub fn sides(&self) -> impl Iterator<Item = &'a R> {
        [self.before, self.after].into_iter().flatten()
    }

    /// The difference for a reader who sees only the rows selected by `sees`.
    #[must_use]
    pub fn filter(self, sees: impl Fn(&R) -> bool) -> Option<Self> {
        let before = self.before.filter(|row| sees(row));
        let after = self.after.filter(|row| sees(row));
        (before.is_some() || after.is_some()).then_some(Self { before, after })
    }

    fn map<S>(self, row: impl Fn(&'a R) -> &'a S) -> Difference<'a, S> {
        Difference { before: self.before.map(&row), after: self.after.map(&row) }
    }
}

fn between<'a, K: Ord + Clone, V: PartialEq + Clone>(
    before: &'a OrdMap<K, V>,
    after: &'a OrdMap<K, V>,
) -> impl Iterator<Item = Difference<'a, V>> {
    before.diff(after).map(|item| match item {
        DiffItem::Add(_, row) => Difference { before: None, after: Some(row) },
        DiffItem::Update { old: (_, old), new: (_, new) } => Difference { before: Some(old), after: Some(new) },
        DiffItem::Remove(_, row) => Difference { before: Some(row), after: None },
    })
}

impl State {
    /// The nodes that differ from an earlier state, by name. Includes nodes whose own row is unchanged if
    /// something else on them has changed.
    pub fn changed_nodes<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = Difference<'a, Node>> {
        between(&before.nodes, &self.nodes).map(|entry| entry.map(|entry| entry.node.as_ref()))
    }

    /// The instances that differ, by node and ID.
    pub fn changed_services<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = Difference<'a, Service>> {
        self.services.changes(&before.services).map(|row| row.map(Arc::as_ref))
    }

    /// The checks that differ, by node and ID.
    pub fn changed_checks<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = Difference<'a, Check>> {
        self.checks.changes(&before.checks).map(|row| row.map(Arc::as_ref))
    }
}
