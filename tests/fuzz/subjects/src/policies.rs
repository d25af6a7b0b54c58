//! ACL policy rules: parsed, or refused with an error. The resulting permissions are consistent with each other.

use lictor_acl::{Level, Resource, Rights, Rules, flaws};

/// Parses rules and checks the permissions for the names in them.
pub fn run(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    for flaw in flaws(text) {
        assert!(flaw.to_string().starts_with("line "));
    }
    let rules = match Rules::parse(text) {
        Ok(rules) => rules,
        Err(error) => return assert!(!error.to_string().is_empty()),
    };
    let denying = Rights::new([&rules, &Rules::denial()], true);
    for allows_by_default in [false, true] {
        let rights = Rights::new([&rules], allows_by_default);
        assert_eq!(rights.fingerprint(), Rights::new([&rules, &rules], allows_by_default).fingerprint());
        let names = rules.exact.keys().chain(rules.prefix.keys()).map(|(_, name)| name.as_str());
        for name in names.chain(["", "x", text.get(..8).unwrap_or_default()]).take(64) {
            for resource in Resource::NAMED {
                look(&rights, resource, name);
                assert!(!denying.allow(resource, Level::Write, name) || rules.exact.len() + rules.prefix.len() > 0);
            }
        }
    }
}

fn look(rights: &Rights, resource: Resource, name: &str) {
    let [reads, lists, writes] =
        [Level::Read, Level::List, Level::Write].map(|level| rights.allow(resource, level, name));
    assert!(!writes || lists, "write includes list");
    assert!(!lists || reads, "list includes read");
    // A permission for all names with this prefix includes this name.
    assert!(!rights.allow_all_below(resource, Level::Write, name) || writes);
    assert_eq!(rights.require(resource, Level::Read, name).is_ok(), reads);
}
