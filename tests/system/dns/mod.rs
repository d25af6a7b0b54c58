//! DNS beyond the names of the catalog.

mod aliases;
mod encrypted;
mod host_files;
mod recursors;
mod reload;
mod resolver;
mod unknown;
mod zones;

use std::{fs, time::Duration};

use lictor_tests::{agent::Agent, wait};
use serde_json::{Value, json};

const WITHIN: Duration = Duration::from_secs(30);

/// Writes a zone `corp.example` with these records, and returns the value of `zone_files`.
fn write_zone(agent: &Agent, records: &str) -> Value {
    let path = agent.directory().join("corp.zone");
    fs::write(&path, format!("@ SOA ns hostmaster 1 3600 600 86400 60\n{records}\n")).unwrap();
    json!({"corp.example": path})
}

fn wait_for_address(agent: &Agent, name: &str, expected: &str) {
    wait::until(&format!("{name} is {expected}"), WITHIN, || {
        let found = agent.dns().addresses(name)?;
        wait::ensure(found.iter().map(ToString::to_string).eq([expected]), || format!("{found:?}"))
    });
}
