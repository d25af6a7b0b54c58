//! The whole-system tests: real processes, started and observed as users do.
//!
//! All of them are one program, so that independent tests run side by side and the libraries are linked once. They are in
//! folders by subject. A test without `#[tier]` is in `cluster`. `tests/run NAME` runs those whose path contains `NAME`.

#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests, also where they are not in test functions")]

mod access;
mod agentless;
mod dns;
mod host;
mod integrations;
mod interfaces;
mod main_job;
mod manual;
mod mesh;
mod observability;
mod operating;
mod packaging;
mod proxy;
mod servers;

use lictor_tests::{source, tier};

#[tier(quick)]
#[test]
fn no_child_inherits_the_environment() {
    for file in source::files(&source::root().join("tests/system"), "rs") {
        let inherits = std::fs::read_to_string(&file).unwrap().contains(concat!("Command", "::new("));
        assert!(!inherits, "{}: start processes with `child::command`", file.display());
    }
}

#[tier(quick)]
#[test]
fn every_file_is_a_module() {
    fn check(directory: &std::path::Path, root: &str) {
        let Ok(parent) = std::fs::read_to_string(directory.join(root)) else { return };
        for path in directory.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
            let is_module = path.extension().is_some_and(|extension| extension == "rs") || path.join("mod.rs").exists();
            let line = format!("mod {};", path.file_stem().unwrap().display());
            let is_listed = parent.lines().any(|own| own.ends_with(&line));
            assert!(
                is_listed || !is_module || path.ends_with(root),
                "{} never runs: add `{line}` to {root}",
                path.display()
            );
            check(&path, "mod.rs");
        }
    }
    check(concat!(env!("CARGO_MANIFEST_DIR"), "/system").as_ref(), "main.rs");
}
