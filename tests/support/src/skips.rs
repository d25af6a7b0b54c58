//! The only way for a test to end without running. `tests/run` lists the skips of its run at the end.

use std::{
    env,
    fs::OpenOptions,
    io::{self, Write},
    thread,
};

/// Environment variable with the names of the allowed skips, separated by white space. Without it, all are allowed.
const ALLOWED: &str = "LICTOR_TESTS_MAY_SKIP";
/// Environment variable with the absolute path of a file that gets one line for each skip.
const LIST: &str = "LICTOR_TESTS_SKIPPED";

/// Reports that the current test does not run, or runs only in part. The caller then returns.
///
/// `name` is one word for what is missing, such as `namespaces`, `docker` or the name of a program.
///
/// # Panics
/// `LICTOR_TESTS_MAY_SKIP` is set and does not contain `name`, or the list cannot be written.
pub fn skip(name: &str, reason: &str) {
    let reason = reason.split_whitespace().collect::<Vec<_>>().join(" ");
    let is_allowed = env::var(ALLOWED).ok().is_none_or(|names| names.split_whitespace().any(|allowed| allowed == name));
    assert!(is_allowed, "this test cannot run: {reason}. To allow the skip, add `{name}` to {ALLOWED}");

    // The tests of pages and schedules run on threads without their names.
    let test = env::var("NEXTEST_TEST_NAME").unwrap_or_else(|_| thread::current().name().unwrap_or("a test").into());
    let line = format!("[{name}] {test}: {reason}\n");
    // The test runner would hide what `eprintln!` prints in a test that passes.
    let mut written = io::stderr().write_all(format!("skipped {line}").as_bytes());
    if let Some(path) = env::var_os(LIST) {
        let list = OpenOptions::new().create(true).append(true).open(path);
        written = list.and_then(|mut list| list.write_all(line.as_bytes()));
    }
    written.unwrap_or_else(|error| panic!("cannot record the skip {line}: {error}"));
}
