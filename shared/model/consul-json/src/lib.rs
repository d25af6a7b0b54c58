//! The rows of the registry in Consul's JSON: responses, and the request bodies that create them.
//!
//! [`rows`] has the catalog and health responses, and the other modules are named after their endpoints. [`remote`]
//! decodes the responses of other nodes, and [`translate`] replaces the addresses in them. Whether an empty field is
//! null, `[]` or `{}` was recorded from Consul for each field: clients depend on it.
//! The comments of the rows are their descriptions in `/v1/openapi.json`.

pub mod acl;
mod body;
pub mod coordinate;
pub mod instance_filter;
pub mod kv;
pub mod login;
pub mod mesh;
pub mod number;
pub mod prepared;
pub mod remote;
pub mod rows;
pub mod schema;
pub mod session;
pub mod translate;
pub mod usage;

use lictor_acl::Rights;

pub use self::body::{BodyError, UuidError, lookup_id, parse, parse_or_null, parse_unambiguous, uuid};

/// A row whose visibility depends on the caller's permissions.
pub trait AccessControlled {
    /// Whether these permissions allow reading the row.
    fn is_visible(&self, rights: &Rights) -> bool;
}
