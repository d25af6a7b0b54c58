//! Verifies the signature of a JWT (RFC 7519). The claims are returned only if the signature is valid.

use std::collections::HashSet;

use jsonwebtoken::{Algorithm, Validation, dangerous::insecure_decode_claims, errors::ErrorKind};
use lictor_base::secrets::excerpt;
use serde_json::{Map, Value};

use super::{LoginError, key::Key};

/// Length limit of a JWT in bytes.
const MAX_BYTES: usize = 16 * 1024;

/// Checks that a text looks like a JWT, with any algorithm. Nothing in it is verified.
pub(super) fn check_form(token: &str) -> Result<(), LoginError> {
    if token.len() > MAX_BYTES {
        return Err(LoginError::Form("longer than 16 KiB"));
    }
    if !token.bytes().all(|byte| byte.is_ascii_graphic()) || insecure_decode_claims::<Map<_, _>>(token).is_err() {
        return Err(LoginError::Form("expected a header, a JSON object and a signature in base64url, joined by dots"));
    }
    Ok(())
}

/// Verifies a JWT with these keys and algorithms, and returns its claims.
pub(super) fn verified(token: &str, keys: &[Key], allowed: &[Algorithm]) -> Result<Value, LoginError> {
    check_form(token)?;
    let header = jsonwebtoken::decode_header(token).map_err(|error| {
        // The rest lists the library's algorithms, which are more than ours.
        LoginError::Header(excerpt(error.to_string().split(", expected").next().unwrap_or_default()))
    })?;
    if !allowed.contains(&header.alg) {
        return Err(LoginError::Algorithm(header.alg));
    }

    // `claims` validates them by Consul's rules, which derive missing times from the others.
    let signature_only = Validation {
        required_spec_claims: HashSet::new(),
        validate_exp: false,
        validate_aud: false,
        ..Validation::new(header.alg)
    };
    let mut failure = LoginError::NoKey;
    for key in keys.iter().filter(|key| key.is_for(header.alg, header.kid.as_deref())) {
        match jsonwebtoken::decode(token, &key.public, &signature_only).map_err(|error| error.into_kind()) {
            Ok(verified) => return Ok(verified.claims),
            Err(ErrorKind::InvalidSignature) => failure = LoginError::Signature,
            Err(ErrorKind::InvalidToken) => {
                return Err(LoginError::Form("unsupported \"crit\" or \"b64\" in the header"));
            }
            Err(ErrorKind::Base64(_)) => return Err(LoginError::Form("the signature is not base64url")),
            Err(_) => return Err(LoginError::Form("a registered claim is repeated or has the wrong type")),
        }
    }
    Err(failure)
}
