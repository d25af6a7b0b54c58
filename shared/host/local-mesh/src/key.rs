//! The key of a leaf, on P-256. It never leaves this host, except to a caller with the permission.

use base64::{Engine, prelude::BASE64_STANDARD};
use ring::{
    error::Unspecified,
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair},
};

/// In `ECPrivateKey` of RFC 5915: the version, and the head of the private scalar.
const SCALAR_HEAD: [u8; 5] = [2, 1, 1, 4, 32];
/// What follows the scalar: the curve's name, and the head of the public point.
const POINT_HEAD: [u8; 17] = [0xa0, 10, 6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7, 0xa1, 68, 3, 66, 0];
const SEQUENCE_HEAD: [u8; 2] = [0x30, 119];
const PEM_LINE_BYTES: usize = 48;

pub(crate) struct NewKey {
    /// An uncompressed point.
    pub public: Vec<u8>,
    /// PEM of SEC 1, as Consul's clients expect it. `ring` writes only PKCS #8.
    pub private: String,
}

pub(crate) fn generate() -> Result<NewKey, Unspecified> {
    let random = SystemRandom::new();
    let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &random)?;
    let pkcs8 = pkcs8.as_ref();
    let public =
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, pkcs8, &random)?.public_key().as_ref().to_vec();

    let start = pkcs8.windows(SCALAR_HEAD.len()).position(|bytes| bytes == SCALAR_HEAD).ok_or(Unspecified)?;
    let scalar = pkcs8.get(start..start + SCALAR_HEAD.len() + 32).ok_or(Unspecified)?;
    let der = [&SEQUENCE_HEAD, scalar, &POINT_HEAD, &public].concat();

    let lines: Vec<String> = der.chunks(PEM_LINE_BYTES).map(|line| BASE64_STANDARD.encode(line)).collect();
    let private = format!("-----BEGIN EC PRIVATE KEY-----\n{}\n-----END EC PRIVATE KEY-----\n", lines.join("\n"));
    Ok(NewKey { public, private })
}

#[cfg(test)]
mod tests {
    use rustls_pki_types::{PrivateKeyDer, pem::PemObject};

    #[test]
    fn a_tls_library_reads_the_key() {
        let key = super::generate().unwrap();
        let der = PrivateKeyDer::from_pem_slice(key.private.as_bytes()).unwrap();
        assert!(matches!(der, PrivateKeyDer::Sec1(_)));
        let parsed = rustls::crypto::ring::sign::any_supported_type(&der).unwrap();
        assert!(parsed.public_key().unwrap().ends_with(&key.public));
    }
}
