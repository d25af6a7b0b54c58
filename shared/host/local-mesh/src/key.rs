//! The key of a leaf, on P-256. It never leaves this host, except to a caller with the permission.

use aws_lc_rs::{
    encoding::{AsDer, EcPrivateKeyRfc5915Der},
    error::Unspecified,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair},
};
use pem::{EncodeConfig, LineEnding, Pem};

pub(crate) struct NewKey {
    /// An uncompressed point.
    pub public: Vec<u8>,
    /// PEM of SEC 1, as Consul's clients expect it.
    pub private: String,
}

pub(crate) fn generate() -> Result<NewKey, Unspecified> {
    let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_ASN1_SIGNING)?;
    let der: EcPrivateKeyRfc5915Der<'_> = pair.private_key().as_der()?;
    let block = Pem::new("EC PRIVATE KEY", der.as_ref());
    let private = pem::encode_config(&block, EncodeConfig::new().set_line_ending(LineEnding::LF));
    Ok(NewKey { public: pair.public_key().as_ref().to_vec(), private })
}

#[cfg(test)]
mod tests {
    use rustls_pki_types::{PrivateKeyDer, pem::PemObject};

    #[test]
    fn a_tls_library_reads_the_key() {
        let key = super::generate().unwrap();
        let der = PrivateKeyDer::from_pem_slice(key.private.as_bytes()).unwrap();
        assert!(matches!(der, PrivateKeyDer::Sec1(_)));
        // With the curve's name, without which Go and Envoy refuse it, and with the public key.
        assert_eq!(der.secret_der().len(), 121);
        let parsed = rustls::crypto::aws_lc_rs::sign::any_supported_type(&der).unwrap();
        assert!(parsed.public_key().unwrap().ends_with(&key.public));
    }
}
