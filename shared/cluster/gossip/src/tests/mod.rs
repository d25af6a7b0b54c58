//! Tests of a whole pool: with sockets, and in simulated time.

mod pool;
mod simulation;
