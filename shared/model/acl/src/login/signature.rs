//! Parses a JWT (RFC 7519, in the compact form of RFC 7515, section 7.1) and verifies its signature. The claims are
//! returned only if the signature is valid.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Map, Value};

use super::{
    LoginError,
    key::{Algorithm, Key},
};

/// Length limit of a JWT in bytes.
pub(super) const MAX_BYTES: usize = 16 * 1024;
/// Length limit in characters of an unknown algorithm's name in an error message.
const MAX_NAME_CHARACTERS: usize = 32;

/// The parts of a JWT. Nothing in it is verified.
pub(super) struct Parts<'a> {
    /// The signed text.
    message: &'a str,
    header: Map<String, Value>,
    payload: &'a str,
    signature: Vec<u8>,
}

/// Splits a JWT into its parts.
pub(super) fn parts(token: &str) -> Result<Parts<'_>, LoginError> {
    if token.len() > MAX_BYTES {
        return Err(LoginError::Form("longer than 16 KiB"));
    }
    let (message, signature) = token.rsplit_once('.').ok_or(LoginError::Form("expected two dots, found none"))?;
    let (header, payload) = message.split_once('.').ok_or(LoginError::Form("expected two dots, found one"))?;
    let header = object(header, "the header is not a JSON object in base64url")?;
    let signature = decode(signature, "the signature is not base64url")?;
    Ok(Parts { message, header, payload, signature })
}

/// Verifies a JWT with these keys and algorithms, and returns its claims.
pub(super) fn verified(token: &str, keys: &[Key], allowed: &[Algorithm]) -> Result<Value, LoginError> {
    let Parts { message, header, payload, signature } = parts(token)?;
    // The header lists critical extensions, and none are supported.
    if header.contains_key("crit") {
        return Err(LoginError::Form("the header has an unsupported \"crit\""));
    }

    let name = header.get("alg").and_then(Value::as_str).unwrap_or_default();
    let refused = || LoginError::Algorithm(name.chars().take(MAX_NAME_CHARACTERS).collect());
    let algorithm = Algorithm::parse(name).filter(|found| allowed.contains(found)).ok_or_else(refused)?;

    let id = header.get("kid").and_then(Value::as_str);
    let mut candidates = keys.iter().filter(|key| key.is_for(algorithm, id)).peekable();
    if candidates.peek().is_none() {
        return Err(LoginError::NoKey);
    }
    if !candidates.any(|key| key.has_signed(algorithm, message.as_bytes(), &signature)) {
        return Err(LoginError::Signature);
    }

    object(payload, "the payload is not a JSON object in base64url").map(Value::Object)
}

fn decode(part: &str, problem: &'static str) -> Result<Vec<u8>, LoginError> {
    URL_SAFE_NO_PAD.decode(part).map_err(|_| LoginError::Form(problem))
}

fn object(part: &str, problem: &'static str) -> Result<Map<String, Value>, LoginError> {
    serde_json::from_slice(&decode(part, problem)?).map_err(|_| LoginError::Form(problem))
}
