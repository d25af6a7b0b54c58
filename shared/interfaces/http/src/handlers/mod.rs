//! The handlers of all endpoints, by subject. `endpoints` names the one of each path.

pub mod acl;
pub mod agent;
pub mod catalog;
pub mod changes;
pub mod coordinate;
pub mod event;
pub mod failover;
pub mod foreign_tokens;
pub mod health;
pub mod history;
pub mod internal;
pub mod key_listing;
pub mod keyring;
pub mod kv;
pub mod login;
pub mod mesh;
pub mod operator;
pub mod page;
pub mod prepared;
pub mod query_tokens;
pub mod session;
pub mod snapshot;
pub mod status;
pub mod txn;
