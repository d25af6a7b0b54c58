//! The pure parts of a lookup. `tests/lookups` asks through the interfaces.

mod policies;
mod queries;
