//! Code that exists only for the previous release is marked, and is deleted when the next one begins.

use std::fs;

use lictor_registry::level::ClusterLevel;
use lictor_tests::{source, tier};
use regex::Regex;

#[tier(quick)]
#[test]
fn no_marker_names_another_release_than_the_previous_one() {
    let marker = Regex::new(r"COMPAT\((\d[^)]*)\)").unwrap();
    let previous = ClusterLevel::FLOOR.release().unwrap();
    let endings = ["rs", "proto", "md", "js", "py", "sh", "yaml", "tpl"];
    for file in endings.iter().flat_map(|ending| source::files(&source::root(), ending)) {
        for found in marker.captures_iter(&fs::read_to_string(&file).unwrap()) {
            assert_eq!(&found[1], previous, "{}: delete the marked code", file.display());
        }
    }
}
