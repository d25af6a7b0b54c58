//! The public keys that the issuer of an auth method publishes.
//!
//! A login fetches them if no known key fits its JWT, or if they are old. It waits for that at most the
//! time limit of `issuer_client`. If the issuer does not answer, the last keys remain valid. Any well-formed set
//! replaces them, even an empty one. However many clients log in, and with whatever JWTs, the issuer gets at most one request
//! per [`MIN_INTERVAL`].

use std::{fmt::Display, sync::Arc, time::Duration};

use lictor_acl::login::{Identity, Jwt, KeySet, KeySource, LoginError, discovered_keys};
use lictor_base::time::Time;
use lictor_net::outbound::HttpUrl;
use parking_lot::Mutex;
use tokio::{task::JoinHandle, time::Instant};

use super::issuer_client::{IssuerClient, IssuerError};

/// How old keys may be before a login fetches them again. After that, a key that the issuer has removed is invalid.
const MAX_AGE: Duration = Duration::from_mins(10);
/// The minimum time between the end of a request and the next request.
const MIN_INTERVAL: Duration = Duration::from_secs(5);

/// The keys of one issuer.
pub(super) struct PublishedKeys {
    source: KeySource,
    client: IssuerClient,
    fetched: Mutex<Fetched>,
    /// Held while the keys are being fetched.
    fetching: tokio::sync::Mutex<()>,
}

/// The result of the requests so far.
#[derive(Clone, Default)]
struct Fetched {
    /// The last keys; empty before the first response.
    keys: Arc<KeySet>,
    /// When they were received.
    received: Option<Instant>,
    /// When the last request ended.
    requested: Option<Instant>,
    /// The error of the last request.
    error: Option<String>,
}

impl Fetched {
    fn is_old(&self, now: Instant) -> bool {
        self.received.is_none_or(|received| now.duration_since(received) >= MAX_AGE)
    }

    fn may_request(&self, now: Instant) -> bool {
        self.requested.is_none_or(|requested| now.duration_since(requested) >= MIN_INTERVAL)
    }

    fn record(&mut self, result: Result<KeySet, IssuerError>, now: Instant) {
        self.requested = Some(now);
        self.error = match result {
            Ok(keys) => {
                self.keys = Arc::new(keys);
                self.received = Some(now);
                None
            }
            Err(error) => Some(error.to_string()),
        };
    }
}

impl PublishedKeys {
    pub(super) fn new(source: KeySource, client: IssuerClient) -> Self {
        Self { source, client, fetched: Mutex::default(), fetching: tokio::sync::Mutex::default() }
    }

    pub(super) fn source(&self) -> &KeySource {
        &self.source
    }

    /// Validates a JWT with the issuer's keys.
    pub(super) async fn identify(self: &Arc<Self>, jwt: &Jwt, token: &str) -> Result<Identity, LoginError> {
        let fetched = self.fetched();
        let result = jwt.identify(token, &fetched.keys, Time::now());
        let needs_request = match &result {
            Ok(_) => fetched.is_old(Instant::now()),
            Err(error) => error.depends_on_keys(),
        };
        if !needs_request {
            return result;
        }

        let request = self.refresh();
        if result.is_ok() && fetched.error.is_some() {
            // During an outage, clients with valid JWTs do not wait.
            return result;
        }
        // It fails only if this process stops.
        let _ = request.await;
        let fetched = self.fetched();
        let result = jwt.identify(token, &fetched.keys, Time::now());
        match (result, fetched.error) {
            // The issuer may have published the key in the meantime.
            (Err(LoginError::NoKey), Some(error)) => Err(LoginError::Unavailable(error)),
            (result, _) => result,
        }
    }

    fn fetched(&self) -> Fetched {
        self.fetched.lock().clone()
    }

    /// Fetches the keys again, at most every [`MIN_INTERVAL`]. Runs as a task, which continues if this client
    /// disconnects, because others may wait for it.
    fn refresh(self: &Arc<Self>) -> JoinHandle<()> {
        let this = self.clone();
        tokio::spawn(async move {
            let _turn = this.fetching.lock().await;
            if this.fetched().may_request(Instant::now()) {
                let result = this.request().await;
                this.fetched.lock().record(result, Instant::now());
            }
        })
    }

    /// Requests the keys now.
    pub(super) async fn request(&self) -> Result<KeySet, IssuerError> {
        let requests = async {
            match &self.source {
                KeySource::Fixed(keys) => Ok(keys.clone()),
                KeySource::Url(endpoint) => self.request_set(&endpoint.url).await,
                KeySource::Discovery { document, issuer } => {
                    let found = self.client.get(&document.url).await?;
                    let url = discovered_keys(&found, issuer).map_err(|error| invalid(&document.url, error))?;
                    self.request_set(&url).await
                }
            }
        };
        self.client.attempt(requests).await
    }

    async fn request_set(&self, url: &HttpUrl) -> Result<KeySet, IssuerError> {
        KeySet::published(&self.client.get(url).await?).map_err(|error| invalid(url, error))
    }
}

fn invalid(url: &HttpUrl, reason: impl Display) -> IssuerError {
    IssuerError::InvalidDocument { url: url.to_string(), reason: reason.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_requested_at_intervals_and_survive_errors() {
        let start = Instant::now();
        let mut fetched = Fetched::default();
        assert!(fetched.may_request(start) && fetched.is_old(start));
        fetched.record(Ok(KeySet::default()), start);
        let keys = fetched.keys.clone();
        for (after, may_request, is_old) in
            [(Duration::ZERO, false, false), (MIN_INTERVAL, true, false), (MAX_AGE, true, true)]
        {
            assert_eq!((fetched.may_request(start + after), fetched.is_old(start + after)), (may_request, is_old));
        }
        let later = start + MAX_AGE;
        fetched.record(Err(IssuerError::Timeout), later);
        assert!(Arc::ptr_eq(&fetched.keys, &keys) && fetched.is_old(later) && !fetched.may_request(later));
        assert_eq!(fetched.error.as_deref(), Some("no response within 5s"));
        fetched.record(Ok(KeySet::default()), later + MIN_INTERVAL);
        assert!(fetched.error.is_none() && !fetched.is_old(later));
    }
}
