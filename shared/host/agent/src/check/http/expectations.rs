//! What an HTTP check expects of a response: `expect_status` and `expect_body`.

use http::{Method, StatusCode};
use lictor_base::text::beginning;
use lictor_filter::{InvalidPattern, MAX_TEXT_BYTES, Pattern};
use lictor_registry::model::{CheckDefinition, Status};

use super::{
    body::KeptBody,
    search::{BodySearch, TooCostly},
};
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
    #[error("ExpectBody {0:?} is no valid regular expression: {1}")]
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

/// How a response differs from what the check expects.
#[derive(Debug, thiserror::Error)]
pub(super) enum Mismatch {
    #[error("expected the status {0}")]
    Status(String),
    #[error("expected a body that matches `{0}`")]
    Body(String),
    #[error("expected a body that matches `{expression}` in its first {bytes} bytes")]
    PartOfBody { expression: String, bytes: usize },
    #[error(
        "the search for `{expression}` in {bytes} bytes exceeds its limit of work: use smaller counts of repetitions or fewer \
         alternatives in ExpectBody, or a shorter page"
    )]
    CostlySearch { expression: String, bytes: usize },
}

/// The status for a response with this code and this body.
pub(super) async fn judge(
    definition: &CheckDefinition,
    code: StatusCode,
    body: &KeptBody,
    search: &BodySearch,
) -> Result<Status, Mismatch> {
    let status = match &definition.expect_status[..] {
        [] if code.is_success() => Status::Passing,
        [] if code == StatusCode::TOO_MANY_REQUESTS => Status::Warning,
        [] if !definition.has_expectations() => Status::Critical,
        [] => return Err(Mismatch::Status("2xx".into())),
        codes if codes.contains(&code.as_u16()) => Status::Passing,
        codes => return Err(Mismatch::Status(Vec::from_iter(codes.iter().map(ToString::to_string)).join(" or "))),
    };
    if definition.expect_body.is_empty() {
        return Ok(status);
    }

    let mut text = String::from_utf8_lossy(&body.head);
    if !body.is_head_whole() {
        // `$` must not match where the body was cut.
        text.to_mut().push(char::REPLACEMENT_CHARACTER);
    }

    let expression = beginning(&definition.expect_body, QUOTED_BYTES).to_owned();
    let bytes = body.head.len();
    match search.matches(&definition.expect_body, &text).await {
        Ok(true) => Ok(status),
        Ok(false) if body.is_head_whole() => Err(Mismatch::Body(expression)),
        Ok(false) => Err(Mismatch::PartOfBody { expression, bytes }),
        Err(TooCostly) => Err(Mismatch::CostlySearch { expression, bytes }),
    }
}
