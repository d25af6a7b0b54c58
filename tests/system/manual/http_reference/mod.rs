//! Generates the HTTP reference (`docs/src/http/`) from an agent's OpenAPI description, and compares it with the book.
//!
//! After a change to an endpoint, run `LICTOR_WRITE_DOCS=1 tests/run http_reference` and commit the pages.

mod markdown;
mod pages;
mod schemas;

use std::{env, fs};

use lictor_tests::{agent::Agent, source, tier};

#[tier(quick)]
#[test]
fn the_pages_are_generated_from_the_description() {
    let agent = Agent::dev("described").started();
    let pages = pages::all(&agent.http().json("/v1/openapi.json").unwrap());
    let folder = source::root().join("docs/src/http");

    for (name, generated) in &pages {
        let path = folder.join(name);
        if env::var_os("LICTOR_WRITE_DOCS").is_some() {
            fs::write(&path, generated).unwrap();
        }
        let is_current = fs::read_to_string(&path).is_ok_and(|committed| committed == *generated);
        assert!(is_current, "{} is stale: run `LICTOR_WRITE_DOCS=1 tests/run http_reference`", path.display());
    }
    let expected: Vec<_> = pages.keys().map(|name| folder.join(name)).collect();
    assert_eq!(source::files(&folder, "md"), expected, "the folder has only generated pages");
}
