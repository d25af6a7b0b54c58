//! Autopilot, coordinates, and the index of the first token.

use std::io::{self, Write};

use lictor_registry::{model::Index, state::State};

use super::{
    super::{
        fields::{Text, nanoseconds},
        kinds,
        rows::operator::{AutopilotRow, CoordinateRow, IndexRow, PlaceRow},
    },
    Output,
};

pub fn write(output: &mut Output<impl Write>, state: &State) -> io::Result<()> {
    for row in state.coordinates() {
        let place = PlaceRow {
            vec: Some(row.coordinate.position.to_vec()),
            error: row.coordinate.error,
            adjustment: row.coordinate.adjustment,
            height: row.coordinate.height,
        };
        let coordinate =
            CoordinateRow { node: Text(row.node.0.clone()), coord: Some(place), ..CoordinateRow::default() };
        output.record(kinds::COORDINATES, &[coordinate])?;
    }
    if let Some(autopilot) = state.autopilot() {
        let row = AutopilotRow {
            cleanup_dead_servers: autopilot.cleanup_dead_servers,
            last_contact_threshold: nanoseconds(autopilot.last_contact_threshold),
            max_trailing_logs: autopilot.max_trailing_logs,
            min_quorum: autopilot.min_quorum,
            server_stabilization_time: nanoseconds(autopilot.server_stabilization_time),
            redundancy_zone_tag: Text(autopilot.redundancy_zone_tag.clone()),
            disable_upgrade_migration: autopilot.disable_upgrade_migration,
            upgrade_version_tag: Text(autopilot.upgrade_version_tag.clone()),
            create_index: autopilot.create_index.0,
            modify_index: autopilot.modify_index.0,
        };
        output.record(kinds::AUTOPILOT, &row)?;
    }
    match state.access_bootstrapped() {
        Index(0) => Ok(()),
        Index(value) => output.record(kinds::INDEX, &IndexRow { key: kinds::BOOTSTRAPPED.into(), value }),
    }
}
