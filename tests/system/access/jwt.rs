//! An issuer of JWTs, signed with Ed25519.

use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::{
    rand::SystemRandom,
    signature::{Ed25519KeyPair, KeyPair},
};
use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD},
};
use serde_json::{Value, json};

/// The DER prefix of an Ed25519 public key (RFC 8410, section 4).
const WRAPPING: [u8; 12] = [0x30, 0x2a, 0x30, 0x05, 0x06, 0x03, 0x2b, 0x65, 0x70, 0x03, 0x21, 0x00];

pub fn key() -> Ed25519KeyPair {
    let document = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
    Ed25519KeyPair::from_pkcs8(document.as_ref()).unwrap()
}

pub fn pem(key: &Ed25519KeyPair) -> String {
    let wrapped = [&WRAPPING, key.public_key().as_ref()].concat();
    format!("-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----\n", BASE64_STANDARD.encode(wrapped))
}

/// Base64url without padding (RFC 7515, section 2).
fn part(bytes: &[u8]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// The JSON Web Key Set of an issuer (RFC 7517, section 5; RFC 8037, section 2).
pub fn key_set(keys: &[(&str, &Ed25519KeyPair)]) -> String {
    let keys = keys.iter().map(|(id, key)| {
        json!({"kty": "OKP", "crv": "Ed25519", "use": "sig", "kid": id, "x": part(key.public_key().as_ref())})
    });
    json!({"keys": keys.collect::<Vec<_>>()}).to_string()
}

pub fn jwt(key: &Ed25519KeyPair, name: &str) -> String {
    jwt_with(key, &json!({"alg": "EdDSA", "typ": "JWT"}), name)
}

/// Signs a JWT for `name` that is valid for ten minutes.
pub fn jwt_with(key: &Ed25519KeyPair, header: &Value, name: &str) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let claims = json!({"iss": "https://ci.test", "sub": name, "iat": now, "exp": now + 600});
    let message = format!("{}.{}", part(header.to_string().as_bytes()), part(claims.to_string().as_bytes()));
    format!("{message}.{}", part(key.sign(message.as_bytes()).as_ref()))
}
