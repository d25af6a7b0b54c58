//! Where the public keys of an auth method come from: its configuration, a URL, or OpenID Connect Discovery.

use lictor_net::outbound::{HttpUrl, UrlError};
use lictor_registry::fields::Fields;
use serde_json::Value;
use smol_str::SmolStr;

use super::{
    Endpoint, MethodError,
    key::Key,
    key_set::{KeySet, MAX_KEYS, listed},
};

/// The path of the discovery document below the issuer's URL (OpenID Connect Discovery 1.0, section 4).
const DOCUMENT: &str = "/.well-known/openid-configuration";

/// The source of an auth method's keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// The configuration contains the keys.
    Fixed(KeySet),
    /// A JSON Web Key Set at this URL.
    Url(Endpoint),
    /// A JSON Web Key Set whose URL is in the issuer's discovery document.
    Discovery {
        /// The discovery document.
        document: Endpoint,
        /// The issuer's identifier: `OIDCDiscoveryURL` as written.
        issuer: SmolStr,
    },
}

impl KeySource {
    /// Reads the source from an auth method's configuration, which must have exactly one.
    pub(super) fn parse(fields: &mut Fields<'_>) -> Result<Self, MethodError> {
        let url = fields.text("jwksurl")?;
        let url_authorities = fields.text("jwkscacert")?;
        // Every connection names its server.
        fields.flag("jwksusesni")?;
        let issuer = fields.text("oidcdiscoveryurl")?;
        let issuer_authorities = fields.text("oidcdiscoverycacert")?;
        let fixed = fixed(fields)?;

        for (url, authorities, keys) in [
            (&url, &url_authorities, ["JWKSURL", "JWKSCACert"]),
            (&issuer, &issuer_authorities, ["OIDCDiscoveryURL", "OIDCDiscoveryCACert"]),
        ] {
            if url.is_empty() && !authorities.is_empty() {
                return invalid(format!("{} has no effect without {}", keys[1], keys[0]));
            }
        }

        match (fixed.is_empty(), url.is_empty(), issuer.is_empty()) {
            (false, true, true) => Ok(Self::Fixed(KeySet::new(fixed))),
            (true, false, true) => Endpoint::parse(["JWKSURL", "JWKSCACert"], &url, url_authorities).map(Self::Url),
            (true, true, false) => {
                let document = format!("{}{DOCUMENT}", issuer.trim_end_matches('/'));
                let keys = ["OIDCDiscoveryURL", "OIDCDiscoveryCACert"];
                Ok(Self::Discovery { document: Endpoint::parse(keys, &document, issuer_authorities)?, issuer })
            }
            (true, true, true) => invalid(
                "no key to verify signatures (set JWTValidationPubKeys, JWKS, JWKSURL or OIDCDiscoveryURL)".into(),
            ),
            _ => invalid(
                "more than one source of keys (set one of JWTValidationPubKeys, JWKS, JWKSURL and OIDCDiscoveryURL)"
                    .into(),
            ),
        }
    }

    /// The first address to request; `None` if the configuration contains the keys.
    pub fn endpoint(&self) -> Option<&Endpoint> {
        match self {
            Self::Fixed(_) => None,
            Self::Url(endpoint) | Self::Discovery { document: endpoint, .. } => Some(endpoint),
        }
    }
}

/// Why a discovery document gives no URL of a key set.
#[derive(Debug, thiserror::Error)]
pub enum DiscoveryError {
    #[error("not a discovery document: {0}")]
    Json(serde_json::Error),
    #[error("the issuer in the document is {found:?}, not {expected:?} (OIDCDiscoveryURL)")]
    WrongIssuer { found: String, expected: String },
    #[error("jwks_uri: {0}")]
    Url(UrlError),
}

/// Extracts the URL of the key set from a discovery document, which must be for this issuer (section 4.3).
pub fn discovered_keys(document: &[u8], issuer: &str) -> Result<HttpUrl, DiscoveryError> {
    let document: Value = serde_json::from_slice(document).map_err(DiscoveryError::Json)?;
    let text = |key: &str| document.get(key).and_then(Value::as_str).unwrap_or_default();
    if text("issuer") != issuer {
        return Err(DiscoveryError::WrongIssuer { found: text("issuer").into(), expected: issuer.into() });
    }
    HttpUrl::parse(text("jwks_uri")).map_err(DiscoveryError::Url)
}

/// The keys in the configuration.
fn fixed(fields: &mut Fields<'_>) -> Result<Vec<Key>, MethodError> {
    let pems = fields.texts("jwtvalidationpubkeys")?;
    let set = fields.take("jwks");
    let mut keys = Vec::new();
    for (number, pem) in pems.iter().take(MAX_KEYS + 1).enumerate() {
        let key = Key::of_pem(pem)
            .map_err(|problem| MethodError::Config(format!("JWTValidationPubKeys[{number}]: {problem}")))?;
        keys.push(key);
    }

    if let Some((written, set)) = set {
        let list = listed(set).map_err(|problem| MethodError::Config(format!("{written}: {problem}")))?;
        for (number, jwk) in list.iter().take(MAX_KEYS + 1).enumerate() {
            let key = Key::of_set(jwk)
                .map_err(|problem| MethodError::Config(format!("{written}: keys[{number}]: {problem}")))?;
            keys.extend(key);
        }
        if list.len() > MAX_KEYS {
            return invalid(format!("{written}: more than {MAX_KEYS} keys"));
        }
    }

    if keys.len() > MAX_KEYS { invalid(format!("more than {MAX_KEYS} keys")) } else { Ok(keys) }
}

fn invalid<T>(problem: String) -> Result<T, MethodError> {
    Err(MethodError::Config(problem))
}
