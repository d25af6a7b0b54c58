//! Consul's names for the records of Lictor's archives, for `snapshot inspect`.

use std::borrow::Cow;

use lictor_registry::state::{AccessRow, MeshRow, Record};

use super::consul::kinds;

/// Returns the name of a record's type.
pub fn of(record: &Record) -> Cow<'static, str> {
    Cow::Borrowed(match record {
        Record::Node(..) | Record::Service(_) | Record::Check(_) => "Register",
        Record::ServiceIndex(..)
        | Record::Indexes(_)
        | Record::CoordinationIndexes(_)
        | Record::Lineage(_)
        | Record::Level(_) => "Index",
        Record::Coordinate(_) => "CoordinateBatchUpdate",
        Record::Autopilot(_) => "Autopilot",
        Record::Key(_) => "KVS",
        Record::KeyGone(..) => "Tombstone",
        Record::LockDelay(..) => "LockDelay",
        Record::Session(_) => "Session",
        Record::Query(_) => "PreparedQuery",
        Record::Access(row) => match row {
            AccessRow::Token(_) | AccessRow::TokenGone(_) | AccessRow::Servers(_) => "ACLToken",
            AccessRow::Policy(_) | AccessRow::PolicyGone(_) => "ACLPolicy",
            AccessRow::Role(_) | AccessRow::RoleGone(_) => "ACLRole",
            AccessRow::AuthMethod(_) | AccessRow::AuthMethodGone(_) => "ACLAuthMethod",
            AccessRow::BindingRule(_) | AccessRow::BindingRuleGone(_) => "ACLBindingRule",
            AccessRow::Bootstrapped(_) => "ACLBootstrap",
        },
        Record::Mesh(MeshRow::Ca(_)) => "ConnectCA",
        Record::Mesh(_) => "ConfigEntry",
        Record::Drain(_) => "Drain",
        Record::Host(_) => "Host",
        Record::Revocation(_) => "Revocation",
        Record::Consul(foreign) => return kinds::name(foreign.kind),
        // Consul has no such table.
        _ => "Lictor",
    })
}
