//! Access control, TLS and other protections.

mod acl;
mod acl_cli;
mod acl_datacenters;
mod acl_replication;
mod browsers;
mod capacity;
mod gossip_keys;
mod guards;
mod hosts;
mod impostors;
mod joining;
mod jwt;
mod last_management;
mod login;
mod private_files;
mod races;
mod replication_token;
pub mod rules;
mod scripts;
mod strangers;
mod terminal;
pub mod tls;
