//! An auth method's type and configuration.
//!
//! The registry stores the configuration as written; it is parsed when it is written and at each login. Its keys are
//! those of Consul's documentation, in any letter case.

use lictor_registry::fields::DefinitionError;

use super::{Identity, Jwt, Kubernetes};

/// The type of auth methods that verify a JWT with the issuer's public keys.
pub const JWT: &str = "jwt";
/// The type of auth methods whose tokens a Kubernetes API server verifies.
pub const KUBERNETES: &str = "kubernetes";

/// Why an auth method is invalid. `Display` gives the message that clients see.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MethodError {
    #[error("Invalid Auth Method: Type should be one of: [{JWT} {KUBERNETES}]")]
    Type,
    #[error("Invalid Auth Method: Config: {0}")]
    Config(String),
}

impl From<DefinitionError> for MethodError {
    fn from(error: DefinitionError) -> Self {
        Self::Config(error.explain())
    }
}

/// An auth method, which authenticates clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Method {
    /// Clients present a JWT.
    Jwt(Jwt),
    /// Clients present the token of a Kubernetes service account.
    Kubernetes(Kubernetes),
}

impl Method {
    /// Parses the configuration, a JSON object, of an auth method of type `kind`.
    pub fn parse(kind: &str, config: &str) -> Result<Self, MethodError> {
        match kind {
            JWT => Jwt::parse(config).map(Self::Jwt),
            KUBERNETES => Kubernetes::parse(config).map(Self::Kubernetes),
            _ => Err(MethodError::Type),
        }
    }

    /// An identity with all values that the auth method provides, each `x`, for testing binding rules.
    pub(super) fn sample(&self) -> Identity {
        match self {
            Self::Jwt(jwt) => jwt.sample(),
            Self::Kubernetes(_) => Identity::ServiceAccount(super::ServiceAccount::sample()),
        }
    }
}
