//! The handlers of all endpoints, by subject. `endpoints` maps each path to its handler.

pub mod acl;
pub mod agent;
pub mod agentless;
pub mod catalog;
pub mod coordinate;
pub mod drains;
pub mod event;
pub mod health;
pub mod history;
pub mod hosts;
pub mod kv;
pub mod login;
pub mod mesh;
pub mod operator;
pub mod outage;
pub mod page;
pub mod prepared;
pub mod ready;
pub mod reports;
pub mod session;
pub mod status;
pub mod txn;
pub mod why;
