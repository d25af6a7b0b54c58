//! The whole-system tests: real processes, started and observed as users do.
//!
//! All of them are one program, so that independent tests run side by side and the libraries are linked once. Each file
//! is a module and must be listed here. `cargo test -p lictor-tests NAME` runs those whose path contains `NAME`.

#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests, also where they are not in test functions")]

mod abuse;
mod access_rules;
mod acl;
mod acl_cli;
mod acl_datacenters;
mod acl_replication;
mod agent;
mod bad_input;
mod bodies;
mod change_over;
mod client;
mod cloud_discovery;
mod cluster;
mod commands;
mod compose;
mod conformance;
mod datacenters;
mod debug;
mod dependencies;
mod dns_recursors;
mod docker;
mod documents;
mod encrypted_dns;
mod full_disk;
mod gossip_keys;
mod guards;
mod haproxy;
mod histories;
mod image;
mod jwt;
mod keys;
mod large;
mod leader_changes;
mod login;
mod metrics_page;
mod mirror;
mod mirror_restore;
mod monitoring;
mod openapi;
mod operator;
mod outage;
mod package;
mod page;
mod partial_copy;
mod patroni;
mod private_files;
mod production;
mod python_watch;
mod queries;
mod released;
mod reload;
mod resolver;
mod sidecar;
mod snapshot;
mod snapshot_safeguards;
mod systemd;
mod telemetry;
mod tls;
mod traces;
mod upgrade;
mod vault;
mod victoria_metrics;
mod wan;
mod watches;
mod xds;

#[test]
fn every_file_is_a_module_here() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/tests");
    let names = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let modules = names.filter(|path| path.extension().is_some_and(|extension| extension == "rs"));
    for module in modules.map(|path| path.file_stem().unwrap().to_string_lossy().into_owned()) {
        let is_listed = include_str!("main.rs").lines().any(|line| line == format!("mod {module};"));
        assert!(is_listed || module == "main", "tests/tests/{module}.rs never runs: add `mod {module};` to main.rs");
    }
}
