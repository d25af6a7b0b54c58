//! Looks up members at a cloud provider for the task that joins a pool. Each change of the result is logged once, and each
//! lookup is counted.

use lictor_cloud_join::{Client, DiscoveryError, Source};
use lictor_telemetry::metrics::DISCOVERIES;

/// A provider has returned no address.
#[derive(Debug, thiserror::Error)]
#[error("provider={provider}: {cause}")]
pub struct ProviderError {
    provider: &'static str,
    cause: NoMembers,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum NoMembers {
    #[error("no matching members")]
    NoMatch,
    #[error(transparent)]
    LookupFailed(DiscoveryError),
}

/// A provider, with its latest result.
pub struct Discovery<'a> {
    source: &'a Source,
    /// The pool's name in messages.
    pool: &'static str,
    client: Client,
    /// The addresses are sorted. `None` before the first lookup.
    latest: Option<Result<Vec<String>, NoMembers>>,
}

impl<'a> Discovery<'a> {
    /// Sends nothing.
    pub fn new(source: &'a Source, pool: &'static str, client: Client) -> Self {
        Self { source, pool, client, latest: None }
    }

    /// Looks up the members.
    pub async fn addresses(&mut self) -> Result<Vec<String>, ProviderError> {
        let found = self.source.addresses(&self.client).await;
        DISCOVERIES.count_result(&found);
        let result = match found {
            Ok(addresses) if addresses.is_empty() => Err(NoMembers::NoMatch),
            Ok(mut addresses) => {
                addresses.sort_unstable();
                Ok(addresses)
            }
            Err(error) => Err(NoMembers::LookupFailed(error)),
        };

        if self.latest.as_ref() != Some(&result) {
            let provider = self.source.name();
            let pool = self.pool;
            match &result {
                Ok(addresses) => tracing::info!(provider, pool, ?addresses, "members discovered"),
                Err(error) => tracing::warn!(provider, pool, %error, "cannot discover members; retrying"),
            }
            self.latest = Some(result.clone());
        }
        result.map_err(|cause| ProviderError { provider: self.source.name(), cause })
    }
}
