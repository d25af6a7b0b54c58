//! Consul's records in MessagePack: the fields of its Go structures that have a meaning here.
//!
//! As in Go, a missing field is empty. Fields that are read but never written show that a row belongs to another
//! namespace, partition, segment or peer, or to the service mesh.

pub mod access;
pub mod catalog;
pub mod coordination;
pub mod operator;
pub mod queries;

use super::fields;
