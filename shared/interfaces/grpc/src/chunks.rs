//! Splits sets and deltas into messages of limited size.

use std::sync::Arc;

use lictor_proto::v1;
use smol_str::SmolStr;

use crate::subject::{Entry, Row};

/// A message is complete when it has at least this many bytes. A single row is smaller than the largest
/// registration (1 MiB), so every message is well below the 4 MiB that gRPC clients accept by default.
pub const PART_BYTES: usize = 256 << 10;
/// The most bytes that protobuf adds to a field.
pub const FRAMING_BYTES: usize = 16;

/// The part of the content that is not a row.
#[derive(Clone, Debug, PartialEq)]
pub struct Trailer {
    /// The state of a service.
    pub state: v1::ServiceState,
    /// The node, if a node is watched and exists.
    pub node: Option<v1::Node>,
    /// The datacenter of the rows.
    pub datacenter: SmolStr,
}

/// The content of one message.
pub struct Part<R: Row> {
    /// Rows that are new or have changed.
    pub upserted: Vec<R>,
    /// IDs of removed rows.
    pub removed: Vec<R::Id>,
    /// Set in the last part only.
    pub trailer: Option<Trailer>,
}

impl<R: Row> Part<R> {
    /// Whether this part completes the set.
    pub fn is_last(&self) -> bool {
        self.trailer.is_some()
    }

    /// The state of a service. Unspecified in all parts except the last.
    pub fn state(&self) -> v1::ServiceState {
        self.trailer.as_ref().map_or(v1::ServiceState::Unspecified, |trailer| trailer.state)
    }

    /// The datacenter of the rows. Empty in all parts except the last.
    pub fn datacenter(&self) -> String {
        self.trailer.as_ref().map_or_default(|trailer| trailer.datacenter.to_string())
    }
}

/// Iterates over the parts. The last one contains the `Trailer`.
pub struct Parts<'a, R> {
    removed: std::slice::Iter<'a, Arc<Entry<R>>>,
    upserted: std::slice::Iter<'a, Arc<Entry<R>>>,
    trailer: Option<Trailer>,
}

impl<'a, R: Row> Parts<'a, R> {
    /// The parts of a delta, or of a whole set if `removed` is empty.
    pub fn new(upserted: &'a [Arc<Entry<R>>], removed: &'a [Arc<Entry<R>>], trailer: Trailer) -> Self {
        Self { removed: removed.iter(), upserted: upserted.iter(), trailer: Some(trailer) }
    }
}

impl<R: Row> Iterator for Parts<'_, R> {
    type Item = Part<R>;

    fn next(&mut self) -> Option<Part<R>> {
        self.trailer.as_ref()?;
        let mut part = Part { upserted: Vec::new(), removed: Vec::new(), trailer: None };
        let mut bytes = 0;
        while bytes < PART_BYTES {
            if let Some(entry) = self.removed.next() {
                bytes += entry.identity.0.as_str().len() + entry.identity.1.as_str().len() + FRAMING_BYTES;
                part.removed.push(entry.row.id());
            } else if let Some(entry) = self.upserted.next() {
                bytes += entry.row.encoded_len() + FRAMING_BYTES;
                part.upserted.push(entry.row.clone());
            } else {
                part.trailer = self.trailer.take();
                break;
            }
        }
        Some(part)
    }
}
