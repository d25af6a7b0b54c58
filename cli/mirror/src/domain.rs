//! The interface between the mirror's loop and the kinds of objects that it copies.
//!
//! To mirror another kind of object, implement [`Domain`] in a new file and add it in [`super::domains`].

use super::{
    item::{Both, Item, Items},
    merge::Rule,
    node::Remaining,
    registry::Registry,
    side::{Pair, Side},
};
use crate::memory::{journal::Journal, lineage::Lineages};

/// Maximum size of the items in a batch, in bytes. A larger item has its own batch. Consul's limit for a transaction is 512
/// KiB.
pub const BATCH_MAX_BYTES: usize = 384 << 10;

/// One kind of objects.
pub trait Domain: Send + Sync + 'static {
    /// Their plural name, in messages and file names.
    const NAME: &'static str;
    /// A path of the HTTP API whose index changes with every change of the objects.
    const WATCHED: &'static str;
    /// The number of items that are written between two syncs of the journal. An item with a lock counts twice.
    const BATCH: usize = 256;

    /// Whether registries create such objects themselves. `-restored` does not delete them.
    const HAS_BUILT_IN_ITEMS: bool = false;

    /// Detects the features that reads depend on. Called before the first read, and before each restart.
    fn detect_features(&self, _registries: &Pair<Registry>) -> impl Future<Output = anyhow::Result<()>> + Send {
        async { Ok(()) }
    }

    /// Reads all items of one side.
    fn read(&self, registry: &Registry) -> impl Future<Output = anyhow::Result<Items>> + Send;

    /// Reads all items of one side after a change. `former` is the last result of this method, or empty. Kinds of
    /// objects that can become numerous read only the changes.
    fn read_again(&self, registry: &Registry, _former: Items) -> impl Future<Output = anyhow::Result<Items>> + Send {
        self.read(registry)
    }

    /// Returns the rule for each item. `default_rule` applies where the kind of object has no reason for another one.
    fn rules<'a>(&'a self, _seen: &'a Pair<Items>, default_rule: Rule) -> Rules<'a> {
        Box::new(move |_, _| default_rule)
    }

    /// Returns the test whether an item counts as equal although it differs.
    fn equivalence<'a>(&'a self, _seen: &'a Pair<Items>) -> Equivalence<'a> {
        Box::new(|_| false)
    }

    /// The ownership of an item on a side that has gone back to an earlier state.
    fn ownership(&self, _seen: &Pair<Items>, _side: Side, _name: &str) -> Ownership {
        Ownership::Own
    }

    /// The dependencies on Consul that Lictor's registry does not show.
    fn remaining(&self, _seen: &Pair<Items>) -> Vec<Remaining> {
        Vec::new()
    }

    /// Prepares for the first pass, and for the first after each election or restore: discards cached data.
    fn restart(
        &self,
        _registries: &Pair<Registry>,
        _lineages: &Lineages,
    ) -> impl Future<Output = anyhow::Result<()>> + Send {
        async { Ok(()) }
    }

    /// Prepares for a pass, before anything is read.
    fn prepare(
        &self,
        _registries: &Pair<Registry>,
        _journal: &mut Journal,
    ) -> impl Future<Output = anyhow::Result<()>> + Send {
        async { Ok(()) }
    }

    /// Records the results of interrupted writes that [`Domain::prepare`] has found. Called after the review has shown
    /// that the registries have not lost these writes.
    fn resolve_interrupted_writes(&self, _journal: &mut Journal) {}

    /// Prepares for writing, with the items of both sides.
    fn prepare_writes(
        &self,
        _registries: &Pair<Registry>,
        _seen: &Pair<Items>,
    ) -> impl Future<Output = anyhow::Result<()>> + Send {
        async { Ok(()) }
    }

    /// The number of a batch, if the registry stores it together with the items. 0 if it does not.
    fn next_batch_number(&self, _to: &Registry, _changes: &[Change<'_>]) -> u64 {
        0
    }

    /// Writes items to one side.
    ///
    /// # Errors
    /// The registry is unavailable. The result of the writes is then unknown.
    fn write(&self, batch: &Batch<'_>) -> impl Future<Output = anyhow::Result<Outcome>> + Send;
}

/// The ownership of an item on a side that has gone back to an earlier state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// Clients of this side may have written it.
    Own,
    /// It is only a copy, which has no use without its original.
    Copy,
    /// The registry itself corrects it.
    Maintained,
}

/// Returns the rule for an item with this name.
pub type Rules<'a> = Box<dyn Fn(&str, &Both<'_>) -> Rule + Send + 'a>;

/// Returns whether the item with this name counts as equal.
pub type Equivalence<'a> = Box<dyn Fn(&str) -> bool + Send + 'a>;

/// Items to write to one side.
pub struct Batch<'a> {
    pub registries: &'a Pair<Registry>,
    /// All items of both sides.
    pub seen: &'a Pair<Items>,
    /// The side to write to.
    pub to: Side,
    /// The number in the journal.
    pub number: u64,
    pub changes: &'a [Change<'a>],
}

impl Batch<'_> {
    /// The registry to write to.
    pub fn target(&self) -> &Registry {
        &self.registries[self.to]
    }
}

/// An item to write.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    pub name: &'a str,
    /// The item to write; `None` to delete it.
    pub wanted: Option<&'a Item>,
    /// The item on the side that is written.
    pub present: Option<&'a Item>,
    /// Whether to lock it, too.
    pub locks: bool,
}

/// The result of writing a batch.
#[derive(Debug)]
pub enum Outcome {
    /// All items were written, except for these.
    Written(Vec<UnwrittenItem>),
    /// Nothing was written because of these items. The others can be written without them.
    Aborted(Vec<UnwrittenItem>),
}

/// An item without a successful write.
#[derive(Debug)]
pub struct UnwrittenItem {
    pub name: String,
    /// The reason; `None` if the item has just changed and must be read again.
    pub reason: Option<String>,
}
