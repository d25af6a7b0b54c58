//! What an HTTP check expects of a response: `expect_status` and `expect_body`.

use http::{Method, StatusCode};
use lictor_base::text::beginning;
use lictor_filter::{InvalidPattern, MAX_TEXT_BYTES, Pattern};
use lictor_registry::model::{CheckDefinition, Status};
use tokio::task::spawn_blocking;

use crate::check::kind_name;

/// The part of a body that is searched, in bytes after decompression.
pub(super) const SEARCHED_BYTES: usize = 256 << 10;
/// The part of an expression that a message quotes.
const QUOTED_BYTES: usize = 200;

/// Why a check can never meet its expectations.
#[derive(Debug, thiserror::Error)]
pub enum InvalidExpectation {
    #[error("ExpectStatus and ExpectBody need an HTTP check, and this is of the kind {0} (remove them)")]
    Kind(&'static str),
    #[error("ExpectStatus has {0}, which is no final status code of HTTP (use 200 to 599, or 101)")]
    Code(u16),
    #[error("ExpectBody cannot match, because the response to HEAD has no body (use GET)")]
    Head,
    #[error("ExpectBody has {0} bytes (at most {MAX_TEXT_BYTES})")]
    Length(usize),
    #[error("ExpectBody {0:?} is no valid regular expression: {1} (write \\ before a special character)")]
    Expression(String, InvalidPattern),
}

pub fn validate(definition: &CheckDefinition) -> Result<(), InvalidExpectation> {
    if !definition.has_expectations() {
        return Ok(());
    }
    let kind = kind_name(definition);
    if kind != "http" {
        return Err(InvalidExpectation::Kind(kind));
    }
    if let Some(code) = definition.expect_status.iter().find(|code| !matches!(code, 101 | 200..=599)) {
        return Err(InvalidExpectation::Code(*code));
    }

    let expression = &definition.expect_body;
    if expression.is_empty() {
        Ok(())
    } else if definition.method == Method::HEAD.as_str() {
        Err(InvalidExpectation::Head)
    } else if expression.len() > MAX_TEXT_BYTES {
        Err(InvalidExpectation::Length(expression.len()))
    } else {
        let invalid = |error| InvalidExpectation::Expression(beginning(expression, QUOTED_BYTES).into(), error);
        Pattern::new(expression).map(drop).map_err(invalid)
    }
}

/// A check that expects a redirect would never see it otherwise.
pub(super) fn expects_redirect(definition: &CheckDefinition) -> bool {
    definition.expect_status.iter().any(|code| (300..400).contains(code))
}

/// The status for a response with this code and this beginning of its body.
///
/// # Errors
/// What the check has expected instead.
pub(super) async fn judge(definition: &CheckDefinition, code: StatusCode, body: Vec<u8>) -> Result<Status, String> {
    let status = match &definition.expect_status[..] {
        [] if code.is_success() => Status::Passing,
        [] if code == StatusCode::TOO_MANY_REQUESTS => Status::Warning,
        [] => return Ok(Status::Critical),
        codes if codes.contains(&code.as_u16()) => Status::Passing,
        codes => {
            let codes: Vec<_> = codes.iter().map(ToString::to_string).collect();
            return Err(format!("the status {}", codes.join(" or ")));
        }
    };
    if definition.expect_body.is_empty() {
        return Ok(status);
    }

    let is_cut = body.len() >= SEARCHED_BYTES;
    let expression = definition.expect_body.clone();
    // A search takes time in proportion to the expression times the body.
    if spawn_blocking(move || matches(&expression, &body)).await.unwrap_or(false) {
        return Ok(status);
    }
    let part = if is_cut { format!(" in its first {} KiB", SEARCHED_BYTES >> 10) } else { String::new() };
    Err(format!("a body that matches `{}`{part}", beginning(&definition.expect_body, QUOTED_BYTES)))
}

/// `^OK$` also matches a body with a byte order mark or a final line break, which its author may not know of.
fn matches(expression: &str, body: &[u8]) -> bool {
    let Ok(pattern) = Pattern::new(expression) else { return false };
    let text = String::from_utf8_lossy(body);
    let text = text.trim_start_matches('\u{feff}');
    let trimmed = text.trim_end_matches(['\r', '\n']);
    pattern.is_match(trimmed) || (trimmed.len() < text.len() && pattern.is_match(text))
}
