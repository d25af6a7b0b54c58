//! What the decoders of request bodies have in common.

use lictor_base::hcl;
use lictor_registry::fields::DefinitionError;
use serde_json::Value;
use uuid::Uuid;

/// Why a body is refused. `Display` gives Consul's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BodyError {
    /// It cannot be decoded, or has an invalid value: status 400.
    #[error("{0}")]
    Invalid(String),
    /// It has a value that Consul rejects only at its servers: status 500.
    #[error("{0}")]
    Rejected(String),
    /// It exceeds this size in bytes: status 413.
    #[error("Request body too large, max size is {0} bytes")]
    TooLarge(usize),
}

/// Why a text is not a UUID. `Display` gives a reason to append to a message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UuidError {
    #[error("UUID must be 36 characters")]
    Length,
    #[error("{0}")]
    Malformed(uuid::Error),
}

/// Parses a UUID in its canonical form.
pub fn uuid(text: &str) -> Result<Uuid, UuidError> {
    if text.len() != 36 {
        return Err(UuidError::Length);
    }
    Uuid::try_parse(text).map_err(UuidError::Malformed)
}

/// Parses an ID to look up. Consul takes any 36 characters that are whole hexadecimal bytes and at most four hyphens.
/// `None`: it has more bytes than a UUID, so nothing has this ID.
pub fn lookup_id(text: &str) -> Result<Option<Uuid>, UuidError> {
    uuid(text).map(Some).or_else(|reason| {
        let digits = text.replace('-', "");
        let is_bytes = matches!(digits.len(), 32 | 34 | 36) && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        if text.len() == 36 && is_bytes { Ok(Uuid::try_parse(&digits).ok()) } else { Err(reason) }
    })
}

/// Parses a body as JSON. Null is accepted and means that no field is set.
pub fn parse_or_null(body: &[u8]) -> Result<Value, BodyError> {
    serde_json::from_slice(body).map_err(|error| decode_failed(&error))
}

/// Parses a body as JSON. Null is rejected. As in Consul, the last value of a repeated key counts: scripts override defaults so.
pub fn parse(body: &[u8]) -> Result<Value, BodyError> {
    refuse_null(parse_or_null(body)?)
}

/// As [`parse`], for a body that grants or denies something: a key that is repeated with another value is rejected.
pub fn parse_unambiguous(body: &[u8]) -> Result<Value, BodyError> {
    refuse_null(hcl::parse_request(body).map_err(|error| decode_failed(&error))?)
}

fn refuse_null(body: Value) -> Result<Value, BodyError> {
    if body.is_null() { Err(decode_failed(&"the body is null")) } else { Ok(body) }
}

pub(crate) fn decode_failed(reason: &dyn std::fmt::Display) -> BodyError {
    BodyError::Invalid(format!("Request decode failed: {reason}"))
}

impl From<DefinitionError> for BodyError {
    fn from(error: DefinitionError) -> Self {
        if error.is_decoding() { decode_failed(&error.explain()) } else { Self::Invalid(error.to_string()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_that_are_no_json_are_refused() {
        let deep = "[".repeat(100_000);
        for body in ["", "null", "not json", "{\"a\":", "\u{0}", "{} {}", deep.as_str()] {
            let error = parse(body.as_bytes()).unwrap_err();
            assert_eq!(parse_unambiguous(body.as_bytes()).as_ref(), Err(&error));
            assert!(matches!(&error, BodyError::Invalid(text) if text.starts_with("Request decode failed: ")));
        }
    }
}
