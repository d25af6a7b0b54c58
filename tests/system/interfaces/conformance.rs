//! Replays the recorded conversations: every response must match
//! Consul's, except for the differences in `conformance/accepted.toml`.

use std::{env, panic, sync::Mutex, thread, time::Instant};

use lictor_tests::{
    conformance::{accepted::Accepted, replay, scenarios},
    tier,
};

/// The number of scenarios that run concurrently. Each has its own agent and mostly waits.
const AT_ONCE: usize = 3;
/// An environment variable with the scenarios to run, separated by commas.
const CHOSEN: &str = "LICTOR_SCENARIOS";

#[test]
fn recorded_conversations() {
    let accepted = Accepted::load();
    let all = scenarios();
    let chosen = env::var(CHOSEN).unwrap_or_else(|_| all.join(","));
    let waiting = Mutex::new(chosen.split(',').map(str::to_owned).collect::<Vec<_>>());
    let found = Mutex::new(Vec::new());
    let unfinished = Mutex::new(Vec::new());
    let play = || {
        while let Some(name) = { waiting.lock().unwrap().pop() } {
            let start = Instant::now();
            // If an agent does not start, the other scenarios still run.
            match panic::catch_unwind(|| replay(&name)) {
                Ok(answers) => {
                    println!("{name}: {} answers in {:.1?}", answers.len(), start.elapsed());
                    found.lock().unwrap().extend(answers);
                }
                Err(_) => unfinished.lock().unwrap().push(name),
            }
        }
    };
    thread::scope(|scope| (0..AT_ONCE).for_each(|_| drop(scope.spawn(play))));
    let found = found.into_inner().unwrap();
    let unfinished = unfinished.into_inner().unwrap();
    assert!(unfinished.is_empty(), "not played to the end, see above: {unfinished:?}");
    assert!(!found.is_empty(), "nothing was compared");
    let mut problems = accepted.problems(&found, &|scenario| chosen.split(',').any(|name| name == scenario));
    problems.sort_unstable();
    assert!(problems.is_empty(), "{} of {} requests:\n{}", problems.len(), found.len(), problems.join("\n"));
}

#[tier(quick)]
#[test]
fn accepted_differences_are_of_known_scenarios() {
    let all = scenarios();
    let accepted = Accepted::load();
    // `bodies.rs` checks those of `bodies/`.
    let is_known = |name: &str| name.starts_with("bodies/") || all.iter().any(|one| one == name);
    let unknown: Vec<&str> = accepted.scenarios().into_iter().filter(|name| !is_known(name)).collect();
    assert!(unknown.is_empty(), "accepted.toml: no such scenario: {unknown:?}");
}
