//! Tracks and limits the watch or subscription streams of this server. A stream also proves that its node is alive.

use std::{collections::HashMap, sync::Arc};

use lictor_net::limits::{Capacity, Claimant, Exhausted, Lease};
use lictor_registry::model::{Key, NodeName};
use lictor_telemetry::metrics::ExceededLimit;
use parking_lot::{Mutex, MutexGuard};

/// The nodes that hold a watch stream.
#[derive(Debug)]
pub struct Watchers {
    streams: Mutex<HashMap<Key, usize>>,
    capacity: Capacity,
}

/// A watch stream's entry, removed on drop.
#[derive(Debug)]
pub(super) struct WatcherEntry {
    watchers: Arc<Watchers>,
    node: Key,
    _lease: Lease,
}

impl Watchers {
    pub(super) fn new(max_streams: usize) -> Self {
        Self { streams: Mutex::default(), capacity: Capacity::new(ExceededLimit::RpcStreams, max_streams, max_streams) }
    }

    /// Whether `node` holds a stream here.
    pub fn watching(&self, node: &NodeName) -> bool {
        self.streams().contains_key(&node.key())
    }

    /// The number of nodes that hold a stream here.
    pub fn len(&self) -> usize {
        self.streams().len()
    }

    /// Whether no node holds a stream here.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Registers a stream of `node`. Each node has a share.
    pub(super) fn enter(self: &Arc<Self>, node: &str) -> Result<WatcherEntry, Exhausted> {
        let node = Key::new(node);
        let lease = self.capacity.take(Claimant::AGENT.part(&node), 1)?;
        *self.streams().entry(node.clone()).or_default() += 1;
        Ok(WatcherEntry { watchers: self.clone(), node, _lease: lease })
    }

    fn streams(&self) -> MutexGuard<'_, HashMap<Key, usize>> {
        self.streams.lock()
    }
}

impl Drop for WatcherEntry {
    fn drop(&mut self) {
        let mut streams = self.watchers.streams();
        if let Some(count) = streams.get_mut(&self.node) {
            *count -= 1;
            if *count == 0 {
                streams.remove(&self.node);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_watching_while_it_holds_a_stream() {
        let watchers = Arc::new(Watchers::new(2));
        let first = watchers.enter("Web-1").unwrap();
        let second = watchers.enter("web-1").unwrap();
        assert!(watchers.enter("other").is_err(), "all places are taken");
        assert!(watchers.watching(&"web-1".into()) && !watchers.watching(&"other".into()));
        drop(first);
        assert!(watchers.watching(&"WEB-1".into()));
        drop(second);
        assert!(watchers.is_empty());
        assert!(watchers.enter("other").is_ok());
    }
}
