//! Recorded conversations with Consul 1.10.12, replayed against `lictor agent -dev`.
//!
//! `conformance/scenarios/NAME.txt` has the requests, `conformance/recorded/NAME.json` Consul's responses, and
//! `conformance/accepted.toml` the intended differences. A scenario consists of blocks separated by blank lines:
//!
//! ```text
//! # a comment, before a block
//! @config {"acl": {...}}         merged into the agent's configuration file (first block only)
//! PUT /v1/kv/a?flags=42 > id=.ID an HTTP request; after ' > ', variables that store fields of the JSON response
//! H X-Consul-Token: ${id}        a header, directly after the request; ${name} is replaced by a variable
//! hello                          the request's body
//! DNS hello.service.consul SRV   a question over UDP with EDNS; DNS-PLAIN without, DNS-TCP over TCP
//! DNS big.service.consul A count only the number of records, if their selection is random
//! SLEEP 1.5                      seconds
//! ```
//!
//! `${http}` and `${dns}` are ports of the agent; `${closed}` is a port that refuses connections.
//!
//! - [`scenario`] parses a scenario, [`player`] and [`question`] run it.
//! - [`mask`] and [`settle`] remove values that differ between runs.
//! - [`compare`] finds the differences from the recording, [`accepted`] lists the intended ones.

pub mod accepted;
pub mod compare;
pub mod mask;
pub mod player;
pub mod question;
pub mod scenario;
pub mod settle;

use std::{fs, path::PathBuf};

use serde_json::Value;

use self::{accepted::Found, compare::Comparison, settle::settled};

/// The names of all scenarios, sorted.
///
/// # Panics
/// The directory cannot be read.
pub fn scenarios() -> Vec<String> {
    let directory = path("scenarios");
    let files = fs::read_dir(&directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let names = files.flatten().filter_map(|file| Some(file.file_name().to_str()?.strip_suffix(".txt")?.to_owned()));
    let mut names: Vec<String> = names.collect();
    names.sort_unstable();
    names
}

/// Replays a scenario and compares each response.
///
/// # Panics
/// The scenario or its recording cannot be read, or the agent does not start.
pub fn replay(name: &str) -> Vec<Found> {
    let text = read(&format!("scenarios/{name}.txt"));
    let (config, steps) = scenario::parse(&text);
    let recorded = read(&format!("recorded/{name}.json"));
    let answers = player::play(&config, &steps, &|port| text.contains(port) || recorded.contains(port));
    let recorded: Vec<Value> =
        serde_json::from_str(&recorded).unwrap_or_else(|error| panic!("recorded/{name}.json: {error}"));
    let asked: Vec<&str> = answers.iter().map(|(step, _)| step.as_str()).collect();
    let steps: Vec<&str> = recorded.iter().filter_map(|answer| answer["step"].as_str()).map(str::trim_end).collect();
    assert_eq!(asked, steps, "{name}: the recording is of another scenario");

    let mut comparison = Comparison::default();
    let pairs = answers.into_iter().zip(recorded);
    pairs
        .map(|((request, answer), wanted)| {
            let differences = comparison.answers(&settled(&request, wanted), &settled(&request, answer));
            Found { scenario: name.into(), request, differences }
        })
        .collect()
}

pub(crate) fn path(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("conformance").join(name)
}

pub(crate) fn read(name: &str) -> String {
    let path = path(name);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
