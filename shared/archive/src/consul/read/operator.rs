//! Records about the datacenter as a whole: autopilot, coordinates, and the only index with a meaning in another
//! cluster.

use std::sync::Arc;

use lictor_base::coordinate::Coordinate;
use lictor_registry::{
    model::{Autopilot, Index, NodeCoordinate},
    state::{AccessRow, Record},
};

use super::{
    super::{
        fields::{Text, decode, index, is_local, span},
        kinds,
        rows::operator::{AutopilotRow, CoordinateRow, IndexRow},
    },
    ConvertedRecords,
};

/// Returns the row of the autopilot configuration.
pub fn autopilot(value: &[u8], archive: Index) -> ConvertedRecords {
    let row: AutopilotRow = decode(value)?;
    Ok(Some(vec![Record::Autopilot(Arc::new(Autopilot {
        cleanup_dead_servers: row.cleanup_dead_servers,
        last_contact_threshold: span(row.last_contact_threshold),
        max_trailing_logs: row.max_trailing_logs,
        min_quorum: row.min_quorum,
        server_stabilization_time: span(row.server_stabilization_time),
        redundancy_zone_tag: row.redundancy_zone_tag.0,
        disable_upgrade_migration: row.disable_upgrade_migration,
        upgrade_version_tag: row.upgrade_version_tag.0,
        create_index: index(row.create_index, archive),
        modify_index: index(row.modify_index, archive),
    }))]))
}

/// Returns the rows of coordinates, or `None` if one is invalid or belongs to a network segment (Consul Enterprise).
pub fn coordinates(value: &[u8]) -> ConvertedRecords {
    let rows: Vec<CoordinateRow> = decode(value)?;
    let coordinate = |row: CoordinateRow| {
        let place = row.coord.filter(|_| is_local(&row.segment, &row.partition, &Text::default()))?;
        let coordinate = Coordinate {
            position: place.vec?.try_into().ok()?,
            error: place.error,
            adjustment: place.adjustment,
            height: place.height,
        };
        let row = NodeCoordinate { node: row.node.0.into(), coordinate };
        coordinate.is_valid().then(|| Record::Coordinate(Arc::new(row)))
    };
    Ok(rows.into_iter().map(coordinate).collect())
}

/// Returns the row of the first token's index. Other indexes are omitted, because all indexes are higher after a
/// restore.
pub fn index_of_table(value: &[u8]) -> ConvertedRecords {
    let row: IndexRow = decode(value)?;
    let bootstrapped = Record::Access(AccessRow::Bootstrapped(Index(row.value)));
    Ok(Some(if row.key.0 == kinds::BOOTSTRAPPED && row.value > 0 { vec![bootstrapped] } else { Vec::new() }))
}
