//! The names of all services, which all streams share. Most changes of the catalog leave the list as it is, so that streams
//! need not compare it.

use std::sync::Arc;

use lictor_registry::{
    model::{Index, Key},
    state::{State, Topic},
};
use parking_lot::Mutex;

/// The list with its version.
#[derive(Clone, Debug, Default)]
pub(super) struct ServiceList {
    /// Grows when a service appears or disappears.
    pub version: u64,
    /// In order.
    pub names: Arc<[Key]>,
}

/// The newest list.
#[derive(Clone, Default)]
pub(crate) struct ServiceLists {
    newest: Arc<Mutex<Newest>>,
}

#[derive(Default)]
struct Newest {
    /// The index up to which the list is current.
    index: Index,
    list: ServiceList,
}

impl ServiceLists {
    /// The list in `state`, or in a newer state that another stream has seen.
    pub(super) fn at(&self, state: &State) -> ServiceList {
        let index = state.index_of(&Topic::Services);
        let mut newest = self.newest.lock();
        // A topic's index never decreases in the view, even with another lineage.
        if newest.index < index {
            let names = state.services().map(|service| service.name.key());
            if !names.eq(newest.list.names.iter().cloned()) {
                let names = state.services().map(|service| service.name.key()).collect();
                newest.list = ServiceList { version: newest.list.version + 1, names };
            }
            // A partial state gets more services without a new index.
            newest.index = if state.is_partial() { Index(0) } else { index };
        }
        newest.list.clone()
    }
}
