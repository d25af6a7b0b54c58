//! Sorts rows by distance from a node, for `?near=` and prepared queries.
//!
//! Pure. The caller resolves `_agent` and `_ip` to a node. `gossip` measures the coordinates.

use super::State;
use crate::model::NodeName;

impl State {
    /// Sorts rows by the estimated round trip from node `from` to the row's node. Rows without a coordinate come last.
    /// The sort is stable. If `from` has no coordinate, the order does not change.
    pub fn nearest_first<T>(&self, from: &str, rows: Vec<T>, node: fn(&T) -> &NodeName) -> Vec<T> {
        let Some(from) = self.coordinate(from) else { return rows };
        let distance_s = |row: &T| {
            let to = self.coordinate(node(row));
            to.map_or(f64::INFINITY, |to| from.coordinate.distance_s(&to.coordinate))
        };
        let mut measured: Vec<_> = rows.into_iter().map(|row| (distance_s(&row), row)).collect();
        measured.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        measured.into_iter().map(|(_, row)| row).collect()
    }
}
