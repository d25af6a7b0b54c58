//! The key of a root. A given one may be in SEC 1, PKCS #1 or PKCS #8.

use lictor_mesh::ca::CaError;
use lictor_registry::model::Secret;
use rcgen::{KeyPair, PublicKeyData, SignatureAlgorithm};
use rustls_pki_types::{PrivateKeyDer, pem::PemObject};
use x509_parser::{prelude::FromDer, public_key::RSAPublicKey};

/// Above the text of the largest key.
const MAX_PEM_BYTES: usize = 16 << 10;
/// Above an elliptic key that names its curve, and below one that spells out the curve's parameters.
const MAX_EC_BYTES: usize = 200;
const RSA_BITS: [u32; 3] = [2048, 3072, 4096];
const MIN_RSA_EXPONENT: u64 = 65537;

pub(super) struct SigningKey {
    pub pem: Secret,
    /// As in Consul's API: `ec` or `rsa`.
    pub kind: &'static str,
    pub bits: u32,
    pair: KeyPair,
}

impl SigningKey {
    /// A new key on P-256.
    pub fn generate() -> Result<Self, CaError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .map_err(|error| CaError::Unavailable(format!("cannot make a key: {error}")))?;
        Self::parse(&Secret::new(key.serialize_pem()))
    }

    /// The error does not quote the text.
    pub fn parse(pem: &Secret) -> Result<Self, CaError> {
        let remedy =
            "give an unencrypted key in PEM: P-256 or P-384 with its public key, or RSA with 2048, 3072 or 4096 bits";
        Self::read(pem).ok_or_else(|| CaError::Invalid(format!("the private key cannot be used ({remedy})")))
    }

    /// Takes only the usual forms.
    // COMPAT(0.5.0): its servers read no others, and would replace the root. Delete `is_usual_ec`.
    fn read(pem: &Secret) -> Option<Self> {
        let text = pem.text().filter(|text| text.len() <= MAX_PEM_BYTES)?;
        let der = PrivateKeyDer::from_pem_slice(text.as_bytes()).ok()?;
        let pair = KeyPair::try_from(&der).ok()?;
        let is_usual_ec = der.secret_der().len() <= MAX_EC_BYTES && der.secret_der().ends_with(pair.der_bytes());

        let (kind, bits) = if pair.is_compatible(&rcgen::PKCS_ECDSA_P256_SHA256) && is_usual_ec {
            ("ec", 256)
        } else if pair.is_compatible(&rcgen::PKCS_ECDSA_P384_SHA384) && is_usual_ec {
            ("ec", 384)
        } else {
            ("rsa", rsa_bits(pair.der_bytes())?)
        };
        Some(Self { pem: pem.clone(), kind, bits, pair })
    }

    pub fn is_same_as(&self, other: &Self) -> bool {
        self.der_bytes() == other.der_bytes()
    }
}

/// The size of a usual RSA key. Some generators make a modulus with one bit less.
fn rsa_bits(public: &[u8]) -> Option<u32> {
    let (_, key) = RSAPublicKey::from_der(public).ok()?;
    if key.try_exponent().ok()? < MIN_RSA_EXPONENT {
        return None;
    }
    let bytes = key.modulus.trim_prefix(&[0]).len();
    RSA_BITS.into_iter().find(|&bits| bits as usize == 8 * bytes)
}

impl PublicKeyData for SigningKey {
    fn der_bytes(&self) -> &[u8] {
        self.pair.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.pair.algorithm()
    }
}

impl rcgen::SigningKey for SigningKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.pair.sign(message)
    }
}
