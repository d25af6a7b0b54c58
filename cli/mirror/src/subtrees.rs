//! Reads the keys of one side. After a change, only the subtrees that have changed are transferred again.
//!
//! Consul cannot list the keys that have changed since an index. But the response to a list of names has the index of the
//! last change below the prefix, and costs a fraction of the values. So the keys are divided into subtrees by prefix, and
//! a subtree is read again if its index or its names have changed. A few keys are always read with one request.

use std::{collections::HashMap, ops::Bound};

use futures_util::{StreamExt, TryStreamExt, stream};
use lictor_api_client::keys::{Entry, path};
use lictor_base::path_names::fits_in_path;

use super::{
    fence::OWN_KEYS,
    item::{Item, Items},
    objects::CONCURRENT_REQUESTS,
    registry::Registry,
};

/// Minimum number of keys that are divided into subtrees, and of a subtree that is divided further.
const DIVIDED_MIN: usize = 1000;
/// The minimum number of subtrees. There are more if prefixes have different numbers of keys.
const SUBTREES: usize = 8;

/// The index of each subtree when it was last read, by its prefix.
pub type Indexes = HashMap<String, u64>;

/// All keys with a common prefix, or one key.
#[derive(Debug, PartialEq)]
struct Subtree<'a> {
    prefix: &'a str,
    is_key: bool,
    /// The names of its keys, in order.
    names: &'a [String],
}

/// Reads all keys. `former` has the items of the read that set `indexes`, or is empty.
pub async fn read(
    registry: &Registry,
    mut former: Items,
    indexes: &mut Indexes,
    item: impl Fn(&Entry) -> anyhow::Result<Item>,
) -> anyhow::Result<Items> {
    let all = path("");
    if former.len() < DIVIDED_MIN {
        indexes.clear();
        let rows: Vec<Entry> = registry.rows(all.pair("recurse", "")).await?;
        let rows = rows.into_iter().filter(|row| !row.key.starts_with(OWN_KEYS));
        return rows.map(|row| item(&row).map(|item| (row.key, item))).collect();
    }

    let mut names: Vec<String> = registry.rows(all.pair("keys", "")).await?;
    names.retain(|name| !name.starts_with(OWN_KEYS));
    let mut subtrees = Vec::new();
    divide(&names, 0, DIVIDED_MIN.max(names.len() / SUBTREES), &mut subtrees);

    let known = |subtree: &Subtree<'_>| indexes.get(subtree.prefix).filter(|_| subtree.has_names_of(&former)).copied();
    let reads: Vec<_> = subtrees.iter().map(|subtree| subtree.read(registry, known(subtree))).collect();
    let reads: Vec<_> = stream::iter(reads).buffered(CONCURRENT_REQUESTS).try_collect().await?;

    indexes.clear();
    for (subtree, (index, rows)) in subtrees.iter().zip(reads) {
        if !subtree.is_key {
            indexes.insert(subtree.prefix.into(), index);
        }
        if let Some(rows) = rows {
            subtree.names.iter().for_each(|name| _ = former.remove(name));
            for row in rows {
                former.insert(row.key.clone(), item(&row)?);
            }
        }
    }

    // A subtree can also have keys from after the list of names. They are left to the next pass, which has all earlier
    // changes of the other subtrees, too.
    let mut names = names.iter().peekable();
    former.retain(|name, _| {
        while names.next_if(|listed| *listed < name).is_some() {}
        names.peek() == Some(&name)
    });
    Ok(former)
}

impl Subtree<'_> {
    fn has_names_of(&self, items: &Items) -> bool {
        let known = items.range::<str, _>((Bound::Included(self.prefix), Bound::Unbounded)).map(|(name, _)| name);
        known.take_while(|name| name.starts_with(self.prefix)).eq(self.names)
    }

    /// Reads its index, and its keys if the index differs from `known`.
    async fn read(&self, registry: &Registry, known: Option<u64>) -> anyhow::Result<(u64, Option<Vec<Entry>>)> {
        let query = path(self.prefix);
        if self.is_key {
            let (index, rows) = registry.rows_at(query).await?;
            return Ok((index, Some(rows)));
        }
        if let Some(known) = known {
            let (index, _) = registry.rows_at::<String>(query.clone().pair("keys", "").pair("separator", "/")).await?;
            if index == known && index > 0 {
                return Ok((index, None));
            }
        }
        let (index, rows) = registry.rows_at(query.pair("recurse", "")).await?;
        Ok((index, Some(rows)))
    }
}

/// Divides sorted names into subtrees of at most `max` keys. The first `length` bytes of all names are the same.
fn divide<'a>(names: &'a [String], length: usize, max: usize, subtrees: &mut Vec<Subtree<'a>>) {
    let Some((first, last)) = names.first().zip(names.last()) else { return };
    let common = first.char_indices().zip(last.chars()).find(|((_, a), b)| a != b);
    let common = common.map_or(first.len().min(last.len()), |((at, _), _)| at);
    let parts = || {
        let parts = names.chunk_by(|a, b| prefix_after(a, common) == prefix_after(b, common));
        parts.map(|part| (prefix_after(&part[0], common), part))
    };

    if names.len() <= max || !parts().all(|(prefix, _)| fits_in_path(prefix)) {
        subtrees.push(Subtree { prefix: &first[..length], is_key: false, names });
        return;
    }
    for (prefix, part) in parts() {
        if prefix.len() == common {
            subtrees.push(Subtree { prefix, is_key: true, names: part });
        } else {
            divide(part, prefix.len(), max, subtrees);
        }
    }
}

/// The first `length` bytes of a name, and the next character.
fn prefix_after(name: &str, length: usize) -> &str {
    let next = name[length..].chars().next().map_or(0, char::len_utf8);
    &name[..length + next]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn subtrees(names: &[String], max: usize) -> Vec<Subtree<'_>> {
        let mut subtrees = Vec::new();
        divide(names, 0, max, &mut subtrees);
        subtrees
    }

    #[test]
    fn large_subtrees_are_divided() {
        for (names, expected) in [
            (&["a", "b"][..], &[("", 2)][..]),
            (&["app/", "app/a/1", "app/a/2", "app/b", "web"], &[("app/", 1), ("app/a", 2), ("app/b", 1), ("w", 1)]),
            (&["a//1", "a//2", "a//3"], &[("", 3)]),
        ] {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let subtrees = subtrees(&names, 2);
            let found = subtrees.iter().map(|subtree| (subtree.prefix, subtree.names.len()));
            assert!(found.eq(expected.iter().copied()), "{subtrees:?}");
        }
    }

    proptest! {
        #[test]
        fn a_prefix_selects_the_names_of_its_subtree(names in prop::collection::btree_set("[abé/.]{1,6}", 0..40)) {
            let names: Vec<String> = names.into_iter().collect();
            let subtrees = subtrees(&names, 2);
            let all: Vec<&String> = subtrees.iter().flat_map(|subtree| subtree.names).collect();
            prop_assert!(all.into_iter().eq(&names));
            for subtree in &subtrees {
                let selected = names.iter().filter(|name| match subtree.is_key {
                    true => *name == subtree.prefix,
                    false => name.starts_with(subtree.prefix),
                });
                prop_assert!(selected.eq(subtree.names));
                prop_assert!(fits_in_path(subtree.prefix));
            }
        }
    }
}
