//! Writes this node's network coordinate to the registry, rarely and only after significant changes.
//!
//! All nodes together write at most [`WRITES_PER_SECOND`], and each one at most once per [`SHORTEST_INTERVAL`]. These
//! are the rates in Consul's documentation.

use std::{sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_backend::Backend;
use lictor_base::{coordinate::Coordinate, tasks::Tasks};
use lictor_gossip::Pool;
use lictor_registry::{
    command::Command,
    model::{NodeCoordinate, NodeName},
};

/// Limit on the writes of all nodes in a datacenter.
const WRITES_PER_SECOND: f64 = 64.0;
/// Minimum interval between two writes of a node.
const SHORTEST_INTERVAL: Duration = Duration::from_secs(15);
/// Smaller movements are not written, in seconds.
const MOVED_S: f64 = 100e-6;
/// Smaller changes of the error estimate are not written.
const SURER: f64 = 0.1;

/// Starts the task. The first write follows after one to two intervals, at random.
pub(crate) fn start(node: NodeName, pool: Pool, backend: Arc<dyn Backend>, authority: Arc<Authority>, tasks: &Tasks) {
    let stopping = tasks.stopping();
    tasks.spawn("coordinate", async move {
        let mut reported: Option<Coordinate> = None;
        let mut pause = stagger(interval(pool.member_count()));
        loop {
            tokio::select! {
                () = stopping.cancelled() => return Ok::<(), String>(()),
                () = tokio::time::sleep(pause) => {}
            }
            pause = interval(pool.member_count()).mul_f64(rand::random_range(0.9..1.1));
            let coordinate = pool.coordinate();
            if reported.is_some_and(|reported| !has_moved(&reported, &coordinate)) {
                continue;
            }
            let update = NodeCoordinate { node: node.clone(), coordinate };
            match backend.write(Command::UpdateCoordinates(vec![update]), &authority.own_credential()).await {
                Ok(_) => reported = Some(coordinate),
                Err(error) => tracing::debug!(%error, "cannot write network coordinate; retrying"),
            }
        }
    });
}

fn interval(members: usize) -> Duration {
    let members = f64::from(u32::try_from(members).unwrap_or(u32::MAX));
    SHORTEST_INTERVAL.max(Duration::from_secs_f64(members / WRITES_PER_SECOND))
}

fn stagger(interval: Duration) -> Duration {
    interval + interval.mul_f64(rand::random_range(0.0..1.0))
}

fn has_moved(reported: &Coordinate, now: &Coordinate) -> bool {
    let heights = reported.height + now.height;
    let moved = reported.raw_distance_s(now) - heights + (reported.height - now.height).abs();
    moved + (reported.adjustment - now.adjustment).abs() > MOVED_S || (reported.error - now.error).abs() > SURER
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_bounded_and_small_moves_are_not_told() {
        for (members, seconds) in [(0, 15), (1, 15), (960, 15), (9600, 150)] {
            assert_eq!(interval(members), Duration::from_secs(seconds), "{members} members");
        }
        let here = Coordinate::default();
        let mut there = here;
        assert!(!has_moved(&here, &there));
        there.position[3] = 50e-6;
        assert!(!has_moved(&here, &there));
        there.position[3] = 200e-6;
        assert!(has_moved(&here, &there));
        assert!(has_moved(&here, &Coordinate { error: 0.9, ..here }));
        assert!(has_moved(&here, &Coordinate { height: 0.001, ..here }));
    }
}
