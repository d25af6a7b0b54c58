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
use lictor_net::outbound::{HttpUrl, Outbound, Trust};
use lictor_telemetry::metrics::ISSUER_REQUESTS;
use smol_str::SmolStr;

/// Time limit for all requests of one login.
const TIME_LIMIT: Duration = Duration::from_secs(5);
/// Size limit of a response in bytes.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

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
    pub(super) async fn attempt<T>(&self, requests: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        let result = tokio::time::timeout(TIME_LIMIT, requests).await;
        let result = result.unwrap_or_else(|_| Err(format!("no response within {TIME_LIMIT:?}")));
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
    ///
    /// # Errors
    /// A message that contains the URL, also if the status is not 200.
    pub(super) async fn get(&self, url: &HttpUrl) -> Result<Bytes, String> {
        match self.send(Method::GET, url, HeaderMap::new(), Bytes::new()).await? {
            (StatusCode::OK, body) => Ok(body),
            (status, _) if status.is_redirection() => {
                Err(format!("{url}: status {status}; redirects are not followed, so use the URL that it redirects to"))
            }
            (status, _) => Err(format!("{url}: status {status}")),
        }
    }

    /// Sends a request and reads the response.
    ///
    /// # Errors
    /// A message that contains the URL.
    pub(super) async fn send(
        &self,
        method: Method,
        url: &HttpUrl,
        mut headers: HeaderMap,
        body: Bytes,
    ) -> Result<(StatusCode, Bytes), String> {
        headers.insert(header::ACCEPT, HeaderValue::from_static("application/json"));
        let response = self
            .outbound
            .request(&method, url, &headers, body, Trust::default())
            .await
            .map_err(|error| error.to_string())?;
        let status = response.status();
        let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await;
        let body = body.map_err(|error| format!("{url}: cannot read the response: {error}"))?;
        Ok((status, body.to_bytes()))
    }
}
