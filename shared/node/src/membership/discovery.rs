//! Looks up members at a cloud provider for the task that joins a pool. Each change of the result is logged once, and each
//! lookup is counted.

use lictor_cloud_join::{Client, Source};
use lictor_telemetry::metrics::DISCOVERIES;

/// A provider, with its latest result.
pub struct Discovery<'a> {
    source: &'a Source,
    /// The pool's name in messages.
    pool: &'static str,
    client: Client,
    /// The addresses in order, or why there is none; `None` before the first lookup.
    latest: Option<Result<Vec<String>, String>>,
}

impl<'a> Discovery<'a> {
    /// Sends nothing.
    pub fn new(source: &'a Source, pool: &'static str, client: Client) -> Self {
        Self { source, pool, client, latest: None }
    }

    /// Looks up the members.
    ///
    /// # Errors
    /// The provider, and why it returned no address.
    pub async fn addresses(&mut self) -> Result<Vec<String>, String> {
        let found = self.source.addresses(&self.client).await;
        DISCOVERIES.count_result(&found);
        let result = match found {
            Ok(addresses) if addresses.is_empty() => Err("no matching members".into()),
            Ok(mut addresses) => {
                addresses.sort_unstable();
                Ok(addresses)
            }
            Err(error) => Err(error.to_string()),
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
        result.map_err(|error| format!("{:?}: {error}", self.source))
    }
}
