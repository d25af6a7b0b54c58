//! The public keys of an auth method, from PEM or a JSON Web Key Set (RFC 7517), with the algorithms that fit them.

use std::ops::RangeInclusive;

use jsonwebtoken::{
    Algorithm::{self, ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512},
    AlgorithmFamily, DecodingKey, DecodingKeyKind,
    jwk::Jwk,
};
use rustls::{
    pki_types::{CertificateDer, SubjectPublicKeyInfoDer, pem::PemObject},
    server::ParsedCertificate,
};
use serde::Deserialize;
use serde_json::Value;
use x509_parser::{
    oid_registry::{OID_EC_P256, OID_KEY_TYPE_EC_PUBLIC_KEY, OID_NIST_EC_P384, OID_SIG_ED25519},
    prelude::{FromDer, SubjectPublicKeyInfo},
    public_key::PublicKey,
};

/// The supported algorithms. Those with a shared secret, such as HS256, are not among them.
pub(super) const ALGORITHMS: [Algorithm; 9] = [RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA];
/// Accepted RSA key sizes in bits. Smaller keys are insecure, larger ones are slow.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;

/// A public key with its intended use.
#[derive(Clone, Debug)]
pub(super) struct Key {
    pub public: DecodingKey,
    /// The algorithms that the key may be used with.
    algorithms: Vec<Algorithm>,
    /// The `kid`. A key without one matches any `kid`.
    id: Option<String>,
}

impl Key {
    /// Parses a `PUBLIC KEY`, or extracts the key of a `CERTIFICATE`. The certificate's
    /// names and validity period are ignored.
    pub fn of_pem(text: &str) -> Result<Self, &'static str> {
        let info = match SubjectPublicKeyInfoDer::from_pem_slice(text.as_bytes()) {
            Ok(info) => info,
            Err(_) => {
                let certificate = CertificateDer::from_pem_slice(text.as_bytes())
                    .map_err(|_| "not a PUBLIC KEY or CERTIFICATE in PEM")?;
                match ParsedCertificate::try_from(&certificate) {
                    Ok(parsed) => parsed.subject_public_key_info(),
                    // As in Consul, the content decides, and not the label.
                    Err(_) if Self::of_der(&certificate).is_some() => certificate.to_vec().into(),
                    Err(_) => return Err("invalid certificate"),
                }
            }
        };
        Self::of_der(&info).ok_or("unsupported key type (supported: RSA, P-256, P-384, Ed25519)")?.validated()
    }

    /// Parses a SubjectPublicKeyInfo (RFC 5280, 4.1.2.7). Returns `None` if its type is not supported.
    pub fn of_der(der: &[u8]) -> Option<Self> {
        let (rest, info) = SubjectPublicKeyInfo::from_der(der).ok()?;
        if !rest.is_empty() || info.subject_public_key.unused_bits != 0 {
            return None;
        }

        let kind = &info.algorithm.algorithm;
        let bytes = &info.subject_public_key.data;
        let curve = info.algorithm.parameters.as_ref().and_then(|parameters| parameters.as_oid().ok());
        let curve = curve.filter(|_| *kind == OID_KEY_TYPE_EC_PUBLIC_KEY);
        let (public, algorithms): (_, &[_]) = match info.parsed() {
            Ok(PublicKey::RSA(key)) => {
                (DecodingKey::from_rsa_raw_components(key.modulus, key.exponent), AlgorithmFamily::Rsa.algorithms())
            }
            _ if curve == Some(OID_EC_P256) => (DecodingKey::from_ec_der(bytes), &[ES256]),
            _ if curve == Some(OID_NIST_EC_P384) => (DecodingKey::from_ec_der(bytes), &[ES384]),
            _ if *kind == OID_SIG_ED25519 => (DecodingKey::from_ed_der(bytes), &[EdDSA]),
            _ => return None,
        };
        Some(Self { public, algorithms: algorithms.into(), id: None })
    }

    /// Parses a key of a set. Returns `None` if its type or use is not supported, as RFC 7517, section 5, requires.
    pub fn of_set(jwk: &Value) -> Result<Option<Self>, &'static str> {
        // Before it is parsed, so that a flaw of an unused key has no effect.
        let mut algorithms = match (jwk["kty"].as_str(), jwk["crv"].as_str()) {
            (Some("RSA"), _) => AlgorithmFamily::Rsa.algorithms().to_vec(),
            (Some("EC"), Some("P-256")) => vec![ES256],
            (Some("EC"), Some("P-384")) => vec![ES384],
            (Some("OKP"), Some("Ed25519")) => vec![EdDSA],
            _ => return Ok(None),
        };
        if let Some(only) = jwk["alg"].as_str() {
            algorithms.retain(|algorithm| only.parse().ok() == Some(*algorithm));
        }
        if algorithms.is_empty() || jwk["use"].as_str().is_some_and(|purpose| purpose != "sig") {
            return Ok(None);
        }

        let jwk = Jwk::deserialize(jwk).map_err(|_| "a field of the key has the wrong type")?;
        let public = DecodingKey::from_jwk(&jwk)
            .map_err(|_| "a part of the key is missing, or is not base64url without padding")?;
        Self { public, algorithms, id: jwk.common.key_id }.validated().map(Some)
    }

    /// Refuses a key that could verify no signature. The library would notice that only at a login.
    fn validated(self) -> Result<Self, &'static str> {
        let is_point = |point: &[u8], length: usize| point.len() == 2 * length + 1 && point[0] == 4;
        match self.public.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => Ok(Self { public: rsa_key(n, e)?, ..self }),
            DecodingKeyKind::SecretOrDer(key) => match self.algorithms[..] {
                [ES256] if !is_point(key, 32) => Err("not an uncompressed point of P-256"),
                [ES384] if !is_point(key, 48) => Err("not an uncompressed point of P-384"),
                [EdDSA] if key.len() != 32 => Err("an Ed25519 key must have 32 bytes"),
                _ => Ok(self),
            },
        }
    }

    /// Whether the key is suitable for this algorithm and this `kid`.
    pub fn is_for(&self, algorithm: Algorithm, id: Option<&str>) -> bool {
        let fits_id = id.is_none() || self.id.is_none() || self.id.as_deref() == id;
        fits_id && self.algorithms.contains(&algorithm)
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        let numbers = |key: &Self| Jwk::from_decoding_key(&key.public, None).ok();
        self.id == other.id && self.algorithms == other.algorithms && numbers(self) == numbers(other)
    }
}

impl Eq for Key {}

/// Validates the numbers of an RSA key. Removes their leading zeros, which DER and some issuers add and aws-lc refuses.
fn rsa_key(modulus: &[u8], exponent: &[u8]) -> Result<DecodingKey, &'static str> {
    let [modulus, exponent] = [modulus, exponent].map(|number| {
        let zeros = number.iter().take_while(|byte| **byte == 0).count();
        &number[zeros..]
    });
    let bits = modulus.len() * 8 - modulus.first().map_or(0, |first| first.leading_zeros() as usize);
    if !RSA_BITS.contains(&bits) {
        return Err("its modulus must have 2048 to 8192 bits");
    }

    let is_odd = |number: &[u8]| number.last().is_some_and(|last| last % 2 == 1);
    if !is_odd(modulus) || !is_odd(exponent) || exponent.len() > 4 || exponent == [1] {
        return Err("invalid RSA key");
    }
    Ok(DecodingKey::from_rsa_raw_components(modulus, exponent))
}
