//! A catalog with very many keys: the cost of storing the state, restarts
//! and a new server, and how long writes wait during them.
//!
//! - [`keys`]: creates the keys and checks that all are present;
//! - [`load`]: one sequential writer per server, and the time of each acknowledgement;
//! - [`pauses`]: write latencies, inside and outside given spans of time;
//! - [`footprint`]: a server's memory and files, and when it wrote its state;
//! - [`digest`]: compares the state of servers byte for byte;
//! - [`steps`]: runs everything in order and prints the table.
//!
//! With few keys this is a functional test (`tests/system/servers/large.rs`). Times are meaningful only with many keys on an
//! otherwise idle machine (`cargo run --release -p lictor-tests --bin large`).

pub mod connection;
pub mod digest;
pub mod footprint;
pub mod keys;
pub mod load;
pub mod pauses;
pub mod steps;
