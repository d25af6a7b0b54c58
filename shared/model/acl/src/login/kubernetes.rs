//! Auth methods of type `kubernetes`: the API server of a Kubernetes cluster verifies the token of a service account.
//!
//! This module has the configuration, the requests to the API server and the meaning of its responses, but sends
//! nothing. A login needs two requests: a `TokenReview` (`authentication.k8s.io/v1`) verifies the token, and the
//! `ServiceAccount` (`v1`) may have an annotation with another name for binding rules.

use lictor_registry::fields::{Fields, Strictness};
use serde_json::{Value, json};

use super::{Endpoint, LoginError, MethodError, signature};
use crate::Credential;

/// The path of the endpoint that verifies tokens, below the API server's URL.
const REVIEWS: &str = "apis/authentication.k8s.io/v1/tokenreviews";
/// The annotation that replaces `serviceaccount.name`, as in Consul's documentation.
const NAME_ANNOTATION: &str = "/metadata/annotations/consul.hashicorp.com~1service-name";
/// What the names of service accounts start with.
const USER_PREFIX: &str = "system:serviceaccount:";
/// Length limit of a namespace, name or UID in bytes. Kubernetes allows 253.
const MAX_NAME_BYTES: usize = 253;
/// Length limit in characters of a reason in an error message.
const MAX_REASON: usize = 256;

/// The configuration of an auth method of type `kubernetes`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kubernetes {
    /// The API server.
    api: Endpoint,
    /// The token for requests to the API server (`ServiceAccountJWT`).
    own_token: Credential,
}

/// A service account of Kubernetes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceAccount {
    /// `serviceaccount.namespace`
    pub namespace: String,
    /// `serviceaccount.name`
    pub name: String,
    /// `serviceaccount.uid`
    pub uid: String,
}

impl Kubernetes {
    /// Parses the configuration, a JSON object.
    pub(super) fn parse(config: &str) -> Result<Self, MethodError> {
        let config: Value = serde_json::from_str(config).map_err(|error| MethodError::Config(error.to_string()))?;
        let mut fields = Fields::of(&config, Strictness::File)?;
        let host = fields.text("host")?;
        let own_token = fields.text("serviceaccountjwt")?;
        let authorities = fields.text("cacert")?;
        fields.finish()?;

        if host.is_empty() {
            return Err(MethodError::Config("Host is missing: the URL of the Kubernetes API server".into()));
        }
        let scheme = if host.contains("://") { "" } else { "https://" };
        let url = format!("{scheme}{}/", host.trim_end_matches('/'));
        if signature::check_form(&own_token).is_err() {
            let expected = "the token of a service account that may create TokenReviews and get ServiceAccounts";
            return Err(MethodError::Config(format!("ServiceAccountJWT is missing or not a JWT: {expected}")));
        }

        let api = Endpoint::parse(["Host", "CACert"], &url, authorities)?;
        Ok(Self { api, own_token: Credential::new(&own_token) })
    }

    /// The API server. Its URL ends with a slash.
    pub fn api(&self) -> &Endpoint {
        &self.api
    }

    /// The bearer token for requests to the API server.
    pub fn own_token(&self) -> &Credential {
        &self.own_token
    }

    /// The path and the body of the request that verifies a client's token.
    ///
    /// # Errors
    /// The token is not a JWT.
    pub fn review(token: &str) -> Result<(&'static str, String), LoginError> {
        signature::check_form(token)?;
        let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}});
        Ok((REVIEWS, review.to_string()))
    }
}

impl ServiceAccount {
    /// Extracts the account from the response to [`Kubernetes::review`].
    ///
    /// # Errors
    /// The token is invalid, or not of a service account.
    pub fn reviewed(response: &[u8]) -> Result<Self, LoginError> {
        let review: Value = serde_json::from_slice(response).unwrap_or_default();
        let text = |pointer: &str| review.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let rejected = |reason: &str| LoginError::Review(reason.chars().take(MAX_REASON).collect());
        match text("/status/error") {
            "" => {}
            error => return Err(rejected(error)),
        }
        if review.pointer("/status/authenticated") != Some(&Value::Bool(true)) {
            return Err(rejected("not authenticated"));
        }

        let user = text("/status/user/username");
        let account = user.strip_prefix(USER_PREFIX).and_then(|rest| rest.split_once(':'));
        let (namespace, name) = account
            .filter(|(namespace, name)| is_name(namespace) && is_name(name))
            .ok_or_else(|| rejected("the user is not a service account"))?;
        Ok(Self { namespace: namespace.into(), name: name.into(), uid: text("/status/user/uid").into() })
    }

    /// The path of the request for the account itself.
    pub fn path(&self) -> String {
        format!("api/v1/namespaces/{}/serviceaccounts/{}", self.namespace, self.name)
    }

    /// Applies the annotation that replaces the name, if the response to the request of [`ServiceAccount::path`] has
    /// one.
    #[must_use]
    pub fn renamed(self, response: &[u8]) -> Self {
        let account: Value = serde_json::from_slice(response).unwrap_or_default();
        match account.pointer(NAME_ANNOTATION).and_then(Value::as_str) {
            Some(name) => Self { name: name.into(), ..self },
            None => self,
        }
    }

    /// An account whose values are all `x`.
    pub(super) fn sample() -> Self {
        Self { namespace: "x".into(), name: "x".into(), uid: "x".into() }
    }
}

/// Whether this is a DNS name (RFC 1123), as all namespaces and names of service accounts are.
fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || matches!(byte, b'-' | b'.');
    (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed) && !name.starts_with('.')
}
