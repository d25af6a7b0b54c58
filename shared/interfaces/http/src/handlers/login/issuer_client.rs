//! Requests to the issuer of an auth method. An outage shows in one log line, whatever the number of logins, and in the
//! metric `lictor_issuer_requests_total`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use http_body_util::{BodyExt, Limited};
use lictor_acl::login::Endpoint;
use lictor_net::outbound::{HttpUrl, Outbound, RequestError, Trust, UrlError};
use lictor_telemetry::metrics::ISSUER_REQUESTS;
use smol_str::SmolStr;

/// Time limit for all requests of one login.
const TIME_LIMIT: Duration = Duration::from_secs(5);
/// Size limit of a response in bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Why an issuer gave no usable response.
#[derive(Debug, thiserror::Error)]
pub(super) enum IssuerError {
    #[error("no response within {TIME_LIMIT:?}")]
    Timeout,
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("{url}: status {status}; redirects are not followed, so use the URL that it redirects to")]
    Redirect { url: String, status: StatusCode },
    #[error("{url}: status {status}")]
    Status { url: String, status: StatusCode },
    #[error("{url}: cannot read the response: {cause}")]
    Body { url: String, cause: Box<dyn std::error::Error + Send + Sync> },
    #[error("{url}: {reason}")]
    InvalidDocument { url: String, reason: String },
    #[error("the issuer publishes no supported public key")]
    NoSupportedKey,
    #[error("ServiceAccountJWT contains invalid characters")]
    InvalidServiceAccountJwt,
    /// `remedy` is empty or begins with its separator.
    #[error("/{path}: status {status}{remedy}")]
    KubernetesStatus { path: String, status: StatusCode, remedy: String },
}

/// A client for the issuer of one auth method.
pub(super) struct IssuerClient {
    /// The auth method's name, for the log.
    auth_method: SmolStr,
    outbound: Arc<Outbound>,
    is_available: AtomicBool,
}

impl IssuerClient {
    /// Creates a client. `shared` is used if the issuer's certificate is verified with the system's certificates.
    pub(super) fn new(auth_method: &SmolStr, endpoint: &Endpoint, shared: Arc<Outbound>) -> Self {
        let outbound = endpoint.roots().map_or(shared, |roots| Arc::new(Outbound::trusting(roots)));
        Self { auth_method: auth_method.clone(), outbound, is_available: AtomicBool::new(true) }
    }

    /// Executes the requests of a login within the time limit, and records whether the issuer is available.
    pub(super) async fn attempt<T>(
        &self,
        requests: impl Future<Output = Result<T, IssuerError>>,
    ) -> Result<T, IssuerError> {
        let result = tokio::time::timeout(TIME_LIMIT, requests).await;
        let result = result.unwrap_or(Err(IssuerError::Timeout));
        ISSUER_REQUESTS.count_result(&result);
        let was_available = self.is_available.swap(result.is_ok(), Relaxed);
        let auth_method = self.auth_method.as_str();
        match &result {
            Err(error) if was_available => tracing::warn!(auth_method, %error, "login issuer not available"),
            Ok(_) if !was_available => tracing::info!(auth_method, "login issuer available again"),
            _ => {}
        }
        result
    }

    /// Sends a GET request. Redirects are not followed, so that only the configured addresses are requested.
    pub(super) async fn get(&self, url: &HttpUrl) -> Result<Bytes, IssuerError> {
        match self.send(Method::GET, url, HeaderMap::new(), Bytes::new()).await? {
            (StatusCode::OK, body) => Ok(body),
            (status, _) if status.is_redirection() => Err(IssuerError::Redirect { url: url.to_string(), status }),
            (status, _) => Err(IssuerError::Status { url: url.to_string(), status }),
        }
    }

    /// Sends a request and reads the response.
    pub(super) async fn send(
        &self,
        method: Method,
        url: &HttpUrl,
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), IssuerError> {
        headers.insert(header::ACCEPT, HeaderValue::from_static("application/json"));
        let response = self.outbound.request(&method, url, &headers, body, Trust::default()).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
        let body = body.map_err(|cause| IssuerError::Body { url: url.to_string(), cause })?;
        Ok((status, body.to_bytes()))
    }
}
