//! Public keys as SubjectPublicKeyInfo (RFC 5280, 4.1.2.7): RSA, P-256, P-384 and Ed25519.

use x509_parser::{
    oid_registry::{OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_SIG_ED25519},
    prelude::{FromDer, SubjectPublicKeyInfo},
    public_key::PublicKey,
};

/// A public key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Public {
    /// An RSA key. The numbers have no leading zeros.
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    /// A point on this curve.
    P256(Vec<u8>),
    /// A point on this curve.
    P384(Vec<u8>),
    /// A key as in RFC 8032.
    Ed25519(Vec<u8>),
}

/// Extracts the key from a SubjectPublicKeyInfo. Returns `None` if its type is not supported.
pub(super) fn unwrap_key(der: &[u8]) -> Option<Public> {
    let (rest, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
    if !rest.is_empty() || info.subject_public_key.unused_bits != 0 {
        return None;
    }
    if let Ok(PublicKey::RSA(key)) = info.parsed() {
        let modulus = without_zeros(key.modulus).to_vec();
        let exponent = without_zeros(key.exponent).to_vec();
        return Some(Public::Rsa { modulus, exponent });
    }
    let algorithm = &info.algorithm.algorithm;
    let key = info.subject_public_key.data.to_vec();
    let curve = info.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
    match curve.filter(|_| *algorithm == OID_KEY_TYPE_EC_PUBLIC_KEY) {
        Some(curve) if curve == OID_EC_P256 => Some(Public::P256(key)),
        Some(curve) if curve == OID_NIST_EC_P384 => Some(Public::P384(key)),
        _ => (*algorithm == OID_SIG_ED25519).then_some(Public::Ed25519(key)),
    }
}

/// Removes leading zeros.
pub(super) fn without_zeros(number: &[u8]) -> &[u8] {
    let start = number.iter().position(|byte| *byte != 0).unwrap_or(number.len());
    &number[start..]
}
