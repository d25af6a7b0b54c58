//! One host's agent: its services, checks and copy of the catalog.

mod abuse;
mod agent;
mod bad_input;
mod checks;
mod children;
mod command_lines;
mod configuration_files;
mod containers;
mod docker;
mod hints;
mod lifecycle;
mod memory;
mod outage;
mod partial_copy;
mod reload;
mod roles;
mod sidecar;
mod starting;
mod undenied;
mod watches;
