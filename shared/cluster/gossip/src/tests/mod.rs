//! Tests of a whole pool: with sockets, and in simulated time.

mod clusters;
mod pool;
mod simulation;
