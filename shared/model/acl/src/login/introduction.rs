//! Introductions: JWTs by which servers decide which nodes may join (`auto_config.authorization` in Consul).
//!
//! A JWT is validated like that of a login. In addition, all claim assertions must hold. These are `?filter=`
//! expressions over the mapped claims, in which `${node}` stands for the name of the node that asks.

use lictor_filter::FilterError;
use lictor_registry::fields::{Fields, Strictness};
use serde_json::Value;
use smol_str::SmolStr;

use super::{
    Identity, Jwt, LoginError, MethodError,
    interpolation::{InterpolationError, interpolate},
    rule::selector,
};
use crate::is_node_identity_name;

/// Limit on the number of assertions.
const MAX_ASSERTIONS: usize = 64;
/// A name with which assertions are checked before any node asks.
const SAMPLE: &str = "node-1";

/// Which introductions are accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Introductions {
    jwt: Jwt,
    assertions: Vec<SmolStr>,
}

impl Introductions {
    /// Parses the configuration: the fields of an auth method of type `jwt`, and `claim_assertions`.
    pub fn parse(config: &Value) -> Result<Self, MethodError> {
        let mut fields = Fields::of(config, Strictness::File)?;
        let assertions = fields.texts("claimassertions")?;
        // Has no effect in Consul either.
        fields.ignore(&["allowreuse"]);
        let introductions = Self { jwt: Jwt::read(fields)?, assertions };
        if introductions.assertions.len() > MAX_ASSERTIONS {
            return Err(MethodError::Config(format!("claim_assertions: more than {MAX_ASSERTIONS} items")));
        }

        let sample = introductions.jwt.sample();
        for assertion in &introductions.assertions {
            holds(assertion, &sample, SAMPLE)
                .map_err(|problem| MethodError::Config(format!("claim_assertions: {problem}")))?;
        }
        Ok(introductions)
    }

    /// How the JWTs are validated.
    pub fn jwt(&self) -> &Jwt {
        &self.jwt
    }

    /// Checks whether the owner of a valid JWT may introduce this node.
    pub fn check(&self, identity: &Identity, node: &str) -> Result<(), LoginError> {
        // The name becomes part of expressions and of a token's permissions.
        if !is_node_identity_name(&node.to_lowercase()) {
            return Err(LoginError::NodeName);
        }
        for assertion in &self.assertions {
            if !holds(assertion, identity, node).is_ok_and(|holds| holds) {
                return Err(LoginError::Assertion(assertion.clone()));
            }
        }
        Ok(())
    }
}

/// Why an assertion cannot be evaluated.
#[derive(Debug, thiserror::Error)]
enum AssertionError {
    #[error(transparent)]
    Interpolation(#[from] InterpolationError),
    #[error("{assertion:?}: {error}")]
    Filter { assertion: String, error: FilterError },
}

/// Whether an assertion holds for this node.
fn holds(assertion: &str, identity: &Identity, node: &str) -> Result<bool, AssertionError> {
    let value = |variable: &str| match variable {
        "node" => Some(node.to_owned()),
        // Enterprise editions of Consul have these.
        "segment" | "partition" => Some(String::new()),
        _ => None,
    };
    let expression = interpolate(assertion, value, "is unknown (only ${node} is available)")?;
    let selector = selector(&expression, identity)
        .map_err(|error| AssertionError::Filter { assertion: assertion.into(), error })?;
    Ok(selector.matches(&identity.row()))
}
