//! The state in an archive of Consul (`consul snapshot save`, 1.4 and later).
//!
//! `state.bin` is a header followed by records. Each record is a byte for its type ([`kinds`]) and a MessagePack value.
//! The records are those of Consul's log, with the fields of its Go structures by name (`rows`). `read` converts them
//! to rows of the registry, and `write` converts rows to records; each has a file for each group of rows.
//!
//! **Nothing is dropped.** A record without a meaning here, such as a gateway, a row of another namespace or an
//! unknown type, becomes a [`ConsulRecord`](lictor_registry::model::ConsulRecord): the registry stores it unchanged,
//! and the next archive contains it again. Only records without a meaning in another cluster are omitted: indexes of
//! tables and deleted keys (all indexes are higher after a restore), and parts of log entries. In the other direction,
//! [`omissions`] lists what an archive for Consul lacks.
//!
//! The records of the service mesh are such records too, unless the mesh is on. [`mesh`] converts them then.

mod fields;
pub mod kinds;
mod match_nodes;
pub mod mesh;
mod read;
mod rows;
#[cfg(test)]
mod tests;
mod values;
mod write;

use serde::{Deserialize, Serialize};

pub use self::{
    match_nodes::fit,
    read::read,
    write::{Omission, omissions, write},
};

/// The header of a state.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Header {
    last_index: u64,
}
