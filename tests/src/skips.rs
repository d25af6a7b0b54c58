//! The only way for a test to end without running. `tests/run` lists the skips of its run at the end.
//!
//! This file uses only the standard library, so that the unit tests of other crates can include it with `#[path]`.

use std::{
    env,
    fs::OpenOptions,
    io::{self, Write},
    thread,
};

/// Environment variable that enables long scenarios, and turns a skip into a failure.
pub const COMPLETE: &str = "LICTOR_TESTS_COMPLETE";
/// Environment variable with the names of the skips that a complete run allows, separated by spaces.
const ALLOWED: &str = "LICTOR_TESTS_MAY_SKIP";
/// Environment variable with the absolute path of a file that gets one line for each skip.
const LIST: &str = "LICTOR_TESTS_SKIPPED";

/// Reports that the current test does not run, or runs only in part. The caller then returns.
///
/// `name` is one word for what is missing, such as `namespaces`, `docker` or the name of a program.
///
/// # Panics
/// [`COMPLETE`] is set and `LICTOR_TESTS_MAY_SKIP` does not contain `name`, or the list cannot be written.
pub fn skip(name: &str, reason: &str) {
    let reason = reason.split_whitespace().collect::<Vec<_>>().join(" ");
    let is_allowed = env::var(ALLOWED).is_ok_and(|names| names.split_whitespace().any(|allowed| allowed == name));
    assert!(
        is_allowed || env::var_os(COMPLETE).is_none(),
        "this test cannot run: {reason}. {COMPLETE} is set; to allow the skip, add `{name}` to {ALLOWED}"
    );
    let line = format!("[{name}] {}: {reason}\n", thread::current().name().unwrap_or("a test"));
    // The test runner would hide what `eprintln!` prints in a test that passes.
    let mut written = io::stderr().write_all(format!("skipped {line}").as_bytes());
    if let Some(path) = env::var_os(LIST) {
        let list = OpenOptions::new().create(true).append(true).open(path);
        written = list.and_then(|mut list| list.write_all(line.as_bytes()));
    }
    written.unwrap_or_else(|error| panic!("cannot record the skip {line}: {error}"));
}
