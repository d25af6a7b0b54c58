//! Login: exchanges the credential of an external issuer for a token of this registry.
//!
//! `method` parses the configuration of an auth method, which authenticates a client and returns its [`Identity`]:
//!
//! - `jwt`: validates a JWT. `key_source` locates the keys, `key_set` and `key` parse them,
//!   `signature` verifies the signature, `claims` validates and maps the claims.
//! - `kubernetes`: has the requests by which a Kubernetes API server verifies the token of a service account.
//!
//! `rule` applies the binding rules to an identity to determine the permissions, and `interpolation` renders the names
//! in them.
//!
//! `introduction` decides which JWTs introduce nodes that request their settings from the servers.
//!
//! This module makes no network requests: `http::login` fetches keys, sends the requests to API servers and has the
//! endpoints. No JWT causes a panic, and nothing in it is trusted before the signature is verified, except the choice
//! of the key.
//!
//! Sources: RFC 7515 (signatures), 7517 (keys), 7518 (algorithms), 7519 (claims), 8037 (Ed25519), 8725 (security
//! considerations); OpenID Connect Discovery 1.0; Kubernetes' API reference, "TokenReview" and "ServiceAccount";
//! Consul's documentation, "JWT Auth Method", "Kubernetes Auth Method", "OIDC and JWT claim processing", "Binding
//! Rules".

mod claims;
mod endpoint;
mod identity;
mod interpolation;
mod introduction;
mod jwt;
mod key;
mod key_set;
mod key_source;
mod kubernetes;
mod method;
mod rule;
mod signature;
#[cfg(test)]
pub(crate) mod tests;

pub use self::{
    endpoint::Endpoint,
    identity::{Claims, Identity},
    introduction::Introductions,
    jwt::Jwt,
    key_set::{KeySet, KeySetError},
    key_source::{DiscoveryError, KeySource, discovered_keys},
    kubernetes::{Kubernetes, ServiceAccount},
    method::{JWT, KUBERNETES, Method, MethodError},
    rule::{RuleError, check_rule, grants},
};

/// Why a login failed. `Display` is for the operator's log, never for the client, and contains no secrets of the JWT.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginError {
    /// The auth method's configuration is invalid, perhaps only for this version.
    #[error(transparent)]
    Method(#[from] MethodError),
    /// The token is not a valid JWT.
    #[error("not a JWT: {0}")]
    Form(&'static str),
    /// The header is malformed, or has an algorithm such as `none` or ES512.
    #[error("the header of the JWT is invalid or not supported: {0:?}")]
    Header(String),
    /// The auth method does not accept the signature algorithm.
    #[error("algorithm \"{0:?}\" is not allowed by the method (JWTSupportedAlgs)")]
    Algorithm(jsonwebtoken::Algorithm),
    /// The auth method has no matching key.
    #[error("no key of the method matches its algorithm and \"kid\"")]
    NoKey,
    #[error("the signature does not match any key of the method")]
    Signature,
    #[error("claim {claim:?} {problem}")]
    Claim {
        /// The claim's name, as in the auth method's configuration or RFC 7519.
        claim: String,
        problem: &'static str,
    },
    /// The Kubernetes API server rejected the token, with its reason.
    #[error("the Kubernetes API server rejected the token: {0}")]
    Review(String),
    /// The issuer's keys could not be fetched, or the Kubernetes API server did not answer.
    #[error("the issuer is not available: {0}")]
    Unavailable(String),
    /// The auth method was changed or deleted during the login.
    #[error("the auth method was changed during the login")]
    Changed,
    /// The token has no time claims.
    #[error("one of the claims \"exp\", \"nbf\" or \"iat\" is required")]
    Timeless,
    #[error("token expired {0} s ago")]
    Expired(i64),
    #[error("token is not valid for another {0} s")]
    Early(i64),
    /// A binding rule matches but gives an invalid name.
    #[error("binding rule {rule}: {problem}")]
    Name { rule: uuid::Uuid, problem: String },
    /// The binding rules give more permissions than one token may have.
    #[error("the binding rules grant more than {0} roles and identities")]
    TooMany(usize),
    /// The name of the node to introduce cannot have a token.
    #[error("the node's name must consist of letters, digits, dashes and underscores")]
    NodeName,
    #[error("the claim assertion {0:?} does not hold")]
    Assertion(smol_str::SmolStr),
    /// No binding rule matches, or only rules whose role does not exist.
    #[error("no binding rule of the method matches")]
    NoRule,
}

impl LoginError {
    /// Whether other keys of the issuer could change the result.
    pub fn depends_on_keys(&self) -> bool {
        matches!(self, Self::NoKey | Self::Signature)
    }

    fn claim(claim: &str, problem: &'static str) -> Self {
        Self::Claim { claim: claim.into(), problem }
    }
}
