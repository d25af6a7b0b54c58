//! The configuration of an auth method of type `jwt`: which tokens are valid, and which claims are extracted. Besides
//! the keys of Consul's documentation, it may have Lictor's own `JWKS`, which contains a JSON Web Key Set.

use std::time::Duration;

use jsonwebtoken::Algorithm;
use lictor_base::{duration, time::Time};
use lictor_registry::fields::{Fields, Strictness, fold};
use serde_json::Value;
use smol_str::SmolStr;

use super::{
    Claims, Identity, LoginError, MethodError, claims, key::ALGORITHMS, key_set::KeySet, key_source::KeySource,
    signature,
};

/// Limit on the number of mapped claims, and of audiences.
const MAX_MAPPINGS: usize = 64;
/// Length limit in bytes of a claim's name and of the name it is mapped to.
const MAX_NAME_BYTES: usize = 128;
/// The default leeways, as in Consul's documentation.
const DEFAULTS: Leeways = Leeways { expiration: 150, not_before: 150, clock_skew: 60 };

/// Leeways for the time claims, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leeways {
    pub expiration: i64,
    pub not_before: i64,
    pub clock_skew: i64,
}

/// A claim with its name in binding rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mapping {
    /// The claim's name or JSON pointer (RFC 6901).
    pub claim: String,
    pub name: SmolStr,
}

/// The configuration of an auth method of type `jwt`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jwt {
    source: KeySource,
    algorithms: Vec<Algorithm>,
    /// The expected issuer; empty: any.
    issuer: SmolStr,
    audiences: Vec<String>,
    values: Vec<Mapping>,
    lists: Vec<Mapping>,
    leeways: Leeways,
}

impl Jwt {
    /// Parses the configuration, a JSON object.
    pub fn parse(config: &str) -> Result<Self, MethodError> {
        let config: Value = serde_json::from_str(config).map_err(|error| MethodError::Config(error.to_string()))?;
        Self::read(Fields::of(&config, Strictness::File)?)
    }

    /// Reads the fields of the configuration.
    pub(super) fn read(mut fields: Fields<'_>) -> Result<Self, MethodError> {
        let bound_issuer = fields.text("boundissuer")?;
        let source = KeySource::parse(&mut fields)?;
        let method = Self {
            // As in Consul, a discovered issuer takes precedence.
            issuer: match &source {
                KeySource::Discovery { issuer, .. } => issuer.clone(),
                KeySource::Fixed(_) | KeySource::Url(_) => bound_issuer,
            },
            source,
            algorithms: algorithms(&fields.texts("jwtsupportedalgs")?)?,
            audiences: fields.texts("boundaudiences")?.into_iter().map(String::from).collect(),
            values: mappings(&mut fields, "ClaimMappings")?,
            lists: mappings(&mut fields, "ListClaimMappings")?,
            leeways: Leeways {
                expiration: leeway(&mut fields, "expirationleeway", DEFAULTS.expiration)?,
                not_before: leeway(&mut fields, "notbeforeleeway", DEFAULTS.not_before)?,
                clock_skew: leeway(&mut fields, "clockskewleeway", DEFAULTS.clock_skew)?,
            },
        };

        // In Consul this enables debug logging, which has no counterpart here.
        fields.ignore(&["verboseoidclogging"]);
        fields.finish()?;
        if method.audiences.len() > MAX_MAPPINGS {
            return Err(MethodError::Config(format!("BoundAudiences: more than {MAX_MAPPINGS} items")));
        }
        Ok(method)
    }

    /// Where the keys come from.
    pub fn source(&self) -> &KeySource {
        &self.source
    }

    /// Validates a JWT at this time and returns its identity. `published` are the issuer's keys; they are not used if
    /// the configuration contains the keys.
    pub fn identify(&self, token: &str, published: &KeySet, now: Time) -> Result<Identity, LoginError> {
        let keys = if let KeySource::Fixed(keys) = &self.source { keys } else { published };
        let claims = signature::verified(token, keys.keys(), &self.algorithms)?;
        claims::check_time(&claims, self.leeways, now.seconds())?;
        claims::check_issuer(&claims, &self.issuer)?;
        // Tokens of OpenID Connect always have an audience. As in Consul, it need not be configured for them.
        if !(self.audiences.is_empty() && matches!(self.source, KeySource::Discovery { .. })) {
            claims::check_audience(&claims, &self.audiences)?;
        }
        claims::mapped(&claims, &self.values, &self.lists).map(Identity::Claims)
    }

    /// An identity with all mapped claims, each `x`.
    pub(super) fn sample(&self) -> Identity {
        let names = |mappings: &[Mapping]| mappings.iter().map(|mapping| mapping.name.clone()).collect::<Vec<_>>();
        Identity::Claims(Claims {
            values: names(&self.values).into_iter().map(|name| (name, Some("x".into()))).collect(),
            lists: names(&self.lists).into_iter().map(|name| (name, vec!["x".into()])).collect(),
        })
    }
}

fn algorithms(names: &[SmolStr]) -> Result<Vec<Algorithm>, MethodError> {
    if names.is_empty() {
        // A key accepts only the algorithms for its type (`Key::is_for`).
        return Ok(ALGORITHMS.into());
    }

    let parse = |name: &SmolStr| {
        name.parse().ok().filter(|algorithm| ALGORITHMS.contains(algorithm)).ok_or_else(|| {
            let supported = ALGORITHMS.map(|algorithm| format!("{algorithm:?}")).join(", ");
            MethodError::Config(format!("JWTSupportedAlgs: unknown algorithm {name:?} (supported: {supported})"))
        })
    };
    names.iter().map(parse).collect()
}

fn mappings(fields: &mut Fields<'_>, key: &str) -> Result<Vec<Mapping>, MethodError> {
    let invalid = |problem: String| Err(MethodError::Config(format!("{key}: {problem}")));
    let mut mappings: Vec<Mapping> = Vec::new();
    for (claim, name) in fields.map(&fold(key))? {
        let is_name = name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
        if !is_name || name.len() > MAX_NAME_BYTES {
            return invalid(format!("invalid name {name:?} (a letter, then letters, digits, \"-\" and \"_\")"));
        }
        if claim.is_empty() || claim.len() > MAX_NAME_BYTES {
            return invalid(format!("the name of a claim must have 1 to {MAX_NAME_BYTES} bytes"));
        }
        if mappings.iter().any(|mapping| mapping.name == name) {
            return invalid(format!("two claims are mapped to {name:?}"));
        }
        mappings.push(Mapping { claim: claim.into(), name });
    }
    if mappings.len() > MAX_MAPPINGS {
        return invalid(format!("more than {MAX_MAPPINGS} items"));
    }
    Ok(mappings)
}

/// Parses a leeway in seconds. A negative value means none, and 0 the default. A plain number is in nanoseconds.
fn leeway(fields: &mut Fields<'_>, key: &str, default: i64) -> Result<i64, MethodError> {
    let Some((written, value)) = fields.take(key) else { return Ok(default) };
    let invalid = |problem: String| MethodError::Config(format!("{written}: {problem}"));
    let span = match value {
        Value::String(text) if text.is_empty() => Duration::ZERO,
        Value::String(text) => {
            let span = duration::parse(text).map_err(|error| invalid(error.explain()))?;
            if text.starts_with('-') {
                return Ok(0);
            }
            span
        }
        value => match value.as_i64() {
            Some(..0) => return Ok(0),
            Some(nanoseconds) => Duration::from_nanos(nanoseconds.unsigned_abs()),
            None => return Err(invalid("invalid duration (try \"30s\"; \"-1s\" for none)".into())),
        },
    };
    if span.is_zero() { Ok(default) } else { Ok(i64::try_from(span.as_secs()).unwrap_or(i64::MAX)) }
}
