//! Bodies with a field that is empty, wrong or misspelt: taken, refused and kept as Consul does, but for what
//! `conformance/accepted.toml` lists.

use lictor_tests::{
    bodies::{ask, recorded::Recorded},
    conformance::accepted::Accepted,
};

#[test]
fn fields_are_taken_and_refused_as_recorded() {
    let (answers, _) = ask(None);
    let recorded = Recorded::load();
    let found = recorded.compared(&answers);
    let problems = Accepted::load().problems(&found, &|scenario| scenario.starts_with("bodies/"));
    let wrong = problems.len();
    let asked = found.len();
    let consul = recorded.consul;
    assert!(problems.is_empty(), "{wrong} of {asked} differ from Consul {consul}:\n{}", problems.join("\n"));
}
