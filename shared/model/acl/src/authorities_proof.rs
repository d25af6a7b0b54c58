//! Lets a server prove its CAs to a host that trusts none of them, by the secret of that host's token.

use aws_lc_rs::hmac;

/// Separates this use of a secret from any other.
const PROOF_PURPOSE: &[u8] = b"lictor: CAs of the servers";

/// An HMAC of the CAs.
pub struct AuthoritiesProof {
    key: hmac::Key,
    message: Vec<u8>,
}

impl AuthoritiesProof {
    pub const NONCE_BYTES: usize = 16;

    /// The host chooses `nonce`, so that an attacker cannot replay the proof of a removed CA.
    pub fn new(secret: &str, nonce: &[u8], authorities: &[impl AsRef<[u8]>]) -> Self {
        let mut message = PROOF_PURPOSE.to_vec();
        for part in std::iter::once(nonce).chain(authorities.iter().map(AsRef::as_ref)) {
            message.extend((part.len() as u64).to_be_bytes());
            message.extend(part);
        }
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), message }
    }

    pub fn sign(&self) -> Vec<u8> {
        hmac::sign(&self.key, &self.message).as_ref().to_vec()
    }

    pub fn accepts(&self, signature: &[u8]) -> bool {
        hmac::verify(&self.key, &self.message, signature).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proof_fits_one_secret_one_request_and_one_list() {
        let signature = AuthoritiesProof::new("secret", b"1", &["a", "b"]).sign();
        let cases: [(&str, &[u8], &[&str], bool); 5] = [
            ("secret", b"1", &["a", "b"], true),
            ("other", b"1", &["a", "b"], false),
            ("secret", b"2", &["a", "b"], false),
            ("secret", b"1", &["ab"], false),
            ("secret", b"1a", &["b"], false),
        ];
        for (secret, nonce, authorities, expected) in cases {
            assert_eq!(AuthoritiesProof::new(secret, nonce, authorities).accepts(&signature), expected);
        }
    }
}
