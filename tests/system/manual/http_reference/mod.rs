//! Generates the HTTP reference (`docs/src/reference/http/`) from an agent's OpenAPI description, and compares it with the book.
//!
//! After a change to an endpoint, run `LICTOR_WRITE_DOCS=1 tests/run http_reference` and commit the pages.

mod markdown;
mod pages;
mod schemas;

use std::{env, fs, path::Path};

use lictor_tests::{agent::Agent, source, tier};

fn assert_is_current(path: &Path, generated: &str) {
    if env::var_os("LICTOR_WRITE_DOCS").is_some() {
        fs::write(path, generated).unwrap();
    }
    let is_current = fs::read_to_string(path).is_ok_and(|committed| committed == generated);
    assert!(is_current, "{} is stale: run `LICTOR_WRITE_DOCS=1 tests/run http_reference`", path.display());
}

#[tier(quick)]
#[test]
fn the_pages_are_generated_from_the_description() {
    let agent = Agent::dev("described").started();
    let description = agent.http().json("/v1/openapi.json").unwrap();
    let pages = pages::all(&description);
    let folder = source::root().join("docs/src/reference/http");

    for (name, generated) in &pages {
        assert_is_current(&folder.join(name), generated);
    }
    assert_is_current(&folder.join("openapi.json"), &format!("{description:#}\n"));
    let expected: Vec<_> = pages.keys().map(|name| folder.join(name)).collect();
    assert_eq!(source::files(&folder, "md"), expected, "the folder has only generated pages");
}
