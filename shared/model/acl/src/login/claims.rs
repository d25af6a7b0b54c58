//! Validates the claims of a JWT after its signature: time (RFC 7519, 4.1.4 to 4.1.6), issuer and audience (4.1.1,
//! 4.1.3). Also extracts the claims that binding rules use.
//!
//! **Time.** If `exp` and `nbf` are present, only the leeway for clock skew is added to both. Without `exp`, the token
//! expires after the expiration leeway, counted from its start. Without `nbf`, it is valid from `iat`, or else from the
//! `nbf` leeway before its expiration.

use serde_json::Value;

use super::{
    Claims, LoginError,
    jwt::{Leeways, Mapping},
};

/// Length limit of a claim's text in bytes.
const MAX_VALUE_BYTES: usize = 1024;

/// Validates the time claims at `now`, in seconds since 1970.
pub(super) fn check_time(claims: &Value, leeways: Leeways, now: i64) -> Result<(), LoginError> {
    let expires = timestamp(claims, "exp")?;
    let begins = timestamp(claims, "nbf")?;
    let issued = timestamp(claims, "iat")?;
    let (begins, expires) = match (begins.or(issued), expires) {
        (None, None) => return Err(LoginError::Timeless),
        (Some(begins), Some(expires)) => (begins, expires),
        (Some(begins), None) => (begins, begins.max(issued.unwrap_or(begins)).saturating_add(leeways.expiration)),
        (None, Some(expires)) => (expires.saturating_sub(leeways.not_before), expires),
    };
    // A token cannot be valid before it was issued.
    let begins = begins.max(issued.unwrap_or(begins)).saturating_sub(leeways.clock_skew);
    let expires = expires.saturating_add(leeways.clock_skew);

    if now < begins {
        return Err(LoginError::Early(begins.saturating_sub(now)));
    }
    if now >= expires {
        return Err(LoginError::Expired(now.saturating_sub(expires)));
    }
    Ok(())
}

/// Reads a time in seconds since 1970. A value that is not a number is an error, not a missing claim.
fn timestamp(claims: &Value, name: &str) -> Result<Option<i64>, LoginError> {
    let Some(value) = claims.get(name) else { return Ok(None) };
    let number = value.as_f64().filter(|number| number.is_finite());
    // The cast saturates.
    number.map(|number| Some(number as i64)).ok_or_else(|| LoginError::claim(name, "is not a number of seconds"))
}

/// Validates the issuer; empty: any.
pub(super) fn check_issuer(claims: &Value, issuer: &str) -> Result<(), LoginError> {
    let found = claims.get("iss").and_then(Value::as_str);
    if !issuer.is_empty() && found != Some(issuer) {
        return Err(LoginError::claim("iss", "does not match the method's BoundIssuer or OIDCDiscoveryURL"));
    }
    Ok(())
}

/// Validates the audience, which must be in `bound`. If `bound` is empty, the token must have no audience.
pub(super) fn check_audience(claims: &Value, bound: &[String]) -> Result<(), LoginError> {
    let is_bound = |value: &Value| value.as_str().is_some_and(|text| bound.iter().any(|bound| bound == text));
    let is_accepted = match claims.get("aud") {
        None | Some(Value::Null) => bound.is_empty(),
        Some(Value::Array(list)) if list.is_empty() => bound.is_empty(),
        Some(Value::Array(list)) => list.iter().any(is_bound),
        Some(value) => is_bound(value),
    };
    if is_accepted { Ok(()) } else { Err(LoginError::claim("aud", "matches none of the method's BoundAudiences")) }
}

/// Extracts the mapped claims. Only the length of the JWT limits the items of a list.
pub(super) fn mapped(claims: &Value, values: &[Mapping], lists: &[Mapping]) -> Result<Claims, LoginError> {
    let mut mapped = Claims::default();
    for Mapping { claim, name } in values {
        let text = find(claims, claim).map(|value| text(claim, value)).transpose()?;
        mapped.values.insert(name.clone(), text);
    }
    for Mapping { claim, name } in lists {
        let list = match find(claims, claim) {
            None => Vec::new(),
            Some(Value::Array(list)) => list.iter().map(|item| text(claim, item)).collect::<Result<_, _>>()?,
            Some(value) => vec![text(claim, value)?],
        };
        mapped.lists.insert(name.clone(), list);
    }
    Ok(mapped)
}

/// The claim with this name or at this JSON pointer (RFC 6901). Null counts as missing.
fn find<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let found = if name.starts_with('/') { claims.pointer(name) } else { claims.get(name) };
    found.filter(|value| !value.is_null())
}

fn text(claim: &str, value: &Value) -> Result<String, LoginError> {
    let text = match value {
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::Null | Value::Array(_) | Value::Object(_) => {
            return Err(LoginError::claim(claim, "is not a string, number or boolean"));
        }
    };
    if text.len() > MAX_VALUE_BYTES { Err(LoginError::claim(claim, "is longer than 1 KiB")) } else { Ok(text) }
}
