//! Each test of the previous release that may fail has a valid reason, and users are told if it concerns them.

use std::fs;

use lictor_tests::{source, tier};

/// The section *Upgrade* of the newest release, in one line. It is empty if the release needs no step.
fn upgrade_steps(changelog: &str) -> String {
    let heading = concat!(env!("CARGO_PKG_VERSION"), " ");
    let release = changelog.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let steps = release.split("\n### ").find_map(|section| section.strip_prefix("Upgrade\n")).unwrap_or_default();
    Vec::from_iter(steps.split_whitespace()).join(" ")
}

#[tier(quick)]
#[test]
fn each_listed_test_has_its_reason_and_its_step() {
    let read = |path| fs::read_to_string(source::root().join(path)).unwrap();
    let steps = upgrade_steps(&read("CHANGELOG.md"));
    for line in read("tests/released/may-fail.txt").lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let fields = Vec::from_iter(line.split(" | ").map(str::trim));
        assert!(!fields.contains(&""), "a field is empty: {line}");
        match fields[..] {
            [_, "version" | "internals", _] => {}
            [_, "corrected" | "security" | "improved", _, step] => {
                assert!(steps.contains(step), "*Upgrade* lacks the step: {line}")
            }
            _ => panic!("not one of the five forms: {line}"),
        }
    }
}
