//! The recorded responses. The file has one line per field, so that its changes are easy to review.

use std::{fs, io};

use serde::Deserialize;
use serde_json::Value;

use super::{Answers, runner::UNANSWERED};
use crate::conformance::{accepted::Found, compare::Differences, path, read};

const FILE: &str = "bodies/recorded.json";

/// The recording of a Consul agent.
#[derive(Debug, Deserialize)]
pub struct Recorded {
    /// Consul's version.
    pub consul: String,
    /// Consul's responses.
    pub answers: Answers,
}

impl Recorded {
    /// Reads the recording.
    ///
    /// # Panics
    /// The file is missing or invalid.
    pub fn load() -> Self {
        serde_json::from_str(&read(FILE)).unwrap_or_else(|error| panic!("{FILE}: {error}"))
    }

    /// Writes the recording.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self) -> io::Result<()> {
        let requests = self.answers.iter().map(|(request, fields)| {
            let fields = fields.iter().map(|(field, changes)| {
                let changes: Value = changes.iter().map(|(change, given)| (change.clone(), given.clone())).collect();
                format!("  {}: {changes}", Value::from(&field[..]))
            });
            format!(" {}: {{\n{}\n }}", Value::from(&request[..]), fields.collect::<Vec<_>>().join(",\n"))
        });
        let requests = requests.collect::<Vec<_>>().join(",\n");
        let text = format!("{{\"consul\": {}, \"answers\": {{\n{requests}\n}}}}\n", Value::from(&self.consul[..]));
        fs::write(path(FILE), text)
    }

    /// Compares Lictor's responses: whether it accepts the same bodies and stores the same data.
    ///
    /// # Panics
    /// The responses are to other requests.
    pub fn compared(&self, answers: &Answers) -> Vec<Found> {
        let rows = |answers: &Answers| -> Vec<(String, String, Value)> {
            let mut rows = Vec::new();
            for (request, fields) in answers {
                for (field, changes) in fields {
                    let row = |(change, given): (&String, &Value)| {
                        (format!("bodies/{request}"), format!("{field}: {change}"), given.clone())
                    };
                    rows.extend(changes.iter().map(row));
                }
            }
            rows
        };
        let wanted = rows(&self.answers);
        let given = rows(answers);
        let names = |rows: &[(String, String, Value)]| -> Vec<String> {
            rows.iter().map(|(scenario, request, _)| format!("{scenario}: {request}")).collect()
        };
        assert_eq!(names(&wanted), names(&given), "recorded for another requests.toml: record anew");
        let pairs = wanted.into_iter().zip(given);
        pairs
            .map(|((scenario, request, wanted), (_, _, given))| {
                let differences = difference(&wanted, &given);
                Found { scenario, request, differences }
            })
            .collect()
    }
}

/// Whether the status reports an error of the client.
fn is_refusal(status: u64) -> bool {
    (400..500).contains(&status)
}

/// Two client errors count as equal even if their statuses differ.
fn difference(wanted: &Value, given: &Value) -> Differences {
    let field = match (wanted.as_u64(), given.as_u64()) {
        (None, None) if wanted != given => "read",
        (Some(status), Some(other)) if !is_refusal(other) && (other != status || other == u64::from(UNANSWERED)) => {
            "status"
        }
        (Some(_), None) | (None, Some(_)) => "status",
        _ => return Differences::new(),
    };
    [(field.to_owned(), format!("{given}, wanted {wanted}"))].into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn differences() {
        for (wanted, given, field) in [
            (json!(500), json!(400), None),
            (json!(500), json!(500), None),
            (json!(400), json!(500), Some("status")),
            (json!(0), json!(400), None),
            (json!(0), json!(0), Some("status")),
            (json!(400), json!({}), Some("status")),
            (json!({}), json!(400), Some("status")),
            (json!({}), json!({".a": 1}), Some("read")),
            (json!({".a": 1}), json!({".a": 1}), None),
        ] {
            assert_eq!(difference(&wanted, &given).keys().next().map(String::as_str), field, "{wanted} {given}");
        }
    }
}
