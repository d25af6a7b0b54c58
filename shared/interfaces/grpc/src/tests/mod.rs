//! Tests of the service in one process: a view and its writer replace the servers, streams are read directly, and
//! the paused clock advances only when all tasks are idle, so a test can prove that no further message arrives.
//!
//! `test_registry` provides the registry and `watcher` a client that maintains a set from the events.
//! `semantics` tests the documented behaviour of the `.proto` file case by case, `interleavings`
//! as a property. `policies` tests the lookup policies, `slow` clients that do not read, and `port` the API on a socket.
//! `guards` tests what is refused, and `keys` has its own registry, with servers.

mod bounds;
mod discovery;
mod guards;
mod interleavings;
mod keys;
mod policies;
mod port;
mod semantics;
mod sizes;
mod slow;
mod test_registry;
mod watcher;
