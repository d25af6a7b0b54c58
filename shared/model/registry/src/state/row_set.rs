//! Tables whose rows contain the names that order them. Such a table needs a pointer for each row, and no keys. Names
//! are compared as [`Key`]s.

use std::{
    cmp::Ordering,
    fmt,
    marker::PhantomData,
    ops::Bound::{Included, Unbounded},
    sync::Arc,
};

use equivalent::{Comparable, Equivalent};
use imbl::{OrdMap, ordmap::DiffItem};

use super::Difference;
use crate::model::{Check, Key, Service};

/// An order of the rows of a table.
pub(super) trait Order<R> {
    /// The names that identify a row, the most significant one first. Unused ones are empty.
    fn names(row: &R) -> [&str; 3];
}

/// By node and ID.
pub(super) enum ByNode {}
/// By node, service ID and check ID.
pub(super) enum BySubject {}
/// By address, node and ID.
pub(super) enum ByAddress {}
/// By node, the name of the followed session, and ID.
pub(super) enum BySession {}

impl Order<Service> for ByNode {
    fn names(row: &Service) -> [&str; 3] {
        [&row.node, &row.id, ""]
    }
}

impl Order<Service> for ByAddress {
    fn names(row: &Service) -> [&str; 3] {
        [&row.address, &row.node, &row.id]
    }
}

impl Order<Check> for ByNode {
    fn names(row: &Check) -> [&str; 3] {
        [&row.node, &row.id, ""]
    }
}

impl Order<Check> for BySubject {
    fn names(row: &Check) -> [&str; 3] {
        [&row.node, &row.service_id, &row.id]
    }
}

impl Order<Check> for BySession {
    fn names(row: &Check) -> [&str; 3] {
        [&row.node, &row.definition.session_name, &row.id]
    }
}

/// Rows in this order, at most one with the same names.
pub(super) struct RowSet<R, O> {
    rows: OrdMap<OrderedRow<R, O>, NeverEqual>,
}

/// A row that compares in the order `O`.
struct OrderedRow<R, O>(Arc<R>, PhantomData<fn() -> O>);

/// The value of each row's entry. It equals no other, so that a search for differences reports each pair of rows with
/// the same names. [`RowSet::changes`] compares them.
#[derive(Clone)]
struct NeverEqual;

impl PartialEq for NeverEqual {
    fn eq(&self, _: &Self) -> bool {
        false
    }
}

impl<R, O: Order<R>> RowSet<R, O> {
    /// The row with these names.
    pub fn get(&self, names: &[&str]) -> Option<&Arc<R>> {
        self.rows.get_key_value(names).map(|(ordered, _)| &ordered.0)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Arc<R>> {
        self.rows.keys().map(|ordered| &ordered.0)
    }

    /// The rows whose first names are these.
    pub fn below<const N: usize>(&self, first: [&str; N]) -> impl Iterator<Item = &Arc<R>> {
        let rows = self.rows.range::<_, [&str]>((Included(&first[..]), Unbounded)).map(|(ordered, _)| &ordered.0);
        rows.take_while(move |row| first.iter().zip(O::names(row)).all(|(name, own)| Key::compare(name, own).is_eq()))
    }

    /// Inserts a row. Returns the former one with the same names.
    pub fn insert(&mut self, row: Arc<R>) -> Option<Arc<R>> {
        let former = self.get(&O::names(&row)).cloned();
        self.put(row);
        former
    }

    /// Inserts a row, or replaces the one with the same names.
    pub fn put(&mut self, row: Arc<R>) {
        self.rows.insert(OrderedRow(row, PhantomData), NeverEqual);
    }

    /// Removes the row with these names.
    pub fn remove(&mut self, names: &[&str]) -> Option<Arc<R>> {
        self.rows.remove_with_key(names).map(|(ordered, _)| ordered.0)
    }

    /// Removes the row with the names of this one.
    pub fn remove_row(&mut self, row: &R) {
        self.remove(&O::names(row));
    }
}

impl<R: PartialEq, O: Order<R>> RowSet<R, O> {
    /// The rows that differ from those of an earlier version, in order.
    pub fn changes<'a>(&'a self, before: &'a Self) -> impl Iterator<Item = Difference<'a, Arc<R>>> {
        let pairs = before.rows.diff(&self.rows).map(|item| match item {
            DiffItem::Add(new, _) => Difference { before: None, after: Some(&new.0) },
            DiffItem::Update { old: (old, _), new: (new, _) } => {
                Difference { before: Some(&old.0), after: Some(&new.0) }
            }
            DiffItem::Remove(old, _) => Difference { before: Some(&old.0), after: None },
        });
        pairs.filter(|pair| pair.before != pair.after)
    }
}

impl<R, O> Clone for RowSet<R, O> {
    fn clone(&self) -> Self {
        Self { rows: self.rows.clone() }
    }
}

impl<R, O> Default for RowSet<R, O> {
    fn default() -> Self {
        Self { rows: OrdMap::new() }
    }
}

impl<R: fmt::Debug, O: Order<R>> fmt::Debug for RowSet<R, O> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.iter()).finish()
    }
}

impl<R, O> Clone for OrderedRow<R, O> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

fn compare(names: &[&str], others: [&str; 3]) -> Ordering {
    for (place, other) in others.into_iter().enumerate() {
        let order = Key::compare(names.get(place).copied().unwrap_or_default(), other);
        if order.is_ne() {
            return order;
        }
    }
    Ordering::Equal
}

impl<R, O: Order<R>> Ord for OrderedRow<R, O> {
    fn cmp(&self, other: &Self) -> Ordering {
        compare(&O::names(&self.0), O::names(&other.0))
    }
}

impl<R, O: Order<R>> PartialOrd for OrderedRow<R, O> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<R, O: Order<R>> Eq for OrderedRow<R, O> {}

impl<R, O: Order<R>> PartialEq for OrderedRow<R, O> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

/// The names of a row in a search. Missing ones are empty.
impl<R, O: Order<R>> Comparable<OrderedRow<R, O>> for [&str] {
    fn compare(&self, ordered: &OrderedRow<R, O>) -> Ordering {
        compare(self, O::names(&ordered.0))
    }
}

impl<R, O: Order<R>> Equivalent<OrderedRow<R, O>> for [&str] {
    fn equivalent(&self, ordered: &OrderedRow<R, O>) -> bool {
        self.compare(ordered).is_eq()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(node: &str, id: &str, output: &str) -> Arc<Check> {
        Arc::new(Check { node: node.into(), id: id.into(), output: output.into(), ..Check::default() })
    }

    fn set(rows: &[Arc<Check>]) -> RowSet<Check, ByNode> {
        let mut set = RowSet::default();
        rows.iter().for_each(|row| set.put(row.clone()));
        set
    }

    #[test]
    fn names_have_the_order_of_their_keys() {
        let names = [
            "",
            "a",
            "A",
            "ab",
            "Ab",
            "aB",
            "b",
            "a-b",
            "a_b",
            "aZ",
            "a[",
            "0",
            "service-12345",
            "SERVICE-12345",
            "service-1234",
            "service-1234é",
            "service-1234É",
            "service-É",
            "ΑΣ",
            "ας",
            "ΑΣΑ",
            "ασα",
            "ΑΣ{",
            "\u{212a}",
            "k",
            "İ",
            "i\u{307}",
            "日本",
            "\0",
            "\u{7f}",
        ];
        for name in names {
            for other in names {
                let expected = Key::new(name).cmp(&Key::new(other));
                assert_eq!(Key::compare(name, other), expected, "{name:?} {other:?}");
            }
        }
    }

    #[test]
    fn rows_are_found_by_names_in_any_letter_case() {
        let mut set = set(&[check("b", "2", ""), check("a", "1", ""), check("B", "1", ""), check("ab", "1", "")]);
        let ids = |node| set.below([node]).map(|row| (row.node.as_str(), row.id.as_str())).collect::<Vec<_>>();
        assert_eq!(ids("B"), [("B", "1"), ("b", "2")]);
        assert_eq!(ids("a"), [("a", "1")]);
        assert_eq!(ids("c"), []);
        assert_eq!(set.get(&["A", "1"]).map(|row| row.node.as_str()), Some("a"));
        assert!(set.get(&["a"]).is_none());
        let former = set.insert(check("A", "1", "new")).unwrap();
        assert_eq!((former.node.as_str(), set.iter().count()), ("a", 4));
        assert_eq!(set.remove(&["a", "1"]).unwrap().output, "new");
        assert!(set.remove(&["a", "1"]).is_none());
    }

    #[test]
    fn changes_are_rows_with_another_content() {
        let rows: Vec<_> = (0..100).map(|id| check("a", &id.to_string(), "")).collect();
        let before = set(&rows);
        let mut after = before.clone();
        after.put(check("a", "7", "changed"));
        after.put(check("a", "8", ""));
        after.remove(&["a", "9"]);
        after.put(check("b", "1", ""));
        let output = |row: Option<&Arc<Check>>| row.map(|row| (row.id.to_string(), row.output.to_string()));
        let changes: Vec<_> = after.changes(&before).map(|row| (output(row.before), output(row.after))).collect();
        let row = |id: &str, output: &str| Some((id.to_owned(), output.to_owned()));
        assert_eq!(changes, [(row("7", ""), row("7", "changed")), (row("9", ""), None), (None, row("1", ""))]);
    }
}
