//! The registry: its data, all writes to it, and the state that they produce.
//!
//! Start with [`model`] (the data), [`command`] (the writes) and [`state`] (the tables, and the only code that changes
//! them). [`view`] publishes a state to its readers and wakes blocking reads. [`fields`] decodes what users write about
//! services, checks and queries. [`level`] defines the features that all servers of a cluster support.

pub mod command;
pub mod fields;
pub mod level;
pub mod lineage;
pub mod model;
pub mod state;
pub mod view;
