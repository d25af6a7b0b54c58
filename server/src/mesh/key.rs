//! The key of a root. A given one may be in SEC 1, PKCS #1 or PKCS #8.

use lictor_mesh::ca::CaError;
use lictor_registry::model::Secret;
use rcgen::{KeyPair, PublicKeyData, SignatureAlgorithm};
use rustls_pki_types::{PrivateKeyDer, pem::PemObject};
use x509_parser::{prelude::FromDer, public_key::RSAPublicKey};

/// Above the text of the largest key.
const MAX_PEM_BYTES: usize = 16 << 10;
/// The sizes with which the servers of every release can sign.
const RSA_BITS: [u32; 3] = [2048, 3072, 4096];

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
        let remedy = "give an unencrypted key in PEM: P-256, P-384, or RSA with 2048, 3072 or 4096 bits";
        Self::read(pem).ok_or_else(|| CaError::Invalid(format!("the private key cannot be used ({remedy})")))
    }

    fn read(pem: &Secret) -> Option<Self> {
        let text = pem.text().filter(|text| text.len() <= MAX_PEM_BYTES)?;
        let pair = KeyPair::try_from(&PrivateKeyDer::from_pem_slice(text.as_bytes()).ok()?).ok()?;

        // Every TLS library verifies the signatures of these.
        let (kind, bits) = if pair.is_compatible(&rcgen::PKCS_ECDSA_P256_SHA256) {
            ("ec", 256)
        } else if pair.is_compatible(&rcgen::PKCS_ECDSA_P384_SHA384) {
            ("ec", 384)
        } else {
            let (_, public) = RSAPublicKey::from_der(pair.der_bytes()).ok()?;
            ("rsa", RSA_BITS.into_iter().find(|&bits| bits as usize == public.key_size())?)
        };
        Some(Self { pem: pem.clone(), kind, bits, pair })
    }

    pub fn is_same_as(&self, other: &Self) -> bool {
        self.der_bytes() == other.der_bytes()
    }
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
