//! Watches of keys, from a server's state through a sidecar to the watcher. `datacenter` has the nodes, `watcher` the client,
//! `semantics` the cases, and `interleavings` the property.

mod datacenter;
mod interleavings;
mod semantics;
mod watcher;
