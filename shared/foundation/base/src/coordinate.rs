//! Network coordinates: positions of nodes from which round-trip times are estimated.

use serde::{Deserialize, Serialize};

/// The number of dimensions of a coordinate.
pub const COORDINATE_DIMENSIONS: usize = 8;
/// Minimum height of a coordinate, in seconds.
pub const COORDINATE_HEIGHT_MIN_S: f64 = 1e-5;
/// The error of a coordinate without any measurements.
pub const COORDINATE_ERROR_MAX: f64 = 1.5;

/// A node's network coordinate, from which the round-trip time between two nodes is estimated without a measurement
/// (Vivaldi: Dabek, Cox, Kaashoek, Morris 2004). All lengths are in seconds. The gossip pool updates it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Coordinate {
    /// The Euclidean part.
    pub position: [f64; COORDINATE_DIMENSIONS],
    /// The estimated relative error of the coordinate: 0 is exact, 1.5 means no measurements.
    pub error: f64,
    /// An offset added to every estimate for this node; may be negative.
    pub adjustment: f64,
    /// The latency between the node and the network's core, which is part of every round trip.
    pub height: f64,
}

impl Default for Coordinate {
    /// The origin, without any measurements.
    fn default() -> Self {
        Self {
            position: [0.0; COORDINATE_DIMENSIONS],
            error: COORDINATE_ERROR_MAX,
            adjustment: 0.0,
            height: COORDINATE_HEIGHT_MIN_S,
        }
    }
}

/// Compares the bits of the numbers, so that equality is reflexive even for NaN.
impl PartialEq for Coordinate {
    fn eq(&self, other: &Self) -> bool {
        self.numbers().map(f64::to_bits).eq(other.numbers().map(f64::to_bits))
    }
}

impl Eq for Coordinate {}

impl Coordinate {
    fn numbers(&self) -> impl Iterator<Item = f64> {
        self.position.into_iter().chain([self.error, self.adjustment, self.height])
    }

    /// Whether all numbers are finite.
    pub fn is_valid(&self) -> bool {
        self.numbers().all(f64::is_finite)
    }

    /// The estimated round-trip time to `other` in seconds, without the adjustments.
    pub fn raw_distance_s(&self, other: &Self) -> f64 {
        let squares = self.position.iter().zip(&other.position).map(|(a, b)| (a - b) * (a - b));
        squares.sum::<f64>().sqrt() + self.height + other.height
    }

    /// The estimated round-trip time to `other`, in seconds.
    pub fn distance_s(&self, other: &Self) -> f64 {
        let raw = self.raw_distance_s(other);
        let adjusted = raw + self.adjustment + other.adjustment;
        if adjusted > 0.0 { adjusted } else { raw }
    }
}
