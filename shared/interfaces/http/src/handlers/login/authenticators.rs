//! Authenticates clients with the auth method that they name. Keeps the issuers' keys and clients between logins.

use std::{collections::HashMap, sync::Arc};

use lictor_acl::login::{Identity, Jwt, KeySet, KeySource, Kubernetes, LoginError, Method, MethodError};
use lictor_base::time::Time;
use lictor_net::outbound::Outbound;
use lictor_registry::{model::AuthMethod, state::State};
use parking_lot::Mutex;
use smol_str::SmolStr;

use super::{
    issuer_client::{IssuerClient, IssuerError},
    kubernetes,
    published_keys::PublishedKeys,
};
use crate::Failure;

/// The authenticators of the auth methods that clients have used, by name.
#[derive(Default)]
pub struct Authenticators(Mutex<HashMap<SmolStr, Arc<Authenticator>>>);

impl Authenticators {
    /// Returns the authenticator of an auth method, which is new if the method has changed.
    ///
    /// # Errors
    /// The configuration is invalid, perhaps only for this version.
    pub(super) fn get(
        &self,
        method: &AuthMethod,
        state: &State,
        outbound: Arc<Outbound>,
    ) -> Result<Arc<Authenticator>, MethodError> {
        let mut known = self.0.lock();
        let old = known.get(&method.name);
        if let Some(old) = old.filter(|old| old.kind == method.kind && old.config == method.config) {
            return Ok(old.clone());
        }
        let new = Arc::new(Authenticator::new(method, old.map(|old| &**old), outbound)?);
        known.retain(|name, _| state.auth_method(name).is_some());
        known.insert(method.name.clone(), new.clone());
        Ok(new)
    }
}

/// Authenticates the clients of one auth method.
pub(super) struct Authenticator {
    kind: SmolStr,
    config: SmolStr,
    verifier: Verifier,
}

enum Verifier {
    /// The configuration contains the keys.
    Fixed(Jwt),
    Published(Jwt, Arc<PublishedKeys>),
    Kubernetes(Kubernetes, IssuerClient),
}

impl Authenticator {
    /// Creates the authenticator. Takes over the keys of the `old` one if they have the same source.
    fn new(method: &AuthMethod, old: Option<&Self>, outbound: Arc<Outbound>) -> Result<Self, MethodError> {
        let verifier = match Method::parse(&method.kind, &method.config)? {
            Method::Jwt(jwt) => match published_keys(&method.name, jwt.source(), outbound) {
                None => Verifier::Fixed(jwt),
                Some(new) => {
                    let old = old.and_then(Self::published_keys).filter(|old| old.source() == jwt.source());
                    Verifier::Published(jwt, old.cloned().unwrap_or_else(|| Arc::new(new)))
                }
            },
            Method::Kubernetes(api) => {
                let client = IssuerClient::new(&method.name, api.api(), outbound);
                Verifier::Kubernetes(api, client)
            }
        };
        Ok(Self { kind: method.kind.clone(), config: method.config.clone(), verifier })
    }

    fn published_keys(&self) -> Option<&Arc<PublishedKeys>> {
        if let Verifier::Published(_, keys) = &self.verifier { Some(keys) } else { None }
    }

    /// Verifies the credential of a client. This may take several seconds if the issuer does not answer.
    pub(super) async fn identify(&self, bearer: &str) -> Result<Identity, LoginError> {
        match &self.verifier {
            Verifier::Fixed(jwt) => jwt.identify(bearer, &KeySet::default(), Time::now()),
            Verifier::Published(jwt, keys) => keys.identify(jwt, bearer).await,
            Verifier::Kubernetes(api, client) => kubernetes::identify(api, bearer, client).await,
        }
    }
}

/// The keys that an issuer publishes; `None` if the configuration contains them.
pub(super) fn published_keys(
    auth_method: &SmolStr,
    source: &KeySource,
    outbound: Arc<Outbound>,
) -> Option<PublishedKeys> {
    let client = IssuerClient::new(auth_method, source.endpoint()?, outbound);
    Some(PublishedKeys::new(source.clone(), client))
}

/// Checks whether the keys of a new auth method can be fetched. An auth method with the same source as the `old` one can
/// also be changed while its issuer is down.
pub(super) async fn check_source(
    name: &SmolStr,
    new: &Method,
    old: Option<&AuthMethod>,
    outbound: Arc<Outbound>,
) -> Result<(), Failure> {
    let Method::Jwt(new) = new else { return Ok(()) };
    let old = old.and_then(|old| Method::parse(&old.kind, &old.config).ok());
    if matches!(old, Some(Method::Jwt(old)) if old.source() == new.source()) {
        return Ok(());
    }
    let Some(keys) = published_keys(name, new.source(), outbound) else { return Ok(()) };

    let key = if matches!(new.source(), KeySource::Url(_)) { "JWKSURL" } else { "OIDCDiscoveryURL" };
    let result = match keys.request().await {
        Ok(keys) if keys.is_empty() => Err(IssuerError::NoSupportedKey),
        result => result.map(drop),
    };
    // Consul's message, which `nomad setup consul` recognizes.
    result.map_err(|error| Failure::Rejected(format!("Invalid Auth Method: error checking {key}: {error}")))
}
