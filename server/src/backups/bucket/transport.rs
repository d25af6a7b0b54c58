//! Sends the requests of `object_store` with the agent's HTTP client.
//!
//! Each attempt gets its address and signature here. So a repeated request uses new credentials, and the region that a refusal has named.

use std::{fmt, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode, Uri, response};
use http_body_util::{BodyExt, BodyStream, Limited, StreamBody};
use lictor_base::{duration::show, tasks::detached};
use lictor_cloud_join::{BucketAccess, BucketSession, error_reason, xml_element};
use lictor_net::outbound::{HttpUrl, RequestError, TransferError, Trust};
use object_store::{
    ClientOptions,
    aws::AmazonS3Builder,
    client::{HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpResponseBody, HttpService},
    signer::Url,
};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_stream::StreamExt;

use super::{BucketError, Refusal, page::Page, signing::signed_headers};

/// Time limit of a request that changes the bucket. It may carry a part, or assemble all parts.
const WRITE_LIMIT: Duration = Duration::from_mins(2);
/// Time limit for a page of a list, and for each piece of a download.
const READ_LIMIT: Duration = Duration::from_secs(30);
/// Size limit of a response that is not a file.
const BODY_BYTES_MAX: usize = 16 << 20;
/// Credentials are looked up again after this time, long before temporary ones expire.
const SESSION_AGE_MAX: Duration = Duration::from_mins(1);

/// The HTTP transport for one bucket. Clones share their state.
#[derive(Clone)]
pub struct Transport {
    access: Arc<BucketAccess>,
    state: Arc<Mutex<SessionCache>>,
}

#[derive(Default)]
struct SessionCache {
    /// With the time of its lookup.
    session: Option<(Arc<BucketSession>, Instant)>,
    /// The region that the service has named. It replaces that of the session.
    region: Option<String>,
}

/// A signed request.
struct Attempt {
    method: Method,
    url: HttpUrl,
    headers: HeaderMap,
    body: Bytes,
    is_download: bool,
    region: String,
    session: Arc<BucketSession>,
}

impl Transport {
    pub fn new(access: BucketAccess) -> Self {
        Self { access: Arc::new(access), state: Arc::default() }
    }

    /// Makes a client hand over unsigned requests, with paths that start at the bucket. It then looks for no credentials itself.
    pub fn attach(self, builder: AmazonS3Builder) -> AmazonS3Builder {
        builder
            .with_http_connector(self)
            .with_skip_signature(true)
            .with_virtual_hosted_style_request(true)
            .with_bucket_name("unused")
            .with_endpoint("https://unused.invalid")
    }

    async fn session(&self) -> Result<Arc<BucketSession>, BucketError> {
        let cached = self.state.lock().session.clone();
        if let Some((session, _)) = cached.filter(|(_, since)| since.elapsed() < SESSION_AGE_MAX) {
            return Ok(session);
        }
        let session = Arc::new(self.access.session().await?);
        self.state.lock().session = Some((session.clone(), Instant::now()));
        Ok(session)
    }

    async fn prepare(&self, request: HttpRequest) -> Result<Attempt, HttpError> {
        let session = self.session().await?;
        let region = self.state.lock().region.clone().unwrap_or_else(|| session.region.clone());

        let (mut head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let method = head.method.clone();
        let is_download = method == Method::GET && head.uri.query().is_none();
        head.uri = address(&self.access.url(&region), &head.uri)?;
        let url = HttpUrl::parse(&head.uri.to_string()).map_err(|error| BucketError::Settings(error.to_string()))?;

        let sign = {
            let body = body.clone();
            let credentials = session.credentials.clone();
            let region = region.clone();
            move || signed_headers(head, body, credentials, &region)
        };
        let headers = detached("backup", sign).await.map_err(|error| BucketError::Transfer(error.to_string()))??;
        Ok(Attempt { method, url, headers, body, is_download, region, session })
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Transport").finish_non_exhaustive()
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let attempt = self.prepare(request).await?;
        let limit = if attempt.method == Method::GET { READ_LIMIT } else { WRITE_LIMIT };
        let outcome = timeout(limit, attempt.send()).await;
        let outcome = outcome.map_err(|_| BucketError::from(RequestError::timeout(&attempt.method, &attempt.url)))?;

        if let Err(BucketError::Refused(refusal)) = &outcome {
            let mut state = self.state.lock();
            if refusal.region.is_some() {
                state.region.clone_from(&refusal.region);
            } else if refusal.status.is_client_error() {
                // The credentials may have been replaced.
                state.session = None;
            }
        }
        Ok(outcome?)
    }
}

impl Attempt {
    async fn send(&self) -> Result<HttpResponse, BucketError> {
        let Self { method, url, headers, body, .. } = self;
        let response = self.session.outbound.request(method, url, headers, body.clone(), Trust::default()).await;
        let (mut head, body) = response.map_err(BucketError::from)?.into_parts();

        if self.is_download && head.status.is_success() {
            let url = url.clone();
            let pieces = BodyStream::new(body).timeout(READ_LIMIT).map(move |piece| {
                let reason = match piece {
                    Ok(Ok(piece)) => return Ok(piece),
                    Ok(Err(error)) => TransferError(error.into()).to_string(),
                    Err(_) => format!("no data for {}", show(READ_LIMIT)),
                };
                Err(HttpError::from(BucketError::from(RequestError::new(&Method::GET, &url, &reason))))
            });
            return Ok(HttpResponse::from_parts(head, HttpResponseBody::new(StreamBody::new(pieces))));
        }

        let body = Limited::new(body, BODY_BYTES_MAX).collect().await;
        let body = body.map_err(|error| BucketError::from(RequestError::new(method, url, &TransferError(error))))?;
        let body = body.to_bytes();
        let text = String::from_utf8_lossy(&body);
        // S3 sends the status 200 before it knows whether it can assemble the parts of an upload.
        if !head.status.is_success() || text.contains("</Error>") {
            return Err(BucketError::Refused(Box::new(self.refusal(&head, &text))));
        }
        if method == Method::GET {
            // `object_store` returns the extensions with its own result, which is then empty.
            let invalid = |reason| BucketError::Protocol(RequestError::new(method, url, &reason).to_string());
            head.extensions.insert(Page::parse(&text).map_err(invalid)?);
            return Ok(HttpResponse::from_parts(head, Bytes::from_static(b"<ListBucketResult/>").into()));
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }

    fn refusal(&self, head: &response::Parts, body: &str) -> Refusal {
        let in_header = head.headers.get("x-amz-bucket-region").and_then(|value| value.to_str().ok());
        let region = in_header.or_else(|| xml_element(body, "Region")).filter(|region| is_region(region));
        let is_misdirected = |region: &&str| {
            head.status.is_redirection() || (head.status == StatusCode::BAD_REQUEST && *region != self.region)
        };
        Refusal {
            method: self.method.clone(),
            url: self.url.to_string(),
            status: head.status,
            code: xml_element(body, "Code").unwrap_or_default().into(),
            reason: error_reason(&self.session.credentials.hide(body)),
            region: region.filter(is_misdirected).map(str::to_owned),
        }
    }
}

/// Whether a text from a response may become a label of the service's host name.
fn is_region(text: &str) -> bool {
    (1..64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

/// The URL of a request in the form that is signed: the host is in lower case, and has no default port.
pub(super) fn address(bucket_url: &str, request: &Uri) -> Result<Uri, BucketError> {
    let path = request.path().trim_end_matches('/');
    // Not every service reads a plus sign as a space.
    let query = request.query().map_or_default(|query| format!("?{}", query.replace('+', "%20")));
    let url = Url::parse(&format!("{bucket_url}{path}{query}")).ok();
    let invalid = || BucketError::Settings(format!("{bucket_url:?} is no URL (check the endpoint and the region)"));
    url.and_then(|url| url.as_str().parse().ok()).ok_or_else(invalid)
}
