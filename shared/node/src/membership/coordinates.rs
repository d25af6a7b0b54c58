//! Writes this node's network coordinate to the registry, rarely and only after significant changes.
//!
//! Each write goes through Raft and on to all sidecars. So after the first write of a node, its pauses are so long that the rate of
//! the whole datacenter does not depend on its size, up to 600 nodes.

use std::{sync::Arc, time::Duration};

use lictor_acl::Authority;
use lictor_backend::Backend;
use lictor_base::{coordinate::Coordinate, tasks::Tasks};
use lictor_gossip::Pool;
use lictor_registry::{
    command::Command,
    model::{NodeCoordinate, NodeName},
};

/// Limit on the first writes of nodes that start together. It is the rate in Consul's documentation.
const WRITES_PER_SECOND: f64 = 64.0;
/// Minimum interval between two writes of a node.
const SHORTEST_INTERVAL: Duration = Duration::from_secs(15);
/// The average interval after the first write grows with the pool, up to the longest.
const INTERVAL_PER_MEMBER: Duration = Duration::from_secs(3);
const LONGEST_INTERVAL: Duration = Duration::from_mins(30);
/// Smaller movements are not written, in seconds.
const MIN_MOVEMENT_S: f64 = 100e-6;
/// Smaller changes of the error estimate are not written.
const MIN_ERROR_CHANGE: f64 = 0.1;

/// Starts the task. The first write follows after one to two intervals, at random.
pub(crate) fn start(node: NodeName, pool: Pool, backend: Arc<dyn Backend>, authority: Arc<Authority>, tasks: &Tasks) {
    let stopping = tasks.stopping();
    tasks.spawn("coordinate", async move {
        let mut reported: Option<Coordinate> = None;
        let mut pause = first_interval(pool.member_count()).mul_f64(rand::random_range(1.0..2.0));
        loop {
            tokio::select! {
                () = stopping.cancelled() => return Ok::<(), !>(()),
                () = tokio::time::sleep(pause) => {}
            }

            let coordinate = pool.coordinate();
            if reported.is_none_or(|reported| has_moved(&reported, &coordinate)) {
                let update = NodeCoordinate { node: node.clone(), coordinate };
                match backend.write(Command::UpdateCoordinates(vec![update]), &authority.own_credential()).await {
                    Ok(_) => reported = Some(coordinate),
                    Err(error) => tracing::debug!(%error, "cannot write network coordinate; retrying"),
                }
            }

            let members = pool.member_count();
            pause = if reported.is_some() { later_pause(members, rand::random()) } else { first_interval(members) };
        }
    });
}

fn first_interval(members: usize) -> Duration {
    let members = f64::from(u32::try_from(members).unwrap_or(u32::MAX));
    SHORTEST_INTERVAL.max(Duration::from_secs_f64(members / WRITES_PER_SECOND))
}

/// `random` is between 0 and 1. It spreads the nodes that have started together.
fn later_pause(members: usize, random: f64) -> Duration {
    let average = (INTERVAL_PER_MEMBER * u32::try_from(members).unwrap_or(u32::MAX)).min(LONGEST_INTERVAL);
    SHORTEST_INTERVAL + average.saturating_sub(SHORTEST_INTERVAL).mul_f64(2.0 * random)
}

fn has_moved(reported: &Coordinate, now: &Coordinate) -> bool {
    let heights = reported.height + now.height;
    let moved = reported.raw_distance_s(now) - heights + (reported.height - now.height).abs();
    moved + (reported.adjustment - now.adjustment).abs() > MIN_MOVEMENT_S
        || (reported.error - now.error).abs() > MIN_ERROR_CHANGE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_grow_as_far_as_the_pool_requires() {
        for (members, expected) in [(3, [15, 15, 15]), (100, [15, 300, 585]), (5000, [15, 1800, 3585])] {
            assert_eq!([0.0, 0.5, 1.0].map(|random| later_pause(members, random).as_secs()), expected);
        }
    }

    #[test]
    fn the_rate_is_bounded_and_small_moves_are_not_told() {
        for (members, seconds) in [(0, 15), (1, 15), (960, 15), (9600, 150)] {
            assert_eq!(first_interval(members), Duration::from_secs(seconds), "{members} members");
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
