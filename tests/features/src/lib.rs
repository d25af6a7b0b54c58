//! Gives dependencies the same features in every development build, so that none is compiled twice.
//!
//! Cargo selects features for the packages of each command. This crate has no code: its manifest asks for the features
//! of the whole workspace. The tests of every crate depend on it, and `cargo run` includes it as a default member.
//! No program links it. `tests/system/packaging/dependencies.rs` reports a feature that is missing here.
