//! The side of Kubernetes: requests, objects, and an inventory that follows them.

pub mod api;
pub mod follow;
pub mod inventory;
pub mod objects;
