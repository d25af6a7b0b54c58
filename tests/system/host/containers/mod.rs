//! Containers register themselves: `real` uses this machine's Docker Engine, and `simulated` an engine that the test serves.

mod real;
mod simulated;

use std::time::Duration;

use lictor_tests::{agent::Agent, wait};

/// Longest time until an agent shows a change, on a busy machine. It is shorter than the minute after which the agent lists
/// all containers, which would hide a missed event.
const LIMIT: Duration = Duration::from_secs(30);

/// Waits until exactly these instances of a service pass.
fn wait_for_passing(agent: &Agent, service: &str, expected: &[impl AsRef<str>]) {
    let mut expected: Vec<&str> = expected.iter().map(AsRef::as_ref).collect();
    expected.sort_unstable();
    wait::until(&format!("the passing instances of {service} are {expected:?}"), LIMIT, || {
        let passing = agent.passing(service)?;
        wait::ensure(passing == expected, || format!("{passing:?}\n{}", agent.log()))
    });
}

/// Waits until the catalog has this many instances of a service, in any state.
fn wait_for_count(agent: &Agent, service: &str, expected: usize) {
    wait::until(&format!("{service} has {expected} instances"), LIMIT, || {
        let rows = agent.http().json(&format!("/v1/catalog/service/{service}"))?;
        wait::ensure(rows.as_array().map(Vec::len) == Some(expected), || rows.to_string())
    });
}
