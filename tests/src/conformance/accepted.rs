//! The intended differences from Consul and their reasons: `conformance/accepted.toml`.

use std::collections::BTreeSet;

use serde::Deserialize;

use super::{compare::Differences, read};

/// The prefix of scenarios with varied bodies.
const BODIES: &str = "bodies/";

/// The result of comparing one request.
#[derive(Clone, Debug)]
pub struct Found {
    /// The request's scenario.
    pub scenario: String,
    /// The request's name in the recording.
    pub request: String,
    /// The differences.
    pub differences: Differences,
}

/// The content of the file.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Accepted {
    reason: Vec<Reason>,
}

/// Why the responses to some requests differ.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Reason {
    /// The benefit for users.
    because: String,
    /// Each entry has the scenario, the request, and the fields that differ.
    differences: Vec<Vec<String>>,
}

impl Accepted {
    /// Reads the file.
    ///
    /// # Panics
    /// The file is missing or invalid.
    pub fn load() -> Self {
        basic_toml::from_str(&read("accepted.toml")).unwrap_or_else(|error| panic!("accepted.toml: {error}"))
    }

    /// The scenarios in the file.
    pub fn scenarios(&self) -> BTreeSet<&str> {
        let entries = self.reason.iter().flat_map(|reason| &reason.differences);
        entries.filter_map(|entry| entry.first()).map(String::as_str).collect()
    }

    /// Returns the problems: differences that are not listed, and entries of played scenarios that no longer differ.
    pub fn problems(&self, found: &[Found], is_played: &dyn Fn(&str) -> bool) -> Vec<String> {
        let mut entries = Vec::new();
        for reason in &self.reason {
            for entry in &reason.differences {
                let [scenario, request, fields @ ..] = &entry[..] else { continue };
                let listed = |field| Entry { scenario, request, field, because: &reason.because, is_seen: false };
                entries.extend(fields.iter().map(|field| listed(field)).filter(|_| is_played(scenario)));
            }
        }
        let mut problems = Vec::new();
        for Found { scenario, request, differences } in found {
            let mut lines = String::new();
            for (field, how) in differences {
                let matching = entries.iter_mut().filter(|entry| entry.is_of(scenario, request, field));
                if matching.map(|entry| entry.is_seen = true).count() == 0 {
                    lines.push_str(&format!("\n    {field}: {how}"));
                }
            }
            if !lines.is_empty() {
                problems.push(format!("{scenario}: {request}{lines}"));
            }
        }
        problems.extend(entries.iter().filter(|entry| !entry.is_seen).map(|entry| {
            let Entry { scenario, request, field, because, .. } = entry;
            format!("{scenario}: {request}\n    {field}: does not differ; take it out of accepted.toml ({because:?})")
        }));
        problems
    }
}

/// A field that may differ.
struct Entry<'a> {
    scenario: &'a str,
    request: &'a str,
    field: &'a str,
    because: &'a str,
    is_seen: bool,
}

impl Entry<'_> {
    fn is_of(&self, scenario: &str, request: &str, field: &str) -> bool {
        // `*` is a wildcard only for bodies. Requests in conversations may contain a literal `*`.
        let is_pattern = self.scenario.starts_with(BODIES);
        let is_same = |pattern: &str, text: &str| pattern == text || is_pattern && matches(pattern, text);
        self.field == field && is_same(self.scenario, scenario) && is_same(self.request, request)
    }
}

/// Whether `text` matches `pattern`, in which `*` matches any characters.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((before, rest)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(before) else { return false };
    let mut starts = text.char_indices().map(|(at, _)| at).chain([text.len()]);
    starts.any(|at| matches(rest, &text[at..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlisted_and_outdated_differences() {
        let text = r#"[[reason]]
because = "b"
differences = [["s", "GET /a*", "status", "json"], ["bodies/*", "*: as id", "status"]]
"#;
        let accepted: Accepted = basic_toml::from_str(text).unwrap();
        for (scenario, request, fields, expected) in [
            ("s", "GET /a*", &["json", "status"][..], &[][..]),
            ("s", "GET /a*", &["json"], &["status: does not differ"]),
            ("s", "GET /a*", &["json", "status", "type"], &["type: how"]),
            ("s", "GET /ab", &["json"], &["json: how", "status: does not", "json: does not"]),
            ("t", "GET /a*", &["status"], &["status: how"]),
            ("t", "GET /a*", &[], &[]),
            ("bodies/x", "ID: as id", &["status"], &[]),
            ("bodies/x", "ID: null", &["status"], &["status: how", "status: does not differ"]),
        ] {
            let differences = fields.iter().map(|field| ((*field).into(), "how".into())).collect();
            let found = Found { scenario: scenario.into(), request: request.into(), differences };
            let problems = accepted.problems(&[found], &|name| matches(name, scenario));
            assert_eq!(problems.len(), expected.len(), "{request} {fields:?}: {problems:?}");
            assert!(problems.iter().zip(expected).all(|(problem, text)| problem.contains(text)), "{problems:?}");
        }
    }
}
