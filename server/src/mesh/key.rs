//! The key of a root. A given one may be in SEC 1, PKCS #1 or PKCS #8, which rustls reads and rcgen does not.

use lictor_mesh::ca::CaError;
use lictor_registry::model::Secret;
use rcgen::{KeyPair, PublicKeyData, SignatureAlgorithm, SubjectPublicKeyInfo};
use rustls::{SignatureScheme, crypto::ring::sign::any_supported_type, sign::Signer};
use rustls_pki_types::{PrivateKeyDer, pem::PemObject};

/// Above the text of an RSA key with 4,096 bits, the largest that `ring` takes.
const MAX_PEM_BYTES: usize = 16 << 10;
/// The signatures that every TLS library verifies.
const SCHEMES: [SignatureScheme; 3] =
    [SignatureScheme::ECDSA_NISTP256_SHA256, SignatureScheme::ECDSA_NISTP384_SHA384, SignatureScheme::RSA_PKCS1_SHA256];

pub(super) struct SigningKey {
    pub pem: Secret,
    /// As in Consul's API: `ec` or `rsa`.
    pub kind: &'static str,
    pub bits: u32,
    public: SubjectPublicKeyInfo,
    algorithm: &'static SignatureAlgorithm,
    signer: Box<dyn Signer>,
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
        let remedy = "give an unencrypted key in PEM: P-256, P-384, or RSA with 2048 to 4096 bits";
        Self::read(pem).ok_or_else(|| CaError::Invalid(format!("the private key cannot be used ({remedy})")))
    }

    fn read(pem: &Secret) -> Option<Self> {
        let text = pem.text().filter(|text| text.len() <= MAX_PEM_BYTES)?;
        let key = any_supported_type(&PrivateKeyDer::from_pem_slice(text.as_bytes()).ok()?).ok()?;
        let public = SubjectPublicKeyInfo::from_der(&key.public_key()?).ok()?;
        let signer = key.choose_scheme(&SCHEMES)?;

        let (kind, bits, algorithm) = match signer.scheme() {
            SignatureScheme::ECDSA_NISTP256_SHA256 => ("ec", 256, &rcgen::PKCS_ECDSA_P256_SHA256),
            SignatureScheme::ECDSA_NISTP384_SHA384 => ("ec", 384, &rcgen::PKCS_ECDSA_P384_SHA384),
            // `ring` takes only multiples of 512 bits, and the encoding adds fewer than 64 bytes to the modulus.
            _ => ("rsa", u32::try_from(public.der_bytes().len() / 64 * 512).ok()?, &rcgen::PKCS_RSA_SHA256),
        };
        Some(Self { pem: pem.clone(), kind, bits, public, algorithm, signer })
    }

    pub fn is_same_as(&self, other: &Self) -> bool {
        self.der_bytes() == other.der_bytes()
    }
}

impl PublicKeyData for SigningKey {
    fn der_bytes(&self) -> &[u8] {
        self.public.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.algorithm
    }
}

impl rcgen::SigningKey for SigningKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RingUnspecified)
    }
}
